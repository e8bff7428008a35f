"""Responses of the views of the market.

Each is a frozen dataclass, encoded as an array of its version and its fields (``schema/forms.py``;
docs/reference/protocol/queries.md). Amounts are in smallest units, times in milliseconds.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Annotated, Any, Final, TypeVar

from p2pledger.primitives.chain.capacity import Capacity
from p2pledger.primitives.codec import Fields, decode, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.responses.credit import Limits
from p2pledger.primitives.responses.evidence import EvidenceList
from p2pledger.primitives.responses.fails import FailRules, Penalties
from p2pledger.primitives.responses.governance import Proposals, ProposalStatement, Rulebook
from p2pledger.primitives.responses.keys import DraftLine, DraftList, Recovery
from p2pledger.primitives.responses.netting import NettingRecord
from p2pledger.primitives.responses.repos import Repos
from p2pledger.primitives.schema.forms import form_of, function_of, reader_of, since

__all__ = [
    "ActionLine",
    "Actions",
    "Beneficiaries",
    "BreakLine",
    "Breaks",
    "BucketLine",
    "ContractLine",
    "Contracts",
    "CurrencyLine",
    "Decision",
    "Directory",
    "DirectoryLine",
    "Forecast",
    "HeldLine",
    "Income",
    "IncomeLine",
    "InstructionLine",
    "InstructionList",
    "InstructionReasons",
    "InstructionStatement",
    "Investor",
    "InvestorLine",
    "KeeperLine",
    "LegLine",
    "MomentLine",
    "MoneyLine",
    "MoneySupply",
    "OrderLine",
    "OrderList",
    "OrderRecord",
    "OrderRecords",
    "ParticipantLine",
    "PositionLine",
    "Positions",
    "Readers",
    "ReasonLine",
    "ReasonList",
    "Record",
    "Settled",
    "SettledLine",
    "ShareLine",
    "ShortLine",
    "Shortages",
    "SideLine",
    "Signers",
    "TaskLine",
    "Tasks",
    "UnitsLine",
    "VenueAsset",
    "VenueReport",
    "WeighedLine",
    "pack",
    "unpack",
]

MAX_RESPONSE_BYTES: Final = 1_048_576
_T = TypeVar("_T")


def pack(statement: object) -> bytes:
    """The canonical bytes of a statement."""
    kind: Any = type(statement)
    return _packer(kind)(statement)


@cache
def _packer(kind: Any) -> Callable[[object], bytes]:
    packer: Callable[[object], bytes] = function_of(kind, "lambda self: _encode((1, {written}))", _encode=encode)
    return packer


def unpack(kind: type[_T], data: bytes) -> _T:
    """The statement of this kind. PeerFault for whatever is none."""
    values = decode(data, limit_bytes=MAX_RESPONSE_BYTES, what=kind.__name__)
    if type(values) is not tuple or not values or values[0] != 1:
        raise PeerFault(f"{kind.__name__} is not an array of version 1", code="malformed")
    read: _T = reader_of(kind)(Fields(values[1:], what=kind.__name__, count=len(form_of(kind))))
    return read


# --- positions --------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class BucketLine:
    """What of a holding stands in a bucket, and for what: the instruction, escrow, payment, offer or controller."""

    bucket: str
    reference: bytes
    what: str
    """What the reference is: controller, instruction, escrow, offer, payment; empty for the free part."""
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
    """One holding of one account. The amounts of its buckets add up to what it holds."""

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
    """What an investor holds of one instrument in one register, over all of his accounts.

    ``held_for_him``: of that, what stands in omnibus accounts of others; ``is_mirror``: it carries no title.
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
    """The reason for which the reader may see it."""
    lines: tuple[InvestorLine, ...]


@dataclass(frozen=True, slots=True)
class ShareLine:
    """Somebody and his part of a holding; the account's owner has what nobody else has a share in."""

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
    """Somebody without whom an instruction cannot be locked: what he has said."""

    account: bytes
    name: str
    affirmed: bool
    holds: bool
    wants_to_cancel: bool


@dataclass(frozen=True, slots=True)
class MomentLine:
    """entry, irrevocable or final: when, or height 0 while it has not come."""

    name: str
    height: int
    time_ms: int


@dataclass(frozen=True, slots=True)
class InstructionLine:
    """An instruction in a list: its three statuses, and the ISO 20022 code that says why they are as they are.

    ``rule`` names what is in the way, where something is. ``due_ms``: when it is tried next, or expires; 0: never.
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
    """All about one instruction. ``pair``: the one that it was matched with; empty: none.

    ``rules_version`` is that of the rules under which it was locked, 0 before. ``stopped_by`` are regulatory orders
    that reach what it moves. ``digest`` is what its participants affirm, over all legs. In a closed network ``legs``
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
    """To go on from; empty where it was all."""


@dataclass(frozen=True, slots=True)
class ShortLine:
    """Somebody who has fewer units free than he needs."""

    account: bytes
    name: str
    asset: bytes
    decimals: int
    needed: int
    free: int


@dataclass(frozen=True, slots=True)
class Shortages:
    """Who lacks what for some operations; empty where nobody does, or something else is in the way."""

    lines: tuple[ShortLine, ...]


@dataclass(frozen=True, slots=True)
class SideLine:
    """The code that one participant of an instruction reads. That of his counterparty may be another one."""

    account: bytes
    name: str
    code: str


