"""The consistency of the rows of programs."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.conditions.parties import party_of
from p2pledger.market.conditions.programs import ProgramRow, is_program
from p2pledger.market.features.programs.alarms import waiting_key
from p2pledger.market.features.programs.rows import Failing, File, FileRow, Quota, Slot, Waiting, WakeUp, file_key
from p2pledger.market.holdings.due import DueKind, is_scheduled
from p2pledger.market.rule import require_account
from p2pledger.primitives.policies import SUSPENDED_POLICY


def check_programs(state: Readable) -> Iterator[str]:
    """Check that nobody can sign for a program's account, that counts are right, and that every wake-up will run."""
    books = Books(state)
    used = Counter(key[1:33] for key, _ in books.rows(Slot))
    quotas: dict[bytes, Quota] = {}
    for key, row in books.rows(ProgramRow):
        program = key[1:33]
        if not is_program(books, program) or require_account(books, program).policy != SUSPENDED_POLICY:
            yield f"the account of program {program.hex()} is not protected"
        if party_of(books, program) != row.party:
            yield f"the account of program {program.hex()} has another owner"
        if not used.pop(program, 0) == row.used_slots <= row.slots:
            yield f"the slots of program {program.hex()} are miscounted"
        if books.row(FileRow, file_key(program, File.CODE)) is not None:
            quota = quotas.get(row.party, Quota())
            quotas[row.party] = Quota(quota.programs + 1, quota.slots + row.slots)
        elif not row.heir:
            yield f"program {program.hex()} has no code"
    if used:
        yield "some storage belongs to no program"
    if quotas != {key[1:33]: row for key, row in books.rows(Quota)}:
        yield "the quotas differ from the programs"
    waiting, failing = ({key for key, _ in books.rows(kind)} for kind in (Waiting, Failing))
    for key, wake_up in books.rows(WakeUp):
        program = key[1:33]
        place = waiting_key(books, program, wake_up)
        if is_scheduled(books, wake_up.due_ms, DueKind.WAKE_UP, program) == (place in waiting):
            yield f"the wake-up of program {program.hex()} is not queued once"
        waiting.discard(place)
        if wake_up.failures:
            failing ^= {Failing.key(wake_up.asked_by, program)}
    if waiting or failing:
        yield "the waiting or failing wake-ups differ from the wake-ups"
