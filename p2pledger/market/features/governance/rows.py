"""The GOVERNANCE rows for proposals and voting rules. Row kinds 0 to 3 belong to ``conditions/``."""

from __future__ import annotations

from typing import Annotated, ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.membership import is_expelled
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.changes import DesignateOperator, Method, Question, SetVotingRule
from p2pledger.primitives.market.governance import Option
from p2pledger.primitives.responses.governance import ProposalLine, ProposalStatus, VoterLine
from p2pledger.primitives.schema.schemas import since


class _Row(PartRow):
    __slots__ = ()
    table: ClassVar[Table] = Table.GOVERNANCE


@dataclass(frozen=True, slots=True)
class VotingRuleRow(_Row):
    """The voting rule for one question."""

    kind: ClassVar[int] = 4
    rule: SetVotingRule


@dataclass(frozen=True, slots=True)
class OperatorRow(_Row):
    """The designated operator. There is at most one such row."""

    kind: ClassVar[int] = 5
    terms: DesignateOperator


@dataclass(frozen=True, slots=True)
class BylawRow(_Row):
    """A bylaw, keyed by name."""

    kind: ClassVar[int] = 6
    name: str
    text: str


@dataclass(frozen=True, slots=True)
class ProposalRow(_Row):
    """A proposal or a decree, keyed by number. It keeps the voting rules and the voters of the block in which it was
    made.
    """

    kind: ClassVar[int] = 7
    line: ProposalLine
    proposer: bytes
    options: int
    rules: tuple[SetVotingRule, ...]
    voters: tuple[VoterLine, ...]
    winner: int
    searched_to: Annotated[bytes, since(5)] = b""
    """The last party that the proposal's enactment has read in its search for a remaining regulator."""


@dataclass(frozen=True, slots=True)
class OptionsRow(_Row):
    """A proposal's options, keyed by its number. They have their own row, so that a vote does not rewrite them."""

    kind: ClassVar[int] = 8
    options: tuple[Option, ...]


@dataclass(frozen=True, slots=True)
class NumberRow(_Row):
    """A proposal's number, keyed by its identifier. The all-zero key holds the number of the newest proposal."""

    kind: ClassVar[int] = 9
    number: int


@dataclass(frozen=True, slots=True)
class PendingRow(_Row):
    """The index of open and accepted proposals, by proposer and number."""

    kind: ClassVar[int] = 10


@dataclass(frozen=True, slots=True)
class TimerRow(_Row):
    """The timer for a proposal's deadline or for the end of its time lock, keyed by time and proposal number."""

    kind: ClassVar[int] = 11


@dataclass(frozen=True, slots=True)
class HeightRow(_Row):
    """The index of accepted proposals that wait only for their earliest height, keyed by height and proposal number."""

    kind: ClassVar[int] = 12


@dataclass(frozen=True, slots=True)
class LastReplacementRow(_Row):
    """The time at which a member last replaced its node key, keyed by the member."""

    kind: ClassVar[int] = 14
    time_ms: int


@dataclass(frozen=True, slots=True)
class SettingRow(_Row):
    """The proposal that last changed a parameter, the operator or the epoch of a rules version, keyed by its name."""

    kind: ClassVar[int] = 15
    number: int
    height: int
    """The height of its enactment."""
    newest_number: int
    """The number of the newest proposal at that time."""
    change: bytes


def eight(number: int) -> bytes:
    """Encode a number as 8 big-endian bytes, for use in a key."""
    return number.to_bytes(8, "big")


def voting_rule(books: Books, question: Question) -> SetVotingRule:
    """Return the voting rule for a question. The default, which needs no genesis entry, is two thirds of all seats."""
    row = books.row(VotingRuleRow, VotingRuleRow.key(bytes((question,))))
    return SetVotingRule(question, Method.THRESHOLD) if row is None else row.rule


def operator_at(books: Books, time_ms: int) -> DesignateOperator | None:
    """Return the designated operator, unless its powers have expired."""
    row = books.row(OperatorRow, OperatorRow.key())
    return row.terms if row is not None and time_ms <= row.terms.until_ms else None


def proposal_numbered(books: Books, number: int) -> ProposalRow | None:
    return books.row(ProposalRow, ProposalRow.key(eight(number)))


def proposal_of(books: Books, identifier: bytes) -> ProposalRow | None:
    found = books.row(NumberRow, NumberRow.key(identifier)) if any(identifier) else None
    return None if found is None else proposal_numbered(books, found.number)


def counted_voters(books: Books, row: ProposalRow) -> tuple[VoterLine, ...]:
    """Return a proposal's voters. A member that is expelled while it is open is left out, even if it has voted."""
    if row.line.status is not ProposalStatus.OPEN:
        return row.voters
    return tuple([voter for voter in row.voters if not is_expelled(books, voter.account)])


def put_proposal(books: Books, row: ProposalRow) -> None:
    """Write a proposal with the timer that its status needs. A scheduled task wakes an idle network for it."""
    line, number = row.line, eight(row.line.number)
    books.put(ProposalRow, ProposalRow.key(number), row)
    books.put(PendingRow, PendingRow.key(row.proposer, number), PendingRow() if line.status.is_pending else None)
    books.put(HeightRow, HeightRow.key(eight(line.earliest_height), number), None)
    for time_ms in (line.deadline_ms, line.unlocked_ms):
        books.put(TimerRow, TimerRow.key(eight(time_ms), number), None)
        unschedule(books, time_ms, DueKind.PROPOSAL, line.id)
    if line.status.is_pending:
        time_ms = line.deadline_ms if line.status is ProposalStatus.OPEN else line.unlocked_ms
        books.put(TimerRow, TimerRow.key(eight(time_ms), number), TimerRow())
        schedule(books, time_ms, DueKind.PROPOSAL, line.id)