@dataclass(frozen=True, slots=True)
class ReasonLine:
    """An instruction in a list, and in words why it is where it is. The code in ``line`` is that of who asks."""

    line: InstructionLine
    why: str


@dataclass(frozen=True, slots=True)
class ReasonList:
    lines: tuple[ReasonLine, ...]
    next: bytes
    """To go on from; empty where it was all."""


@dataclass(frozen=True, slots=True)
class InstructionReasons:
    """All about one instruction, and why it is where it is: in words, by the code that each participant reads, and who
    lacks how much of what he gives (of one that is matched and not locked)."""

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
    """Something that waits for a party: what, about which object, by when (0: no deadline)."""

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
    """One asset of money. ``kind``: base, bank, or other, which nobody has authorised.

    ``attested`` and ``as_of_ms`` are of the newest attestation, 0 where there is none; ``waiting`` is what waits for
    reserves in payments. ``counts``: a mirror of money that lies elsewhere is shown and is no part of any total.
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
    """The totals of a currency: base money, of which ``reserves`` lie with banks, and the money of all banks."""

    currency: str
    decimals: int
    base: int
    reserves: int
    bank_money: int
    held_by_public: int
    only_authorised: bool
    """Whether nothing else may be paid with."""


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
    """What a venue sent, and what became of it: ``settled``, ``failing`` and the rest with their codes."""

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
    """As refusals name it."""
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
    """An order, when it was made and ended (0: it stands), and for a release the order that it lifted."""

    line: OrderLine
    entered_ms: int
    ended_ms: int
    lifts: bytes
    lifted_by: bytes
    """The release that lifted it; empty where none did."""


@dataclass(frozen=True, slots=True)
class OrderRecords:
    lines: tuple[OrderRecord, ...]
    next: bytes
    """To go on from; empty where it was all."""


@dataclass(frozen=True, slots=True)
class BreakLine:
    """A mirror that did not hold what its register outside did, by the statement about ``day``.

    ``since_day`` is the first day of the statements in a row that did not agree; ``is_open``: no later one agreed.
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
    """Units that changed hands in a block by an object of the ledger: an instruction, an escrow, a payment, a crossing.

    ``name`` is what people call the object: the reference of an instruction, else how its identifier begins.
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
    """``count`` is that of all lines, of which these are a part."""

    height: int
    count: int
    lines: tuple[SettledLine, ...]


@dataclass(frozen=True, slots=True)
class WeighedLine:
    """A permission that was looked at: its effect, and why it does not apply (empty: it does)."""

    name: str
    effect: str
    why_not: str


@dataclass(frozen=True, slots=True)
class Decision:
    """Whether somebody may do something: the rule that decides, why, and the permissions that were weighed.

    ``article`` is the part of the rulebook under which the operation stands.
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
    """What an asset pays: ``amount`` for ``per`` of it, times ``rate`` where there is one, in words.

    ``due`` is what all holders get, and is known when they are written down; ``holders`` counts those who are and are
    not paid yet. ``next`` says what happens next.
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
    """An account's income on ``units``. Until ``is_fixed``, it assumes that the record date ends now."""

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
    """What a party is due from what it holds or held."""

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
    """A contract: what was agreed, and how far it has come.

    ``terms``, ``state`` and ``progress`` are canonical bytes, for ``p2pledger.contracts``. ``owed`` is overdue.
    ``next`` says what happens next. Its schedule is that of ``rules_version``, where 0 means version 4. Only the
    views ``contracts_with_progress`` and ``contract_with_progress`` fill in ``rules_version`` and ``progress``.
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
    """The contracts of a party that have not ended, and its ``accounts``; or one contract, and no accounts."""

    accounts: tuple[bytes, ...]
    lines: tuple[ContractLine, ...]


# --- for programs -----------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class DirectoryLine:
    account: bytes
    name: str
    roles: tuple[str, ...]
    lei: str
    country: str
    owner: bytes
    """Whose account it is; the account itself where it is a party."""


@dataclass(frozen=True, slots=True)
class Directory:
    """Parties and the accounts that were registered for them."""

    lines: tuple[DirectoryLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class Signers:
    """The accounts whose policies the signatures on some operations have to satisfy, as the state is now."""

    accounts: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class KeeperLine:
    account: bytes
    name: str
    wants_closed: bool


@dataclass(frozen=True, slots=True)
class Readers:
    """Who reads in a network: all, or each what concerns him, as more than half of the keepers of registers want."""

    is_closed: bool
    keepers: tuple[KeeperLine, ...]
    all_because: str
    """Why whoever asks may read everything; empty where he may not."""


Record = (
    Positions
    | Capacity
    | Investor
    | Beneficiaries
    | InstructionStatement
    | InstructionList
    | Forecast
    | DraftLine
    | DraftList
    | Recovery
    | Tasks
    | MoneySupply
    | VenueReport
    | OrderList
    | Decision
    | Directory
    | Signers
    | Shortages
    | ReasonList
    | InstructionReasons
    | OrderRecords
    | Breaks
    | EvidenceList
    | Limits
    | Proposals
    | ProposalStatement
    | Rulebook
    | FailRules
    | Penalties
    | Settled
    | Readers
    | Actions
    | Income
    | NettingRecord
    | Repos
    | Contracts
)
"""What a view answers."""
