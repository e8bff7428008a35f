"""Turns the methods of a Trio class into blocking or asyncio ones, with the same signatures and docstrings."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine
from functools import cache, update_wrapper
from inspect import iscoroutine
from typing import Any, Concatenate, Protocol, cast

from p2pledger.client.api.client import Client
from p2pledger.client.api.ledger_base import LedgerBase
from p2pledger.client.api.sending.tracking import track_transactions

type Method[**P, T] = Callable[Concatenate[Any, P], T]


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
def blocking[**P, T](method: Method[P, Awaitable[T]]) -> Method[P, T]:
    return _make_blocking(method)


def blocking_plain[**P, T](method: Method[P, T]) -> Method[P, T]:
    return _make_blocking(method)


def awaited[**P, T](method: Method[P, Awaitable[T]]) -> Method[P, Coroutine[Any, Any, T]]:
    return _make_awaited(method)


def awaited_plain[**P, T](method: Method[P, T]) -> Method[P, Coroutine[Any, Any, T]]:
    return _make_awaited(method)


def blocking_with_client[**P, T](
    method: Callable[Concatenate[Any, Client, P], Awaitable[T]],
) -> Callable[Concatenate[Any, _BlockingClient, P], T]:
    """Return a blocking version of a Trio method whose first argument is a client. It runs in that client's thread."""

    def wait(self: Any, /, client: Any, *arguments: Any, **named: Any) -> Any:
        return client.run_trio(method, self.inner, client.inner, *arguments, **named)

    return cast("Callable[..., Any]", update_wrapper(wait, method))


def awaited_with_client[**P, T](
    method: Callable[Concatenate[Any, Client, P], Awaitable[T]],
) -> Callable[Concatenate[Any, _AwaitedClient, P], Coroutine[Any, Any, T]]:
    """Return an asyncio version of a Trio method whose first argument is a client. It runs in that client's thread."""

    async def wait(self: Any, /, client: Any, *arguments: Any, **named: Any) -> Any:
        return await client.run_trio(method, self.inner, client.inner, *arguments, **named)

    return cast("Callable[..., Any]", update_wrapper(wait, method))


def like[**P](init: Method[P, None]) -> Callable[[Callable[..., None]], Method[P, None]]:
    """Return a decorator that gives a constructor the signature of ``init``."""
    return lambda own: update_wrapper(own, init)


def forward(name: str) -> property:
    """Return a property that stands for an attribute of the wrapped object."""
    return property(lambda self: getattr(self.inner, name), lambda self, value: setattr(self.inner, name, value))


def on_use[T](make: Callable[[], T]) -> T:
    """Return a method that is made when it is used, because its class imports a node or the market's rules."""
    return cast("T", _MethodOnUse(make))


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
