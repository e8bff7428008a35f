"""Calls as values, and the types by which a type checker follows a method from its class to a client.

A marked method stays a plain function, with the attribute ``prepare``. ``Ledger.app`` returns a proxy, which a type
checker takes for the application itself. Python's types cannot map each method of a class to another signature, so the
marked method carries all of them. An asynchronous proxy passes for an instance, and a blocking one for the class:

    reached through   with ctx                    without ctx
    an instance       the method, as it runs      the awaitable call of an asynchronous client
    the class         the function, with self     the call of a blocking client or a sandbox
"""

from __future__ import annotations

import inspect
import typing
from collections.abc import Callable, Coroutine, Mapping
from decimal import Decimal
from functools import cache
from typing import Any, Protocol, overload

from p2pledger.primitives.applications.annotations import is_basic, result_type_of
from p2pledger.primitives.applications.value_types import ANY, TypeMismatch, ValueType
from p2pledger.primitives.errors import P2PLedgerError


class Call[ValueT = Any]:
    """A call of a method, with the arguments of ``Ledger.call``. In a workload, the tool may choose the signer.

    ``Tickets.buy.prepare(seat="A1")`` returns one whose arguments and result have the method's types.
    """

    __slots__ = ("_function", "arguments", "by", "method", "pay")

    def __init__(
        self, method: str, /, *, by: str = "", pay: Mapping[str, str | int | Decimal] | None = None, **arguments: object
    ) -> None:
        self.method, self.by, self.pay, self.arguments = method, by, pay, arguments
        self._function: Callable[..., Any] | None = None

    def with_options(self, *, by: str = "", pay: Mapping[str, str | int | Decimal] | None = None) -> Call[ValueT]:
        """Return the same call with a signer or a payment."""
        call: Call[ValueT] = Call(self.method, by=by or self.by, pay=self.pay if pay is None else pay)
        call.arguments, call._function = self.arguments, self._function
        return call

    def decode(self, value: Any) -> ValueT:
        """Return the method's result for its plain value. Raises P2PLedgerError ``result_mismatch``."""
        wanted = ANY if self._function is None else checked_result_of(self._function)
        try:
            result: ValueT = wanted.from_plain(value)
        except ValueError as error:
            why = str(error.within("the result", wanted) if isinstance(error, TypeMismatch) else error)
            what = f"{self.method} has succeeded, but its result does not fit this program's class"
            hint = "Do not repeat the call. Use the class of the version in force"
            raise P2PLedgerError(what, why=why, hint=hint, code="result_mismatch") from None
        return result


def annotations_of(function: Callable[..., Any], *, include_extras: bool = False) -> dict[str, Any]:
    # With a namespace of its own, Python does not reuse what a quoted name has meant in another version's module.
    return typing.get_type_hints(function, localns={}, include_extras=include_extras)


@cache
def checked_result_of(function: Callable[..., Any]) -> ValueType:
    """Return the type by which a method's result is checked and converted. A basic one needs neither."""
    annotation = annotations_of(function).get("return", Any)
    return ANY if is_basic(annotation) else result_type_of(annotation)


class Preparer:
    """The attribute ``prepare`` of a marked method."""

    def __init__(self, function: Callable[..., Any]) -> None:
        self.function, self.name = function, function.__name__
        code = getattr(inspect.unwrap(function), "__code__", function.__code__)  # Annotations may not be readable yet.
        self._positional = code.co_varnames[2 : code.co_argcount]

    def __call__(self, /, *given: object, **named: object) -> Call:
        arguments = dict(zip(self._positional, given, strict=False)) | named
        if len(arguments) < len(given) + len(named):
            raise TypeError(f"{self.name} has got too many arguments, or one of them twice")
        call: Call = Call(self.name)
        call.arguments, call._function = arguments, self.function
        return call


class ScheduledMethod[ContextT, **P, ResultT](Protocol):
    """A method that no client can call."""

    def prepare(self, /, *arguments: P.args, **named: P.kwargs) -> Call[ResultT]: ...
    def __call__(self, instance: Any, context: ContextT, /, *arguments: P.args, **named: P.kwargs) -> ResultT: ...
    @overload
    def __get__(self, instance: None, owner: type, /) -> ScheduledMethod[ContextT, P, ResultT]: ...
    @overload
    def __get__(self, instance: object, owner: type, /) -> BoundScheduledMethod[ContextT, P, ResultT]: ...


class BoundScheduledMethod[ContextT, **P, ResultT](Protocol):
    def prepare(self, /, *arguments: P.args, **named: P.kwargs) -> Call[ResultT]: ...
    def __call__(self, context: ContextT, /, *arguments: P.args, **named: P.kwargs) -> ResultT: ...


class PublicMethod[ContextT, **P, ResultT](Protocol):
    """A transaction or a query, as its class's body has it."""

    def __call__(self, instance: Any, context: ContextT, /, *arguments: P.args, **named: P.kwargs) -> ResultT: ...
    @overload
    def __get__(self, instance: None, owner: type, /) -> BlockingMethod[ContextT, P, ResultT]: ...
    @overload
    def __get__(self, instance: object, owner: type, /) -> AwaitedMethod[ContextT, P, ResultT]: ...


class BlockingMethod[ContextT, **P, ResultT](Protocol):
    def prepare(self, /, *arguments: P.args, **named: P.kwargs) -> Call[ResultT]: ...
    @overload
    def __call__(self, /, *arguments: P.args, **named: P.kwargs) -> ResultT: ...
    @overload
    def __call__(self, instance: Any, context: ContextT, /, *arguments: P.args, **named: P.kwargs) -> ResultT: ...


class AwaitedMethod[ContextT, **P, ResultT](Protocol):
    def prepare(self, /, *arguments: P.args, **named: P.kwargs) -> Call[ResultT]: ...
    @overload
    def __call__(self, /, *arguments: P.args, **named: P.kwargs) -> Coroutine[Any, Any, ResultT]: ...
    @overload
    def __call__(self, context: ContextT, /, *arguments: P.args, **named: P.kwargs) -> ResultT: ...
