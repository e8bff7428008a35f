"""Settlement instructions: their legs and dates, and the operations that affirm, hold, cancel and settle them.

An instruction is a list of legs, each from one deliverer to one receiver. It comes in one operation or in parts; the
signer of the first part creates it, and each deliverer affirms the digest of dates and legs in its own transaction. So
an instruction can have far more legs and signers than one transaction holds, and is settled by one operation all the
same.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import IntEnum
from hashlib import sha256
from types import MappingProxyType, SimpleNamespace
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.hashing import LEGS_TAG, tagged_hash
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema.amendments import ChangedTerms, ReplacedDigest, TermVersions, encode_terms
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName, Day, Digest, Reference, Salt
from p2pledger.primitives.schema.properties import Amends, ArticleTerms, Command, Work
from p2pledger.primitives.schema.schemas import OPTIONAL, Operation, SchemaRecord, in_smallest_units, since, within

MAX_LEGS: Final = 2_048
"""The maximum number of legs in one instruction."""
MAX_CORRECTED_LEGS: Final = 16
_MAX_LEGS_PER_OPERATION: Final = 600
"""The maximum number of legs in one operation, so that it fits a transaction of 64 KiB."""


class Origin(IntEnum):
    """The sender of an instruction: a party to the trade, or its venue. A venue's instructions are already matched."""

    PARTY = 0
    VENUE = 1


class LegLabel(IntEnum):
    """What a leg is: a delivery of securities, the price or a part of it, or a fee, tax, commission or rebate."""

    DELIVERY = 0
    PRICE = 1
    CHARGE = 2


@dataclass(frozen=True, slots=True)
class Leg(SchemaRecord):
    """One movement of an instruction."""

    marks: ClassVar[tuple[str, ...]] = tuple([label.name.lower() for label in LegLabel])
    """The words that may follow a leg in its notation. They become its operation's ``labels``."""

    giver: Account
    """The deliverer."""
    taker: Account
    """The receiver."""
    asset: AssetName
    amount: Amount


def terms_digest(trade_day: int, settle_day: int, calendar: str) -> bytes:
    """Return the initial value of ``legs_digest``. It covers the dates, so affirming the legs affirms these too."""
    return tagged_hash(LEGS_TAG, encode((trade_day, settle_day, calendar)))


def legs_digest(legs: Iterable[Leg], before: bytes) -> bytes:
    """Return the digest that participants affirm: a hash chain over an instruction's legs, in order.

    ``before`` is the digest of the preceding legs, or ``terms_digest`` if there are none. So the result does not depend
    on how the legs were split over operations.
    """
    for leg in legs:
        before = tagged_hash(LEGS_TAG, before + encode((leg.giver, leg.taker, leg.asset, leg.amount)))
    return before


def own_reference_salt(reference: str) -> bytes:
    """Return the salt by which the ledger refuses a repeat of an own reference. It must never change.

    It ignores letter case and a number's leading zeros, which spreadsheets change. An ISO 20022 message whose TxId is
    that normal form has the same salt.
    """
    return message_salt(normalise_reference(reference))


def normalise_reference(reference: str) -> str:
    key = reference.strip().upper()
    return (key.lstrip("0") or "0") if key.isdecimal() else key


def message_salt(tx_id: str) -> bytes:
    return sha256(b"sese.023" + tx_id.encode()).digest()[:16]


def fit_own_reference(text: str) -> str:
    """Shorten an identifier to 35 bytes. A digest replaces its beginning, so that different ones stay different."""
    data = text.encode()
    return text if len(data) <= 35 else f"{sha256(data).hexdigest()[:10]}~{data[-24:].decode(errors='ignore')}"


_SETTLEMENT_ARTICLE: Final = ArticleTerms(12, "parties instruct, affirm and settle trades of their own")


