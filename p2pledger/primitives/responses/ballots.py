"""The responses of the views of holders' votes. Like shares, votes are counted in smallest units of
10^-``decimals``.
"""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class ChoiceLine:
    """The votes for one choice."""

    choice: str
    amount: int


@dataclass(frozen=True, slots=True)
class ClassLine:
    """The vote count of one share class. ``eligible`` and ``present`` are not multiplied by the seats of an election.

    ``result`` is empty unless the classes vote separately and the vote has closed.
    """

    asset: bytes
    votes_per_share: int
    result: str
    ballots: int
    decimals: int
    eligible: int
    present: int
    choices: tuple[ChoiceLine, ...]


@dataclass(frozen=True, slots=True)
class HoldersVote:
    """A holders' vote with its terms and its count. ``status`` is called, recording, open, closed, withdrawn or void.

    ``result`` is empty until it has closed, and then passed, rejected, no_quorum, elected or seats_vacant. ``tied``
    are the candidates who tie for the last seats, which stay vacant. Without ``shows_count`` the classes show no
    ballots: a closed network tells the running count only to the issuer and to readers of the whole register.
    """

    vote: bytes
    by: bytes
    question: str
    document: bytes
    status: str
    record_day: int
    record_ms: int
    closes_ms: int
    quorum: str
    majority: str
    majority_of: str
    by_class: bool
    seats: int
    choices: tuple[str, ...]
    shows_count: bool
    classes: tuple[ClassLine, ...]
    result: str
    elected: tuple[str, ...]
    tied: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Votes:
    """A page of votes. ``next`` starts the next page, and is empty after the last one."""

    lines: tuple[HoldersVote, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class BallotLine:
    """The votes of one holder in one class, and its ballot. ``omnibus`` is empty unless the holder is a customer of an
    omnibus account.

    ``available`` is the number of votes that a ballot may cast. ``cast_as`` is holder, proxy or custodian, and empty
    without a ballot.
    """

    holder: bytes
    omnibus: bytes
    asset: bytes
    proxy: bytes
    cast_by: bytes
    cast_as: str
    cast_ms: int
    decimals: int
    available: int
    choices: tuple[ChoiceLine, ...]


@dataclass(frozen=True, slots=True)
class Ballots:
    """A page of ballots or voting rights. ``next`` starts the next page, and is empty after the last one."""

    lines: tuple[BallotLine, ...]
    next: bytes
