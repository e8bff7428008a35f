"""The base class of applications, the decorators of their methods, and the reading of a class into its interface."""

from __future__ import annotations

import decimal
import functools
import inspect
from collections.abc import Callable, Mapping, Sequence
from types import MappingProxyType, ModuleType
from typing import Any, ClassVar, Concatenate, Final, Literal, NoReturn, Protocol, cast, overload

from p2pledger.primitives.applications.annotations import is_basic, record_types_in, type_of
from p2pledger.primitives.applications.calls import (
    Preparer,
    PublicMethod,
    ScheduledMethod,
    annotations_of,
    checked_result_of,
)
from p2pledger.primitives.applications.isolation import run_isolated
from p2pledger.primitives.applications.metering.meter import Meter
from p2pledger.primitives.applications.value_types import ANY, Record, TypeMismatch, ValueType, is_scalar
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
_SUPPORTED_TYPES_HINT: Final = "See 'p2pledger docs reference/applications'"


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

    def __init_subclass__(cls, **options: object) -> None:
        super().__init_subclass__(**options)
        for name, member in vars(cls).items():
            if inspect.isfunction(member) and isinstance(preparer := getattr(member, "prepare", None), Preparer):
                preparer.name = name  # A function that another one has made may have any name of its own.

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


class _Decorator(Protocol):
    def __call__[ContextT, **P, ResultT](
        self, method: Callable[Concatenate[Any, ContextT, P], ResultT], /
    ) -> PublicMethod[ContextT, P, ResultT]: ...


@overload
def transaction[ContextT, **P, ResultT](
    method: Callable[Concatenate[Any, ContextT, P], ResultT], /
) -> PublicMethod[ContextT, P, ResultT]: ...
@overload
def transaction(*, simulate: Literal["caller"]) -> _Decorator: ...
def transaction(method: Any = None, /, *, simulate: str = "") -> Any:
    """Mark a method that clients call with a signed transaction. It may change the store.

    With ``simulate="caller"``, a member of a closed network may simulate its own calls. It then gets their value,
    events and steps without paying, and without leaving a trace.
    """
    return _mark(method, "transaction") if method else _mark_for_caller("transaction", "simulate", simulate)


@overload
def query[ContextT, **P, ResultT](
    method: Callable[Concatenate[Any, ContextT, P], ResultT], /
) -> PublicMethod[ContextT, P, ResultT]: ...
@overload
def query(*, access: Literal["caller"]) -> _Decorator: ...
def query(method: Any = None, /, *, access: str = "") -> Any:
    """Mark a method that only reads. One node answers it, from a final state.

    With ``access="caller"``, every member of a closed network may run it. The method gets the authenticated
    ``ctx.sender``, and must return only data that this caller may see.
    """
    return _mark(method, "query") if method else _mark_for_caller("query", "access", access)


def _mark_for_caller[FunctionT: Callable[..., Any]](
    kind: str, option: str, value: str
) -> Callable[[FunctionT], FunctionT]:
    if value != "caller":
        raise TypeError(f'write @{kind}, or @{kind}({option}="caller")')

    def mark(method: FunctionT) -> FunctionT:
        setattr(marked := _mark(method, kind), _CALLER_ATTRIBUTE, True)
        return marked

    return mark


def scheduled[ContextT, **P, ResultT](
    method: Callable[Concatenate[Any, ContextT, P], ResultT],
) -> ScheduledMethod[ContextT, P, ResultT]:
    """Mark a method that ``Context.wake_at`` can schedule. No client can call it."""
    marked: Any = _mark(method, "scheduled")
    return cast("ScheduledMethod[ContextT, P, ResultT]", marked)


def invariant[FunctionT: Callable[..., Any]](method: FunctionT) -> FunctionT:
    """Mark a check that sandboxes and the simulator run after each block. It fails by raising, or returning False."""
    return _mark(method, "invariant")


def _mark[FunctionT: Callable[..., Any]](method: FunctionT, kind: str) -> FunctionT:
    if not inspect.isfunction(method) or hasattr(method, _KIND_ATTRIBUTE):
        raise TypeError(f"@{kind} must be the only such decorator of a plain method")
    vars(method).update({_KIND_ATTRIBUTE: kind, "prepare": Preparer(method)})
    return method


def kind_of(member: object) -> str:
    """Return the decorator of a member of a class, such as ``query``, or an empty text."""
    return getattr(getattr(member, "__func__", member), _KIND_ATTRIBUTE, "")


class InvalidArgument(Exception):
    """The class of an argument has refused its fields. The message is short enough for a receipt."""


@dataclass(frozen=True, slots=True)
class Method:
    """A method of a loaded application, its description, and the decimal context of its file.

    ``function`` takes plain arguments, and converts them. ``is_basic`` says that its version is not metered, and so has
    only the values and keys of rules version 9. ``records`` has the types of that version's records, for events.
    """

    line: MethodLine
    function: Callable[..., Any]
    arithmetic: decimal.Context
    is_basic: bool
    records: Mapping[type, Record | str]
    has_basic_parameters: bool
    has_scalar_parameters: bool
    result: ValueType

    @property
    def is_for_caller(self) -> bool:
        """Whether a member of a closed network may run this query, or simulate this transaction, as itself."""
        return hasattr(self.function, _CALLER_ATTRIBUTE)


def run_method(
    method: Method, instance: Application, context: object, arguments: Mapping[str, Any], meter: Meter | None = None
) -> Any:
    """Call a method. All user code runs below this frame, by which a node recognises a slow call."""
    return run_isolated(method.function, (instance, context), arguments, method.arithmetic, meter)


