"""The operations of holders' votes. Rules: ``features/ballots/rules.py``; guide: docs/market/ballots.md."""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema import fields as f
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName, Day, Digest, Reference, Salt, TimeMs
from p2pledger.primitives.schema.properties import ArticleTerms, Command
from p2pledger.primitives.schema.schemas import OPTIONAL, Operation, within

MAX_CLASSES: Final = 8
MAX_CANDIDATES: Final = 32
FOR, AGAINST, ABSTAIN = "for", "against", "abstain"

ChoiceName = Annotated[str, f.Text("choice", 1, 64)]
VotesPerShare = Annotated[int, f.Number("votes", 1, 1_000_000)]


class MajorityBase(IntEnum):
    """The set of votes against which a majority is measured."""

    PRESENT = 0
    """All votes on the ballots, so that an abstention counts like a vote against."""
    CAST = 1
    """The votes on the ballots, without abstentions."""
    ELIGIBLE = 2
    """All votes that existed at the record date."""


_CALLING_ARTICLE: Final = ArticleTerms(44, "issuers call votes of their holders")
_VOTING_ARTICLE: Final = ArticleTerms(45, "holders vote, themselves or by proxy", fixed=True)


@dataclass(frozen=True, slots=True)
class CallVote(Operation):
    """Calls a vote of the holders at a record date: on a resolution or, with candidates, a cumulative election. Signed
    by the issuer and the depository of each asset.

    A threshold is a fraction or a percentage after `more than` or `at least`, such as `at least 2/3`.
    """

    code: ClassVar[int] = 212
    rules_version: ClassVar[int] = 5
    article = _CALLING_ARTICLE
    command = Command("company ballot call", "Call a vote on a resolution, or an election.")
    retires_as = "vote"

    by: Account
    """An account of the issuer."""
    salt: Salt
    question: Annotated[str, within(1, 256)]
    """The resolution, or the title of the election."""
    assets: Annotated[tuple[AssetName, ...], within(1, MAX_CLASSES)]
    """The share classes that vote. Each includes its units in other registers."""
    record_day: Day
    """The record date. The holders at the end of this day vote, and voting opens then."""
    closes_ms: TimeMs
    """The last moment for a ballot: at least an hour after the record date, and within 366 days."""
    votes_per_share: Annotated[tuple[VotesPerShare, ...], within(0, MAX_CLASSES)] = ()
    """The votes of one share of each class. Omit them for one vote per share."""
    by_class: bool = False
    """Whether each class must reach the quorum and the majority on its own. An election cannot be by class."""
    quorum: Annotated[str, within(1, 32)] = "more than 0%"
    """The threshold of the eligible votes that must be present."""
    majority: Annotated[str, within(1, 32)] = "more than 1/2"
    """The threshold that the resolution, or each elected candidate, must reach."""
    majority_of: MajorityBase = MajorityBase.PRESENT
    """The votes against which the majority is measured. In an election they are not multiplied by the seats."""
    candidates: Annotated[tuple[ChoiceName, ...], within(0, MAX_CANDIDATES)] = ()
    """The candidates of an election."""
    seats: Annotated[int, within(0, MAX_CANDIDATES)] = 0
    """The seats that an election fills. Each holder's votes are multiplied by this number."""
    calendar: Annotated[str, within(0, 16)] = ""
    """The calendar that fixes the end of the record date. Empty for UTC.
    Commands and the library default to the calendar of the security's register.
    """
    document: Annotated[Digest, OPTIONAL] = b""
    """The hash of the notice, or of the resolution's full text."""

    @property
    def id(self) -> bytes:
        """The identifier of the vote."""
        return object_id(self.code, self.by, self.salt)

    @property
    def choices(self) -> tuple[str, ...]:
        """The choices on a ballot. The last one is abstention."""
        return (*(self.candidates or (FOR, AGAINST)), ABSTAIN)

    @property
    def multiplier(self) -> int:
        """The factor by which each holder's votes are multiplied: the number of seats in an election, otherwise 1."""
        return self.seats or 1

    def weight(self, share_class: int) -> int:
        """Return the votes of one share of the class at this index of ``assets``."""
        return self.votes_per_share[share_class] if self.votes_per_share else 1


@dataclass(frozen=True, slots=True)
class WithdrawVote(Operation):
    """Withdraws a holders' vote before the end of its record date."""

    code: ClassVar[int] = 213
    rules_version: ClassVar[int] = 5
    article = _CALLING_ARTICLE
    command = Command("company ballot withdraw", "Withdraw a vote before its record date ends.")
    runs_in_stop = True
    winds_down = True

    vote: Reference


@dataclass(frozen=True, slots=True)
class CastBallot(Operation):
    """Casts the votes of one holder in one share class, and replaces the earlier ballot.

    A holder's own ballot overrides its proxy's, and both override that of its omnibus account.
    """

    code: ClassVar[int] = 214
    rules_version: ClassVar[int] = 5
    article = _VOTING_ARTICLE
    command = Command("tx raw cast-ballot", "See 'company ballot cast'.", after="offering")
    runs_in_stop = True
    winds_down = True

    by: Account
    """The holder, its party, its proxy, or the omnibus account that holds for it."""
    vote: Reference
    asset: AssetName
    """The share class, in any of its registers."""
    choices: Annotated[tuple[ChoiceName, ...], within(0, MAX_CANDIDATES + 1)]
    """Any of for, against and abstain; in an election, candidates and abstain. An empty list withdraws the ballot."""
    votes: Annotated[tuple[Amount, ...], within(0, MAX_CANDIDATES + 1)] = ()
    """The votes for each choice, with the asset's decimals. Omit them to divide all votes equally, rounded down."""
    holder: Annotated[Account, OPTIONAL] = b""
    """The account that held the shares, or the customer of `omnibus`. Omit it if that is `by`."""
    omnibus: Annotated[Account, OPTIONAL] = b""
    """The omnibus account in which the holder had its share, if any."""


@dataclass(frozen=True, slots=True)
class AppointProxy(Operation):
    """Appoints, replaces or revokes a holder's proxy for an open vote. The former proxy's ballots are withdrawn."""

    code: ClassVar[int] = 215
    rules_version: ClassVar[int] = 5
    article = _VOTING_ARTICLE
    command = Command("company ballot proxy", "Appoint or revoke a proxy.", after="cast")
    runs_in_stop = True
    winds_down = True

    by: Account
    """The holder, or its party."""
    vote: Reference
    proxy: Annotated[Account, OPTIONAL] = b""
    """The account that may vote for the holder in all classes. Omit it to revoke."""
    holder: Annotated[Account, OPTIONAL] = b""
    """The account that held the shares, or the customer of `omnibus`. Omit it if that is `by`."""
    omnibus: Annotated[Account, OPTIONAL] = b""
    """The omnibus account in which the holder had its share, if any."""


BALLOT_OPERATIONS: Final[tuple[type[Operation], ...]] = (CallVote, WithdrawVote, CastBallot, AppointProxy)
