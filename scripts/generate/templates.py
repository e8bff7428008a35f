"""The compiled program templates, which ship with the package so that users need no Vyper compiler."""

import json
from pathlib import Path

from p2pledger.client.programs.compiler import SUPERSEDED_TEMPLATES, TEMPLATE_FOLDER, TEMPLATES, compile_source


def compile_template(name: str) -> str:
    program = compile_source((TEMPLATE_FOLDER / f"{name}.vy").read_bytes(), name)
    return json.dumps({"bytecode": program.bytecode.hex(), **json.loads(program.abi)}, separators=(",", ":")) + "\n"


def files() -> dict[Path, str]:
    return {TEMPLATE_FOLDER / f"{name}.json": compile_template(name) for name in (*TEMPLATES, *SUPERSEDED_TEMPLATES)}
