"""Keeps the depth of Python's stack out of an application's results.

Python raises RecursionError at a depth that depends on the caller, on the version of Python, and on how often the code
has run. So an application's file is compiled with two additions:

* Each function first counts the file's own calls on the stack, and raises ``TooDeep`` far below Python's limit.
* Each ``except`` clause first re-raises a RecursionError or MemoryError. Only this node may have met it, so it must not
  become a result. A library can still cause one.
"""

from __future__ import annotations

import ast
import sys
from types import CodeType, FrameType
from typing import Final

from p2pledger.primitives.applications.interface import run_method

MAX_CALL_DEPTH: Final = 50
_INLINED: Final = frozenset({"<listcomp>", "<dictcomp>", "<setcomp>"})
"""These have frames only before Python 3.12."""
_ENTRY: Final = run_method.__code__


class TooDeep(Exception):
    """The functions of an application have called each other more than ``MAX_CALL_DEPTH`` deep."""


def _check_depth() -> None:
    caller = sys._getframe(1)
    frame: FrameType | None = caller
    depth = 0
    while frame is not None and frame.f_code is not _ENTRY:
        depth += frame.f_globals is caller.f_globals and frame.f_code.co_name not in _INLINED
        frame = frame.f_back
    if depth > MAX_CALL_DEPTH:
        raise TooDeep(f"the calls are nested more than {MAX_CALL_DEPTH} deep")


def raise_if_exhausted(error: BaseException | None = None) -> None:
    """Raise the RecursionError or MemoryError behind an error, by default the one that is being handled."""
    error, seen = error or sys.exception(), set()
    while error is not None and id(error) not in seen:
        if isinstance(error, RecursionError | MemoryError):
            raise error
        seen.add(id(error))
        error = error.__context__


GUARDS: Final = {"__p2pledger_depth__": _check_depth, "__p2pledger_except__": raise_if_exhausted}
"""The globals that the code of ``compile_guarded`` needs."""


def compile_guarded(source: bytes, path: str) -> CodeType:
    """Compile an application's file with the guards. Its line numbers stay the same."""
    tree = ast.parse(source, path)
    for node in list(ast.walk(tree)):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            node.body.insert(ast.get_docstring(node) is not None, ast.Expr(_call("__p2pledger_depth__")))
        elif isinstance(node, ast.Lambda):
            node.body = ast.BoolOp(ast.Or(), [_call("__p2pledger_depth__"), node.body])
        elif isinstance(node, ast.ExceptHandler):
            node.body.insert(0, ast.Expr(_call("__p2pledger_except__")))
    return compile(ast.fix_missing_locations(tree), path, "exec", dont_inherit=True, optimize=0)


def _call(name: str) -> ast.Call:
    return ast.Call(ast.Name(name, ast.Load()), [], [])
