"""Calls and queries of the network's application.

A ledger keeps the application's methods, to check arguments and to resolve the names among them. An upgrade can
outdate them, so it reads them again before it reports that a call does not fit, and after a node has said so.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from decimal import Decimal
from functools import partial
from typing import Any, Final

import trio

from p2pledger.client.api.code.application_results import (
    ApplicationEvent,
    CallResult,
    QueryResult,
    WakeUp,
    decode_result,
    encode_arguments,
    events_of,
    find_method,
    payments_of,
    refusal_of,
    result_of_query,
    wake_ups_of,
)
from p2pledger.client.api.code.application_upgrades import wait_for_migration
from p2pledger.client.api.code.typed_calls import ApplicationT, complete_call, create_proxy
from p2pledger.client.api.ledger_base import FieldInput, LedgerBase
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.engine.rpc.staleness import allow_stale, allow_stale_while_preparing
from p2pledger.primitives.applications.calls import Call, ValueT
from p2pledger.primitives.chain.idempotency import NO_KEY
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError, PeerFault
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import account_of_key
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.applications import ApplicationInfo, MethodLine

_POLL_S: Final = 0.05
_MIGRATION_TIMEOUT_S: Final = 60.0


async def fetch_call_value(client: Queries, outcome: Outcome, *, is_keyed: bool) -> Any:
    """Return the value of a successful call. Raises P2PLedgerError ``result_expired`` if the ledger has dropped it."""
    while True:
        with allow_stale():  # A result never changes.
            answer = await client.application_result(outcome.height, outcome.id, is_keyed=is_keyed)
        if answer.height >= outcome.height:
            break
        await trio.sleep(_POLL_S)
    if not answer.statement.value and outcome.time_ms < answer.statement.kept_from_ms:
        what = f"the call has succeeded at height {outcome.height}, but the ledger no longer has its value"
        raise P2PLedgerError(what, hint="Do not repeat it; read the state with a query", code="result_expired")
    return decode_result(answer.statement.value)


async def fetch_wake_ups(client: Queries) -> list[WakeUp]:
    """Return all waiting wake-ups. Their pages may be of different heights."""
    wake_ups, after = [], b""
    while True:
        page = (await client.application_wake_ups(after=after)).statement
        wake_ups += wake_ups_of(page)
        if not page.next:
            return wake_ups
        if page.next <= after:
            raise PeerFault("the cursor of the view application_wake_ups does not advance", code="malformed")
        after = page.next


class ApplicationCalls(LedgerBase):
    """The methods of ``Ledger`` for the network's application."""

    _known_methods: tuple[int, Sequence[MethodLine]] | None = None
    """The application's methods, and the client's ``times_restored`` when they were read."""

    async def application(self) -> ApplicationInfo:
        """Return the application's versions and methods. Raises RequestFailed ``no_application``."""
        times_restored = self.client.times_restored
        info = (await self._read_with_retry(self.client.application)).statement
        self._known_methods = times_restored, info.methods
        return info

    def app(
        self,
        kind: type[ApplicationT],
        /,
        *,
        by: str | Keypair = "",
        pay: Mapping[str, str | int | Decimal] | None = None,
        once: str = NO_KEY,
        timeout_s: float = 60.0,
    ) -> ApplicationT:
        """Return a proxy with the transactions and queries of the application's class, which take no ``ctx``.

        ``await ledger.app(Tickets, by="alice").hold("A1")`` returns the method's value. The options are those of
        ``call``, for each transaction that is called through this proxy. It raises as ``call`` does.
        """
        proxy: ApplicationT = create_proxy(kind, self, is_async=True, by=by, pay=pay, once=once, timeout_s=timeout_s)
        return proxy

    @checks_arguments
    async def call(
        self,
        method: str | Call[ValueT],
        /,
        *,
        by: str | Keypair,
        pay: Mapping[str, str | int | Decimal] | None = None,
        once: str = NO_KEY,
        timeout_s: float = 60.0,
        **arguments: object,
    ) -> CallResult[ValueT]:
        """Call a ``@transaction`` of the application, and return its result when it is final.

        ``method`` is a name, or a prepared call such as ``Tickets.buy.prepare("A1")``, whose result has its type.
        ``by`` names the signer. Where anyone may call, it can be a key. ``pay`` gives amounts by asset, such as
        ``{"EUR@BANK": "6.50"}``; an integer is refused for an asset with decimals.
        With the idempotency key ``once``, a repeat returns the first result,
        and other arguments raise InvalidInput ``name_reused``.

        During a migration it waits, and then calls the new version.

        Raises ``Rejected`` if the method rejects the call, ``Refused`` for any other refusal, InvalidInput ``bad_call``
        for wrong arguments, and NotFinalInTime if the call may still succeed.
        """
        if not isinstance(by, str | Keypair):
            raise InvalidInput(f"by must be a name or a Keypair, not {type(by).__name__}", code="usage")
        call, until_s = complete_call(method, arguments, by, pay), trio.current_time() + timeout_s
        fields: dict[str, FieldInput] = {
            "by": by if isinstance(by, str) else account_of_key(by.public_key).hex(),
            "method": call.method,
            "arguments": await self._encode_arguments("transaction", call.method, call.arguments),
            "payments": await self._payments(call.pay) or None,
        }
        if isinstance(by, str):
            outcome = await self._execute([("call_application", fields)], once, timeout_s)
        else:
            operation, account = await self.operation("call_application", **fields), account_of_key(by.public_key)
            outcome = await self.client.transact([operation], account, [by], once=once, timeout_s=timeout_s)
        if not outcome.ok:
            self._forget_methods_after(outcome.code)
            if (left_s := await self._outwait_migration(outcome.code, until_s)) > 0:
                return await self.call(method, by=by, pay=pay, once=once, timeout_s=left_s, **arguments)
            raise refusal_of(outcome)
        fetch = partial(fetch_call_value, self.client, outcome, is_keyed=bool(once))
        return CallResult(call.decode(await self._read_with_retry(fetch, timeout_s)), outcome)

    @checks_arguments
    async def query(self, method: str | Call[ValueT], /, **arguments: object) -> QueryResult[ValueT]:
        """Return the result of a ``@query`` of the application. It raises as ``call`` does."""
        call = complete_call(method, arguments)
        data = await self._encode_arguments("query", call.method, call.arguments)
        answer = (await self._read_with_retry(partial(self.client.application_query, call.method, data))).statement
        self._forget_methods_after(answer.code)
        if await self._outwait_migration(answer.code, trio.current_time() + _MIGRATION_TIMEOUT_S) > 0:
            return await self.query(method, **arguments)
        return result_of_query(answer, call)

    @checks_arguments
    async def application_events(self, *, after: int = 0, wait_s: float = 0.0) -> list[ApplicationEvent]:
        """Return up to 500 events after the number ``after``; for 0, the oldest that the ledger has.

        If there is none, wait up to ``wait_s`` for one. Raises InvalidInput ``events_pruned`` rather than skip any.
        """
        until_s = trio.current_time() + wait_s
        while True:
            page = (await self._read_with_retry(partial(self.client.application_events, after=after))).statement
            if page.lines or trio.current_time() >= until_s:
                return events_of(page, after)
            await trio.sleep(_POLL_S)

    async def application_wake_ups(self) -> list[WakeUp]:
        """Return the application's waiting wake-ups, by number."""
        return await self._read_with_retry(partial(fetch_wake_ups, self.client))

    async def _payments(self, pay: object) -> list[dict[str, str]]:
        async def convert(names: Names) -> list[dict[str, str]]:
            return payments_of(pay, names.decimals)

        return [] if pay is None else await self._read_with_retry(lambda: self._resolver.run(convert))

    def _forget_methods_after(self, code: int) -> None:
        if code in (Reason.BAD_CALL, Reason.APPLICATION_MIGRATING):
            self._known_methods = None

    async def _outwait_migration(self, code: int, until_s: float) -> float:
        """If a migration has caused this refusal, wait for its end. Return the seconds left for a retry, or 0."""
        if code == Reason.APPLICATION_MIGRATING:
            with trio.move_on_at(until_s):
                await self._read_with_retry(partial(wait_for_migration, self.client))
                return until_s - trio.current_time()
        return 0

    async def _encode_arguments(self, kind: str, method: str, arguments: Mapping[str, object]) -> bytes:
        if self._known_methods is not None and self._known_methods[0] == self.client.times_restored:
            try:
                return await self._encode_for(find_method(self._known_methods[1], kind, method), arguments)
            except InvalidInput as error:
                if error.code != "bad_call":
                    raise
        with allow_stale_while_preparing():
            methods = (await self.application()).methods
        return await self._encode_for(find_method(methods, kind, method), arguments)

    async def _encode_for(self, line: MethodLine, arguments: Mapping[str, object]) -> bytes:
        accounts: dict[str, bytes] = {}
        # The first pass collects the names. Its placeholders differ, since a set has no item twice.
        data = encode_arguments(line, arguments, lambda name: accounts.setdefault(name, len(accounts).to_bytes(32)))
        for name in accounts:
            accounts[name] = await self._resolve_party(name)
        return encode_arguments(line, arguments, accounts.__getitem__) if accounts else data
