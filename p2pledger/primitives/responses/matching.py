"""Responses about the two sides of a trade: their terms, and the breaks between them."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.responses.views import LegLine, TaskLine


@dataclass(frozen=True, slots=True)
class InstructionTerms:
    """One side's terms. ``former_digests`` joins its digests before the first correction and transformation.

    ``legs`` has fewer than ``leg_count`` items if a closed network hides other parties' fees.
    """

    id: bytes
    by: bytes
    counterparty: bytes
    own_reference: str
    reference: str
    trade_day: int
    settle_day: int
    calendar: str
    leg_count: int
    legs: tuple[LegLine, ...]
    former_digests: bytes


@dataclass(frozen=True, slots=True)
class Difference:
    """A matching field in which two sides differ, with its ISO 20022 reason code and both values as text."""

    field: str
    code: str
    ours: str
    theirs: str


@dataclass(frozen=True, slots=True)
class TradeBreak:
    """An unmatched instruction, and the counterparty's instruction that nearly matches it.

    With ``is_duplicate``, our side has already affirmed theirs, so ours is to be cancelled.
    """

    ours: InstructionTerms
    theirs: InstructionTerms
    differences: tuple[Difference, ...]
    is_duplicate: bool


@dataclass(frozen=True, slots=True)
class TradeBreaks:
    """A page of a party's breaks, by the identifier of its instruction."""

    lines: tuple[TradeBreak, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class DefaultCalendar:
    """The calendar of an asset's register, or "" if it has none. An unknown asset is no security."""

    name: str
    is_security: bool


@dataclass(frozen=True, slots=True)
class ToleranceLine:
    """A market's cash tolerance in one money."""

    asset: bytes
    decimals: int
    amount: int


@dataclass(frozen=True, slots=True)
class CashTolerances:
    """A market's cash tolerances. That of any other money is zero."""

    lines: tuple[ToleranceLine, ...]


@dataclass(frozen=True, slots=True)
class Rivals:
    """The comparisons that counterparties should make before they affirm the instructions in a query."""

    lines: tuple[TaskLine, ...]


@dataclass(frozen=True, slots=True)
class SideStatus:
    """The state of an instruction: incomplete, waiting, conflicting, rejected, matched, linked or cancelled.

    ``trade`` is the instruction whose legs settle, or with which the side conflicts. It is empty if there is none, as
    after a conflict has lapsed. Matched and linked sides keep their state when their trade ends. ``stated_digest`` is
    the digest of its terms before they took the trade's accounts, and is empty for readers other than its sender.

    ``participant`` is the account by which ``sender`` holds or cancels the trade. ``links`` are its linked sides.
    """

    id: bytes
    state: str
    trade: bytes
    tolerance: int
    stated_digest: bytes
    sender: bytes
    participant: bytes
    links: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class OwnSides:
    """An account's firm, and the sides with one own reference for which the account signs."""

    firm: bytes
    lines: tuple[SideStatus, ...]


@dataclass(frozen=True, slots=True)
class Affirmation:
    """The encoded operation that enters or corrects a firm's side, and the account whose keys sign it.

    With ``is_link``, the side is linked to an existing trade, and may omit its fees.
    """

    operation: bytes
    signer: bytes
    is_link: bool
