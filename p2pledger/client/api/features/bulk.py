"""The methods of ``Ledger`` that send many independent transactions in one call."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial
from itertools import islice, repeat, takewhile
from typing import Final, NamedTuple

import trio

from p2pledger.client.api.ledger_base import FieldInput, LedgerBase
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.preparing.amendments import require_separate_records
from p2pledger.client.api.preparing.calls import MAX_CALLS
from p2pledger.client.api.preparing.mentions import Mentions
from p2pledger.client.api.preparing.tables import CellInput, Table, read_columns
from p2pledger.client.api.reading.shared_reads import ReadGroup
from p2pledger.client.api.sending.deliveries import NotFinalInTime, TransactionIntent, idempotency_conflict_error
from p2pledger.client.api.sending.submissions import TURNS_TO_SEND
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.engine.rpc.staleness import allow_stale_while_preparing
from p2pledger.primitives.chain.idempotency import NO_KEY, require_key
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError


class _Groups(NamedTuple):
    """How many items are signed and sent together, and how many such groups are in flight.

    Items share a signature only within a group, which may have those of several firms.
    """

    size: int
    in_flight: int


_OF_ITEMS: Final = _Groups(512, 4)
"""An item may be slow to execute, and all those in flight must be final within one timeout."""
_OF_SIDES: Final = _Groups(512, 8)
_WITH_EXTERNAL_SIGNERS: Final = _Groups(64, 32)
"""A group asks for one external signature at a time, so only many groups keep several signers busy."""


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
        other items, and they may execute in any order. Items are signed and sent in groups, and ``timeout_s`` applies
        to each group from the start of its signing.

        Before anything is sent, it raises InvalidInput for a bad item, or TimedOut if no node answers. Messages count
        the items from 1. Any later error is a ``PartlyDone``. An interrupt or a cancellation stops the items that are
        not sent yet: see ``track_transactions``.
        """
        self.client.check_loop()
        if isinstance(items, str | Mapping) or not hasattr(items, "__iter__"):
            raise InvalidInput("items is not a list", hint="Give a list of (operation, fields)", code="bad_arguments")
        given, intents, firsts = list(items), list[TransactionIntent](), dict[str, TransactionIntent]()
        reads = ReadGroup(self.client)
        for start in range(0, len(given), MAX_CALLS):
            prepare = partial(self._prepare_items, given[start : start + MAX_CALLS], start, reads, timeout_s)
            prepared, failure = await self._read_with_retry(prepare, timeout_s)
            for intent in prepared:
                once = intent.once
                first = firsts.setdefault(once, intent) if once and not self.client.find_signed(once) else intent
                if first.digest != intent.digest and first.request != intent.request:
                    failure = idempotency_conflict_error(once)
                    break
                intents.append(intent)
            if failure:
                failure.where = f"item {len(intents) + 1}" + (f", {failure.where}" if failure.where else "")
                raise failure
        require_separate_records((intent.operations for intent in intents), "item")
        await self._require_not_requested(intents, timeout_s)
        return await self._execute_each(len(given), lambda part: [intents[at] for at in part], _OF_ITEMS, timeout_s)

    async def _prepare_items(
        self, items: Sequence[object], start: int, reads: ReadGroup, timeout_s: float
    ) -> tuple[list[TransactionIntent], P2PLedgerError | None]:
        """Prepare the items from ``start`` on as one group. Return those before an invalid one, and its error."""
        calls: list[tuple[str, dict[str, FieldInput], str]] = []
        mentions: list[Mentions] = []
        unreadable = None
        try:
            for item in items:
                name, fields, once = _unpack_item(item)
                mentions.append(Mentions(self._normalise_operations([(name, fields)])))
                calls.append((name, fields, once))
        except InvalidInput as error:
            unreadable = error
        new = [
            x for x, (_, _, once) in zip(mentions, calls, strict=True) if not (once and self.client.find_signed(once))
        ]
        group, intents = await self._preparer.read_ahead(new, reads), dict[int, TransactionIntent]()

        async def prepare_item(at: int) -> None:
            name, fields, once = calls[at]
            intent = await self._prepare_intent([(name, fields)], once, timeout_s, (mentions[at], group))
            intent.item = start + at
            if once:
                self.client.require_unused_key(once, intent.digest, intent.request)
                intent.earlier = intent.earlier or await self.client.check_finished_key(intent)
            intents[at] = intent

        failure = await _run_concurrently(prepare_item, range(len(calls)), MAX_CALLS) or unreadable
        if failure and not isinstance(failure, InvalidInput):
            raise failure
        return [intents[at] for at in takewhile(intents.__contains__, range(len(calls)))], failure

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
        if any(keypair.is_external for keypair in self._resolver.loaded_keypairs.values()):
            groups = _WITH_EXTERNAL_SIGNERS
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
    """Run ``work`` in up to ``tasks`` tasks. After an error, finish started items and return the lowest-numbered error.

    A task starts two more, which find nothing left to do unless ``work`` waits.
    """
    waiting, failures, unstarted = iter(numbers), dict[int, P2PLedgerError](), iter(range(1, tasks))

    async def run_worker() -> None:
        for count, number in enumerate(waiting):
            if failures:
                return
            for _ in islice(unstarted, 0 if count else 2):
                nursery.start_soon(run_worker)
            try:
                await work(number)
            except P2PLedgerError as error:
                failures[number] = error

    async with trio.open_nursery() as nursery:
        nursery.start_soon(run_worker)
    return failures[min(failures)] if failures else None