@dataclass(frozen=True, slots=True)
class Instruct(Operation):
    """Enters a settlement instruction, with all or the first of its legs."""

    code: ClassVar[int] = 50
    rules_version: ClassVar[int] = 1
    article = _SETTLEMENT_ARTICLE
    command = Command("instruction enter", "Enter a settlement instruction.")
    work = Work(1_500, per_byte=3)
    refers_to: ClassVar = {"answers": ""}  # It takes the whole identifier, and no prefix.

    by: Account
    """The sender: a party to the trade, or its venue."""
    salt: Salt
    """With the sender, it gives the identifier. Omit it, so that a repeat is refused: it then follows from the own
    reference, or else from the common reference and the terms. Without a reference it is random.
    """
    origin: Origin
    """Whether a party or a venue sends the instruction. A venue's instruction is already matched."""
    counterparty: Annotated[Account, OPTIONAL]
    """The party that must agree, by a matching instruction or an affirmation. If omitted, all deliverers must agree."""
    reference: Annotated[str, within(0, 35)]
    """The common reference of the trade. If both sides give one, they must be equal to match. Without an own
    reference, a repeat with the same dates and legs is refused.
    """
    trade_day: Day
    """The trade date."""
    settle_day: Day
    """The intended settlement date."""
    calendar: Annotated[str, within(0, 16)]
    """The market's calendar. With an empty one, every UTC day is a business day and has no cut-off. Commands and
    the library default to the calendar of the security's register.
    """
    tolerance: Annotated[Amount, in_smallest_units(of="legs")]
    """How far a cash amount of the counterparty may differ and still match. The smaller of both tolerances applies."""
    leg_count: Annotated[int, within(1, MAX_LEGS)]
    """The total number of legs, including any that are added later."""
    legs: Annotated[tuple[Leg, ...], within(0, _MAX_LEGS_PER_OPERATION)]
    """The movements; the giver delivers to the taker."""
    own_reference: Annotated[str, within(0, 35), since(7)] = ""
    """The sender's own reference, which matching ignores. A repeat is refused, unless it has another salt and other
    terms. To change a side, correct it.
    """
    venue: Annotated[Account, OPTIONAL, since(9)] = b""
    """The venue at which a side's trade was made. The side is linked to that venue's report, or waits for it."""
    otc: Annotated[bool, since(9)] = False
    """Declares that a side's trade was made at no venue, even if a venue has reported an equal one."""
    labels: Annotated[tuple[LegLabel, ...], within(0, _MAX_LEGS_PER_OPERATION), since(10)] = ()
    """A label for each leg. If omitted, the price is the money between the buyer and the seller, and other payments
    are charges. Instead of this list, write price or charge after the amount of each money leg.
    """
    answers: Annotated[Reference, OPTIONAL, since(10)] = b""
    """The instruction that this side affirms. The side is refused unless it matches that one, or is linked to it.
    Affirming with an own reference fills it in.
    """

    @property
    def id(self) -> bytes:
        """The identifier of the instruction that this operation creates."""
        return object_id(self.code, self.by, self.salt)

    @property
    def digest(self) -> bytes:
        """The ``legs_digest`` of this operation's dates and legs.

        For a complete instruction it is the digest to affirm.
        """
        return legs_digest(self.legs, terms_digest(self.trade_day, self.settle_day, self.calendar))


@dataclass(frozen=True, slots=True)
class AddLegs(Operation):
    """Adds the next legs to an incomplete instruction."""

    code: ClassVar[int] = 51
    rules_version: ClassVar[int] = 1
    article = _SETTLEMENT_ARTICLE
    command = Command("instruction add-legs", "Add legs to an incomplete instruction.")
    work = Work(1_500, per_byte=3)

    instruction: Reference
    by: Account
    """The instruction's sender."""
    first: Annotated[int, within(0, MAX_LEGS)]
    """The index of the first of these legs, which equals the number of legs entered so far."""
    legs: Annotated[tuple[Leg, ...], within(1, _MAX_LEGS_PER_OPERATION)]
    """The next movements; the giver delivers to the taker."""


@dataclass(frozen=True, slots=True)
class Affirm(Operation):
    """Affirms all legs of an instruction for one account.

    For a trade that you have booked, give the command or the library its own reference. They then enter your side.
    """

    code: ClassVar[int] = 52
    rules_version: ClassVar[int] = 1
    article = _SETTLEMENT_ARTICLE
    command = Command("instruction affirm", "Affirm an instruction for one account.")
    work = Work(3_000)

    instruction: Reference
    account: Account
    """The participant that affirms: the counterparty, or a deliverer."""
    legs: Digest
    """The digest of the dates and all legs, as ``p2pledger instruction show`` prints it."""
    separate: Annotated[bool, since(7)] = False
    """Declares that the account has not instructed this trade itself, though it may have instructed similar ones."""


