"""Compiles a Vyper source, which may come from another party.

A program is one file: the compiler runs in a process with limits on time and memory, and can import only its own
built-in modules. A template comes compiled, so an unchanged one needs no compiler.

The tag ``@custom:units`` in the source's first docstring gives numbers their units, by name:

    @custom:units amount, held: money; strike: price; deadline: time

It applies to every parameter, struct member and event field of that name, and to the result of such a function.

Vyper declares no errors. In a source with ``raw_revert``, each signature in ``method_id`` counts as one, and the tag
``@custom:errors`` names their fields:

    @custom:errors TooLow(uint256 amount); Closed()
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from importlib import metadata
from itertools import accumulate, pairwise
from pathlib import Path
from typing import Any, Final

from p2pledger.client.programs.interface import MAX_DEPTH, Interface
from p2pledger.client.programs.values import SCALED_UNITS
from p2pledger.engine.storage.files import read_bounded, read_input
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.programs import MAX_FILE_BYTES
from p2pledger.primitives.names import suggest_name
from p2pledger.primitives.text.display import escape_invisible
from p2pledger.primitives.text.parsers import parse_json
from p2pledger.primitives.text.saved_text import choose_encoding

VYPER_VERSION: Final = "0.4.3"
COMPILER: Final = f"vyper {VYPER_VERSION}"
TEMPLATES: Final = ("blank", "escrow", "autocallable", "revenue_share")
SUPERSEDED_TEMPLATES: Final = ("autocallable_1", "autocallable_2")
"""Templates of earlier releases. They stay compiled, so that a deployed copy can be verified without a compiler."""
TEMPLATE_FOLDER: Final = Path(__file__).with_name("templates")
_TIMEOUT_S: Final = 120
_ASSET_PATTERN: Final = re.compile(r"[A-Z0-9]{1,12}@[A-Z0-9]{1,4}")
_METHOD_ID_PATTERN: Final = re.compile(r"""method_id\(\s*["']([^"'\n]+)["']""")
_SIGNATURE_PATTERN: Final = re.compile(r"\s*(\w+)\((.*)\)\s*", re.DOTALL)
_FIELD_PATTERN: Final = re.compile(r"(?:\((.*)\)|(\w+))((?:\[[0-9]*\])*)(?:\s+(\w+))?", re.DOTALL)


@dataclass(frozen=True, slots=True)
class CompiledProgram:
    """A source, its creation code without arguments, and its ABI file (``interface.py``).

    ``unit_faults`` lists the invalid unit declarations, which are tolerated only in a source that is already deployed.
    """

    name: str
    source: bytes
    bytecode: bytes
    abi: bytes
    unit_faults: tuple[str, ...] = ()

    @property
    def interface(self) -> Interface:
        return Interface.decode(self.abi)

    @property
    def abi_versions(self) -> tuple[bytes, bytes]:
        """The current ABI file, and the ABI file that release 0.3.0 produced for the same source."""
        return self.abi, _strip_abi_extensions(self.abi)


def template(name: str) -> CompiledProgram:
    """Return a template as it is shipped. Raises InvalidInput ``unknown_template``."""
    if name not in TEMPLATES:
        raise InvalidInput(
            f"there is no template {name!r}", hint=suggest_name(name, TEMPLATES), code="unknown_template"
        )
    return _load_template(name)


def known_templates() -> Iterator[CompiledProgram]:
    """Yield the templates of this release and of earlier ones."""
    return map(_load_template, (*TEMPLATES, *SUPERSEDED_TEMPLATES))


def known_faults(source: bytes) -> tuple[str, ...]:
    """Return a warning if the source is a copy, modified or not, of a template with a known fault."""
    if b"def _follow_price(" in source and b"final_price(" not in source:
        warning = (
            "it stems from the first template autocallable. A merger or spin-off ends such a note at the price of the "
            "day before the record date, and skips an observation on that date. The present template corrects this"
        )
        return (warning,)
    return ()


def require_deployable(source: bytes) -> None:
    """Raise InvalidInput ``outdated_template`` for a copy, modified or not, of an earlier template autocallable."""
    if b"def _follow_price(" in source and b"first_price(" not in source:
        raise InvalidInput(
            "the program stems from an earlier template autocallable",
            why="from rules version 10 on, it would take the correction of a price for a split, and change its strike",
            hint="Start again from: p2pledger program new NAME --template autocallable",
            code="outdated_template",
        )


def _load_template(name: str) -> CompiledProgram:
    shipped = parse_json(read_bounded(TEMPLATE_FOLDER / f"{name}.json"))
    source = read_bounded(TEMPLATE_FOLDER / f"{name}.vy")
    return CompiledProgram(name, source, bytes.fromhex(shipped.pop("bytecode")), _compact_json(shipped))


def compile_file(path: str | os.PathLike[str], *, is_deployed: bool = False) -> CompiledProgram:
    """Compile a file, and name it by its stem. Raises InvalidInput ``no_file``, or as ``compile_source``."""
    path = Path(path)
    source = _normalise_source(read_input(path))
    for shipped in known_templates():
        if shipped.source == source:
            return CompiledProgram(path.stem, source, shipped.bytecode, shipped.abi)
    return compile_source(source, path.stem, is_deployed=is_deployed)


def compile_source(source: bytes, name: str, *, is_deployed: bool = False) -> CompiledProgram:
    """Compile a source. Raises InvalidInput ``missing_extra``, or ``compile_error`` with the line.

    Release 0.3.0 accepted some wrong declarations of units. With ``is_deployed`` they are still accepted, with the same
    effect.
    """
    try:
        installed = metadata.version("vyper")
    except metadata.PackageNotFoundError, metadata.MetadataNotFound:
        installed = ""
    if installed != VYPER_VERSION:
        why, hint = f"{installed} is installed" if installed else "", "Run pip install 'p2pledger[vyper]'"
        raise InvalidInput(f"compiling needs Vyper {VYPER_VERSION}", why=why, hint=hint, code="missing_extra")
    try:
        if len(source) > MAX_FILE_BYTES:
            raise ValueError(f"it has more than {MAX_FILE_BYTES:,} bytes")
        if "\r" in source.decode():  # It could hide code in what looks like a comment.
            raise ValueError("it has a carriage return; its lines must end with a line feed alone")
        found = parse_json(_run_vyper(source))
        if "error" in found:
            where = source_location_text(name, source, found["line"])
            why, hint = (escape_invisible(" ".join(str(found[key] or "").split()))[:400] for key in ("message", "hint"))
            why = re.sub(r" \(<unknown>, line \d+\)$", "", why)
            if found["error"] == "ModuleNotFound":
                why, hint = f"it imports {why}", "A program is one file. Copy the module's code into it"
            elif "--enable-decimals" in why:
                why, hint = "decimals are not enabled", "Add the line '# pragma enable-decimals' at the top"
            raise InvalidInput("the program does not compile", where=where, why=why, hint=hint, code="compile_error")
        tags = found.pop("tags")
        raised = _METHOD_ID_PATTERN.findall(source.decode()) if b"raw_revert" in source else []
        found["abi"] += _error_abi_entries([*tags.get("custom:errors", "").split(";"), *raised])
        faults = _add_units(found["abi"], tags.get("custom:units", ""))
        if "custom:unit" in tags or any("custom:units" in each for each in tags.get("methods", {}).values()):
            faults.append("units are declared by @custom:units, in the source's first docstring")
        if faults and not is_deployed:
            raise ValueError(faults[0])
    except UnicodeDecodeError as error:
        where = source_location_text(name, source, source.count(b"\n", 0, error.start) + 1)
        why, hint = "it is not UTF-8 text", "Save it as UTF-8"
        raise InvalidInput(
            "the program does not compile", where=where, why=why, hint=hint, code="compile_error"
        ) from None
    except ValueError as error:
        where, why = source_location_text(name, source, 0), escape_invisible(str(error))[:400]
        raise InvalidInput("the program does not compile", where=where, why=why, code="compile_error") from None
    bytecode = bytes.fromhex(found.pop("bytecode"))
    if len(abi := _compact_json(found)) > MAX_FILE_BYTES:
        abi = _strip_abi_extensions(abi)
    if len(abi) > MAX_FILE_BYTES:
        abi = _compact_json({"abi": parse_json(abi)["abi"]})
    return CompiledProgram(
        name, source, bytecode, abi, tuple(escape_invisible(each)[:400] for each in dict.fromkeys(faults))
    )


def source_line(source: bytes, line: int) -> str:
    """Return a line of a source, safe for a terminal; empty if there is none."""
    lines = source.decode(errors="replace").split("\n")
    return escape_invisible(lines[line - 1].strip())[:160] if 0 < line <= len(lines) else ""


def source_location_text(name: str, source: bytes, line: int) -> str:
    """Describe a source line, such as ``escrow, line 62: assert msg.sender == buyer``."""
    text = source_line(source, line)
    return escape_invisible(name) + (f", line {line}" if line else "") + (f": {text}" if text else "")


def _normalise_source(source: bytes) -> bytes:
    """Return a file as UTF-8 with line feeds and no byte order mark, so that it compiles alike on every system."""
    with suppress(UnicodeDecodeError):  # The compiler reports it.
        source = source.decode(choose_encoding(source)).encode()
    return re.sub(rb"\r\n?", b"\n", source)


@lru_cache(maxsize=16)
def _run_vyper(source: bytes) -> bytes:
    command = [sys.executable, "-P", str(Path(__file__).with_name("vyper_process.py"))]
    # Vyper reads settings from the environment, which must not change the bytecode.
    environment = {name: value for name, value in os.environ.items() if not name.startswith("VYPER_")}
    try:
        done = subprocess.run(command, input=source, capture_output=True, env=environment, timeout=_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        raise ValueError(f"the compiler did not finish within {_TIMEOUT_S} s") from None
    if done.returncode:
        last = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        raise ValueError(f"the compiler ended with status {done.returncode}: {last}")
    return done.stdout


def _compact_json(values: dict[str, Any]) -> bytes:
    return json.dumps(values, separators=(",", ":"), sort_keys=True).encode()


def _strip_abi_extensions(abi: bytes) -> bytes:
    """Return an ABI file without errors, flags and limits."""
    found = parse_json(
        abi, make_object=lambda pairs: {key: one for key, one in pairs if key not in ("flags", "limits")}
    )
    if isinstance(found, list):
        return abi
    return _compact_json({**found, "abi": [each for each in found["abi"] if each.get("type") != "error"]})


def _error_abi_entries(texts: list[str]) -> list[dict[str, Any]]:
    """Return an ABI entry for each text that is an error signature. If several have one selector, the first is kept."""
    found: dict[bytes, dict[str, Any]] = {}
    for text in texts:
        if text.count("(") < MAX_DEPTH // 2 and (signature := _SIGNATURE_PATTERN.fullmatch(text)):
            with suppress(ValueError, InvalidInput):
                entry = {"type": "error", "name": signature[1], "inputs": _parse_parameters(signature[2])}
                found.setdefault(Interface.decode(_compact_json({"abi": [entry]})).errors[0].digest, entry)
    return list(found.values())


def _parse_parameters(text: str) -> list[dict[str, Any]]:
    """Return the parameters of ``uint256 amount, (address to, bool)[]``."""
    depths = accumulate((letter == "(") - (letter == ")") for letter in text)
    cuts = [at for at, depth in enumerate(depths) if text[at] == "," and not depth]
    found = []
    for start, end in pairwise([-1, *cuts, len(text)] if text.strip() else ()):
        if not (field := _FIELD_PATTERN.fullmatch(text[start + 1 : end].strip())):
            raise ValueError(text)
        more: dict[str, Any] = {} if field[2] else {"components": _parse_parameters(field[1])}
        if (kind := field[2] or "tuple") == "decimal":  # As Vyper writes it in the ABI of a function.
            kind, more = "int168", {"internalType": "decimal"}
        found.append({"name": field[4] or "", "type": kind + field[3], **more})
    return found


def _add_units(abi: list[dict[str, Any]], declared: str) -> list[str]:
    """Write the units into the ABI, and return the faults of their declaration."""
    units, faults = dict[str, str](), []
    for group in filter(str.strip, declared.split(";")):
        names, _, unit = (each.strip() for each in group.partition(":"))
        if not unit:
            faults.append(f"@custom:units expects groups such as 'amount, fee: money;', not {group.strip()!r}")
        for name in (each.strip().removesuffix("_") for each in names.split(",")):
            if units.get(name, unit) != unit:
                faults.append(f"@custom:units gives {name} two units")
            units[name] = unit
    getters = {
        each["name"]
        for each in abi
        if each.get("stateMutability") in ("view", "pure") and each.get("inputs") == []
        if [one["type"] for one in each["outputs"]] == ["bytes16"]
    }
    unused = set(units)
    for entry in abi:
        known = set() if entry["type"] == "constructor" else getters  # The program does not exist yet.
        for name, parameter, assets in _integer_parameters(
            [*entry.get("inputs", ()), *entry.get("outputs", ())], entry, known
        ):
            if unit := units.get(name, ""):
                unused.discard(name)
                place = f"{name} in {entry.get('name', '__init__')}"
                if unit not in (*SCALED_UNITS, *assets) and not _ASSET_PATTERN.fullmatch(unit):
                    why = (
                        f"{unit} is not one of: price, rate, time, an asset, or the name of a bytes16 parameter or "
                        "public variable"
                    )
                    faults.append(f"{place} has no unit: {why}")
                    continue
                if parameter.get("internalType") == "decimal" and unit not in ("price", "rate"):
                    why = f"its unit must be price or rate; the unit {unit} needs an integer type"
                    faults.append(f"{place} is a decimal: {why}")
                if "flags" in parameter:
                    faults.append(f"{place} is a flag, which has no unit")
                parameter["unit"] = unit
    if unused:
        faults.append(f"@custom:units names {min(unused)}, which is not a numeric parameter of a function or an event")
    return faults


def _integer_parameters(
    parameters: list[dict[str, Any]], owner: dict[str, Any], assets: set[str]
) -> Iterator[tuple[str, dict[str, Any], set[str]]]:
    """Yield each integer parameter with its name, and the names of the assets in its scope.

    An unnamed result takes the name of its function.
    """
    assets = assets | {each["name"].removesuffix("_") for each in parameters if each["type"] == "bytes16"}
    for each in parameters:
        if "components" in each:
            yield from _integer_parameters(each["components"], each, assets)
        elif "int" in each["type"]:
            yield (each["name"] or owner.get("name", "")).removesuffix("_"), each, assets
