"""Responses of the views of the market.

Each is a frozen dataclass, encoded as an array of its version and its fields (``schema/schemas.py``;
docs/reference/protocol/queries.md). Amounts are in smallest units, times in milliseconds.
"""

from __future__ import annotations

from typing import Annotated

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.schema.schemas import since

# --- positions --------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class BucketLine:
    """The part of a holding that is in one bucket for one instruction, escrow, payment, offer or controller."""

    bucket: str
    reference: bytes
    what: str
    """The kind of object that ``reference`` names: controller, instruction, escrow, offer or payment; empty for free
    units.
    """
    amount: int


@dataclass(frozen=True, slots=True)
class HeldLine:
    """Units in a bucket that a regulatory order holds, and the order's effect on that bucket."""

    order: bytes
    bucket: str
    reference: bytes
    amount: int
    outcome: str


@dataclass(frozen=True, slots=True)
class PositionLine:
    """One holding of one account. The amounts of its buckets add up to the holding."""

    account: bytes
    asset: bytes
    decimals: int
    total: int
    buckets: tuple[BucketLine, ...]
    orders: tuple[bytes, ...]
    """The regulatory orders that cover this holding."""
    held: tuple[HeldLine, ...]


@dataclass(frozen=True, slots=True)
class Positions:
    subject: bytes
    name: str
    lines: tuple[PositionLine, ...]


@dataclass(frozen=True, slots=True)
class InvestorLine:
    """An investor's holding of one instrument in one register, over all of its accounts.

    ``held_for_him`` is the part in other parties' omnibus accounts. If ``is_mirror``, the holding carries no title.
    Frozen units count as ``encumbered``.
    """

    instrument: bytes
    register: bytes
    asset: bytes
    decimals: int
    free: int
    encumbered: int
    held_for_him: int
    is_mirror: bool


@dataclass(frozen=True, slots=True)
class Investor:
    party: bytes
    name: str
    seen_as: str
    """The reason why the reader is entitled to see this investor's holdings."""
    lines: tuple[InvestorLine, ...]


@dataclass(frozen=True, slots=True)
class ShareLine:
    """A beneficiary's share of a holding. Unallocated units belong to the account's owner."""

    party: bytes
    name: str
    amount: int


@dataclass(frozen=True, slots=True)
class Beneficiaries:
    account: bytes
    asset: bytes
    decimals: int
    total: int
    seen_as: str
    lines: tuple[ShareLine, ...]


# --- instructions -----------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class LegLine:
    giver: bytes
    taker: bytes
    asset: bytes
    decimals: int
    amount: int


@dataclass(frozen=True, slots=True)
class ParticipantLine:
    """A participant whose consent an instruction needs before it is locked, and that participant's status."""

    account: bytes
    name: str
    affirmed: bool
    holds: bool
    wants_to_cancel: bool


@dataclass(frozen=True, slots=True)
class MomentLine:
    """A moment of settlement finality (entry, irrevocable or final). Its height is 0 until it is reached."""

    name: str
    height: int
    time_ms: int


@dataclass(frozen=True, slots=True)
class InstructionLine:
    """A summary of an instruction: its processing, matching and settlement status, and their ISO 20022 reason code.

    ``rule`` names the blocking rule, if any. ``due_ms`` is the time of the next attempt or of its expiry; 0 for never.
    """

    id: bytes
    by: bytes
    counterparty: bytes
    reference: str
    processing: str
    matching: str
    settlement: str
    code: str
    rule: str
    settle_day: int
    due_ms: int


@dataclass(frozen=True, slots=True)
class InstructionStatement:
    """The details of one instruction. ``pair`` is the instruction that it matched, or empty.

    ``rules_version`` is the version under which it was locked, or 0 before that. ``stopped_by`` lists the regulatory
    orders on its units. Participants affirm ``digest``, which covers all legs. In a closed network ``legs``
    omits the fees of others, and so does ``digest``, which is then zeros unless the reader has yet to affirm.
    """

    line: InstructionLine
    origin: str
    calendar: str
    trade_day: int
    pair: bytes
    expires_ms: int
    rules_version: int
    moments: tuple[MomentLine, ...]
    participants: tuple[ParticipantLine, ...]
    stopped_by: tuple[bytes, ...]
    legs_wanted: int
    digest: bytes
    legs: tuple[LegLine, ...]


@dataclass(frozen=True, slots=True)
class InstructionList:
    lines: tuple[InstructionLine, ...]
    next: bytes
    """The cursor of the next page; empty on the last page."""