def methods_of(
    kind: type[Application], arithmetic: decimal.Context, modules: Sequence[ModuleType], *, is_metered: bool
) -> dict[str, Method]:
    """Return a class's marked methods and hooks by name. Raises InvalidInput ``bad_application`` for a mistake."""
    if kind.__init__ is not object.__init__:
        raise _bad_method(kind, "__init__", "an application has no constructor", "Write its first state in setup")
    methods, records = {}, record_types_in(modules) if is_metered else {}
    for name in dir(kind):
        member = inspect.getattr_static(kind, name)
        marked = kind_of(member)
        if name in HOOKS and marked:
            raise _bad_method(kind, name, f"the ledger calls it, so it cannot be a @{marked}", "Remove the decorator")
        if marked or name in HOOKS:
            line, types = _describe(kind, name, marked or "hook", member, is_metered=is_metered)
            has_result = is_metered and marked in ("transaction", "query")
            result = _result_of(kind, name, member) if has_result else ANY
            has_basic_parameters = all(is_basic(annotations_of(member)[each]) for each in types)
            function = _add_conversions(member, types, result)
            has_scalar_parameters = all(map(is_scalar, types.values()))
            methods[name] = Method(
                line, function, arithmetic, not is_metered, records, has_basic_parameters, has_scalar_parameters, result
            )
    if not any(each.line.kind == "transaction" for each in methods.values()):
        raise InvalidInput(f"{kind.__name__} has no @transaction", code="bad_application")
    return methods


def _add_conversions(
    function: Callable[..., Any], types: Mapping[str, ValueType], result: ValueType
) -> Callable[..., Any]:
    """Return a function of plain values. Constructors and validators are user code, so they belong to the run."""
    converted = [(name, wanted) for name, wanted in types.items() if not wanted.is_plain]
    if not converted and result is ANY:
        return function

    @functools.wraps(function)
    def convert_and_call(instance: Application, context: object, /, **arguments: Any) -> Any:
        for name, wanted in converted:
            if name in arguments:
                try:
                    arguments[name] = wanted.from_plain(arguments[name], is_untrusted=True)
                except TypeMismatch as mismatch:
                    raise InvalidArgument(str(mismatch.within(name, wanted))) from None
        value = function(instance, context, **arguments)
        try:
            return value if result is ANY else result.to_plain(value)
        except TypeMismatch as mismatch:
            raise mismatch.within("the result", result) from None

    return convert_and_call


def _result_of(kind: type, name: str, function: Any) -> ValueType:
    try:
        return checked_result_of(function)
    except TypeError as error:
        why = f"its result needs a supported type, but {error}"
        raise _bad_method(kind, name, why, _SUPPORTED_TYPES_HINT) from None


def _describe(
    kind: type, name: str, marked: str, function: Any, *, is_metered: bool
) -> tuple[MethodLine, dict[str, ValueType]]:
    """Return a method's description, and the types of its parameters."""
    is_lazy = inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function)
    if not inspect.isfunction(function) or is_lazy or inspect.isgeneratorfunction(function):
        raise _bad_method(kind, name, "it must be a plain method, without async or yield")
    if len(name.encode()) > MAX_NAME_BYTES:
        raise _bad_method(kind, name, f"its name has more than {MAX_NAME_BYTES} bytes")
    try:
        declared = list(inspect.signature(function).parameters.values())
        hints = annotations_of(function, include_extras=is_metered)
    except Exception as error:
        raise _bad_method(kind, name, f"its annotations cannot be read: {error}") from None
    if len(declared) < 2 or _is_value(annotations_of(function).get(declared[1].name), is_metered=is_metered):
        raise _bad_method(kind, name, "its first parameters must be self and ctx")
    if name == "migrate" and [each.name for each in declared[2:]] == ["after"]:
        return MethodLine(name, marked, (MethodParameter("after", "", is_required=True),), ""), {}
    if marked in ("hook", "invariant") and declared[2:]:
        raise _bad_method(kind, name, "it takes only self and ctx" + ", and optionally after" * (name == "migrate"))
    parameters, types = [], {}
    for each in declared[2:]:
        if each.kind not in (each.POSITIONAL_OR_KEYWORD, each.KEYWORD_ONLY):
            raise _bad_method(kind, name, f"{each.name} must be a named parameter")
        if each.name in RESERVED_PARAMETERS:
            raise _bad_method(kind, name, f"{each.name} is an option of every call", "Rename the parameter")
        if each.name.startswith("_"):
            raise _bad_method(kind, name, "a leading underscore is reserved for options", f"Rename {each.name}")
        try:
            types[each.name] = type_of(hints[each.name])
        except (KeyError, TypeError) as error:
            why = f"{each.name} needs the annotation of a supported type" + f", but {error}" * (each.name in hints)
            raise _bad_method(kind, name, why, _SUPPORTED_TYPES_HINT) from None
        if isinstance(each.default, list | dict):
            hint = "Use None"
            raise _bad_method(kind, name, f"the default of {each.name} would keep changes between calls", hint)
        parameters.append(MethodParameter(each.name, types[each.name].text, each.default is each.empty))
    summary = (inspect.getdoc(function) or "").partition("\n")[0]
    return MethodLine(name, marked, tuple(parameters), summary), types


def _is_value(annotation: object, *, is_metered: bool) -> bool:
    """Return whether the parameter in the place of ``ctx`` is annotated as an argument."""
    try:
        return type_of(annotation) is not ANY if is_metered else is_basic(annotation)
    except TypeError:
        return False


def _bad_method(kind: type, name: str, why: str, hint: str = "") -> InvalidInput:
    return InvalidInput(f"{kind.__name__}.{name} is not valid", why=why, hint=hint, code="bad_application")
