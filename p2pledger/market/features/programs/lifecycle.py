"""The scheduled tasks of programs: wake-ups, and the clearing of a finished program.

A due wake-up runs at once if the block has gas for it and no other waits. Otherwise it leaves the scheduled tasks, and
waits in its deployer's queue. The queues are served round robin, so no deployer delays another by more than one run in
each round.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY
from p2pledger.market.conditions.programs import ProgramRow
from p2pledger.market.conditions.reorganisations import require_none_closed
from p2pledger.market.features.programs.alarms import outage_of, set_wake_up, waiting_key, wake_up_of
from p2pledger.market.features.programs.host import Host
from p2pledger.market.features.programs.rows import (
    File,
    FileRow,
    LastAdmitted,
    Quota,
    Slot,
    Waiting,
    WakeUp,
    file_key,
    require_program,
)
from p2pledger.market.features.programs.running import CALL_GAS, RETURNED, run
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.parameters import WAKE_UP_GAS
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.programs import WakeProgram, address_of
from p2pledger.primitives.responses.programs import ProgramRun
from p2pledger.primitives.text.dates import DAY_MS

WAKE_SELECTOR: Final = core.keccak256(b"wake()")[:4]
FIRST_RETRY_MS: Final = 60_000
_PAUSE_MS: Final = 5_000
CLEAR_PAGE: Final = 512
_SLOTS_PER_UNIT: Final = 32
_RESUME_PAGE: Final = 64


def run_wake_up(books: Books, block: BlockContext, program: bytes, row: WakeUp, caller: bytes, gas: int) -> ProgramRun:
    """Consume a wake-up, and call the program's ``wake()`` from the system address."""
    set_wake_up(books, program, None)
    host = Host(books, block, program, row.asked_by, WakeProgram.code, {})
    host.outage_ms = row.outage_ms
    message = core.evm.Message(core.evm.SYSTEM_ADDRESS, address_of(program), WAKE_SELECTOR, gas)
    return run(host, block, "wake_up", caller, message, CALL_GAS + (host.permission_gas() if caller else 0))


def wake(books: Books, block: BlockContext, program: bytes) -> int:
    """Scheduled task: runs a wake-up. One that fails stays, and is tried again after twice the last delay."""
    row = wake_up_of(books, program)
    if row is None:
        return 1
    has_gas, has_turn = block.gas.wake_ups_left() > 0, row.is_admitted or _next_waiting(books, NOBODY) is None
    row = replace(row, outage_ms=outage_of(books, block, row), is_admitted=False)
    if not (has_gas and has_turn):
        books.put(WakeUp, WakeUp.key(program), row)
        books.put(Waiting, waiting_key(books, program, row), Waiting())
        schedule(books, block.time_ms + (not has_gas), DueKind.RESUME_WAKE_UPS, NOBODY)
        return 1
    mark = books.savepoint()
    try:
        report = run_wake_up(books, block, program, row, b"", WAKE_UP_GAS)
        # Other tasks run on the old units after a record date, but a program could not tell that they are old.
        require_none_closed(books, block)
    except Refused:  # Only the moment is wrong (``host.py``), so it is no failure.
        books.roll_back_to(mark)
        set_wake_up(books, program, replace(row, due_ms=block.time_ms + _PAUSE_MS))
        return 1
    if report.status != RETURNED:
        delay_ms = min(FIRST_RETRY_MS << min(row.failures, 16), DAY_MS)
        failed = replace(row, due_ms=block.time_ms + delay_ms, failures=row.failures + 1, failure=report.failure)
        set_wake_up(books, program, failed)
    return 1


def resume_wake_ups(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: admits as many waiting wake-ups as are sure to get gas.

    They keep their original times, so they run before newer tasks.
    """
    party, again_ms = (books.row(LastAdmitted, LastAdmitted.key()) or LastAdmitted(NOBODY)).party, []
    for _ in range(min(block.gas.wake_ups_left(), _RESUME_PAGE)):
        if (key := _next_waiting(books, party)) is None:
            break
        party, program = key[1:33], key[41:73]
        row = wake_up_of(books, program)
        assert row is not None, "a waiting program has a wake-up"
        set_wake_up(books, program, replace(row, is_admitted=True))
        again_ms.append(row.due_ms)
    has_more = _next_waiting(books, party) is not None
    books.put(LastAdmitted, LastAdmitted.key(), LastAdmitted(party) if has_more else None)
    if has_more:  # Right after the admitted ones, which may leave gas, or else in the next block.
        schedule(books, max(again_ms, default=block.time_ms) + 1, DueKind.RESUME_WAKE_UPS, NOBODY)
    return 1 + len(again_ms)


def _next_waiting(books: Books, party: bytes) -> bytes | None:
    """Return the key of the oldest wake-up of the next party after this one, wrapping round to the first."""
    later = books.rows(Waiting, after=Waiting.key(party, b"\xff" * 48))
    found = next(later, None) or next(books.rows(Waiting), None)
    return None if found is None else found[0]


def clear(books: Books, block: BlockContext, program: bytes) -> int:
    """Scheduled task: deletes a page of a finished program's storage. After the last page it frees the files and the
    quota.
    """
    row = require_program(books, program)
    keys = [key for key, _ in islice(books.rows(Slot, Slot.prefix(program)), CLEAR_PAGE)]
    for key in keys:
        books.put(Slot, key, None)
    row = replace(row, used_slots=row.used_slots - len(keys))
    if row.used_slots and keys:
        schedule(books, block.time_ms, DueKind.CLEAR_PROGRAM, program)
    else:
        for file in File:
            books.put(FileRow, file_key(program, file), None)
        quota = books.row(Quota, Quota.key(row.party)) or Quota()
        left = Quota(quota.programs - 1, quota.slots - row.slots)
        books.put(Quota, Quota.key(row.party), left if left.programs else None)
        row = replace(row, slots=0)
    books.put(ProgramRow, ProgramRow.key(program), row)
    return 1 + len(keys) // _SLOTS_PER_UNIT
