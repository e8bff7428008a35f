"""Views of proposals, and of a member's pending votes."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.governance.activation import activation_bounds
from p2pledger.market.features.governance.changes import decoded
from p2pledger.market.features.governance.count import condorcet_cycle, preferences_of
from p2pledger.market.features.governance.rivals import describe_rival
from p2pledger.market.features.governance.rows import (
    OptionsRow,
    PendingRow,
    ProposalRow,
    counted_voters,
    eight,
    proposal_numbered,
    proposal_of,
)
from p2pledger.market.features.governance.seats import voters_of
from p2pledger.market.reading.access import PAGE, NoView, Reading, optional
from p2pledger.primitives.chain.retired_rules import upgrade_notice
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.responses.governance import ProposalLine, Proposals, ProposalStatement, ProposalStatus
from p2pledger.primitives.responses.views import TaskLine


def proposals(read: Reading, fields: Fields) -> Proposals:
    """Proposals and decrees after a number."""
    after = ProposalRow.key(eight(fields.integer("after")))
    lines = tuple([_line_of(read.books, row) for _, row in islice(read.books.rows(ProposalRow, after=after), PAGE)])
    return Proposals(lines, lines[-1].number if len(lines) == PAGE else 0)


def proposal(read: Reading, fields: Fields) -> ProposalStatement:
    """One proposal with its votes, by its number or else by its identifier."""
    books, number, identifier = read.books, fields.integer("number"), optional(fields, "id")
    row = proposal_of(books, identifier) if identifier else proposal_numbered(books, number)
    if row is None:
        raise NoView("unknown_proposal", f"there is no proposal {identifier.hex() or number}")
    stored = books.row(OptionsRow, OptionsRow.key(eight(row.line.number)))
    assert stored is not None, "a proposal has its options"
    voters = counted_voters(books, row)
    prefer = preferences_of([(voter.ranking or (), voter.seats) for voter in voters], row.options)
    line = _line_of(books, row)
    return ProposalStatement(line, stored.options, row.rules, voters, prefer, condorcet_cycle(prefer), row.winner)


def _line_of(books: Books, row: ProposalRow) -> ProposalLine:
    """Return a proposal's summary. That of a pending one says if a rival keeps all its options from taking effect."""
    line = row.line
    if not line.status.is_pending or (stored := books.row(OptionsRow, OptionsRow.key(eight(line.number)))) is None:
        return line
    options = [stored.options[row.winner - 1]] if row.winner else stored.options
    rivals = [describe_rival(books, line, decoded(option.changes)) for option in options]
    return replace(line, why=f"it will fail: {rivals[0]}") if all(rivals) else line


def vote_tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    if activation_bounds(read.books, read.block)[0] < NEWEST_RULES:
        for voter in voters_of(read.books, read.block):
            if voter.account in accounts:
                yield TaskLine(
                    "upgrade_rules", voter.account, voter.account, 0, upgrade_notice(read.block.rules_version)
                )
    for key, _ in read.books.rows(PendingRow):
        row = read.books.row(ProposalRow, ProposalRow.key(key[33:41]))
        if row is None or row.line.status is not ProposalStatus.OPEN:
            continue
        for voter in counted_voters(read.books, row):
            if voter.account in accounts and voter.ranking is None:
                line = _line_of(read.books, row)
                what = f"proposal {line.number} of {line.by} waits for a vote: {line.title}"
                what += f" ({line.why})" if line.why else ""
                yield TaskLine("cast_vote", line.id, voter.account, line.deadline_ms, what)
