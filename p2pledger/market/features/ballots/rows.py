"""The rows of holders' votes.

A *voter* is an account, or one customer of an omnibus account. The account itself has the votes of the units that it
has allocated to nobody, so no share has two voters. The keys of rows that end with the vote's close begin with its
*stem*, the first half of its identifier, which leaves room for an asset or an agent.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import IntEnum
from typing import ClassVar, Final, NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.corporate_actions import Entitled
from p2pledger.market.conditions.retired import missing
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.ballots import CallVote
from p2pledger.primitives.reasons import Reason

STEM: Final = 16
VOTER_KEY: Final = 47
INSTRUMENT: Final = 12
"""The length in bytes of the prefix of an asset's identifier that is the same in all registers."""


class VoteStatus(IntEnum):
    CALLED = 0
    """The vote is called, and its holders of record are not known yet."""
    OPEN = 1
    CLOSED = 2
    WITHDRAWN = 3
    VOID = 4
    """The vote is void, because the votes of a class do not fit in 64 bits."""


class Capacity(IntEnum):
    """The capacity in which a ballot is cast. A ballot cannot replace one of a higher capacity."""

    CUSTODIAN = 0
    PROXY = 1
    HOLDER = 2


class Voter(NamedTuple):
    account: bytes
    customer: bytes = b""

    @property
    def holder(self) -> bytes:
        return self.customer or self.account

    @property
    def omnibus(self) -> bytes:
        return self.account if self.customer else b""

    @property
    def key(self) -> bytes:
        return self.account + self.customer[:15].ljust(15, b"\0")


@dataclass(frozen=True, slots=True)
class VoteRow(PartRow):
    """A holders' vote, keyed by its identifier.

    ``ended_ms`` is 0 until the vote has ended and only its result and ballots are left.
    """

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 111

    terms: CallVote
    record_ms: int
    closes_ms: int
    status: VoteStatus = VoteStatus.CALLED
    ended_ms: int = 0


@dataclass(frozen=True, slots=True)
class Tally(PartRow):
    """The vote count of one share class, keyed by vote and class index. ``assets`` names the class in each register
    that has voters.

    ``eligible`` and ``present`` are not multiplied by the seats. ``votes`` has one sum for each choice.
    """

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 112

    decimals: int
    votes: tuple[int, ...]
    assets: tuple[bytes, ...] = ()
    eligible: int = 0
    present: int = 0
    ballots: int = 0


@dataclass(frozen=True, slots=True)
class Ballot(PartRow):
    """A voter's current ballot, keyed by vote, voter and class index. ``votes`` has a number for each choice."""

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 113

    customer: bytes
    by: bytes
    capacity: Capacity
    cast_ms: int
    available: int
    present: int
    votes: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class Proxy(PartRow):
    """The proxy that a voter has appointed for an open vote, keyed by the first half of the vote's identifier and the
    voter.
    """

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 114

    proxy: bytes


@dataclass(frozen=True, slots=True)
class VotesFor(PartRow):
    """An index of the voters for which an account is the proxy or the omnibus customer.

    The key is the first half of the vote's identifier, the account's first 16 bytes, and the voter.
    """

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 115

    customer: bytes


@dataclass(frozen=True, slots=True)
class VoteOf(PartRow):
    """The index of all holders' votes, keyed by instrument and vote identifier."""

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 116


def require_vote(books: Books, identifier: bytes) -> VoteRow:
    row = books.row(VoteRow, VoteRow.key(identifier))
    if row is None:
        raise missing(books, identifier, Reason.UNKNOWN_VOTE)
    return row


def class_index(terms: CallVote, asset: bytes) -> int | None:
    """Return the index of the vote's share class to which an asset belongs, in any register; None if there is none."""
    return next((at for at, each in enumerate(terms.assets) if each[:INSTRUMENT] == asset[:INSTRUMENT]), None)


def tally_key(identifier: bytes, share_class: int) -> bytes:
    return Tally.key(identifier, bytes((share_class,)))


def tallies_of(books: Books, identifier: bytes) -> list[Tally]:
    return [tally for _, tally in books.rows(Tally, Tally.prefix(identifier))]


def ballot_key(identifier: bytes, voter: Voter, share_class: int) -> bytes:
    return Ballot.key(identifier, voter.key, bytes((share_class,)))


def ballots_of(books: Books, identifier: bytes, start: bytes = b"") -> Iterator[tuple[Voter, int, Ballot]]:
    """Yield (voter, class index, ballot) for each ballot whose voter's key begins with ``start``."""
    for key, ballot in books.rows(Ballot, Ballot.prefix(identifier, start)):
        yield Voter(key[33:65], ballot.customer), key[80], ballot


def proxy_of(books: Books, identifier: bytes, voter: Voter) -> bytes:
    row = books.row(Proxy, Proxy.key(identifier[:STEM], voter.key))
    return b"" if row is None else row.proxy


def own_units(entitled: Entitled) -> int:
    """Return a holder's recorded units that are not allocated to its customers."""
    return entitled.units - entitled.for_customers


def shares_of(books: Books, identifier: bytes, tally: Tally, voter: Voter) -> int:
    """Return a voter's shares of a class at the record date, in all registers. They are known while a vote is open."""
    keys = (Entitled.key(identifier[:STEM], asset, voter.account, voter.customer[:16]) for asset in tally.assets)
    rows = (books.row(Entitled, key) for key in keys)
    return sum(own_units(row) for row in rows if row is not None and row.customer == voter.customer)
