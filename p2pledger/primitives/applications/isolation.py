"""Gives every run of a method the same interpreter state, whoever calls it and whatever has run before.

    could differ between nodes                  so each run gets
    the stack that the caller has used          exactly ``STACK_LEVELS`` levels. The rest is filled with empty frames
    the levels that a library's caches save     at most ``MAX_CALL_DEPTH`` nested calls of the file's own functions,
                                                so that its recursion ends far from the last level
    the levels that specialised calls take      one level and one check of the limit for each frame, also in libraries
    the levels that a tracer's frames take      none for them
    the levels that the ledger's code takes     RecursionError before it enters that code with too few levels left
    the entries of ``functools`` caches         empty caches. A hit takes less stack than a miss
    the decimal context, and context variables  a copy of the decimal context that the file has set, and no variables
    the filters of warnings                     a filter that ignores all of them

RecursionError is therefore an ordinary exception of a method. MemoryError is not, since only this node may have met it.
The file is compiled so that each ``try`` and ``with`` records one before it can be handled.

Recursion in C has a separate limit (``native_stack.py``). In a block only endless recursion reaches it, as in a
comparison of lists that contain themselves. That takes long, and the error's text depends on the build. So it uses all
steps of a metered run, which then fails even if it handles the error. Trials and queries have an ordinary stack.
"""

from __future__ import annotations

import ast
import builtins
import contextvars
import decimal
import functools
import itertools
import operator
import re
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from types import FrameType, ModuleType
from typing import Any, Final

from p2pledger import core
from p2pledger.primitives.applications.effects import FILES, StandIn, hide_effects
from p2pledger.primitives.applications.metering.guards import GUARDS
from p2pledger.primitives.applications.metering.meter import ACTIVE_METER, Meter, active_meter
from p2pledger.primitives.applications.metering.rewriting import add_guards
from p2pledger.primitives.applications.metering.sizes import reading_steps
from p2pledger.primitives.applications.printing import print_safely
from p2pledger.primitives.applications.warning_filter import ignore_warnings
from p2pledger.primitives.errors import InvalidInput

STACK_LEVELS: Final = 400
"""The levels of a method. Each Python frame takes one."""
_START_LEVELS: Final = STACK_LEVELS - 1
"""The levels at which a run starts. Results under rules version 9 depend on the exact number that a method finds."""
LEDGER_LEVELS: Final = 80
"""The levels that must be left for a call of the context or the store."""
MAX_CALL_DEPTH: Final = 50
"""The nested calls of the file's own functions, including the method."""
_DEPTH_GUARD: Final = "__p2pledger_depth__"
_MEMORY_GUARD: Final = "__p2pledger_memory__"
_OVERFLOW_GUARD: Final = "__p2pledger_overflow__"
_STACK_OVERFLOW: Final = re.compile(r"Stack overflow \(used -?\d+ kB\)")
_CHAIN_GUARD: Final = "__p2pledger_chain__"
"""It is ``islice``. A generator that is resumed from C checks the limit on recursion with either core."""
_VERSION_MARK: Final = "__p2pledger_version__"
"""A global variable that is equal in all modules of one version."""
OwnImporter = Callable[[str, Sequence[str], int], ModuleType | None]
"""Returns one of the application's own modules by name, members and level; None for any other module."""


class _Run:
    """The caches of one run, and whether it has met a MemoryError."""

    __slots__ = ("caches", "lacks_memory", "recursion_limit")

    def __init__(self) -> None:
        self.caches: dict[object, Any] = {}
        self.lacks_memory = False
        self.recursion_limit = sys.getrecursionlimit()
        """The limit at the start. A version that is not metered can change it."""


_run: Final = contextvars.ContextVar[_Run]("run")


class StackUnavailable(RecursionError):
    """The caller has left too little stack for a method. This is an error of the process, and never a result."""


def _levels_left() -> int:
    try:
        sys.setrecursionlimit(1)  # Only this error tells the depth.
    except RecursionError as error:
        if depth := error.args[0].partition("recursion depth ")[2].partition(":")[0]:
            return sys.getrecursionlimit() - int(depth) if depth.isdigit() else 0
    return 0


def call_with_stack[T](levels: int, function: Callable[[], T]) -> T:
    """Call a function with exactly this many levels left. Raises StackUnavailable."""
    if (excess := _levels_left() - levels) < 0:
        raise StackUnavailable(f"an application needs {levels} free levels of Python's stack")
    return _descend(excess, function)


