"""Switches the application to the version that a vote has accepted, and runs its ``migrate``.

A migration with the parameter ``after`` runs one round in each block, until it returns None. One scheduled task does
all the work, by the phase in ``UpgradeRow``:

    phase        the task                                                    then
    waiting      runs the first round                                        migrating, upgraded or failed
    migrating    runs a round, and saves the values that it first changes    migrating, finishing or undoing
    undoing      puts a page of the saved values back                        undoing or finishing
    finishing    deletes a page of the saved values                          finishing, upgraded or failed

While it is migrating or undoing, the store is in neither version's form. So no other method runs: calls and queries are
refused, and wake-ups wait. Only the store can be put back, so only the last round may do anything else.

Before ``Gate.PAGED_MIGRATIONS`` there is one round, with a higher limit of steps, and no row.
"""

from __future__ import annotations

from itertools import islice
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.applications import (
    APPLICATION_KEY,
    UPGRADE_KEY,
    ApplicationRow,
    UpgradeRow,
    require_application,
)
from p2pledger.market.features.applications import lifecycle
from p2pledger.market.features.applications.events import add_event
from p2pledger.market.features.applications.rows import SavedValue, StoreRow
from p2pledger.market.features.applications.running import HOOK_STEPS, QUERY_STEPS, require_types_of_rules, run
from p2pledger.market.features.governance.rows import proposal_numbered, put_proposal
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.applications.code import ApplicationCode, find_code, find_version
from p2pledger.primitives.applications.metering.meter import Meter
from p2pledger.primitives.applications.values import decode_value, encode_value
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.hashing import ZERO_HASH
from p2pledger.primitives.market.applications import MAX_RESULT_BYTES
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.applications import UpgradePhase
from p2pledger.primitives.responses.governance import ProposalStatus

ROUND_STEPS: Final = QUERY_STEPS
MAX_ROUNDS: Final = 10_000
_PAGE_ROWS: Final = 2_000
_PAGE_BYTES: Final = 4 * 2**20
_ROWS_PER_TASK: Final = 20
_TOO_LONG: Final = "it is too long for one block; give migrate the parameter after"


def upgrade(books: Books, block: BlockContext, reference: bytes) -> int:
    """Do the next step of an upgrade, and return its cost."""
    row = books.row(UpgradeRow, UPGRADE_KEY) or UpgradeRow(require_application(books).next_digest)
    if row.phase is UpgradePhase.UNDOING:
        return _undo_page(books, block, row)
    if row.phase is UpgradePhase.FINISHING:
        return _finish(books, block, row)
    return _run_round(books, block, row)


def is_paged(code: ApplicationCode) -> bool:
    """Return whether a version's migration can continue over blocks."""
    return "migrate" in code.methods and bool(code.methods["migrate"].line.parameters)


def _run_round(books: Books, block: BlockContext, row: UpgradeRow) -> int:
    old = require_application(books)
    meter, mark = Meter(ROUND_STEPS if block.has(Gate.PAGED_MIGRATIONS) else HOOK_STEPS), books.savepoint()
    try:
        cursor = _migrate(books, block, _load_next_version(block, old), row, meter)
    except Refused as refusal:
        books.roll_back_in_place(mark)
        _undo_page(books, block, replace(row, reason=lifecycle.reason_of(refusal)))
    else:
        row = replace(row, rounds=row.rounds + 1, cursor=cursor)
        if cursor:
            _save_old_values(books)
            _continue(books, block.time_ms + 1, replace(row, phase=UpgradePhase.MIGRATING))
        else:
            lifecycle.put_version(books, block, old.version + 1, old.next_name, old.next_digest)
            add_event(books, block, "upgraded", encode_value({"hash": row.digest.hex(), "version": old.version + 1}))
            _end_migration(books, block, row)
    block.steps.charge_task(meter.spent)
    return lifecycle.cost_of(meter)


def _load_next_version(block: BlockContext, row: ApplicationRow) -> ApplicationCode:
    """Return the accepted version's code, or refuse one that cannot run under the block's rules."""
    version, is_metered = (block.spec.network_id, row.next_digest, row.next_name), block.has(Gate.METERED_APPLICATIONS)
    if is_metered and find_version(*version).metering_fault:
        raise Refused(Reason.APPLICATION_FAILED, "the code cannot be loaded with metering")
    require_types_of_rules(code := find_code(*version, is_metered=is_metered))
    return code


