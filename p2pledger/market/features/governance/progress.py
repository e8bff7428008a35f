"""Decides and enacts proposals.

Governance has its own timers, which a block checks before any scheduled task. So a long settlement queue delays no
deadline, nor a vote that would shorten that queue. Its scheduled tasks only trigger a block.

From rules version 5 on a block enacts no further proposal after one about members, readers or permissions, which read
many rows. A proposal takes effect in one block or not at all: while the search for a remaining regulator continues, it
only stores its position.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from itertools import islice, takewhile
from typing import Final

from p2pledger.engine.ledger.approvals import EPOCHS_AHEAD
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY, Table
from p2pledger.market.conditions.applications import record_upgrade_proposal
from p2pledger.market.conditions.membership import MemberRow
from p2pledger.market.features.governance.members import SearchUnfinished
from p2pledger.market.features.governance.rivals import describe_rival, record_settings
from p2pledger.market.features.governance.rows import (
    HeightRow,
    OptionsRow,
    PendingRow,
    ProposalRow,
    TimerRow,
    counted_voters,
    eight,
    operator_at,
    put_proposal,
)
from p2pledger.market.features.governance.seats import with_present_key
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market import changes as to
from p2pledger.primitives.market.changes import Change, Question, SeatValidator
from p2pledger.primitives.names import genesis_account_id
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.governance import ProposalStatus
lazy from p2pledger.market.features.governance.changes import decoded, make_changes, questions_of
lazy from p2pledger.market.features.governance.count import verdict_of

_MAX_STEPS: Final = 8
"""The limit on timers of each kind that one block serves. The others follow in the next block."""
_COSTLY: Final = (
    to.AdmitMember,
    to.SetRoles,
    to.ExpelMember,
    to.ReinstateMember,
    to.AdmitReader,
    to.DropReader,
    to.SetPermission,
    to.DropPermission,
    to.OpenRegister,
    to.NameSuccessor,
)
_BY_HEIGHT: Final = HeightRow.prefix()
_BY_TIME: Final = TimerRow.prefix()


def wake(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: does nothing; it exists only to trigger this block."""
    return 1


def advance_proposals(books: Books, block: BlockContext) -> None:
    """At the start of a block, decide the proposals whose deadline has come, and enact those past their time lock."""
    if books.is_empty(Table.GOVERNANCE, _BY_HEIGHT) and books.is_empty(Table.GOVERNANCE, _BY_TIME):
        return
    for timer in reached_timers(books, block):
        advance_timer(books, block, timer)
    request_next_block(books, block)


def reached_timers(books: Books, block: BlockContext) -> Iterator[bytes]:
    """Yield the keys of the timers that this block serves."""
    is_spent = False
    for kind, reached in ((HeightRow, block.height), (TimerRow, block.time_ms)):
        for timer in _reached(books, kind, reached):
            changes = _ready_changes(books, block, timer) if block.has(Gate.PAGED_ENACTMENT) else []
            if not (changes and is_spent):
                yield timer
            is_spent |= any(isinstance(change, _COSTLY) for change in changes)


def _ready_changes(books: Books, block: BlockContext, timer: bytes) -> list[Change]:
    """Return the changes of a timer's proposal if it is accepted and has reached its earliest height, else an empty
    list.
    """
    row, stored = (
        books.row(ProposalRow, ProposalRow.key(timer[9:17])),
        books.row(OptionsRow, OptionsRow.key(timer[9:17])),
    )
    if row and stored and row.line.status is ProposalStatus.ACCEPTED and block.height >= row.line.earliest_height:
        with suppress(Refused):
            return decoded(stored.options[row.winner - 1].changes, block.rules_version)
    return []


def advance_timer(books: Books, block: BlockContext, timer: bytes) -> None:
    """Decide or enact the proposal of one timer."""
    _advance(books, block, timer)
    # A block with scheduled tasks is followed by one that certifies its root.
    schedule(books, block.time_ms, DueKind.PROPOSAL, NOBODY)


def fail_proposal(books: Books, block: BlockContext, timer: bytes) -> None:
    """End the proposal of a timer whose step has faulted. The members can propose it again."""
    row = books.row(ProposalRow, ProposalRow.key(timer[9:17]))
    books.write(Table.GOVERNANCE, timer, None)
    if row is not None:
        decided = row.line.decided_height or block.height
        line = replace(row.line, status=ProposalStatus.FAILED, why=Reason.INTERNAL_FAULT.title, decided_height=decided)
        put_proposal(books, replace(row, line=line))
    schedule(books, block.time_ms, DueKind.PROPOSAL, NOBODY)


def fail_seat_changes(books: Books, height: int) -> None:
    """End the pending proposals that seat or unseat a validator. After a restart they could seat a lost key."""
    for number in [key[33:41] for key, _ in books.rows(PendingRow)]:
        row, stored = books.row(ProposalRow, ProposalRow.key(number)), books.row(OptionsRow, OptionsRow.key(number))
        assert row is not None, "a pending proposal has its row"
        assert stored is not None, "a proposal has its options"
        options = [stored.options[row.winner - 1]] if row.winner else stored.options
        changes = (change for option in options for change in decoded(option.changes))
        if any(isinstance(change, SeatValidator | to.UnseatValidator) for change in changes):
            why, decided = "a restart has replaced the validators", row.line.decided_height or height
            line = replace(row.line, status=ProposalStatus.FAILED, why=why, decided_height=decided)
            put_proposal(books, replace(row, line=line))


