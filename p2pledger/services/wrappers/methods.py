"""Turns the methods of a Trio class into blocking or asyncio ones, with the same signatures and docstrings."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine
from functools import cache, update_wrapper
from inspect import iscoroutine
from typing import Any, Concatenate, ParamSpec, Protocol, TypeAlias, TypeVar, cast

from p2pledger.client.api.client import Client
from p2pledger.client.api.ledger_base import LedgerBase
from p2pledger.client.api.sending.tracking import track_transactions

_P = ParamSpec("_P")
_T = TypeVar("_T")
Method: TypeAlias = Callable[Concatenate[Any, _P], _T]


class _BlockingClient(Protocol):
    @property
    def inner(self) -> Client: ...
    def close(self) -> None: ...


class _AwaitedClient(Protocol):
    @property
    def inner(self) -> Client: ...
    async def aclose(self) -> None: ...


def as_task(function: Callable[..., Any], /, *arguments: Any, **named: Any) -> Callable[[], Awaitable[Any]]:
    """Wrap a call of a function, asynchronous or not, as an async callable without arguments."""

    async def call() -> Any:
        result = function(*arguments, **named)
        return await result if iscoroutine(result) else result

    return call


@cache
def _make_blocking(method: Any) -> Callable[..., Any]:
    """Return a blocking version of a Trio method. It runs the method in the Trio thread and waits for the result."""

    def wait(self: Any, /, *arguments: Any, **named: Any) -> Any:
        call = as_task(method, inner := self.inner, *arguments, **named)
        if not isinstance(inner, LedgerBase | Client):  # A relayer's list would grow without end.
            return self.run_trio(call)
        with track_transactions() as tracked:
            try:
                return self.run_trio(call)
            except KeyboardInterrupt as interrupt:
                vars(interrupt)["transactions"] = tracked
                if sent := sum(each.is_sent for each in tracked):
                    interrupt.add_note(f"Transactions already sent: {sent:,}. See this exception's 'transactions'.")
                raise

    return update_wrapper(wait, method)


@cache
def _make_awaited(method: Any) -> Callable[..., Any]:
    """Return an asyncio version of a Trio method. It runs in the Trio thread, and cancellation is passed on."""

    async def wait(self: Any, /, *arguments: Any, **named: Any) -> Any:
        return await self.run_trio(as_task(method, self.inner, *arguments, **named))

    return update_wrapper(wait, method)


# The ``_plain`` variants take methods that are not asynchronous. Overloads would be ambiguous, and lose the types.
def blocking(method: Method[_P, Awaitable[_T]]) -> Method[_P, _T]:
    return _make_blocking(method)


def blocking_plain(method: Method[_P, _T]) -> Method[_P, _T]:
    return _make_blocking(method)


def awaited(method: Method[_P, Awaitable[_T]]) -> Method[_P, Coroutine[Any, Any, _T]]:
    return _make_awaited(method)


def awaited_plain(method: Method[_P, _T]) -> Method[_P, Coroutine[Any, Any, _T]]:
    return _make_awaited(method)


def blocking_with_client(
    method: Callable[Concatenate[Any, Client, _P], Awaitable[_T]],
) -> Callable[Concatenate[Any, _BlockingClient, _P], _T]:
    """Return a blocking version of a Trio method whose first argument is a client. It runs in that client's thread."""

    def wait(self: Any, /, client: Any, *arguments: Any, **named: Any) -> Any:
        return client.run_trio(method, self.inner, client.inner, *arguments, **named)

    return cast("Callable[..., Any]", update_wrapper(wait, method))


def awaited_with_client(
    method: Callable[Concatenate[Any, Client, _P], Awaitable[_T]],
) -> Callable[Concatenate[Any, _AwaitedClient, _P], Coroutine[Any, Any, _T]]:
    """Return an asyncio version of a Trio method whose first argument is a client. It runs in that client's thread."""

    async def wait(self: Any, /, client: Any, *arguments: Any, **named: Any) -> Any:
        return await client.run_trio(method, self.inner, client.inner, *arguments, **named)

    return cast("Callable[..., Any]", update_wrapper(wait, method))


def like(init: Method[_P, None]) -> Callable[[Callable[..., None]], Method[_P, None]]:
    """Return a decorator that gives a constructor the signature of ``init``."""
    return lambda own: update_wrapper(own, init)


def forward(name: str) -> property:
    """Return a property that stands for an attribute of the wrapped object."""
    return property(lambda self: getattr(self.inner, name), lambda self, value: setattr(self.inner, name, value))


def on_use(make: Callable[[], _T]) -> _T:
    """Return a method that is made when it is used, because its class imports a node or the market's rules."""
    return cast("_T", _MethodOnUse(make))


class _MethodOnUse:
    def __init__(self, make: Callable[[], Any]) -> None:
        self._make = make

    def __get__(self, instance: object, owner: type[Any] | None = None) -> Any:
        return self._make().__get__(instance, owner)

    # ``inspect`` and ``mock`` read a class without calling ``__get__``, and must still see a function.
    def __getattr__(self, name: str) -> Any:
        return getattr(self._make(), name)

    def __call__(self, *arguments: Any, **named: Any) -> Any:
        return self._make()(*arguments, **named)
