"""The base class of applications, the decorators of their methods, and the reading of a class into its interface."""

from __future__ import annotations

import decimal
import inspect
import typing
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from types import MappingProxyType
from typing import Any, ClassVar, Final, Literal, NoReturn, TypeVar, overload

from p2pledger.primitives.applications.isolation import run_isolated
from p2pledger.primitives.applications.metering.meter import Meter
from p2pledger.primitives.applications.parameters import type_text
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.responses.applications import MethodLine, MethodParameter

MAX_NAME_BYTES: Final = 64
"""The limit on the name of a class, a method or an event."""
RESERVED_PARAMETERS: Final = ("by", "pay", "once", "timeout_s")
"""The options of a call, which share its keyword arguments. Later options begin with an underscore."""
HOOKS: Final = ("setup", "migrate")
_KIND_ATTRIBUTE: Final = "__p2pledger_kind__"
_CALLER_ATTRIBUTE: Final = "__p2pledger_caller__"
_FunctionT = TypeVar("_FunctionT", bound=Callable[..., Any])


class Application:
    """The base class of an application (docs/start/applications.md).

    A subclass marks its methods with ``transaction``, ``query``, ``scheduled`` and ``invariant``. It may define
    ``setup(self, ctx)``, ``migrate(self, ctx)`` or ``migrate(self, ctx, after)``, and a workload for the simulator and
    the benchmarks: the static methods ``workload`` and ``workload_setup``, and the two attributes below.
    """

    replaces: ClassVar[str] = ""
    """The hash of a version that has stopped the network. This class then runs in its place, without a vote."""
    workload_members: ClassVar[Mapping[str, Sequence[str]]] = MappingProxyType({})
    """The roles of each member that signs the workload's calls, by its name."""
    workload_assets: ClassVar[Mapping[str, int]] = MappingProxyType({})
    """The decimals of each asset that the workload pays, by its name."""

    def __setattr__(self, name: str, value: object) -> NoReturn:
        raise AttributeError(f"self.{name} cannot be set: an application keeps all its state in ctx.store")


class Reject(Exception):
    """Raise it to refuse a call. All its changes and payments are undone.

    ``reason`` is a short code for the caller's program, such as ``taken``, and ``detail`` is for people. The caller
    gets the first 64 bytes of ``reason: detail``.
    """

    def __init__(self, reason: str, detail: str = "") -> None:
        if type(reason) is not str or type(detail) is not str:
            raise TypeError("the reason and the detail of a Reject must be str")
        super().__init__(f"{reason}: {detail}" if detail else reason)
        self.reason, self.detail = reason, detail


class Call:
    """One call of a workload, with the arguments of ``Ledger.call``. Without ``by``, the tool chooses the signer."""

    __slots__ = ("arguments", "by", "method", "pay")

    def __init__(
        self, method: str, /, *, by: str = "", pay: Mapping[str, str | int | Decimal] | None = None, **arguments: object
    ) -> None:
        self.method, self.by, self.pay, self.arguments = method, by, pay, arguments


@overload
def transaction(method: _FunctionT, /) -> _FunctionT: ...
@overload
def transaction(*, simulate: Literal["caller"]) -> Callable[[_FunctionT], _FunctionT]: ...
def transaction(method: Any = None, /, *, simulate: str = "") -> Any:
    """Mark a method that clients call with a signed transaction. It may change the store.

    With ``simulate="caller"``, a member of a closed network may simulate its own calls. It then gets their value,
    events and steps without paying, and without leaving a trace.
    """
    return _mark(method, "transaction") if method else _mark_for_caller("transaction", "simulate", simulate)


@overload
def query(method: _FunctionT, /) -> _FunctionT: ...
@overload
def query(*, access: Literal["caller"]) -> Callable[[_FunctionT], _FunctionT]: ...
def query(method: Any = None, /, *, access: str = "") -> Any:
    """Mark a method that only reads. One node answers it, from a final state.

    With ``access="caller"``, every member of a closed network may run it. The method gets the authenticated
    ``ctx.sender``, and must return only data that this caller may see.
    """
    return _mark(method, "query") if method else _mark_for_caller("query", "access", access)


def _mark_for_caller(kind: str, option: str, value: str) -> Callable[[_FunctionT], _FunctionT]:
    if value != "caller":
        raise TypeError(f'write @{kind}, or @{kind}({option}="caller")')

    def mark(method: _FunctionT) -> _FunctionT:
        setattr(marked := _mark(method, kind), _CALLER_ATTRIBUTE, True)
        return marked

    return mark


def scheduled(method: _FunctionT) -> _FunctionT:
    """Mark a method that ``Context.wake_at`` can schedule. No client can call it."""
    return _mark(method, "scheduled")