@dataclass(frozen=True, slots=True)
class ShortLine:
    """An account that has fewer free units than it needs."""

    account: bytes
    name: str
    asset: bytes
    decimals: int
    needed: int
    free: int


@dataclass(frozen=True, slots=True)
class Shortages:
    """The shortfalls of free units for which some operations are refused; empty if they are not refused for that
    reason.
    """

    lines: tuple[ShortLine, ...]


@dataclass(frozen=True, slots=True)
class SideLine:
    """The reason code as one participant of an instruction sees it. Its counterparty may see another."""

    account: bytes
    name: str
    code: str


@dataclass(frozen=True, slots=True)
class ReasonLine:
    """An instruction in a list, with an explanation of its status. The code in ``line`` is the reader's."""

    line: InstructionLine
    why: str


@dataclass(frozen=True, slots=True)
class ReasonList:
    lines: tuple[ReasonLine, ...]
    next: bytes
    """The cursor of the next page; empty on the last page."""


@dataclass(frozen=True, slots=True)
class InstructionReasons:
    """The details of one instruction, with an explanation of its status and each participant's reason code.

    If it is matched and not locked, the response also lists the deliverers' shortages.
    """

    told: InstructionStatement
    why: str
    sides: tuple[SideLine, ...]
    short: tuple[ShortLine, ...]


@dataclass(frozen=True, slots=True)
class Forecast:
    """The result of settling an instruction at its time, given the current state: a reason code and the rule.

    If it ``is_locked``, the result is certain unless a regulatory order intervenes. ``time_ms`` is the simulated time.
    """

    instruction: bytes
    is_locked: bool
    time_ms: int
    code: int
    rule: str


@dataclass(frozen=True, slots=True)
class TaskLine:
    """An action that a party must take: its kind, its object and its deadline (0 for none)."""

    what: str
    reference: bytes
    account: bytes
    deadline_ms: int
    sentence: str


@dataclass(frozen=True, slots=True)
class Tasks:
    party: bytes
    name: str
    time_ms: int
    lines: tuple[TaskLine, ...]


# --- money, venues, orders, permissions -------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class MoneyLine:
    """One cash asset. ``kind`` is base, bank, or other (not authorised).

    ``attested`` and ``as_of_ms`` come from the newest attestation, or are 0. ``waiting`` is the amount of payments that
    are queued for reserves. ``counts`` is false for a mirror of external money, which is shown but is in no total.
    """

    asset: bytes
    decimals: int
    kind: str
    bank: bytes
    bank_name: str
    issued: int
    redeemed: int
    circulating: int
    attested: int
    as_of_ms: int
    reserves: int
    waiting: int
    is_quarantined: bool
    counts: bool


@dataclass(frozen=True, slots=True)
class CurrencyLine:
    """The totals of a currency: base money, of which banks hold ``reserves``, and the money of all banks."""

    currency: str
    decimals: int
    base: int
    reserves: int
    bank_money: int
    held_by_public: int
    only_authorised: bool
    """Whether payments must use authorised money."""


@dataclass(frozen=True, slots=True)
class MoneySupply:
    totals: tuple[CurrencyLine, ...]
    lines: tuple[MoneyLine, ...]


@dataclass(frozen=True, slots=True)
class VenueAsset:
    asset: bytes
    is_on: bool


@dataclass(frozen=True, slots=True)
class VenueReport:
    """A venue's instructions with their reason codes, and the numbers that are settled, failing, pending and
    cancelled.
    """

    venue: bytes
    name: str
    assets: tuple[VenueAsset, ...]
    settled: int
    failing: int
    pending: int
    cancelled: int
    lines: tuple[InstructionLine, ...]


@dataclass(frozen=True, slots=True)
class OrderLine:
    """A regulatory order. ``party``, ``account`` and ``asset`` are empty where the order does not name one."""

    id: bytes
    rule: str
    """The name by which refusals cite this regulatory order."""
    authority: bytes
    approver: bytes
    power: str
    status: str
    party: bytes
    account: bytes
    asset: bytes
    quantity: int
    expires_ms: int
    appeals: int
    document: bytes


@dataclass(frozen=True, slots=True)
class OrderList:
    lines: tuple[OrderLine, ...]


@dataclass(frozen=True, slots=True)
class OrderRecord:
    """A regulatory order with the times of its issue and end (0 while in force).

    For a release, ``lifts`` is the order that it lifted.
    """

    line: OrderLine
    entered_ms: int
    ended_ms: int
    lifts: bytes
    lifted_by: bytes
    """The release order that lifted this order; empty if there is none."""


