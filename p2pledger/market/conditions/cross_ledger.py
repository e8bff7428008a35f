"""The rows of links to other ledgers and of trades across them, which governance and retention read too.

Foreign ledgers verify ``VoteRow`` and ``Checkpoint`` by their exact keys and bytes, so these two never change.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import IntEnum
from typing import Annotated, ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.needed import Need
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.changes import AssetCap
from p2pledger.primitives.market.cross_ledger import CrossLeg, PartDigest, TradeVote
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import SchemaRecord, since
from p2pledger.primitives.text.dates import DAY_MS


class LinkStatus(IntEnum):
    OPEN = 0
    FROZEN = 1
    CLOSED = 2


class TradeStatus(IntEnum):
    """The status of a trade across ledgers.

    In SETTLING and RETURNING the outcome is decided, and a task will move the units.
    """

    EARMARKED = 0
    SETTLING = 1
    RETURNING = 2
    SETTLED = 3
    RETURNED = 4


@dataclass(frozen=True, slots=True)
class VoteRow(PartRow):
    """This ledger's vote on a trade across ledgers, keyed by the trade. Foreign ledgers verify this row."""

    table: ClassVar[Table] = Table.LEDGER_LINKS
    kind: ClassVar[int] = 0

    vote: TradeVote


@dataclass(frozen=True, slots=True)
class Checkpoint(PartRow):
    """A time that this ledger publishes for a foreign ledger.

    It states that no trade with an earlier deadline awaits the foreign ledger's vote, now or later.
    """

    table: ClassVar[Table] = Table.LEDGER_LINKS
    kind: ClassVar[int] = 1

    time_ms: int


@dataclass(frozen=True, slots=True)
class LedgerLink(PartRow):
    """The terms of the link to a foreign ledger, and the state of its light client. The row is never deleted.

    ``trusted_ms``     the start of the trust period: the last vote, or the time of the newest header
    ``set_epochs``     the first epoch of each stored ``ForeignSet``; the last one serves up to ``epoch``
    ``min_epoch``      headers of earlier epochs are stale
    ``checkpoint_ms``  the foreign ledger's ``Checkpoint`` for this one
    ``reseatings``     the number of votes that have replaced the validators, since relays change these too
    """

    table: ClassVar[Table] = Table.LEDGER_LINKS
    kind: ClassVar[int] = 2

    name: str
    epoch_blocks: int
    restarts: int
    trust_period_ms: int
    max_open: int
    max_per_party: int
    caps: tuple[AssetCap, ...]
    status: LinkStatus
    trusted_ms: int
    set_epochs: tuple[int, ...]
    min_epoch: int
    epoch: int
    height: int
    checkpoint_ms: int
    reseatings: Annotated[int, since(10)] = 0

    def state_at(self, time_ms: int) -> str:
        """Return the link's state at a time: ``live``, ``lapsed`` (trust period over), ``frozen`` or ``closed``."""
        if self.status is not LinkStatus.OPEN:
            return self.status.name.lower()
        return "live" if time_ms <= self.trusted_ms + self.trust_period_ms else "lapsed"


@dataclass(frozen=True, slots=True)
class ForeignSet(PartRow):
    """A foreign ledger's validator set, keyed by ledger and first epoch (8 bytes).

    ``replaced_ms`` is the time at which the next set was proved, or 0.
    """

    table: ClassVar[Table] = Table.LEDGER_LINKS
    kind: ClassVar[int] = 3

    members: tuple[Validator, ...]
    replaced_ms: int = 0


@dataclass(frozen=True, slots=True)
class ForeignHeaders(PartRow):
    """A foreign ledger's highest verified headers as (height, identifier), in order of height, keyed by ledger."""

    table: ClassVar[Table] = Table.LEDGER_LINKS
    kind: ClassVar[int] = 4

    headers: tuple[tuple[int, bytes], ...] = ()


@dataclass(frozen=True, slots=True)
class Earmarked(SchemaRecord):
    """Units of one asset that have been set aside since ``since_ms`` for a leg of a trade across ledgers.

    ``is_promised``: the units count toward the receiver's holder limits. ``trusted``: the amount of the receiver's
    trust limit that they use.
    """

    leg: int
    asset: bytes
    amount: int
    since_ms: int
    is_promised: bool
    trusted: int


@dataclass(frozen=True, slots=True)
class CrossTradeRow(PartRow):
    """A trade across ledgers for which this ledger has earmarked units, keyed by ``trade_key``.

    ``votes`` has one entry for each of the ``parts``. The trade counts against the quota of ``party`` on each link.
    ``units`` are the units set aside or, once the trade is finished, the units moved. ``former`` lists the units that
    reorganisations have replaced, each with the time of replacement; market claims need them.
    """

    table: ClassVar[Table] = Table.LEDGER_LINKS
    kind: ClassVar[int] = 5

    id: bytes
    deadline_ms: int
    parts: tuple[PartDigest, ...]
    own_part: int
    legs: tuple[CrossLeg, ...]
    party: bytes
    earmarked_ms: int
    votes: tuple[TradeVote, ...]
    units: tuple[Earmarked, ...]
    former: tuple[tuple[Earmarked, int], ...] = ()
    status: TradeStatus = TradeStatus.EARMARKED
    is_forced: bool = False
    finished_ms: int = 0

    @property
    def is_open(self) -> bool:
        return self.status < TradeStatus.SETTLED

    @property
    def others(self) -> list[bytes]:
        """The identifiers of the other ledgers that take part in the trade."""
        return [part.ledger for at, part in enumerate(self.parts) if at != self.own_part]

    @property
    def awaited(self) -> list[bytes]:
        """The ledgers whose votes can still decide the trade."""
        votes = zip(self.parts, self.votes, strict=True)
        return [part.ledger for part, vote in votes if not vote] if self.status is TradeStatus.EARMARKED else []

    @property
    def accounts(self) -> set[bytes]:
        return {account for leg in self.legs for account in (leg.deliverer, leg.receiver)}

    def position_of(self, ledger: bytes) -> int | None:
        """Return the index in ``parts`` of a foreign ledger, or None if it takes no part in the trade."""
        return next((at for at, part in enumerate(self.parts) if part.ledger == ledger and at != self.own_part), None)


