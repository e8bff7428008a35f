"""Runs Vyper on the source from stdin, and writes one JSON object to stdout. ``compiler.py`` starts it as a script.

It is a process of its own because the source may be hostile, and because importing Vyper changes the decimal context.
"""

from __future__ import annotations

import json
import resource
import sys
import warnings
from collections.abc import Callable
from contextlib import suppress
from copy import copy
from importlib import import_module
from pathlib import PurePath
from typing import Any, Final

_MAX_MEMORY_BYTES: Final = 2**31
_OUTPUT_FORMATS: Final = ["bytecode", "bytecode_runtime", "abi", "devdoc", "source_map", "source_map_runtime"]
_MAIN_SOURCE_ID: Final = -1
_BLOCK_END_OPCODES: Final = (0x00, 0x56, 0xF3, 0xFD, 0xFE)
"""The opcodes that end a basic block: STOP, JUMP, RETURN, REVERT and INVALID."""


def compile_source(source: str) -> dict[str, Any]:
    vyper, inputs = import_module("vyper"), import_module("vyper.compiler.input_bundle")
    settings = import_module("vyper.compiler.settings").Settings(evm_version="cancun")
    _separate_uses_of_arguments()
    _describe_flags_and_limits()
    no_files = inputs.JSONInputBundle({}, [PurePath(".")])
    try:
        found = vyper.compile_code(
            source, "program.vy", input_bundle=no_files, settings=settings, output_formats=_OUTPUT_FORMATS
        )
    except Exception as error:  # Vyper raises all kinds for a bad source.
        places = [each[1] if isinstance(each, tuple) else each for each in getattr(error, "annotations", None) or ()]
        line = next((each.lineno for each in places if getattr(each, "lineno", None)), 0)
        message = getattr(error, "_message", None) or str(error)
        return {"error": type(error).__name__, "message": message, "hint": getattr(error, "hint", ""), "line": line}
    return {
        "bytecode": found["bytecode"].removeprefix("0x"),
        "abi": found["abi"],
        "tags": found["devdoc"],
        "constructor_lines": _flatten_source_map(found["bytecode"], found["source_map"], source),
        "lines": _flatten_source_map(found["bytecode_runtime"], found["source_map_runtime"], source),
    }


def _separate_uses_of_arguments() -> None:
    """Patch Vyper so that each use of an argument keeps its own source line. The bytecode stays the same.

    Vyper shares one IR node among all uses of an argument, so its source map would give them all the line of the last
    use. The patch copies the node for each use.
    """
    record = import_module("vyper.codegen.context").VariableRecord
    shared = record.as_ir_node
    record.as_ir_node = lambda variable: copy(shared(variable))


def _describe_flags_and_limits() -> None:
    """Add flag members and the maximum lengths of dynamic values, which the standard ABI lacks."""
    types = import_module("vyper.semantics.types")

    def extend(kind: Any, more: Callable[[Any, dict[str, Any]], dict[str, Any]]) -> None:
        standard = kind.to_abi_arg
        kind.to_abi_arg = lambda self, name="": (found := standard(self, name)) | more(self, found)

    extend(types.FlagT, lambda flag, _: {"flags": list(flag._flag_members)})
    for kind in (types.BytesT, types.StringT, types.DArrayT):
        extend(kind, lambda dynamic, found: {"limits": [*found.get("limits", ()), dynamic.length]})


def _flatten_source_map(code: str, source_map: dict[str, Any], source: str) -> list[int]:
    """Return the source map as a flat list of code positions and line numbers, with a pair for each change of line.

    Vyper maps only some instructions, so a line lasts to the end of its block. Line 0 is the compiler's own code.
    """
    texts, found, line, pc = source.split("\n"), [0, 0], 0, 0
    places = {
        at: place[0]
        for at, place in source_map["pc_pos_map"].items()
        if at and source_map["pc_ast_map"][at][0] == _MAIN_SOURCE_ID and not texts[place[0] - 1].startswith("def ")
    }
    program, last = bytes.fromhex(code.removeprefix("0x")), max(places, default=0)
    while pc < len(program) and (pc <= last or found[-1]):
        opcode, line = program[pc], places.get(pc, line)
        if line != found[-1]:
            found += [pc, line]
        pc += 1 + (opcode - 0x5F if 0x60 <= opcode <= 0x7F else 0)
        line = 0 if opcode in _BLOCK_END_OPCODES else line
    return found


if __name__ == "__main__":
    with suppress(ValueError):  # The limit is lower already.
        resource.setrlimit(resource.RLIMIT_AS, (_MAX_MEMORY_BYTES, _MAX_MEMORY_BYTES))
    warnings.simplefilter("ignore")
    print(json.dumps(compile_source(sys.stdin.buffer.read().decode())))
