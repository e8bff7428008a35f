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

from p2pledger.client.api.code.application_events import ApplicationEvents
from p2pledger.client.api.code.application_past import PastStates
from p2pledger.client.api.code.application_results import (
    ApplicationEvent,
    CallResult,
    QueryResult,
    WakeUp,
    encode_arguments,
    events_of,
    find_method,
    payments_of,
    refusal_of,
    result_of_query,
    wake_ups_of,
)
from p2pledger.client.api.code.application_upgrades import wait_for_migration
from p2pledger.client.api.code.call_values import fetch_call_value, fetch_call_values
from p2pledger.client.api.code.composed_calls import (
    CallSimulation,
    decode_values,
    refusal_among,
    simulation_of,
    with_only_value,
    with_signers,
)
from p2pledger.client.api.code.typed_calls import complete_call, create_proxy
from p2pledger.client.api.drafting.drafts import Draft
from p2pledger.client.api.ledger_base import FieldInput, LedgerBase, build_ledger_draft
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.sending.signing import keys_for
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.engine.rpc.staleness import allow_stale_while_preparing
from p2pledger.primitives.applications.calls import Call
from p2pledger.primitives.applications.interface import Application
from p2pledger.primitives.chain.idempotency import NO_KEY
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.drafts import encode_operations
from p2pledger.primitives.names import account_of_key
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.application_reads import query_view
from p2pledger.primitives.responses.applications import ApplicationInfo, MethodLine, QueryValue
from p2pledger.primitives.schema.schemas import Operation

type _SignedCalls = Sequence[tuple[Call[Any], str | Keypair]]
_POLL_S: Final = 0.05
_MIGRATION_TIMEOUT_S: Final = 60.0