def request_next_block(books: Books, block: BlockContext) -> None:
    """Keep an idle network making blocks while a timer is reached or near."""
    near = block.height + EPOCHS_AHEAD * block.spec.parameters.epoch_blocks
    if _reached(books, HeightRow, min(near, 2**63)) or _reached(books, TimerRow, block.time_ms):
        schedule(books, block.time_ms + 1, DueKind.PROPOSAL, NOBODY)


def _reached(books: Books, kind: type[HeightRow | TimerRow], reached: int) -> list[bytes]:
    keys = (key for key, _ in islice(books.rows(kind), _MAX_STEPS))
    return list(takewhile(lambda key: key[1:9] <= eight(reached), keys))


def _advance(books: Books, block: BlockContext, timer: bytes) -> None:
    number = timer[9:17]
    row = books.row(ProposalRow, ProposalRow.key(number))
    assert row is not None, "a timer has its proposal"
    if row.line.status is ProposalStatus.OPEN:
        count_votes(books, block, row)
    elif row.line.status is not ProposalStatus.ACCEPTED:
        return  # Another one has cancelled it in this block.
    elif block.height < row.line.earliest_height:
        books.put(TimerRow, timer, None)
        books.put(HeightRow, HeightRow.key(eight(row.line.earliest_height), number), HeightRow())
    else:
        enact(books, block, row)


def count_votes(books: Books, block: BlockContext, row: ProposalRow) -> None:
    """Write an open proposal, and decide it if its outcome is certain."""
    voters = counted_voters(books, row)
    verdict = verdict_of(row.rules, voters, row.options, is_over=block.time_ms >= row.line.deadline_ms)
    if verdict.status is not ProposalStatus.OPEN:
        line = replace(row.line, status=verdict.status, why=verdict.why, decided_height=block.height)
        if verdict.status is ProposalStatus.ACCEPTED:
            line = replace(line, unlocked_ms=block.time_ms + 1_000 * max(rule.time_lock_s for rule in row.rules))
        row = replace(row, line=line, voters=voters, winner=verdict.winner)
    put_proposal(books, row)


def require_powers(books: Books, block: BlockContext, by: bytes, questions: set[Question]) -> None:
    """Refuse with ``beyond_powers`` unless ``by`` is the designated operator, and may decide all these questions."""
    operator = operator_at(books, block.time_ms)
    if operator is None or operator.member != by:
        raise Refused(Reason.BEYOND_POWERS, "not the designated operator, or its term has ended")
    if beyond := questions.difference(operator.powers):
        raise Refused(Reason.BEYOND_POWERS, f"a question of {min(beyond).name.lower()}")


def _require_same_holders(books: Books, changes: list[Change], made_height: int) -> None:
    """Refuse to seat a validator if a member of that name was admitted after the proposal.

    A seat's vote goes to the member of its name, who must be the one that the voters could see.
    """
    for name in [change.name for change in changes if isinstance(change, SeatValidator)]:
        member = books.row(MemberRow, MemberRow.key(genesis_account_id(name)))
        if member is not None and member.height > made_height:
            raise Refused(Reason.BAD_PROPOSAL, f"a member of this name was admitted since: {name}")


def enact(books: Books, block: BlockContext, row: ProposalRow) -> None:
    """Make the changes of an accepted proposal, or record why they have become impossible."""
    stored = books.row(OptionsRow, OptionsRow.key(eight(row.line.number)))
    assert stored is not None, "a proposal has its options"
    changes, mark = decoded(stored.options[row.winner - 1].changes, block.rules_version), books.savepoint()
    try:
        # The questions that a change touches depend on the state, which may have changed since the proposal.
        questions = questions_of(books, block, changes)
        if row.line.is_decree:
            require_powers(books, block, row.proposer, questions)
        elif unasked := questions.difference(rule.question for rule in row.rules):
            raise Refused(Reason.BAD_PROPOSAL, f"it has become a question of {min(unasked).name.lower()}")
        _require_same_holders(books, changes, row.line.made_height)
        if block.has(Gate.RIVAL_PROPOSALS) and (rival := describe_rival(books, row.line, changes)):
            raise Refused(Reason.TERMS_DIFFER, rival)
        changes = [with_present_key(books, block, change, row.line.made_height) for change in changes]
        effective = make_changes(books, block, changes, searched_to=row.searched_to)
    except SearchUnfinished as unfinished:
        books.roll_back_to(mark)
        books.put(ProposalRow, ProposalRow.key(eight(row.line.number)), replace(row, searched_to=unfinished.party))
        return
    except Refused as refusal:
        books.roll_back_to(mark)
        why = ": ".join(filter(None, (refusal.reason.title, refusal.rule)))
        line = replace(row.line, status=ProposalStatus.FAILED, why=why)
    else:
        line = replace(row.line, status=ProposalStatus.ENACTED, enacted_height=block.height, effective_height=effective)
        if block.has(Gate.RIVAL_PROPOSALS):
            record_settings(books, line.number, block.height, changes)
        if any(isinstance(change, to.UpgradeApplication) for change in changes):
            record_upgrade_proposal(books, line.number)
    put_proposal(books, replace(row, line=line))
