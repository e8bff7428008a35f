"""The method of ``Ledger`` that sends many independent transactions in one call."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Final

import trio

from p2pledger.client.api.deliveries import NotFinalInTime, TransactionIntent, idempotency_conflict_error
from p2pledger.client.api.ledger_base import FieldInput, LedgerBase
from p2pledger.client.api.outcomes import Outcome
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.keys import Keypair

_MAX_PREPARE_TASKS: Final = 256
"""The number of items whose names are resolved concurrently, so that their reads share requests."""
_GROUP_SIZE: Final = 64
_GROUPS_IN_FLIGHT: Final = 32


class PartlyDone(P2PLedgerError):
    """``each_of`` stopped after it had begun to send. ``code`` is that of the cause, such as ``timeout``.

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
        keys: dict[bytes, list[Keypair]] = {}

        async def prepare_item(at: int) -> None:
            try:
                name, fields, once = _unpack_item(given[at])
                intent = prepared[at] = await self._prepare_intent([(name, fields)], once, timeout_s, keys)
                intent.item = at
                self.client.require_unused_key(once, intent.digest, intent.request)
                first = firsts.setdefault(once, intent) if once and not self.client.has_signed(once) else intent
                if first.digest != intent.digest and first.request != intent.request:
                    raise idempotency_conflict_error(once)
            except InvalidInput as error:
                error.where = f"item {at + 1}" + (f", {error.where}" if error.where else "")
                raise

        turn = trio.Lock()

        async def submit_group(start: int) -> None:
            async with turn:  # One group is signed in each turn of the event loop, while the earlier ones travel.
                pass
            await self.client.execute_intents(intents[start : start + _GROUP_SIZE], timeout_s)

        # It fills the caches for the others.
        if failure := await _run_concurrently(prepare_item, range(min(1, len(given))), 1):
            raise failure
        if failure := await _run_concurrently(prepare_item, range(1, len(given)), _MAX_PREPARE_TASKS):
            raise failure
        intents = [prepared[at] for at in range(len(given))]
        if failure := await _run_concurrently(submit_group, range(0, len(intents), _GROUP_SIZE), _GROUPS_IN_FLIGHT):
            outcomes = [intent.outcome for intent in intents]
            what = f"{outcomes.count(None):,} of {len(outcomes):,} items have no outcome"
            hint = (
                "Some may still settle. Repeat only items that have 'once', through this Ledger object or with the "
                "same outbox"
            )
            why = str(failure)
            if isinstance(failure, NotFinalInTime):  # Its own count is that of one group.
                why = " | ".join(filter(None, (f"some were not final within {timeout_s:g} s", failure.why)))
            error = PartlyDone(what, why=why, hint=hint, code=failure.code)
            error.outcomes, error.exit_code = outcomes, failure.exit_code
            raise error from failure
        return [intent.outcome for intent in intents if intent.outcome is not None]


def _unpack_item(item: object) -> tuple[str, dict[str, FieldInput], str]:
    """Return the operation, the fields and the idempotency key of an item."""
    match item:
        case (str(name), Mapping() as given) if all(isinstance(field, str) for field in given):
            fields = dict(given)
            if isinstance(once := fields.pop("once", ""), str):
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