@dataclass(frozen=True, slots=True)
class CorrectInstruction(Operation):
    """Restates an unmatched or rejected instruction, and matches it again."""

    code: ClassVar[int] = 135
    rules_version: ClassVar[int] = 7
    article = _SETTLEMENT_ARTICLE
    command = Command("instruction correct", "Correct an unmatched instruction; omitted terms stay.")
    work = Work(6_000, per_byte=3)
    amends = Amends(key=("instruction",), own=("by", "counterparty", "venue", "otc", "labels"))

    instruction: Reference
    by: Account
    """The instruction's sender."""
    reference: Annotated[str, within(0, 35)]
    """The common reference."""
    trade_day: Day
    """The trade date."""
    settle_day: Day
    """The intended settlement date."""
    calendar: Annotated[str, within(0, 16)]
    """The market's calendar."""
    legs: Annotated[tuple[Leg, ...], within(1, MAX_CORRECTED_LEGS)]
    """All movements; the giver delivers to the taker."""
    counterparty: Annotated[Account, OPTIONAL, since(8)] = b""
    """Another counterparty. If omitted, it stays."""
    venue: Annotated[Account, OPTIONAL, since(9)] = b""
    """The venue at which the trade was made. Without this and ``otc``, the place of trade stays."""
    otc: Annotated[bool, since(9)] = False
    """Declares that the trade was made at no venue."""
    labels: Annotated[tuple[LegLabel, ...], within(0, MAX_CORRECTED_LEGS), since(10)] = ()
    """A label for each leg, as in a new instruction. If they are omitted and the legs stay, the labels stay too."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


def corrected_terms(
    reference: str, trade_day: int, settle_day: int, calendar: str, legs: Sequence[object]
) -> TermVersions:
    """Return an instruction's present terms, for the guard of its correction. Each leg has the fields of ``Leg``."""
    present = SimpleNamespace(reference=reference, trade_day=trade_day, settle_day=settle_day, calendar=calendar)
    present.legs = legs if len(legs) <= MAX_CORRECTED_LEGS else ()
    return encode_terms(CorrectInstruction, [present])


@dataclass(frozen=True, slots=True)
class SetHold(Operation):
    """Puts an instruction on hold, or releases the hold."""

    code: ClassVar[int] = 53
    rules_version: ClassVar[int] = 1
    article = _SETTLEMENT_ARTICLE
    command = Command("instruction hold", "Put an instruction on hold, or release it.")
    work = Work(800)
    winds_down = True

    instruction: Reference
    party: Account
    """The participant whose hold is set or released."""
    on: bool
    """Whether the instruction is on hold."""


@dataclass(frozen=True, slots=True)
class Cancel(Operation):
    """Cancels or rejects an instruction, or agrees to its cancellation."""

    code: ClassVar[int] = 54
    rules_version: ClassVar[int] = 1
    article = _SETTLEMENT_ARTICLE
    command = Command("instruction cancel", "Cancel or reject an instruction.")
    work = Work(3_000)
    winds_down = True

    instruction: Reference
    by: Account
    """The participant that requests the cancellation."""


@dataclass(frozen=True, slots=True)
class KeepInstruction(Operation):
    """Withdraws or refuses the requests to cancel a matched trade."""

    code: ClassVar[int] = 137
    rules_version: ClassVar[int] = 10
    article = _SETTLEMENT_ARTICLE
    command = Command("instruction keep", "Withdraw or refuse a request to cancel a trade.")
    work = Work(3_000)
    winds_down = True

    instruction: Reference
    by: Account
    """The participant that wants the trade to stand."""


@dataclass(frozen=True, slots=True)
class LockInstruction(Operation):
    """Validates an instruction and reserves all of its units, which makes it irrevocable."""

    code: ClassVar[int] = 55
    rules_version: ClassVar[int] = 1
    article = _SETTLEMENT_ARTICLE
    command = Command("instruction lock", "Reserve all legs, making it irrevocable.")
    winds_down = True

    instruction: Reference
    by: Account
    """A participant, or the venue that sent the instruction."""
    agreed_by: Annotated[tuple[Account, ...], within(0, 16), since(9)] = ()
    """Other deliverers that sign. One must if the lock takes units that its trades with an earlier date need."""


@dataclass(frozen=True, slots=True)
class Settle(Operation):
    """Settles all legs of an instruction atomically, locking it first if necessary."""

    code: ClassVar[int] = 56
    rules_version: ClassVar[int] = 1
    article = _SETTLEMENT_ARTICLE
    command = Command("instruction settle", "Settle all legs of an instruction now.")
    revised_work = MappingProxyType({Gate.SIMPLE_DEALINGS: Work(12_000)})
    winds_down = True

    instruction: Reference
    by: Account
    """A participant, or the venue that sent the instruction."""


@dataclass(frozen=True, slots=True)
class AuthoriseVenue(Operation):
    """Grants or revokes a venue's authority to move an account's units without an affirmation."""

    code: ClassVar[int] = 61
    rules_version: ClassVar[int] = 1
    article = _SETTLEMENT_ARTICLE
    command = Command(
        "market venue authorise", "Let a venue instruct for an account, or revoke that.", after="conformance"
    )
    work = Work(800)

    account: Account
    """The account that grants the authority."""
    venue: Account
    """A party with the role venue."""
    on: bool
    """Whether the venue has the authority."""

    def is_allowed_for_expelled(self, signer: bytes) -> bool:
        return not self.on


INSTRUCTION_OPERATIONS: Final = (
    Instruct,
    AddLegs,
    Affirm,
    SetHold,
    Cancel,
    LockInstruction,
    Settle,
    AuthoriseVenue,
    CorrectInstruction,
    KeepInstruction,
)
