"""The rows of links to other ledgers and of trades across them, which governance and retention read too.

Foreign ledgers verify ``VoteRow`` and ``Checkpoint`` by their exact keys and bytes, so these two never change.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import IntEnum
from typing import ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext, Refused
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.needed import Need
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.changes import AssetCap
from p2pledger.primitives.market.cross_ledger import CrossLeg, PartDigest, TradeVote
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.forms import Formed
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
    """Keyed by a trade: this ledger's vote, and nothing else."""

    table: ClassVar[Table] = Table.LEDGER_LINKS
    kind: ClassVar[int] = 0

    vote: TradeVote


@dataclass(frozen=True, slots=True)
class Checkpoint(PartRow):
    """A checkpoint for a foreign ledger: no trade with an earlier deadline awaits that ledger's vote, or ever will."""

    table: ClassVar[Table] = Table.LEDGER_LINKS
    kind: ClassVar[int] = 1

    time_ms: int


@dataclass(frozen=True, slots=True)
class LedgerLink(PartRow):
    """Keyed by a foreign ledger: the terms of its link, and the state of its light client. It is never deleted.

    ``trusted_ms``     the start of the trust period: the last vote, or the time of the newest header
    ``set_epochs``     the first epoch of each stored ``ForeignSet``; the last one serves up to ``epoch``
    ``min_epoch``      headers of earlier epochs are stale
    ``checkpoint_ms``  the foreign ledger's ``Checkpoint`` for this one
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

    def state_at(self, time_ms: int) -> str:
        """Return live, lapsed, frozen or closed."""
        if self.status is not LinkStatus.OPEN:
            return self.status.name.lower()
        return "live" if time_ms <= self.trusted_ms + self.trust_period_ms else "lapsed"


@dataclass(frozen=True, slots=True)
class ForeignSet(PartRow):
    """A foreign ledger's validator set, keyed by ledger and first epoch (8 bytes), with the time at which its successor
    was proved.
    """

    table: ClassVar[Table] = Table.LEDGER_LINKS
    kind: ClassVar[int] = 3

    members: tuple[Validator, ...]
    replaced_ms: int = 0


@dataclass(frozen=True, slots=True)
class ForeignHeaders(PartRow):
    """Keyed by a foreign ledger: the (height, identifier) of its highest verified headers, in order."""

    table: ClassVar[Table] = Table.LEDGER_LINKS
    kind: ClassVar[int] = 4

    headers: tuple[tuple[int, bytes], ...] = ()


@dataclass(frozen=True, slots=True)
class Earmarked(Formed):
    """Units of one asset that are set aside for a leg, and their reservations against the receiver's limits.

    They have been there since ``since_ms``. ``trusted`` is their use of the receiver's trust limit.
    """

    leg: int
    asset: bytes
    amount: int
    since_ms: int
    is_promised: bool
    trusted: int


@dataclass(frozen=True, slots=True)
class CrossTradeRow(PartRow):
    """Keyed by ``trade_key``: a trade that this ledger has earmarked. ``votes`` has one entry for each of the
    ``parts``.

    ``party`` is charged for it under the links' caps. ``units`` are set aside or, once it is finished, were moved.
    ``former`` has the units that reorganisations have replaced, each with the time of that, for their market claims.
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
        """The foreign ledgers."""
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
        """Return the index of a foreign ledger among the parts."""
        return next((at for at, part in enumerate(self.parts) if part.ledger == ledger and at != self.own_part), None)


@dataclass(frozen=True, slots=True)
class Awaiting(PartRow):
    """The index of trades that await a foreign ledger's vote, by that ledger, deadline (8 bytes) and trade."""

    table: ClassVar[Table] = Table.LEDGER_LINKS
    kind: ClassVar[int] = 6


@dataclass(frozen=True, slots=True)
class OpenTradeOf(PartRow):
    """The index of open trades by the accounts that deliver or receive in them."""

    table: ClassVar[Table] = Table.LEDGER_LINKS
    kind: ClassVar[int] = 7


@dataclass(frozen=True, slots=True)
class Usage(PartRow):
    """A counter under a quota, keyed by ``usage_key``. Zero has no row."""

    table: ClassVar[Table] = Table.LEDGER_LINKS
    kind: ClassVar[int] = 8

    amount: int


@dataclass(frozen=True, slots=True)
class Refusal(PartRow):
    """Keyed by a trade: who refused it and when.

    ``party`` is charged for the refusal, and is empty if that came with a proof.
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
    """Return the reference of a leg's spot. Each leg has its own, so that a reorganisation converts it separately."""
    return trade[:31] + bytes((trade[31] ^ leg,))


def trade_of(books: Books, trade: bytes) -> CrossTradeRow | None:
    row = books.row(CrossTradeRow, trade_key(trade))
    return row if row is not None and row.id == trade else None


def awaiting_key(ledger: bytes, row: CrossTradeRow) -> bytes:
    return Awaiting.key(ledger, row.deadline_ms.to_bytes(8, "big"), row.id)


def set_key(ledger: bytes, epoch: int) -> bytes:
    return ForeignSet.key(ledger, epoch.to_bytes(8, "big"))


def usage_key(ledger: bytes, subject: bytes = b"") -> bytes:
    """Return the key of a usage counter.

    It counts a link's open trades, those of a party, or its units of an asset; under ``NOBODY``, a party's refusals.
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
    """Return an undecided trade with one more foreign vote, and decided if that suffices. The caller stores it."""
    votes, status = (*row.votes[:position], vote, *row.votes[position + 1 :]), TradeStatus.EARMARKED
    if vote is TradeVote.REFUSED:
        status = TradeStatus.RETURNING
    elif TradeVote.NONE not in votes:
        status = TradeStatus.SETTLING
    for ledger in row.awaited if vote is TradeVote.REFUSED else (row.parts[position].ledger,):
        books.put(Awaiting, awaiting_key(ledger, row), None)
    return replace(row, votes=votes, status=status)


def needs_of_trade(books: Books, place: BlockContext, key: bytes, row: CrossTradeRow) -> Iterator[Need]:
    """Yield the corporate actions on which an open trade may bring market claims. Record dates are local days."""
    for units in (*row.units, *(each for each, _ in row.former)) if row.is_open else ():
        yield Need(units.asset, max(0, row.earmarked_ms // DAY_MS - 2))