def _migrate(books: Books, block: BlockContext, code: ApplicationCode, row: UpgradeRow, meter: Meter) -> bytes:
    """Run one round of ``migrate``. Return the cursor for the next, which is empty after the last."""
    if (method := code.methods.get("migrate")) is None:
        return b""
    has_rounds = block.has(Gate.PAGED_MIGRATIONS)
    if has_rounds and is_paged(code):
        arguments = {"after": _decode_cursor(row.cursor)}
        if cursor := run(books, block, code, method, arguments, meter, MAX_RESULT_BYTES):
            _require_may_continue(books, row, cursor)
        return cursor
    try:
        return run(books, block, code, method, {}, meter)
    except Refused:
        if has_rounds and meter.left < 0:
            raise Refused(Reason.APPLICATION_FAILED, _TOO_LONG) from None
        raise


def _decode_cursor(data: bytes) -> Any:
    """Return what the last round has returned. A list comes back as a tuple, so that it can be a key."""
    value = decode_value(data) if data else None
    return tuple(value) if isinstance(value, list) else value


def _require_may_continue(books: Books, row: UpgradeRow, cursor: bytes) -> None:
    if any((table, key[0]) != (StoreRow.table, StoreRow.kind) for table, key in books.written_keys()):
        raise Refused(Reason.APPLICATION_FAILED, "only the last round may pay, emit or schedule")
    if cursor == row.cursor:
        raise Refused(Reason.APPLICATION_FAILED, "a round has returned the cursor that it got")
    if row.rounds + 1 >= MAX_ROUNDS:
        raise Refused(Reason.APPLICATION_FAILED, f"it has not ended within {MAX_ROUNDS:,} rounds")


def _save_old_values(books: Books) -> None:
    for table, key in list(books.written_keys()):
        if books.row(SavedValue, saved := SavedValue.key(key[1:])) is None:
            books.put(SavedValue, saved, SavedValue(books.state.get(table, key) or b""))


def _undo_page(books: Books, block: BlockContext, row: UpgradeRow) -> int:
    page = _take_saved_values(books)
    for key, saved in page:
        books.write(StoreRow.table, StoreRow.key(key[1:]), saved.row or None)
    if page:
        _continue(books, block.time_ms + 1, replace(row, phase=UpgradePhase.UNDOING))
    else:
        _fail(books, block, row)
    return 1 + len(page) // _ROWS_PER_TASK


def _take_saved_values(books: Books) -> list[tuple[bytes, SavedValue]]:
    """Delete a page of the saved values, and return it."""
    page, size_bytes = [], 0
    for key, saved in islice(books.rows(SavedValue), _PAGE_ROWS):
        page.append((key, saved))
        if (size_bytes := size_bytes + len(saved.row)) > _PAGE_BYTES:
            break
    for key, _ in page:
        books.put(SavedValue, key, None)
    return page


def _fail(books: Books, block: BlockContext, row: UpgradeRow) -> None:
    old = require_application(books)
    books.put(ApplicationRow, APPLICATION_KEY, replace(old, next_name="", next_digest=b""))
    add_event(books, block, "upgrade_failed", encode_value({"hash": row.digest.hex(), "reason": row.reason}))
    if proposal := proposal_numbered(books, row.proposal):
        why = f"its migration has failed: {row.public_reason}"
        line = replace(proposal.line, status=ProposalStatus.FAILED, why=why, enacted_height=0, effective_height=0)
        put_proposal(books, replace(proposal, line=line))
    _end_migration(books, block, row)


def _end_migration(books: Books, block: BlockContext, row: UpgradeRow) -> None:
    """Let methods run again, and begin to delete the saved values."""
    if block.has(Gate.PAGED_MIGRATIONS):
        _continue(books, block.time_ms, replace(row, phase=UpgradePhase.FINISHING, cursor=b""))


def _finish(books: Books, block: BlockContext, row: UpgradeRow) -> int:
    if page := _take_saved_values(books):
        _continue(books, block.time_ms + 1, row)
    else:
        phase = UpgradePhase.FAILED if row.reason else UpgradePhase.UPGRADED
        books.put(UpgradeRow, UPGRADE_KEY, replace(row, phase=phase))
    return 1 + len(page) // _ROWS_PER_TASK


def _continue(books: Books, time_ms: int, row: UpgradeRow) -> None:
    books.put(UpgradeRow, UPGRADE_KEY, row)
    schedule(books, time_ms, DueKind.UPGRADE_APPLICATION, ZERO_HASH)
