"""Responses about the two sides of a trade: their terms, and the breaks between them."""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.responses.views import LegLine, TaskLine

MAX_ANSWERED_SIDES: Final = 256
"""The limit on the sides in one query of ``side_answers``."""

IN_DOUBT: Final = "it equals a trade that may be the same"
"""The ``rule`` of a side or a venue's report that waits until the firms say whether it repeats that trade."""
WITHDRAWN: Final = "its trade stands, and any hold from this side has ended"
"""The ``rule`` of a side that its sender cancelled while it differed from the trade that it named."""
SUPERSEDED: Final = "its sender affirmed the counterparty's terms instead"
ALLOCATED: Final = "replaced by its allocations"
NOVATED: Final = "replaced by trades with the central counterparty"
BOOKED_BY_FIRMS: Final = "replaced by the firms' own trade"
"""The ``rule`` of an allocation that its firms had matched before it was made."""
SUCCEEDED: Final = (SUPERSEDED, ALLOCATED, NOVATED, BOOKED_BY_FIRMS)
"""The rules of a cancelled instruction whose trade goes on in other instructions."""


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
class DisplacedCalendar:
    """A register and its default calendar, which a new calendar would replace. Both are "" if there is none."""

    register: str
    name: str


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
class InstructionEntry:
    """The first entry of an instruction's reference and terms that is not known to be cancelled.

    ``status`` is ``new``; ``entered`` or ``retired``, as ``instruction``; or ``entered_otherwise``, if ``instruction``
    has the same reference and terms under another salt.
    """

    number: int
    status: str
    instruction: bytes


@dataclass(frozen=True, slots=True)
class InstructionEntries:
    """One line for each instruction of the query."""

    lines: tuple[InstructionEntry, ...]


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


@dataclass(frozen=True, slots=True)
class AffirmationSalt:
    """The salt, in hexadecimal, for a ``unique`` step with an affirmation.

    The ledger then refuses a colleague's step for the same instruction.
    """

    salt: str


@dataclass(frozen=True, slots=True)
class PlaceOfTrade:
    """Where an instruction's trade was made: at ``venue``, at no venue (``otc``), or neither if nobody has said.

    ``status`` is ``awaits_report`` for a side that waits for its venue, ``in_doubt`` for a side or a venue's report
    that may be the same trade as ``trade``, and ``linked_to_pair`` for a report of the firms' own ``trade``. Otherwise
    it is empty. ``trade`` is empty too if that trade has ended.
    """

    venue: bytes
    name: str
    otc: bool
    status: str
    trade: bytes


NO_PLACE: Final = PlaceOfTrade(b"", "", False, "", b"")


@dataclass(frozen=True, slots=True)
class VenueName:
    """A venue, with the name and the LEI by which a file or a message can state it."""

    account: bytes
    name: str
    lei: str


@dataclass(frozen=True, slots=True)
class VenueNames:
    """The venues that are enabled for an asset."""

    lines: tuple[VenueName, ...]


@dataclass(frozen=True, slots=True)
class SideAnswer:
    """What the ledger would make of a side: ``new``, ``repeat``, ``counterpart``, ``conflict``, or ``refused``.

    ``other`` is the instruction that it repeats, meets or conflicts with; empty if there is none, or it has retired.
    ``reason`` is a refusal's code, or else waiting, awaits_report, matched, linked, conflicting, in_doubt, rejected or
    cancelled. ``why`` says it in words.
    """

    id: bytes
    answer: str
    other: bytes
    reason: str
    why: str


@dataclass(frozen=True, slots=True)
class SideAnswers:
    """The answers to some sides, in the order of the query."""

    lines: tuple[SideAnswer, ...]
