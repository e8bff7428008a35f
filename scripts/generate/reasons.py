"""The reason codes as a C header."""

from pathlib import Path

from p2pledger.primitives.reasons import REASONS
from scripts.generate import NATIVE, notice


def files() -> dict[Path, str]:
    lines = [
        f"/* {notice('reasons')} */",
        "",
        "#ifndef P2L_REASONS_H",
        "#define P2L_REASONS_H",
        "",
        "enum {",
        *(f"    P2L_REASON_{name.upper()} = {code}," for code, name, _ in REASONS),
        "};",
        "",
        "#endif",
        "",
    ]
    return {NATIVE / "generated" / "reasons.h": "\n".join(lines)}
