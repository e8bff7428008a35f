"""Operations of confidential holdings: an asset's *pool*, and the *notes* that divide its units.

A note hides its amount under twisted ElGamal on ristretto255, and its owner behind a one-time key. A *leg* spends notes
of one pool and creates two. Two ``transfer_notes`` in one transaction are a delivery versus payment.

Points and scalars have 32 bytes; scalars are little-endian. Rules: ``market/features/confidential/``; protocol:
docs/reference/protocol/confidential.md.
"""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.hashing import NOTE_TAG, POOL_TAG, TICKET_TAG, tagged_hash
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema.field_types import (
    Account,
    Amount,
    AssetName,
    Digest,
    PublicKey,
    Reference,
    Salt,
    TimeMs,
)
from p2pledger.primitives.schema.properties import ArticleTerms, Command, Role, Work
from p2pledger.primitives.schema.schemas import ASCENDING, OPTIONAL, Operation, within, zero_is

BOX_BYTES: Final = 745
MAX_INPUTS: Final = 4
MAX_NAMED_NOTES: Final = 64
"""The maximum number of notes that one operation freezes, releases or redeems."""

_POOL_PREFIX: Final = 2 * POOL_TAG

_GroupElement = Annotated[bytes, within(32, 32)]
_Ciphertext = Annotated[bytes, within(96, 96)]
_ValidityProof = Annotated[bytes, within(160, 160)]
_Notes = Annotated[tuple[Reference, ...], within(1, MAX_NAMED_NOTES), ASCENDING]


def pool_account(asset: bytes) -> bytes:
    """Return the account that holds the units of an asset's pool, and its income. No key controls it."""
    return _POOL_PREFIX + asset


def pooled_asset(account: bytes) -> bytes | None:
    """Return the asset of a pool's account, or None for any other account."""
    return account[16:] if account.startswith(_POOL_PREFIX) else None


def pool_income_id(money: bytes) -> bytes:
    """Return the identifier under which a pool keeps its collected income in one money.

    It is used in place of a corporate action's identifier.
    """
    return money + bytes(16)


def ticket_hash(account: bytes, key: bytes, salt: bytes) -> bytes:
    """Return the hash that ties a note's one-time key to its owner's account. The secret ``salt`` has 32 bytes."""
    return tagged_hash(TICKET_TAG, account + key + salt)


def note_id(transaction_id: bytes, number: int) -> bytes:
    """Return the identifier of a note. ``number`` counts the notes of all legs of its transaction, from 0."""
    return tagged_hash(NOTE_TAG, transaction_id + number.to_bytes(4, "big"))


@dataclass(frozen=True, slots=True)
class PoolKey:
    """The public keys with which a keeper or a regulator reads the notes of a pool."""

    key: _GroupElement
    """The ElGamal key."""
    proof: Annotated[bytes, within(64, 64)]
    """The proof that the owner of the ElGamal key knows its secret key."""
    box_key: _GroupElement
    """The X25519 key to which each note's secret data (its box) is encrypted."""


@dataclass(frozen=True, slots=True)
class NewNote:
    """A confidential note that an operation creates, with its encrypted amount."""

    key: PublicKey
    """The one-time Ed25519 key that signs the note's spending."""
    ticket: Digest
    """The hash of the owner's account, this key and a secret salt."""
    low: _Ciphertext
    """The encrypted low 32 bits of the amount: a commitment, and decryption handles for the regulator and the
    keeper.
    """
    high: _Ciphertext
    """The encrypted high 32 bits of the amount, in the same format as the low bits."""
    box: Annotated[bytes, within(BOX_BYTES, BOX_BYTES)]
    """The note's ticket, amount and blinding factors, encrypted for its owner, the keeper and the regulator."""


@dataclass(frozen=True, slots=True)
class SpentNote:
    """A note that a leg spends. It repeats the note's row, so that the leg can be verified without the state."""

    note: Reference
    """The note's identifier."""
    key: PublicKey
    """The note's one-time key, which signs the transaction."""
    commitment: _GroupElement
    """The commitment to the note's amount: that of the low 32 bits, plus 2^32 times that of the high 32 bits."""


