"""The proxy through which a client calls an application's methods as methods, and the reading of prepared calls."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from decimal import Decimal
from functools import partial
from typing import Any

from p2pledger.primitives.applications.calls import Call, checked_result_of
from p2pledger.primitives.applications.interface import Application, kind_of
from p2pledger.primitives.errors import InvalidInput

type Pay = Mapping[str, str | int | Decimal] | None


def complete_call(method: str | Call, arguments: Mapping[str, object], by: object = "", pay: Pay = None) -> Call:
    """Return the call that a name and its arguments, or a prepared call, stand for. Raises InvalidInput ``usage``."""
    if not isinstance(method, Call):
        call: Call = Call(method, pay=pay)
        call.arguments = dict(arguments)
        return call
    if arguments or (pay is not None and method.pay is not None) or (by and method.by not in ("", by)):
        raise InvalidInput(f"the call of {method.method} has its arguments, signer or payment already", code="usage")
    return method.with_options(pay=pay)


class _Proxy:
    """Has each transaction and query of a class, without ``ctx``. It returns the method's value."""

    __slots__ = ("_kind", "_send")

    def __init__(self, kind: type[Application], send: Callable[[str, Call], Any]) -> None:
        self._kind, self._send = kind, send

    def __getattr__(self, name: str) -> Any:
        method: Any = None if name.startswith("__") else getattr(self._kind, name, None)
        if (kind := kind_of(method)) not in ("transaction", "query"):
            raise AttributeError(f"{self._kind.__name__} has no transaction or query {name!r}")
        checked_result_of(method.prepare.function)  # A mistake in it must not show only after the call.

        def call(*given: object, **named: object) -> Any:
            return self._send(kind, method.prepare(*given, **named))

        vars(call).update(prepare=method.prepare)
        return call

    def __repr__(self) -> str:
        return f"<proxy of {self._kind.__name__}>"


def create_proxy(kind: object, ledger: Any, *, is_async: bool, by: object, at: object = None, **options: object) -> Any:
    """Return a proxy that uses ``call`` and ``query`` of a ledger or a sandbox. ``options`` are for transactions."""
    if not (isinstance(kind, type) and issubclass(kind, Application)):
        raise InvalidInput(f"{kind!r:.80} is not the class of an application", code="usage")

    def send(method_kind: str, call: Call) -> Any:
        if method_kind == "query":
            return ledger.query(call, by=by, _at=at)
        if at not in (None, ""):
            raise InvalidInput(f"{call.method} is a transaction, and an earlier state can only be read", code="usage")
        if not by:
            hint = f"Write app({kind.__name__}, by=NAME)"
            raise InvalidInput(f"the transaction {call.method} needs a signer", hint=hint, code="usage")
        return ledger.call(call, by=by, **options)

    return _Proxy(kind, partial(_await_value if is_async else _value, send))


def _value(send: Callable[[str, Call], Any], kind: str, call: Call) -> Any:
    return send(kind, call).value


async def _await_value(send: Callable[[str, Call], Awaitable[Any]], kind: str, call: Call) -> Any:
    return (await send(kind, call)).value