def invariant(method: _FunctionT) -> _FunctionT:
    """Mark a check that sandboxes and the simulator run after each block. It fails by raising, or returning False."""
    return _mark(method, "invariant")


def _mark(method: _FunctionT, kind: str) -> _FunctionT:
    if not inspect.isfunction(method) or hasattr(method, _KIND_ATTRIBUTE):
        raise TypeError(f"@{kind} must be the only such decorator of a plain method")
    setattr(method, _KIND_ATTRIBUTE, kind)
    return method


@dataclass(frozen=True, slots=True)
class Method:
    """A method of a loaded application, its description, and the decimal context of its file."""

    line: MethodLine
    function: Callable[..., Any]
    arithmetic: decimal.Context

    @property
    def is_for_caller(self) -> bool:
        """Whether a member of a closed network may run this query, or simulate this transaction, as itself."""
        return hasattr(self.function, _CALLER_ATTRIBUTE)


def run_method(
    method: Method, instance: Application, context: object, arguments: Mapping[str, Any], meter: Meter | None = None
) -> Any:
    """Call a method. All user code runs below this frame, by which a node recognises a slow call."""
    return run_isolated(lambda: method.function(instance, context, **arguments), method.arithmetic, meter)


def methods_of(kind: type[Application], arithmetic: decimal.Context) -> dict[str, Method]:
    """Return a class's marked methods and hooks by name. Raises InvalidInput ``bad_application`` for a mistake."""
    if kind.__init__ is not object.__init__:
        raise _bad_method(kind, "__init__", "an application has no constructor", "Write its first state in setup")
    methods = {}
    for name in dir(kind):
        member = inspect.getattr_static(kind, name)
        marked = getattr(getattr(member, "__func__", member), _KIND_ATTRIBUTE, "")
        if name in HOOKS and marked:
            raise _bad_method(kind, name, f"the ledger calls it, so it cannot be a @{marked}", "Remove the decorator")
        if marked or name in HOOKS:
            methods[name] = Method(_describe(kind, name, marked or "hook", member), member, arithmetic)
    if not any(each.line.kind == "transaction" for each in methods.values()):
        raise InvalidInput(f"{kind.__name__} has no @transaction", code="bad_application")
    return methods


def _describe(kind: type, name: str, marked: str, function: Any) -> MethodLine:
    is_lazy = inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function)
    if not inspect.isfunction(function) or is_lazy or inspect.isgeneratorfunction(function):
        raise _bad_method(kind, name, "it must be a plain method, without async or yield")
    if len(name.encode()) > MAX_NAME_BYTES:
        raise _bad_method(kind, name, f"its name has more than {MAX_NAME_BYTES} bytes")
    declared = list(inspect.signature(function).parameters.values())
    try:
        hints = typing.get_type_hints(function)
    except Exception as error:
        raise _bad_method(kind, name, f"its annotations cannot be read: {error}") from None
    if len(declared) < 2 or type_text(hints.get(declared[1].name)):
        raise _bad_method(kind, name, "its first parameters must be self and ctx")
    if name == "migrate" and [each.name for each in declared[2:]] == ["after"]:
        return MethodLine(name, marked, (MethodParameter("after", "", is_required=True),), "")
    if marked in ("hook", "invariant") and declared[2:]:
        raise _bad_method(kind, name, "it takes only self and ctx" + ", and optionally after" * (name == "migrate"))
    parameters = []
    for each in declared[2:]:
        if each.kind not in (each.POSITIONAL_OR_KEYWORD, each.KEYWORD_ONLY):
            raise _bad_method(kind, name, f"{each.name} must be a named parameter")
        if each.name in RESERVED_PARAMETERS:
            raise _bad_method(kind, name, f"{each.name} is an option of every call", "Rename the parameter")
        if each.name.startswith("_"):
            raise _bad_method(kind, name, "a leading underscore is reserved for options", f"Rename {each.name}")
        if not (text := type_text(hints.get(each.name))):
            hint = "Use int, bool, str, bytes, Account, list[T], dict[str, T] or T | None"
            raise _bad_method(kind, name, f"{each.name} needs the annotation of a supported type", hint)
        if isinstance(each.default, list | dict):
            hint = "Use None"
            raise _bad_method(kind, name, f"the default of {each.name} would keep changes between calls", hint)
        parameters.append(MethodParameter(each.name, text, each.default is each.empty))
    summary = (inspect.getdoc(function) or "").partition("\n")[0]
    return MethodLine(name, marked, tuple(parameters), summary)


def _bad_method(kind: type, name: str, why: str, hint: str = "") -> InvalidInput:
    return InvalidInput(f"{kind.__name__}.{name} is not valid", why=why, hint=hint, code="bad_application")
