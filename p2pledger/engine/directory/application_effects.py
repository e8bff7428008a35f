"""Finds the places where an application's source reaches outside the ledger, before it is founded or proposed.

``primitives/applications/effects.py`` has the names, and refuses their use, which may come long after a vote.

A name counts where it is used, so a file may still import it for the code under ``if __name__ == "__main__"``.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Collection, Iterator, Mapping
from typing import Final

from p2pledger.primitives.applications.effects import FILES, Effect, effect_of
from p2pledger.primitives.applications.packages import executed_nodes, module_name_of
from p2pledger.primitives.errors import InvalidInput

_FILE_READER: Final = re.compile(r"open|.*\.read_(text|bytes)")
_STOP: Final = Effect("stops its node", "a node takes it for its own", "Raise Reject", "KeyboardInterrupt MemoryError")
_IMPORT: Final = Effect(
    "loads code", "the hash does not cover that code", "Use import statements", "__import__ __lazy_import__"
)
_HASH: Final = Effect("uses a hash of its process", "it differs between validators", "Use hashlib", "__hash__")
_FLAGS: Final = Effect(
    "reads the flags of a global decimal context",
    "they remain from earlier calls and queries, but not after a restart",
    "Set a trap, and handle its exception",
    "Clamped DivisionByZero FloatOperation Inexact InvalidOperation Overflow Rounded Subnormal Underflow",
)
_TOOLS_HINT: Final = "Code that only your tools run belongs in a module that the application does not import"


def require_no_effects(files: Mapping[str, bytes], lone_path: str) -> None:
    """Raise InvalidInput ``bad_application`` for the first use of files, the machine, threads or the network.

    ``files`` has the sources by path. A lone file has an empty path, and is called ``lone_path``.
    """
    own_modules = {module_name_of(path).partition(".")[0] for path in files}
    for path, source in files.items():
        nodes = list(executed_nodes(source))
        if found := [*_find_effects(nodes, own_modules), *_find_hashes(nodes), *_find_shared_flags(nodes)]:
            line, name, effect = min(found, key=lambda each: each[:2])
            raise InvalidInput(
                f"the application {effect.action}, with {name} in line {line}",
                where=path or lone_path,
                why=effect.why,
                hint=f"{effect.hint}. {_TOOLS_HINT}",
                code="bad_application",
            )


def _find_effects(nodes: list[ast.AST], own_modules: Collection[str]) -> Iterator[tuple[int, str, Effect]]:
    """Yield the line, the name and the kind of each refused use in one module."""
    imported = {
        (local, name, line) for local, name, line in _bindings(nodes) if name.partition(".")[0] not in own_modules
    }
    for local, name, line in imported:
        if local == "*" and (effect := effect_of(name)):
            yield line, name, effect
    qualifiers = {node.value for node in nodes if isinstance(node, ast.Attribute)}
    for node in nodes:
        if isinstance(node, ast.Call) and _FILE_READER.fullmatch(called := _dotted_name(node.func)):
            yield node.lineno, called.lstrip("."), FILES
        elif isinstance(node, ast.Name) and node.id in _IMPORT.names.split():
            yield node.lineno, node.id, _IMPORT
        elif isinstance(node, ast.Raise) and node.exc:
            raised = _dotted_name(node.exc.func if isinstance(node.exc, ast.Call) else node.exc)
            if raised in _STOP.names.split():
                yield node.lineno, raised, _STOP
        elif isinstance(node, ast.Name | ast.Attribute) and node not in qualifiers:
            first, dot, rest = _dotted_name(node).partition(".")
            for local, name, _ in imported:
                if local == first and (effect := effect_of(name + dot + rest)):
                    yield node.lineno, name + dot + rest, effect


def _find_hashes(nodes: list[ast.AST]) -> Iterator[tuple[int, str, Effect]]:
    """Yield each call of ``__hash__`` outside the special methods. The guards refuse only those of built-in types."""
    methods = [node for node in nodes if isinstance(node, ast.FunctionDef) and node.name.startswith("__")]
    allowed = {inner for method in methods for inner in ast.walk(method)}
    for node in nodes:
        match node:
            case ast.Call(func=ast.Attribute(value=receiver, attr="__hash__")):
                if node not in allowed and not isinstance(receiver, ast.Constant):
                    yield node.lineno, _dotted_name(node.func).lstrip("."), _HASH


def _find_shared_flags(nodes: list[ast.AST]) -> Iterator[tuple[int, str, Effect]]:
    """Yield each read such as ``MONEY.flags[Inexact]``. Arithmetic sets those flags, and no guard can refuse that."""
    functions = [node for node in nodes if isinstance(node, ast.FunctionDef | ast.Lambda)]
    for function in functions:
        inside = list(ast.walk(function))
        variables = {each.arg for each in inside if isinstance(each, ast.arg)}
        variables |= {each.id for each in inside if isinstance(each, ast.Name) and isinstance(each.ctx, ast.Store)}
        for node in inside:
            if isinstance(node, ast.Subscript) and (name := _dotted_name(node.value)).endswith(".flags"):
                is_signal = _dotted_name(node.slice).rpartition(".")[2] in _FLAGS.names.split()
                if is_signal and name.partition(".")[0] not in {"", *variables}:
                    yield node.lineno, name, _FLAGS


def _bindings(nodes: list[ast.AST]) -> Iterator[tuple[str, str, int]]:
    """Yield the variable, the absolute name and the line of each absolute import."""
    for node in nodes:
        if isinstance(node, ast.Import):
            for alias in node.names:
                name = alias.name if alias.asname else alias.name.partition(".")[0]
                yield alias.asname or name, name, node.lineno
        elif isinstance(node, ast.ImportFrom) and not node.level:
            for alias in node.names:
                yield alias.asname or alias.name, f"{node.module}.{alias.name}", node.lineno


def _dotted_name(node: ast.expr) -> str:
    """Return a name with its attributes. The attributes of any other expression follow an empty name."""
    attributes = []
    while isinstance(node, ast.Attribute):
        attributes.append(node.attr)
        node = node.value
    return ".".join([node.id if isinstance(node, ast.Name) else "", *reversed(attributes)])