@dataclass(frozen=True, slots=True)
class NoteLeg:
    """A confidential transfer that spends notes of one pool and creates two, with proofs that the amounts balance."""

    regulator_key: _GroupElement
    """The regulator's current ElGamal key."""
    keeper_key: _GroupElement
    """The keeper's current ElGamal key."""
    inputs: Annotated[tuple[SpentNote, ...], within(0, MAX_INPUTS), ASCENDING]
    """The notes to spend, in ascending order of their identifiers."""
    outputs: Annotated[tuple[NewNote, ...], within(2, 2)]
    """The new notes."""
    range_proof: Annotated[bytes, within(736, 736)]
    """The range proof that both halves of each new note's amount are below 2^32."""
    validity_proofs: Annotated[tuple[_ValidityProof, ...], within(2, 2)]
    """For each new note, the proof that the regulator and the keeper can decrypt it."""
    offset: _GroupElement
    """The sum of the new notes' blinding factors, minus that of the spent notes."""


_USING_POOLS_ARTICLE: Final = ArticleTerms(50, "keepers run confidential pools, and owners use them")
_NO_LOCK_IN_ARTICLE: Final = ArticleTerms(51, "nobody is locked into a confidential pool", fixed=True)
_SUPERVISING_ARTICLE: Final = ArticleTerms(
    52, "two supervisors freeze and seize notes", roles=(Role.REGULATOR,), fixed=True
)


@dataclass(frozen=True, slots=True)
class OpenPool(Operation):
    """Switches on confidential holdings of an asset, or gives its pool a new regulator and new keys. Signed by the
    issuer, the asset's depository (the pool's keeper) and the regulator.

    The issuer thereby agrees that the keeper applies the holder rules inside the pool and distributes its income.
    """

    code: ClassVar[int] = 241
    rules_version: ClassVar[int] = 5
    article = _USING_POOLS_ARTICLE
    command = Command("confidential raw open", "Open an asset's pool.")

    asset: AssetName
    regulator: Account
    """The regulator that can read every note."""
    regulator_key: PoolKey
    """The regulator's keys."""
    keeper_key: PoolKey
    """The keeper's keys."""


@dataclass(frozen=True, slots=True)
class ReplacePoolKey(Operation):
    """Replaces the keeper's or the regulator's key for new notes. Existing notes stay valid. Signed by ``by``."""

    code: ClassVar[int] = 242
    rules_version: ClassVar[int] = 5
    article = _NO_LOCK_IN_ARTICLE
    command = Command("confidential raw replace-key", "Replace the keeper's or regulator's key.")

    by: Account
    """The asset's depository, or the pool's regulator."""
    asset: AssetName
    key: PoolKey
    """The new keys, or the present ones to change only the address."""
    address: Annotated[str, within(0, 255)] = ""
    """The new address of the keeper's service, as host and port."""


@dataclass(frozen=True, slots=True)
class EnterPool(Operation):
    """Turns free units into notes. Signed by ``source``, the keeper and the keys of any spent notes."""

    code: ClassVar[int] = 243
    rules_version: ClassVar[int] = 5
    article = _USING_POOLS_ARTICLE
    command = Command("confidential raw enter", "Turn free units into notes.")
    work = Work(4_000)

    source: Account
    """The account that the units leave. For collected income it is another pool's account, whose keeper then signs."""
    asset: AssetName
    amount: Amount
    leg: NoteLeg
    """The spent and new notes. The new notes exceed the spent ones by the amount."""
    expires_ms: Annotated[TimeMs, zero_is("never")] = 0
    """The last block time at which the operation can be executed."""


