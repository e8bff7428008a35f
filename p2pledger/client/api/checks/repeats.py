"""Lets a cancelled instruction enter again, and refuses a repeat that the ledger would not know by its identifier.

An instruction with a common reference has the salt of its first entry when it is parsed
(``primitives/market/repeats.py``). A stale or withheld answer leaves that salt, which can only cause a refusal.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.contracts import AgreeContract
from p2pledger.primitives.market.fails import part_id
from p2pledger.primitives.market.instructions import Instruct, Leg
from p2pledger.primitives.market.repeats import MAX_ENTRIES, entry_salt, mirror_id, omitted_payments, private_prices
from p2pledger.primitives.responses.matching import SUCCEEDED, InstructionEntries, InstructionEntry

_MAX_QUERIED_LEGS: Final = 512
_FIRST_ENTRY: Final = InstructionEntry(0, "new", b"")
_UNANSWERED: Final = ("not_entitled", "too_many_rows")


async def fetch_entries(client: Queries, instructions: Sequence[Instruct]) -> list[InstructionEntry]:
    """Return what the ledger knows of each instruction, with one query for many.

    Raises RequestFailed ``unknown_view`` at a node of 0.7.0.
    """
    entries: list[InstructionEntry] = []
    for batch in _batches(instructions):
        operations = tuple(encode(each.values()) for each in batch)
        try:
            entries += (await client.view(InstructionEntries, "instruction_entries", operations)).statement.lines
        except RequestFailed as error:
            if error.code == "unknown_view":
                error.what = f"the node cannot check whether instruction {batch[0].reference} was entered before"
                error.why = "its release lacks the view instruction_entries"
            if error.code not in _UNANSWERED:
                raise
            for each in batch:  # The others may have an answer.
                entries += await fetch_entries(client, [each]) if len(batch) > 1 else [_FIRST_ENTRY]
    return entries


def _batches(instructions: Sequence[Instruct]) -> Iterator[list[Instruct]]:
    batch, leg_count = list[Instruct](), 0
    for each in instructions:
        size = max(2, len(each.legs))
        if batch and leg_count + size > _MAX_QUERIED_LEGS:
            yield batch
            batch, leg_count = [], 0
        batch.append(each)
        leg_count += size
    if batch:
        yield batch


async def as_next_entry(client: Queries, instruction: Instruct, entry: InstructionEntry) -> Instruct:
    """Return an instruction with the salt of its first entry that was not cancelled.

    Raises InvalidInput ``identifier_used`` if the ledger has it under another salt, or ``terms_differ`` if another fill
    has its identifier.
    """
    if entry.status == "entered" and private_prices(instruction):
        await _require_equal_prices(client, instruction, entry.instruction)
    if entry.status == "entered_otherwise":
        what = f"instruction {instruction.reference} was entered before, as {entry.instruction.hex()[:16]}"
        hint = "Do not send it again. Only a further trade gets another reference"
        raise InvalidInput(what, hint=hint, code="identifier_used")
    number = entry.number
    if entry.status == "retired" and number + 1 < MAX_ENTRIES and await _was_cancelled(client, entry.instruction):
        number += 1
    return replace(instruction, salt=entry_salt(instruction, number))


async def _require_equal_prices(client: Queries, instruction: Instruct, entered: bytes) -> None:
    """The ledger would refuse a fill at another price like a repeat, which a job that may run twice takes for done."""
    first = (await client.instruction_terms(entered)).statement
    new = set(instruction.legs) - {Leg(each.giver, each.taker, each.asset, each.amount) for each in first.legs}
    # A split or a partial settlement also changes the delivery, and a closed network may hide legs.
    is_comparable = new <= omitted_payments(instruction) and len(first.legs) == len(instruction.legs)
    if is_comparable and new & private_prices(instruction):
        what = f"instruction {instruction.reference} was entered at another price, as {entered.hex()[:16]}"
        raise InvalidInput(what, hint="If it is a further fill, give it its own reference", code="terms_differ")


async def require_not_agreed(client: Queries, contract: AgreeContract) -> None:
    """Raise InvalidInput ``identifier_used`` if the other side has agreed a contract with this ID and these terms."""
    if not (mirror := mirror_id(contract)):
        return
    try:
        await client.contract(mirror)
    except RequestFailed as error:
        if error.code in ("unknown_contract", "not_entitled"):
            return
        if error.code != "retired":
            raise
    what, hint = (
        f"its other side has agreed the contract as {mirror.hex()[:16]}",
        "Give a further one its own contractID",
    )
    raise InvalidInput(what, hint=hint, code="identifier_used")


async def _was_cancelled(client: Queries, retired: bytes) -> bool:
    """Ask an index whether a retired instruction ended without effect. Without an index, it counts as settled."""
    try:
        found = (await client.instruction(retired)).statement
    except RequestFailed as error:
        if error.code not in ("retired", "unknown_instruction"):
            raise
        return False
    if found.line.processing not in ("cancelled", "rejected") or found.line.rule in SUCCEEDED:
        return False
    return not any([await _exists(client, part_id(each, 1)) for each in (retired, found.pair) if each])


async def _exists(client: Queries, identifier: bytes) -> bool:
    try:
        await client.instruction(identifier)
    except RequestFailed as error:
        if error.code not in ("retired", "unknown_instruction"):
            raise
        return error.code == "retired"
    return True
