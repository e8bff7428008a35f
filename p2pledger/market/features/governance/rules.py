"""The rules of the governance operations: propose, vote, withdraw and decree.

Permissions do not apply to them, so voters can never be locked out.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import powers_need_votes
from p2pledger.market.conditions.retired import missing, require_not_retired
from p2pledger.market.features.governance.changes import decoded, questions_of, rules_for, try_changes
from p2pledger.market.features.governance.members import require_member
from p2pledger.market.features.governance.progress import count_votes, require_powers
from p2pledger.market.features.governance.rows import (
    NumberRow,
    OptionsRow,
    PendingRow,
    ProposalRow,
    eight,
    proposal_of,
    put_proposal,
)
from p2pledger.market.features.governance.seats import voters_of
from p2pledger.market.rule import BlockContext, Refused, Rule
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.changes import AdmitReader, Method
from p2pledger.primitives.market.governance import MAX_CHANGES, CastVote, Decree, Option, Propose, WithdrawProposal
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.governance import ProposalLine, ProposalStatus
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import time_text

_MAX_PENDING: Final = 8
"""The most pending proposals of one proposer. There is no network-wide limit, because one member could exhaust it."""


def require_room(books: Books, identifier: bytes, proposer: bytes) -> None:
    if proposal_of(books, identifier) is not None:
        raise Refused(Reason.IDENTIFIER_USED)
    require_not_retired(books, identifier)
    if sum(1 for _ in books.rows(PendingRow, PendingRow.prefix(proposer))) >= _MAX_PENDING:
        raise Refused(Reason.BAD_PROPOSAL, f"a member has at most {_MAX_PENDING} proposals pending")


def entered(
    books: Books, block: BlockContext, identifier: bytes, title: str, name: str, options: tuple[Option, ...]
) -> ProposalLine:
    """Give a new proposal the next number, store its options, and return its summary."""
    newest = books.row(NumberRow, NumberRow.key())
    number = 1 if newest is None else newest.number + 1
    for key in (NumberRow.key(), NumberRow.key(identifier)):
        books.put(NumberRow, key, NumberRow(number))
    books.put(OptionsRow, OptionsRow.key(eight(number)), OptionsRow(options))
    return ProposalLine(number, identifier, title, name, False, ProposalStatus.OPEN, "", block.height)


def _require_open(books: Books, block: BlockContext, identifier: bytes) -> ProposalRow:
    row = proposal_of(books, identifier)
    if row is None:
        raise missing(books, identifier, Reason.UNKNOWN_PROPOSAL)
    if block.time_ms >= row.line.deadline_ms > 0:
        raise Refused(Reason.PROPOSAL_CLOSED, f"the deadline was {time_text(row.line.deadline_ms)}")
    if row.line.status is not ProposalStatus.OPEN:
        raise Refused(Reason.PROPOSAL_CLOSED, f"{row.line.status}, decided at height {row.line.decided_height}")
    return row


class ProposeRule:
    """Puts changes to the network to a vote, after a trial run of each option.

    who may     a voter
    signed by   by
    needs       fewer than 8 pending proposals by this voter; at most 64 changes; a future height; for several options,
                distinct names and the ranked method for all of their questions; changes that can be enacted
    changes     a new proposal with its voters, its voting rules and its deadline
    refuses     not_a_voter, identifier_used, bad_proposal, locks_out, bad_parameter, bad_seats, bad_activation,
                bad_permission, wrong_engine, expelled, unknown_party, unknown_record, unknown_register,
                unknown_proposal, proposal_closed, already_registered, looks_alike
    """

    def must_sign(self, books: Books, operation: Propose) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: Propose, block: BlockContext) -> None:
        voters, options = voters_of(books, block), operation.options
        proposer = next((voter for voter in voters if voter.account == operation.by), None)
        if proposer is None:
            raise Refused(Reason.NOT_A_VOTER)
        require_room(books, operation.id, operation.by)
        if sum(len(option.changes) for option in options) > MAX_CHANGES:
            raise Refused(Reason.BAD_PROPOSAL, f"at most {MAX_CHANGES} changes")
        if 0 < operation.height <= block.height:
            raise Refused(Reason.BAD_PROPOSAL, f"height {operation.height} has passed")
        if len({option.name for option in options} - {"no", "abstain"}) < len(options):
            raise Refused(Reason.BAD_PROPOSAL, "options need different names, other than no and abstain")
        numbers = {str(number) for number in range(len(options) + 1)}
        if any(option.name in numbers - {str(own)} for own, option in enumerate(options, start=1)):
            raise Refused(Reason.BAD_PROPOSAL, "an option is named like the number of another")
        changes = [decoded(option.changes, block.rules_version) for option in options]
        rules = rules_for(books, block, [change for option in changes for change in option])
        for rule in rules:
            if len(options) > 1 and rule.method is not Method.RANKED:
                raise Refused(
                    Reason.BAD_PROPOSAL, f"several options need a ranked rule for {rule.question.name.lower()}"
                )
        for option in changes:
            try_changes(books, block, option)
        line = replace(
            entered(books, block, operation.id, operation.title, proposer.name, options),
            deadline_ms=block.time_ms + 1_000 * max(rule.deadline_s for rule in rules),
            earliest_height=operation.height,
        )
        put_proposal(books, ProposalRow(line, operation.by, len(options), rules, voters, 0))


class CastVoteRule:
    """Counts one vote, and decides the proposal if the missing votes cannot change its outcome.

    who may     a voter of the proposal
    signed by   by
    needs       an open proposal before its deadline; no earlier vote by this voter; a ranking of the proposal's options
                without repeats
    changes     the proposal
    refuses     unknown_proposal, proposal_closed, not_a_voter, voted_twice, bad_proposal
    """

    def must_sign(self, books: Books, operation: CastVote) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: CastVote, block: BlockContext) -> None:
        row, ranking = _require_open(books, block, operation.proposal), operation.ranking
        voter = next((voter for voter in row.voters if voter.account == operation.by), None)
        if voter is None:
            raise Refused(Reason.NOT_A_VOTER)
        if voter.ranking is not None:
            raise Refused(Reason.VOTED_TWICE, voter.name)
        if len(set(ranking)) < len(ranking) or max(ranking, default=0) > row.options:
            raise Refused(Reason.BAD_PROPOSAL, f"a ranking names options 0 to {row.options}, each once")
        voters = tuple([replace(one, ranking=ranking) if one is voter else one for one in row.voters])
        count_votes(books, block, replace(row, voters=voters))


class WithdrawProposalRule:
    """Withdraws an open proposal.

    who may     the proposer
    signed by   by
    needs       an open proposal before its deadline
    changes     the proposal ends
    refuses     unknown_proposal, proposal_closed, not_permitted
    """

    def must_sign(self, books: Books, operation: WithdrawProposal) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: WithdrawProposal, block: BlockContext) -> None:
        row = _require_open(books, block, operation.proposal)
        if row.proposer != operation.by:
            raise Refused(Reason.NOT_PERMITTED, "only the proposer withdraws")
        line = replace(row.line, status=ProposalStatus.WITHDRAWN, decided_height=block.height)
        put_proposal(books, replace(row, line=line))


class DecreeRule:
    """Enters changes as an accepted proposal, which the next block enacts; under voted_powers, after their time lock.

    who may     the designated operator, during its term
    signed by   by
    needs       changes that are within its powers, can be enacted, and admit no reader
    changes     a new proposal, marked as a decree
    refuses     beyond_powers, identifier_used, bad_proposal, as *propose*
    """

    def must_sign(self, books: Books, operation: Decree) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: Decree, block: BlockContext) -> None:
        require_powers(books, block, operation.by, set())  # before any work is done for a stranger
        require_room(books, operation.id, operation.by)
        changes = decoded(operation.changes, block.rules_version)
        require_powers(books, block, operation.by, questions_of(books, block, changes))
        if any(isinstance(change, AdmitReader) for change in changes):
            raise Refused(Reason.BEYOND_POWERS, "a reader sees every account, so only a vote admits one")
        try_changes(books, block, changes)
        name = require_member(books, operation.by).name
        lock_s = max(rule.time_lock_s for rule in rules_for(books, block, changes)) if powers_need_votes(books) else 0
        line = replace(
            entered(books, block, operation.id, operation.title, name, (Option("yes", operation.changes),)),
            is_decree=True,
            status=ProposalStatus.ACCEPTED,
            decided_height=block.height,
            unlocked_ms=block.time_ms + 1_000 * lock_s,
        )
        put_proposal(books, ProposalRow(line, operation.by, 1, (), (), 1))


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {WithdrawProposal: WithdrawProposalRule(), Propose: ProposeRule(), CastVote: CastVoteRule(), Decree: DecreeRule()}
)