@dataclass(frozen=True, slots=True)
class TransferNotes(Operation):
    """Spends notes and creates two of the same total. Signed by the keeper and the keys of the spent notes."""

    code: ClassVar[int] = 244
    rules_version: ClassVar[int] = 5
    article = _USING_POOLS_ARTICLE
    command = Command("confidential raw transfer", "Spend notes, and create two.")
    work = Work(4_000)

    asset: AssetName
    leg: NoteLeg
    """The spent and new notes. At least one note must be spent."""
    expires_ms: Annotated[TimeMs, zero_is("never")] = 0
    """The last block time at which the operation can be executed."""


@dataclass(frozen=True, slots=True)
class LeavePool(Operation):
    """Turns a part of some notes into free units. Signed by the keeper and the keys of the spent notes."""

    code: ClassVar[int] = 245
    rules_version: ClassVar[int] = 5
    article = _USING_POOLS_ARTICLE
    command = Command("confidential raw leave", "Turn notes into free units.")
    work = Work(4_000)

    target: Account
    """The account that receives the units."""
    asset: AssetName
    amount: Amount
    leg: NoteLeg
    """The spent and new notes. The spent notes exceed the new ones by the amount."""
    expires_ms: Annotated[TimeMs, zero_is("never")] = 0
    """The last block time at which the operation can be executed."""


@dataclass(frozen=True, slots=True)
class WithdrawNote(Operation):
    """Reveals a note's amount and owner, and pays it to the owner's account without the keeper. Signed by ``by``."""

    code: ClassVar[int] = 246
    rules_version: ClassVar[int] = 5
    article = _NO_LOCK_IN_ARTICLE
    command = Command("confidential raw withdraw", "Open a note, and pay it to its owner.")
    winds_down = True
    refers_to: ClassVar = {"note": ""}  # Looking up a prefix would tell the node whose note it is.

    by: Account
    """The note's owner or, if that is another pool, that pool's keeper. Once this pool is closing, its own keeper or
    regulator may sign too.
    """
    asset: AssetName
    note: Reference
    """The note's identifier."""
    account: Account
    """The account in the note's ticket, which receives the units."""
    ticket_salt: Digest
    """The salt in the note's ticket."""
    amount: Amount
    blinder: _GroupElement
    """The blinding factor of the note's commitment."""


@dataclass(frozen=True, slots=True)
class FreezeNotes(Operation):
    """Issues a regulatory order that freezes notes, without naming their owner. Signed by two regulators."""

    code: ClassVar[int] = 247
    rules_version: ClassVar[int] = 5
    article = _SUPERVISING_ARTICLE
    command = Command("confidential raw freeze", "Freeze notes.")
    work = Work(5_000, per_byte=10)
    runs_in_stop = True

    authority: Account
    """The regulator that issues the order."""
    approver: Account
    """A second regulator, of another party."""
    salt: Salt
    asset: AssetName
    notes: _Notes
    """The identifiers of the notes."""
    document: Digest = bytes(32)
    """The hash of the legal document that the order rests on."""
    expires_ms: Annotated[TimeMs, zero_is("never")] = 0
    """The order's expiry."""

    @property
    def id(self) -> bytes:
        """The identifier of the order."""
        return object_id(self.code, self.authority, self.salt)


@dataclass(frozen=True, slots=True)
class ReleaseNotes(Operation):
    """Lifts a freeze from some or all of its notes. Signed by two regulators."""

    code: ClassVar[int] = 248
    rules_version: ClassVar[int] = 5
    article = _SUPERVISING_ARTICLE
    command = Command("confidential raw release", "Lift a freeze from notes.")
    work = Work(5_000, per_byte=10)
    runs_in_stop = True
    refers_to: ClassVar = {"lifts": "order"}

    authority: Account
    """The regulator that lifts the order."""
    approver: Account
    """A second regulator, of another party."""
    asset: AssetName
    lifts: Reference
    """The identifier of the freeze."""
    notes: _Notes
    """The identifiers of the notes."""