@dataclass(frozen=True, slots=True)
class OrderRecords:
    lines: tuple[OrderRecord, ...]
    next: bytes
    """The cursor of the next page; empty on the last page."""


@dataclass(frozen=True, slots=True)
class BreakLine:
    """A reconciliation break: a mirror asset whose total differed from its external register's statement for ``day``.

    ``since_day`` is the first of the consecutive days that differed. ``is_open`` means that no later statement agreed.
    """

    asset: bytes
    decimals: int
    day: int
    since_day: int
    stated: int
    held: int
    statement: bytes
    """The hash of the register's statement."""
    time_ms: int
    is_open: bool


@dataclass(frozen=True, slots=True)
class Breaks:
    lines: tuple[BreakLine, ...]


@dataclass(frozen=True, slots=True)
class SettledLine:
    """Units that an instruction, escrow, payment or transfer between registers moved in a block.

    ``name`` is the object's display name: an instruction's reference, else the first digits of the identifier.
    """

    what: str
    id: bytes
    name: str
    giver: bytes
    taker: bytes
    asset: bytes
    decimals: int
    amount: int


@dataclass(frozen=True, slots=True)
class Settled:
    """A page of a block's settled movements. ``count`` is their total number."""

    height: int
    count: int
    lines: tuple[SettledLine, ...]


@dataclass(frozen=True, slots=True)
class WeighedLine:
    """An evaluated permission: its effect, and why it does not apply (empty if it does)."""

    name: str
    effect: str
    why_not: str


@dataclass(frozen=True, slots=True)
class Decision:
    """Whether a party may send an operation: the deciding rule, the reason, and the evaluated permissions.

    ``article`` is the article of the rulebook that governs the operation.
    """

    who: bytes
    party: bytes
    name: str
    roles: tuple[str, ...]
    operation: str
    is_allowed: bool
    rule: str
    why: str
    article: str
    weighed: tuple[WeighedLine, ...]


# --- corporate actions ------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class ActionLine:
    """A corporate action, which pays ``amount`` for each ``per`` units, times ``rate`` if it has one.

    ``due`` is the total for all holders, known once they are recorded. ``holders`` counts the recorded holders that are
    not paid yet. ``next`` describes the next step.
    """

    action: bytes
    kind: str
    status: str
    decimals: int
    per: int
    money: bytes
    money_decimals: int
    amount: int
    rate: str
    record_day: int
    pay_ms: int
    due: int
    paid_in: int
    paid: int
    holders: int
    next: str


@dataclass(frozen=True, slots=True)
class Actions:
    """The corporate actions of an asset."""

    asset: bytes
    lines: tuple[ActionLine, ...]


@dataclass(frozen=True, slots=True)
class IncomeLine:
    """An account's income from a corporate action on ``units``.

    Until ``is_fixed``, ``units`` is a forecast: today's holding, adjusted for reorganisations that come earlier.
    """

    account: bytes
    action: bytes
    asset: bytes
    decimals: int
    units: int
    money: bytes
    money_decimals: int
    amount: int
    pay_ms: int
    is_fixed: bool
    next: str


@dataclass(frozen=True, slots=True)
class Income:
    """The income that is due to a party on its current or former holdings."""

    party: bytes
    name: str
    lines: tuple[IncomeLine, ...]


# --- contracts --------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class UnitsLine:
    """Units of an asset that an account owes, or has pledged."""

    account: bytes
    asset: bytes
    decimals: int
    amount: int


@dataclass(frozen=True, slots=True)
class ContractLine:
    """A contract: its agreed terms and its progress.

    ``terms``, ``state`` and ``progress`` are canonical bytes, for ``p2pledger.market.contracts``. ``owed`` is overdue.
    ``next`` describes the next event. The contract's schedule follows ``rules_version``, where 0 means version 4.
    """

    contract: bytes
    by: bytes
    other: bytes
    terms: bytes
    publishers: tuple[bytes, ...]
    state: bytes
    exercised: int
    status: str
    next_ms: int
    owed: tuple[UnitsLine, ...]
    pledged: tuple[UnitsLine, ...]
    next: str
    rules_version: Annotated[int, since(5)] = 0
    progress: Annotated[bytes, since(5)] = b""


@dataclass(frozen=True, slots=True)
class Contracts:
    """A party's running contracts and its ``accounts``. If one contract was requested, ``accounts`` is empty."""

    accounts: tuple[bytes, ...]
    lines: tuple[ContractLine, ...]