def _descend[T](levels: int, function: Callable[[], T]) -> T:
    return _descend(levels - 1, function) if levels else function()


def ledger_entry[**P, T](function: Callable[P, T]) -> Callable[P, T]:
    """Decorate a function of the ledger that a method calls. It raises RecursionError without ``LEDGER_LEVELS``.

    The ledger's own need depends on its core and its caches. With this reserve it never matters.

    The ledger's prices assume arguments within its limits. So a method pays for reading those that are refused.
    """
    filler = _descend.__code__

    @functools.wraps(function)
    def enter(*arguments: P.args, **options: P.kwargs) -> T:
        try:  # Measuring the depth is slow, and a run with so few frames has most of its levels left.
            is_shallow = sys._getframe(MAX_CALL_DEPTH).f_code is filler
            has_reserve = is_shallow and sys.getrecursionlimit() == _run.get().recursion_limit
        except ValueError, LookupError:  # The whole stack is shorter, or no method is running.
            has_reserve = False
        if not has_reserve and _levels_left() < LEDGER_LEVELS:
            raise RecursionError("maximum recursion depth exceeded")
        try:
            return function(*arguments, **options)
        except InvalidInput, TypeError, ValueError:
            if meter := active_meter():
                meter.spend(reading_steps((arguments, options), meter.left))
            raise

    return enter


def run_isolated[T](
    function: Callable[..., T],
    arguments: tuple[object, ...],
    options: Mapping[str, object],
    arithmetic: decimal.Context,
    meter: Meter | None,
) -> T:
    """Call a function as the table above describes. Raises MemoryError even if the function has handled it.

    The guards of metered code charge ``meter``.
    """
    run = _Run()

    def start() -> T:
        _run.set(run)
        ACTIVE_METER.set(meter)
        decimal.setcontext(arithmetic.copy())
        ignore_warnings()
        core.begin_exact_levels()
        try:
            try:
                return function(*arguments, **options)
            finally:
                if meter is not None and meter.generators:
                    meter.close_generators()
        except RecursionError:
            _charge_stack_overflow()
            raise
        finally:
            core.end_exact_levels()

    try:
        return contextvars.Context().run(call_with_stack, _START_LEVELS, start)
    finally:
        if run.lacks_memory:
            raise MemoryError


def execute_file(source: bytes, path: str, module: ModuleType, import_own: OwnImporter, *, is_metered: bool) -> None:
    """Execute one of an application's files in a module."""
    tree = ast.parse(source, path)
    if is_metered:
        add_guards(tree)
    for node in list(ast.walk(tree)):
        if is_metered:
            _record_errors_in(node)
        if isinstance(node, ast.Try | ast.TryStar | ast.With):
            node.body = _recording_errors(node.body, is_metered=is_metered)
        elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            node.body.insert(ast.get_docstring(node) is not None, ast.Expr(_call_of(_DEPTH_GUARD)))
        elif isinstance(node, ast.Lambda):
            node.body = ast.BoolOp(ast.Or(), [_call_of(_DEPTH_GUARD), node.body])
        elif isinstance(node, ast.GeneratorExp):
            for clause in node.generators:
                if not clause.is_async:
                    clause.iter = _call_of(_CHAIN_GUARD, clause.iter, ast.Constant(None))
    code = compile(ast.fix_missing_locations(tree), path, "exec", dont_inherit=True, optimize=0)
    guards: dict[str, object] = {
        _CHAIN_GUARD: itertools.islice,
        _DEPTH_GUARD: _check_call_depth,
        _MEMORY_GUARD: _record_memory_error,
        _OVERFLOW_GUARD: _charge_stack_overflow,
        "print": print_safely,
        **GUARDS,
    }
    if is_metered:
        guards["open"] = StandIn("open", FILES)
    else:
        guards["sum"] = _sum_in_order
    importer = functools.partial(_import, import_own, is_metered)
    # A lazy import happens at once. Otherwise the first call in each process would load the module.
    vars(module)["__builtins__"] = vars(builtins) | {"__import__": importer, "__lazy_import__": importer} | guards
    vars(module)[_VERSION_MARK] = module.__name__.partition(".")[0]
    exec(code, vars(module))