@dataclass(frozen=True, slots=True)
class SeizeNote(Operation):
    """Claws back a note, frozen or not: proves its amount and pays it out in public. Signed by two regulators."""

    code: ClassVar[int] = 249
    rules_version: ClassVar[int] = 5
    article = _SUPERVISING_ARTICLE
    command = Command("confidential raw seize", "Claw back a note.")
    runs_in_stop = True
    refers_to: ClassVar = {"note": ""}  # Looking up a prefix would tell the node whose note it is.

    authority: Account
    """The regulator that issues the order."""
    approver: Account
    """A second regulator, of another party."""
    asset: AssetName
    note: Reference
    """The note's identifier."""
    amount: Amount
    proof: Annotated[bytes, within(96, 96)]
    """The proof, under the note's regulator or keeper key, that the note minus the amount encrypts zero."""
    target: Account
    """The account that receives the seized units."""
    document: Digest = bytes(32)
    """The hash of the legal document that the order rests on."""
    spared: Amount = 0
    """The part of the amount that is not seized, and goes to the owner's account."""
    account: Annotated[Account, OPTIONAL] = b""
    """The account in the note's ticket. Required with ``spared``."""
    ticket_salt: Annotated[Digest, OPTIONAL] = b""
    """The salt in the note's ticket. Required with ``spared``."""


@dataclass(frozen=True, slots=True)
class PayPoolIncome(Operation):
    """Passes on money that a pool has received for its holders. Signed by ``by``.

    From rules version 6 on, the target may be the pool's own account. That *collects* the income, which can then enter
    the money's pool without passing through the keeper's account.
    """

    code: ClassVar[int] = 250
    rules_version: ClassVar[int] = 5
    article = _NO_LOCK_IN_ARTICLE
    command = Command("confidential raw pay-income", "Pass on a pool's income.")

    by: Account
    """The keeper; the pool's regulator once the income is overdue."""
    asset: AssetName
    """The asset of the pool that has received the income."""
    action: Reference
    """The corporate action that paid the income. For arrears of a redemption, give the issuer's obligation. For
    collected income, give the identifier that the view ``pool`` shows.
    """
    money: AssetName
    """The asset in which the income was paid."""
    amount: Amount
    target: Account
    """The account that is paid."""


@dataclass(frozen=True, slots=True)
class RedeemNotes(Operation):
    """Cancels notes of a redeemed bond, and adds their money to the income that the keeper distributes. Only their
    total becomes public. Signed by the keeper."""

    code: ClassVar[int] = 251
    rules_version: ClassVar[int] = 5
    article = _NO_LOCK_IN_ARTICLE
    command = Command("confidential raw redeem", "Cancel the notes of a redeemed bond.")
    work = Work(5_000, per_byte=10)

    asset: AssetName
    notes: _Notes
    """The identifiers of the notes."""
    amount: Amount
    blinder: _GroupElement
    """The sum of the notes' blinding factors."""


@dataclass(frozen=True, slots=True)
class ClosePool(Operation):
    """Winds a pool down: units can only leave it, and it closes with the last one. Signed by ``by``."""

    code: ClassVar[int] = 252
    rules_version: ClassVar[int] = 5
    article = _NO_LOCK_IN_ARTICLE
    command = Command("confidential raw close", "Wind a pool down.")
    winds_down = True

    by: Account
    """The issuer, the keeper or the pool's regulator."""
    asset: AssetName


LegOperation = EnterPool | TransferNotes | LeavePool


def net_units(operation: LegOperation) -> int:
    """Return the units that enter the pool minus those that leave it."""
    if isinstance(operation, TransferNotes):
        return 0
    return operation.amount if isinstance(operation, EnterPool) else -operation.amount


CONFIDENTIAL_OPERATIONS: Final = (
    OpenPool,
    ReplacePoolKey,
    EnterPool,
    TransferNotes,
    LeavePool,
    WithdrawNote,
    FreezeNotes,
    ReleaseNotes,
    SeizeNote,
    PayPoolIncome,
    RedeemNotes,
    ClosePool,
)
"""The operations of confidential pools, with codes 241 to 252."""
