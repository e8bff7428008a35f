"""The methods of ``Ledger`` that send many independent transactions in one call."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial
from itertools import repeat
from typing import Final, NamedTuple

import trio

from p2pledger.client.api.ledger_base import FieldInput, LedgerBase
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.preparing.amendments import require_separate_records
from p2pledger.client.api.preparing.fast_path import MAX_CALLS, Lookups, PlainCall, PreparedCall, is_eligible
from p2pledger.client.api.preparing.tables import CellInput, Table, read_columns
from p2pledger.client.api.sending.deliveries import NotFinalInTime, TransactionIntent, idempotency_conflict_error
from p2pledger.client.api.sending.submissions import TURNS_TO_SEND
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.engine.rpc.staleness import allow_stale_while_preparing
from p2pledger.primitives.chain.idempotency import NO_KEY, require_key
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.keys import Keypair


class _Groups(NamedTuple):
    """How many items are signed and sent together, and how many such groups are in flight."""

    size: int
    in_flight: int


_OF_ITEMS: Final = _Groups(64, 32)
_OF_SIDES: Final = _Groups(512, 8)
"""Sides share a signature only within a group, which may have those of several firms."""


class PartlyDone(P2PLedgerError):
    """A bulk call stopped after it had begun to send. ``code`` is that of the cause, such as ``timeout``.

    ``outcomes`` has an entry for each item. None means that the item was not sent, or is in ``client.unfinished``.
    """

    outcomes: Sequence[Outcome | None] = ()


class BulkCalls(LedgerBase):
    @checks_arguments
    async def each_of(
        self, items: Iterable[tuple[str, Mapping[str, FieldInput]]], *, timeout_s: float = 60.0
    ) -> list[Outcome]:
        """Execute each operation as a transaction of its own, and return their outcomes in the same order.

        An item is the name and the fields that ``do`` takes, which may include ``once``. A refusal does not affect the
        other items, and they may execute in any order. ``timeout_s`` applies to each item from the time it is signed.

        Raises InvalidInput, naming the item, before anything is sent. Any later error is a ``PartlyDone``. An
        interrupt or a cancellation stops the items that are not sent yet: see ``track_transactions``.
        """
        self.client.check_loop()
        if isinstance(items, str | Mapping) or not hasattr(items, "__iter__"):
            raise InvalidInput("items is not a list", hint="Give a list of (operation, fields)", code="bad_arguments")
        given, prepared, firsts = list(items), dict[int, TransactionIntent](), dict[str, TransactionIntent]()
        unpacked: dict[int, tuple[str, dict[str, FieldInput], str]] = {}
        lookups = Lookups()
        keys: dict[bytes, list[Keypair]] = {}

        async def prepare_item(at: int, ready: PreparedCall | None = None) -> None:
            try:
                name, fields, once = unpacked.pop(at) if at in unpacked else _unpack_item(given[at])
                intent = prepared[at] = await self._prepare_intent(
                    [(name, fields)], once, timeout_s, keys, prepared=ready
                )
                intent.item = at
                self.client.require_unused_key(once, intent.digest, intent.request)
                intent.earlier = intent.earlier or await self.client.check_finished_key(intent)
                first = firsts.setdefault(once, intent) if once and not self.client.find_signed(once) else intent
                if first.digest != intent.digest and first.request != intent.request:
                    raise idempotency_conflict_error(once)
            except InvalidInput as error:
                error.where = f"item {at + 1}" + (f", {error.where}" if error.where else "")
                raise

        async def prepare_part(numbers: range) -> None:
            calls: dict[int, PlainCall] = {}
            for at in numbers:
                try:
                    name, fields, once = unpacked[at] = _unpack_item(given[at])
                    plain = self._normalise_operations([(name, fields)])
                    if is_eligible(plain) and not (once and self.client.find_signed(once)):
                        calls[at] = plain
                except InvalidInput:  # It is raised again below, unless an earlier item fails.
                    break
            prepare_all = partial(self._fast_path.prepare_all, [*calls.values()], lookups)
            ready = dict(zip(calls, await self._read_with_retry(prepare_all, timeout_s) if calls else (), strict=True))
            if all(map(ready.get, numbers)):
                for at in numbers:
                    await prepare_item(at, ready[at])
                await trio.lowlevel.checkpoint()
            elif failure := await _run_concurrently(lambda at: prepare_item(at, ready.get(at)), numbers, MAX_CALLS):
                raise failure

        numbers = range(len(given))
        await prepare_part(numbers[:1])  # It fills the caches for the others.
        for start in numbers[1::MAX_CALLS]:
            await prepare_part(numbers[start : start + MAX_CALLS])
        require_separate_records((prepared[at].operations for at in numbers), "item")
        await self._require_not_requested(prepared.values(), timeout_s)
        return await self._execute_each(len(given), lambda part: [prepared[at] for at in part], _OF_ITEMS, timeout_s)

    @checks_arguments
    async def enter_sides(self, table: Table, /, *, timeout_s: float = 60.0, **constants: CellInput) -> list[Outcome]:
        """Enter your own side of each trade in a table, and return one outcome for each row.

        ``table`` is a dict of columns, a list of dicts, or a DataFrame of pandas, Polars or Arrow. A keyword argument
        gives a column one value for all rows. Each row needs ``by``, ``own_reference``, ``seller``, ``buyer``,
        ``security``, ``quantity``, ``amount`` (the total price, or 0), ``money``, ``trade_day`` and ``settle_day``. It
        may have ``counterparty``, ``reference``, ``calendar``, ``tolerance``, ``venue`` and ``otc``, as ``instruct``.

        A refused side does not affect the others, and they may enter in any order. A side that has entered before is
        refused with ``identifier_used``, so the whole call is safe to repeat. Errors are those of ``each_of``.
        """
        from p2pledger.client.api.preparing.side_tables import SideTable

        self.client.check_loop()
        sides = SideTable(read_columns(table, constants), self.client, self._resolver)
        with allow_stale_while_preparing():
            await self._read_with_retry(sides.prepare, timeout_s)
        advice = "Repeat the call: no side enters twice"
        return await self._execute_each(sides.count, sides.build, _OF_SIDES, timeout_s, advice)

    async def _execute_each(
        self,
        count: int,
        build: Callable[[range], Sequence[TransactionIntent]],
        groups: _Groups,
        timeout_s: float,
        advice: str = "Repeat only items that have 'once'. See 'p2pledger docs idempotency'",
    ) -> list[Outcome]:
        """Execute ``count`` items in groups. ``build`` returns the transactions of a group, and raises nothing."""
        turn = trio.Lock()
        outcomes: list[Outcome | None] = [None] * count

        async def submit_group(start: int) -> None:
            async with turn:  # The previous group leaves first, so that the ledger works while this one is signed.
                for _ in range(TURNS_TO_SEND):
                    await trio.lowlevel.checkpoint()
            intents = build(range(start, min(start + groups.size, count)))
            try:
                await self.client.execute_intents(intents, timeout_s)
            finally:
                outcomes[start : start + len(intents)] = [intent.outcome for intent in intents]

        starts = range(0, count, groups.size)
        if failure := await _run_concurrently(submit_group, starts, groups.in_flight):
            what = f"{outcomes.count(None):,} of {len(outcomes):,} items have no outcome"
            hint = f"Some may still settle. {advice}"
            why = str(failure)
            if isinstance(failure, NotFinalInTime):  # Its own count is that of one group.
                why = " | ".join(filter(None, (f"some were not final within {timeout_s:g} s", failure.why)))
            error = PartlyDone(what, why=why, hint=hint, code=failure.code)
            error.outcomes, error.exit_code = outcomes, failure.exit_code
            raise error from failure
        return [outcome for outcome in outcomes if outcome is not None]


def _unpack_item(item: object) -> tuple[str, dict[str, FieldInput], str]:
    """Return the operation, the fields and the idempotency key of an item."""
    match item:
        case (str(name), Mapping() as given) if all(map(isinstance, given, repeat(str))):
            fields = dict(given)
            if isinstance(once := fields.pop("once", NO_KEY), str):
                require_key(once)
                return name, fields, once
            raise InvalidInput(f"'once' is {repr(once)[:60]}", why="it must be a string", code="bad_arguments")
    hint = "Write ('transfer', {'source': ..., 'once': 'T-17'}), where 'once' is an optional string"
    raise InvalidInput(f"{repr(item)[:60]} is not an operation with its fields", hint=hint, code="bad_arguments")


async def _run_concurrently(
    work: Callable[[int], Awaitable[None]], numbers: range, tasks: int
) -> P2PLedgerError | None:
    """Run ``work`` in several tasks. After an error, finish started items and return the lowest-numbered error."""
    waiting, failures = iter(numbers), dict[int, P2PLedgerError]()

    async def run_worker() -> None:
        while not failures and (number := next(waiting, None)) is not None:
            try:
                await work(number)
            except P2PLedgerError as error:
                failures[number] = error
            await trio.lowlevel.checkpoint()

    async with trio.open_nursery() as nursery:
        for _ in numbers[:tasks]:
            nursery.start_soon(run_worker)
    return failures[min(failures)] if failures else None
