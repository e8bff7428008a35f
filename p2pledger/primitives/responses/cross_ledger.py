"""The responses about links to other ledgers, and trades across them."""

from __future__ import annotations

from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.cross_ledger import PartDigest
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName


@dataclass(frozen=True, slots=True)
class AssetCapLine:
    """The cap on an asset's open earmarks. ``earmarked`` is None for a reader who may not know the asset's holdings."""

    asset: AssetName
    decimals: int
    cap: Amount
    earmarked: Amount | None


@dataclass(frozen=True, slots=True)
class LedgerLinkLine:
    """A link to another ledger. ``status`` is live, lapsed, frozen or closed.

    ``validators`` are those of ``epoch``, the newest that is proved. ``height`` and ``block`` are those of the highest
    accepted header. ``open`` counts the unfinished earmarks. ``checkpoint_ms`` is this ledger's checkpoint for the
    foreign one, and ``foreign_checkpoint_ms`` the reverse, as far as it is proved. Without ``assets``, any asset may be
    earmarked.
    """

    name: str
    ledger: bytes
    status: str
    epoch: int
    height: int
    block: bytes
    trusted_until_ms: int
    trust_period_s: int
    open: int
    max_open: int
    max_per_party: int
    checkpoint_ms: int
    foreign_checkpoint_ms: int
    validators: tuple[Validator, ...]
    assets: tuple[AssetCapLine, ...]


@dataclass(frozen=True, slots=True)
class LedgerLinks:
    """The links to other ledgers. ``ledger`` is the genesis hash by which they name this one."""

    ledger: bytes
    time_ms: int
    lines: tuple[LedgerLinkLine, ...]


@dataclass(frozen=True, slots=True)
class AwaitedVote:
    """A cross-ledger trade that is earmarked here, with the fields that ``refuse_trade`` needs on another ledger."""

    trade: bytes
    deadline_ms: int
    parts: tuple[PartDigest, ...]


@dataclass(frozen=True, slots=True)
class AwaitedVotes:
    """A page of the trades that await one ledger's vote, by deadline. ``next`` is empty after the last page."""

    time_ms: int
    lines: tuple[AwaitedVote, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class TradeVotes:
    """This ledger's vote on each trade that was asked for: a ``TradeVote``, or 0 for none."""

    time_ms: int
    votes: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class TradeLedgerLine:
    """A ledger of a trade. ``vote`` is earmarked, refused, or empty until proved. ``name`` is empty for this ledger."""

    ledger: bytes
    name: str
    digest: bytes
    vote: str


@dataclass(frozen=True, slots=True)
class CrossLegLine:
    """One leg of a cross-ledger trade, numbered ``leg``.

    ``amount`` is the units set aside now while the trade is open, and the agreed amount once it has finished.
    """

    leg: int
    deliverer: Account
    receiver: Account
    asset: AssetName
    decimals: int
    amount: Amount


@dataclass(frozen=True, slots=True)
class CrossTrade:
    """A trade as one ledger knows it. ``status`` is earmarked, settling, returning, settled, returned or refused.

    ``is_forced`` means that governance has voted in place of another ledger. ``waits_for`` explains what the trade is
    waiting for, and is empty once it has finished. ``legs`` are those that the reader may know.
    """

    trade: bytes
    status: str
    is_forced: bool
    deadline_ms: int
    earmarked_ms: int
    finished_ms: int
    waits_for: str
    ledgers: tuple[TradeLedgerLine, ...]
    legs: tuple[CrossLegLine, ...]


@dataclass(frozen=True, slots=True)
class CrossTrades:
    """A page of open trades. ``next`` is empty after the last page."""

    lines: tuple[CrossTrade, ...]
    next: bytes