def _require_signer(by: object) -> None:
    if not isinstance(by, str | Keypair):
        raise InvalidInput(f"by must be a name or a Keypair, not {type(by).__name__}", code="usage")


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
    _past: PastStates | None = None
    _last_place: tuple[int, int, Sequence[MethodLine]] | None = None
    """``times_restored``, the height and the methods of the earlier state that was read last."""

    async def application(self) -> ApplicationInfo:
        """Return the application's versions and methods. Raises RequestFailed ``no_application``."""
        times_restored = self.client.times_restored
        info = (await self._read_with_retry(self.client.application)).statement
        self._known_methods = times_restored, info.methods
        return info

    def app[ApplicationT: Application](
        self,
        kind: type[ApplicationT],
        /,
        *,
        by: str | Keypair = "",
        pay: Mapping[str, str | int | Decimal] | None = None,
        once: str = NO_KEY,
        timeout_s: float = 60.0,
        at: str | int | None = None,
    ) -> ApplicationT:
        """Return a proxy with the transactions and queries of the application's class, which take no ``ctx``.

        ``await ledger.app(Tickets, by="alice").hold("A1")`` returns the method's value. The options are those of
        ``call``, for each transaction that is called through this proxy. It raises as ``call`` does.
        Queries get ``by``, and read the earlier state ``at`` if that is given.
        """
        proxy: ApplicationT = create_proxy(
            kind, self, is_async=True, by=by, at=at, pay=pay, once=once, timeout_s=timeout_s
        )
        return proxy

    @checks_arguments
    async def call[ValueT = Any](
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
        _require_signer(by)
        call = complete_call(method, arguments, by, pay)
        outcome = await self._send_calls([(call, by)], once, timeout_s)
        fetch = partial(fetch_call_value, self.client, outcome, partial(self._find_keys, by), is_keyed=bool(once))
        return CallResult(call.decode(await self._read_with_retry(fetch, timeout_s)), outcome)

    @checks_arguments
    async def call_all(
        self, calls: Sequence[Call[Any]], *, by: str | Keypair = "", once: str = NO_KEY, timeout_s: float = 60.0
    ) -> CallResult[list[Any]]:
        """Make up to 64 calls in one transaction, in order: all succeed, or none. The ``value`` lists their values.

        ``by`` signs the calls that name no signer. Together they have the steps of one call. It raises as ``call``
        does, and ``outcome.operation`` of a refusal is the index of the refused call.
        """
        pairs = with_signers(calls, by)
        outcome = await self._send_calls(pairs, once, timeout_s)
        fetch = partial(
            fetch_call_values, self.client, outcome, partial(self._find_keys, pairs[0][1]), is_keyed=bool(once)
        )
        values = await self._read_with_retry(fetch, timeout_s)
        return CallResult(decode_values(values, [call for call, _ in pairs]), outcome)

    @checks_arguments
    async def draft_calls(self, calls: Sequence[Call[Any]], *, by: str = "", once: str = NO_KEY) -> Draft:
        """Like ``call_all``, but return an unsigned draft, for ``sign``, ``post`` or ``request_approval``.

        It settles once, by whichever route.
        """
        operations = await self._build_calls(with_signers(calls, by))
        return await self._read_with_retry(partial(build_ledger_draft, self, operations, once))

    @checks_arguments
    async def call_values(self, outcome: Outcome) -> list[Any]:
        """Return the values of the calls in a recent transaction, such as a draft's. Raises ``Refused`` if it was.

        Raises P2PLedgerError ``result_expired`` if the ledger has dropped them. In a closed network, the reader must
        be able to read one of the callers.
        """
        if not outcome.ok:
            raise refusal_of(outcome)
        return await self._read_with_retry(partial(fetch_call_values, self.client, outcome, None, is_keyed=False))

    @checks_arguments
    async def simulate_call[ValueT = Any](
        self,
        method: str | Call[ValueT],
        /,
        *,
        by: str | Keypair,
        pay: Mapping[str, str | int | Decimal] | None = None,
        **arguments: object,
    ) -> CallSimulation[ValueT]:
        """Return the value, events and steps that a call would have now. Nothing is signed, paid or changed.

        It raises as ``call`` does. A member of a closed network gets RequestFailed ``not_entitled``, unless it signs
        for ``by`` and the method has ``simulate="caller"``.
        """
        _require_signer(by)
        return with_only_value(await self.simulate_calls([complete_call(method, arguments, by, pay)], by=by))

    @checks_arguments
    async def simulate_calls(self, calls: Sequence[Call[Any]], *, by: str | Keypair = "") -> CallSimulation[list[Any]]:
        """Like ``simulate_call``, for the transaction that ``call_all`` would send."""
        pairs, until_s = with_signers(calls, by), trio.current_time() + _MIGRATION_TIMEOUT_S
        key = by.public_key if isinstance(by, Keypair) else b""
        while True:
            operations = encode_operations(await self._build_calls(pairs))
            fetch = partial(self.client.application_simulation, operations, time_ms=self._now_ms, key=key)
            answer = (await self._read_with_retry(fetch)).statement
            self._forget_methods_after(answer.code)
            if await self._outwait_migration(answer.code, until_s) <= 0:
                return simulation_of(answer, [call for call, _ in pairs])

    @checks_arguments
    async def query[ValueT = Any](
        self,
        method: str | Call[ValueT],
        /,
        *,
        by: str | Keypair = "",
        _at: str | int | None = None,
        **arguments: object,
    ) -> QueryResult[ValueT]:
        """Return the result of a ``@query`` of the application. It raises as ``call`` does.

        ``by`` is its ``ctx.sender``; by default the party of this connection. ``_at`` selects an earlier state: a
        height, such as that of a first page, a time, or the end of a date. That needs a node with an index.
        """
        call = complete_call(method, arguments, by)
        signer = by or call.by
        _require_signer(signer)
        if isinstance(signer, Keypair):
            sender = account_of_key(signer.public_key)
        else:
            sender = await self._resolve_party(signer) if signer else b""
        if _at is not None and _at != "":
            return result_of_query(await self._read_with_retry(partial(self._query_past, call, sender, _at)), call)
        until_s = trio.current_time() + _MIGRATION_TIMEOUT_S
        while True:
            data = await self._encode_arguments("query", call.method, call.arguments)
            fetch = partial(self.client.application_query, call.method, data, by=sender)
            answer = (await self._read_with_retry(fetch)).statement
            self._forget_methods_after(answer.code)
            if await self._outwait_migration(answer.code, until_s) <= 0:
                return result_of_query(answer, call)

    def follow_application_events(
        self, *, after: int = 0, names: Sequence[str | type] = (), until: int | str | None = None
    ) -> ApplicationEvents:
        """Return a stream of the events after the number ``after``, each once and in order. It waits for new ones.

        ``names`` selects events by name or class. The stream ends at the number ``until``, or with ``"now"`` at the
        newest event. It outlasts lost connections, and reads old events from an index. Raises InvalidInput
        ``events_pruned`` rather than skip any.
        """
        return ApplicationEvents(self.client, after, names, until)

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

    async def _send_calls(self, calls: _SignedCalls, once: str, timeout_s: float) -> Outcome:
        """Send calls as one transaction, again after a migration, and return its success or raise its refusal."""
        until_s, key = trio.current_time() + timeout_s, calls[0][1]
        while True:
            if isinstance(key, str):
                outcome = await self._execute([await self._describe_call(*each) for each in calls], once, timeout_s)
            else:
                operations, account = await self._build_calls(calls), account_of_key(key.public_key)
                outcome = await self.client.transact(operations, account, [key], once=once, timeout_s=timeout_s)
            if outcome.ok:
                return outcome
            self._forget_methods_after(outcome.code)
            if (timeout_s := await self._outwait_migration(outcome.code, until_s)) <= 0:
                raise refusal_among(outcome, [call for call, _ in calls])

    async def _find_keys(self, by: str | Keypair) -> list[Keypair]:
        if isinstance(by, Keypair):
            return [by]
        account = await self._resolve_party(by)
        return await keys_for(self.client, [account], self._keypairs, Names({by: account}))

    async def _describe_call(self, call: Call[Any], by: str | Keypair) -> tuple[str, dict[str, FieldInput]]:
        """Return the name and the fields of a call's operation."""
        return "call_application", {
            "by": by if isinstance(by, str) else account_of_key(by.public_key).hex(),
            "method": call.method,
            "arguments": await self._encode_arguments("transaction", call.method, call.arguments),
            "payments": await self._payments(call.pay) or None,
        }

    async def _build_calls(self, calls: _SignedCalls) -> list[Operation]:
        plain = self._normalise_operations([await self._describe_call(*each) for each in calls])
        return await self._read_with_retry(partial(self._build_operations, plain))

    async def _query_past(self, call: Call[Any], sender: bytes, at: str | int) -> QueryValue:
        height, methods = await self._read_past_methods(at)
        data = await self._encode_for(find_method(methods, "query", call.method), call.arguments)
        return await self._past_states.view(height, QueryValue, *query_view(call.method, data, sender))

    async def _read_past_methods(self, at: str | int) -> tuple[int, Sequence[MethodLine]]:
        """Return the height of an earlier state, and the methods of the version that was in force then."""
        place = self._last_place
        if place is None or place[:2] != (self.client.times_restored, at):
            height = await self._past_states.resolve_height(at)
            methods = (await self._past_states.view(height, ApplicationInfo, "application")).methods
            place = self._last_place = self.client.times_restored, height, methods
        return place[1:]

    @property
    def _past_states(self) -> PastStates:
        self._past = self._past or PastStates(self.client)
        return self._past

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