@dataclass(frozen=True, slots=True)
class Awaiting(PartRow):
    """The index of trades that await a foreign ledger's vote.

    The key is the foreign ledger, the trade's deadline (8 bytes) and the trade.
    """

    table: ClassVar[Table] = Table.LEDGER_LINKS
    kind: ClassVar[int] = 6


@dataclass(frozen=True, slots=True)
class OpenTradeOf(PartRow):
    """The index of open trades by the accounts that deliver or receive in them."""

    table: ClassVar[Table] = Table.LEDGER_LINKS
    kind: ClassVar[int] = 7


@dataclass(frozen=True, slots=True)
class Usage(PartRow):
    """The amount of a link's quota that is in use, keyed by ``usage_key``. A count of zero has no row."""

    table: ClassVar[Table] = Table.LEDGER_LINKS
    kind: ClassVar[int] = 8

    amount: int


@dataclass(frozen=True, slots=True)
class Refusal(PartRow):
    """The refusal of a trade across ledgers, keyed by the trade: who refused it and when.

    The refusal counts against the quota of ``party``, which is empty if the refusal came with a proof.
    """

    table: ClassVar[Table] = Table.LEDGER_LINKS
    kind: ClassVar[int] = 9

    by: bytes
    party: bytes
    deadline_ms: int
    time_ms: int


def trade_key(reference: bytes) -> bytes:
    """Return the key of a trade's row, given its identifier or the reference of one of its legs."""
    return CrossTradeRow.key(reference[:31])


def leg_reference(trade: bytes, leg: int) -> bytes:
    """Return the reference of the encumbrance that holds a leg's units.

    Each leg has its own, so that a reorganisation converts each separately.
    """
    return trade[:31] + bytes((trade[31] ^ leg,))


def trade_of(books: Books, trade: bytes) -> CrossTradeRow | None:
    row = books.row(CrossTradeRow, trade_key(trade))
    return row if row is not None and row.id == trade else None


def awaiting_key(ledger: bytes, row: CrossTradeRow) -> bytes:
    return Awaiting.key(ledger, row.deadline_ms.to_bytes(8, "big"), row.id)


def set_key(ledger: bytes, epoch: int) -> bytes:
    return ForeignSet.key(ledger, epoch.to_bytes(8, "big"))


def usage_key(ledger: bytes, subject: bytes = b"") -> bytes:
    """Return the key of a counter of how much of a link's quota is in use.

    Without ``subject``, it counts the open trades with ``ledger``. With a party as the subject it counts that party's
    open trades, and with an asset that asset's units. If ``ledger`` is ``NOBODY``, it counts the party's refusals.
    """
    return Usage.key(ledger, bytes((len(subject),)), subject)


def usage_of(books: Books, key: bytes) -> int:
    row = books.row(Usage, key)
    return 0 if row is None else row.amount


def add_usage(books: Books, key: bytes, change: int) -> int:
    """Add to a usage counter, and return its new value."""
    amount = usage_of(books, key) + change
    assert amount >= 0, "the state is broken: more of a quota is released than was used"
    books.put(Usage, key, Usage(amount) if amount else None)
    return amount


def require_link(books: Books, ledger: bytes) -> LedgerLink:
    """Return a link in any status, or refuse with ``unknown_ledger``."""
    link = books.row(LedgerLink, LedgerLink.key(ledger))
    if link is None:
        raise Refused(Reason.UNKNOWN_LEDGER, f"ledger {ledger.hex()[:16]}")
    return link


def record_vote(books: Books, row: CrossTradeRow, position: int, vote: TradeVote) -> CrossTradeRow:
    """Return an open trade's row with a foreign ledger's vote added, for the caller to store.

    If the vote decides the trade, the status becomes SETTLING or RETURNING.
    """
    votes, status = (*row.votes[:position], vote, *row.votes[position + 1 :]), TradeStatus.EARMARKED
    if vote is TradeVote.REFUSED:
        status = TradeStatus.RETURNING
    elif TradeVote.NONE not in votes:
        status = TradeStatus.SETTLING
    for ledger in row.awaited if vote is TradeVote.REFUSED else (row.parts[position].ledger,):
        books.put(Awaiting, awaiting_key(ledger, row), None)
    return replace(row, votes=votes, status=status)


def needs_of_trade(books: Books, block: BlockContext, key: bytes, row: CrossTradeRow) -> Iterator[Need]:
    """Yield a ``Need`` for each asset of an open trade, so that the asset's corporate actions are not retired.

    The trade may still cause market claims on those actions. Each need starts two days before the earmarking, as a
    margin for record dates in other time zones.
    """
    for units in (*row.units, *(each for each, _ in row.former)) if row.is_open else ():
        yield Need(units.asset, max(0, row.earmarked_ms // DAY_MS - 2))