def _sum_in_order(items: Iterable[Any], /, start: Any = 0) -> Any:
    """Stand in for ``sum`` as rules version 9 has it, which rounds after each addition of a float.

    The built-in compensates for that rounding, and so gives other results than in release 0.7.0.
    """
    return functools.reduce(operator.add, items, sum((), start))  # The built-in refuses a text as the start.


def _call_of(name: str, *arguments: ast.expr) -> ast.Call:
    return ast.Call(ast.Name(name, ast.Load()), list(arguments), [])


def _record_errors_in(node: ast.AST) -> None:
    """Guard the places besides a statement's body from which a handler, also a library's, could catch an error."""
    match node:
        case ast.FunctionDef():
            start = int(ast.get_docstring(node) is not None)
            node.body[start:] = _recording_errors(node.body[start:])
        case ast.Try() | ast.TryStar() if node.finalbody:
            node.orelse = _recording_errors(node.orelse)
            for handler in node.handlers:
                handler.body = _recording_errors(handler.body)
        case ast.With():
            for item in reversed(node.items[1:]):
                node.body = [ast.With([item], _recording_errors(node.body))]
            del node.items[1:]


def _recording_errors(body: list[ast.stmt], *, is_metered: bool = True) -> list[ast.stmt]:
    handlers = [_handler_of("MemoryError", _MEMORY_GUARD)]
    if is_metered:
        handlers.append(_handler_of("RecursionError", _OVERFLOW_GUARD))
    return [ast.Try(body, handlers, [], [])] if body else []


def _handler_of(error: str, guard: str) -> ast.ExceptHandler:
    """Return a handler that calls a guard, and raises the error again."""
    return ast.ExceptHandler(ast.Name(error, ast.Load()), None, [ast.Expr(_call_of(guard)), ast.Raise()])


def _check_call_depth() -> None:
    try:
        if sys._getframe(MAX_CALL_DEPTH + 1).f_code is _descend.__code__:
            return  # The usual case: the run has too few frames to need counting.
    except ValueError:  # So has the whole stack.
        return
    frame: FrameType | None = sys._getframe(1)
    depth = 0
    while frame is not None and frame.f_code is not _descend.__code__:
        depth += _VERSION_MARK in frame.f_globals
        frame = frame.f_back
    if depth > MAX_CALL_DEPTH and _run.get(None) is not None:
        raise RecursionError(f"the calls are nested more than {MAX_CALL_DEPTH} deep")


def _record_memory_error() -> None:
    if run := _run.get(None):
        run.lacks_memory = True


def _charge_stack_overflow() -> None:
    """Use all steps of the run, if the RecursionError that is being handled is that of the thread's stack."""
    if (meter := active_meter()) and _STACK_OVERFLOW.match(str(sys.exception())):  # Only its text tells.
        meter.left = -1


def _import(
    import_own: OwnImporter,
    is_metered: bool,
    name: str,
    globals: Any = None,
    locals: Any = None,
    fromlist: Any = (),
    level: int = 0,
) -> ModuleType:
    if own := import_own(name, fromlist or (), level):
        return own
    with decimal.localcontext():  # A package may set the context, but only in the process that first imports it.
        module = builtins.__import__(name, globals, locals, fromlist, level)
    if module is functools:
        return _FUNCTOOLS
    return hide_effects(module, name if fromlist else name.partition(".")[0]) if is_metered else module


def _lru_cache(maxsize: Any = 128, typed: bool = False) -> Any:
    """Like ``functools.lru_cache``, but each run has its own entries."""
    if callable(maxsize):
        return _lru_cache()(maxsize)

    def decorate(function: Callable[..., Any]) -> Any:
        cache_anew = functools.lru_cache(maxsize, typed)
        outside = cache_anew(function)

        def current() -> Any:
            if (run := _run.get(None)) is None:
                return outside
            return run.caches.get(outside) or run.caches.setdefault(outside, cache_anew(function))

        @functools.wraps(function)
        def cached(*arguments: Any, **options: Any) -> Any:
            return current()(*arguments, **options)

        vars(cached).update(cache_info=lambda: current().cache_info(), cache_clear=lambda: current().cache_clear())
        return cached

    return decorate


_FUNCTOOLS: Final = ModuleType("functools")
vars(_FUNCTOOLS).update(vars(functools), lru_cache=_lru_cache, cache=_lru_cache(None))
