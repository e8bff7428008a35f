"""The rows of the tables about programs.

Calls and events are not decoded, because the ledger cannot verify the ABI that a deployer supplies.
"""

from __future__ import annotations

from collections.abc import Iterator
from operator import itemgetter

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.programs import ProgramRow
from p2pledger.market.features.programs.alarms import wake_up_of
from p2pledger.market.features.programs.rows import deployment_of
from p2pledger.market.history.program_streams import PROGRAM_STREAMS
from p2pledger.oversight.data.columns import Row
from p2pledger.oversight.data.source import Source, pages
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.programs import ProgramRun


def _shows(source: Source, height: int, *accounts: bytes) -> bool:
    """Return whether a program's row is selected and readable. It names no asset, so a filter by asset drops it."""
    may_read = source.scope is None or source.scope.may_read_any(filter(None, accounts))
    return may_read and source.selects(height, (), filter(None, accounts))


def programs(source: Source) -> Iterator[Row]:
    height = source.selection.last
    found = ((key[1:33], row) for key, row in source.books.rows(ProgramRow))
    for page in pages(each for each in found if _shows(source, height, each[0])):
        owners, books = source.owners(map(itemgetter(0), page)), Books(source.state)
        for program, row in page:
            stated, wake_up = deployment_of(books, program), wake_up_of(books, program)
            yield (
                height, program.hex(), stated.name, owners.name(program, height), stated.time_ms,
                stated.source.hex() or None, row.slots, row.used_slots, row.heir.hex() or None,
                *((wake_up.due_ms, wake_up.failure or None) if wake_up else (None, None)),
            )  # fmt: skip


def _runs(source: Source) -> Iterator[tuple[Row, int, ProgramRun]]:
    """Yield the leading columns, the height and the report of each run, in order."""
    for height in source.heights:
        stored = source.index.streamed_at(PROGRAM_STREAMS, height) if height else ()
        for at, transaction, number, packed, inputs in sorted(stored, key=itemgetter(2)):
            if inputs:  # The others are the copies for programs that the run has called.
                place = (at - 1, transaction.hex()) if at else (None, None)
                yield (height, *place, f"{height}.{number}"), height, unpack(ProgramRun, packed)


def program_runs(source: Source) -> Iterator[Row]:
    for page in pages(
        (each for each in _runs(source) if _shows(source, each[1], each[2].program, each[2].caller)), 256
    ):
        owners = source.owners((run.caller for _, _, run in page))
        for start, height, run in page:
            yield (
                *start, run.program.hex(), run.kind, run.caller.hex() or None, owners.name(run.caller, height),
                run.data.hex(), "undone" if run.is_undone else run.status, run.failure or None, run.gas_used,
            )  # fmt: skip


def program_events(source: Source) -> Iterator[Row]:
    for start, height, run in _runs(source):
        for event in run.events:
            if _shows(source, height, event.program, run.program, run.caller):
                yield *start, event.program.hex(), ",".join(map(bytes.hex, event.topics)), event.data.hex()
