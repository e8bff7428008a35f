"""Operations of RSCoin, and the values on which the ledger, mintettes and wallets must agree.

RSCoin (Danezis and Meiklejohn, NDSS 2016) is central-bank money in two tiers: the bank controls the supply, and
*mintettes* record payments off the ledger. Rules: ``features/rscoin/rules.py``; protocol:
docs/reference/protocol/rscoin.md.
"""

from __future__ import annotations

from struct import Struct
from typing import Annotated, ClassVar, Final, NamedTuple

from p2pledger import core
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.hashing import ZERO_HASH, tagged_hash
from p2pledger.primitives.keys import verify
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName, Digest, PublicKey, Signature
from p2pledger.primitives.schema.properties import ArticleTerms, Command, Role, Work
from p2pledger.primitives.schema.schemas import Operation, within

SHARD_SIZE: Final = 4
QUORUM: Final = 3
"""The number of a shard's four mintettes that certify a spend. Any two quorums share two mintettes, so one dishonest
mintette cannot get a double spend certified.
"""
MAX_SHARDS: Final = 8
NOTICE_MS: Final = 365 * 86_400_000
"""The time that holders have to redeem their notes before a scheme can end."""
NOTE_ID_BYTES: Final = 33
"""The size of a note's identifier: the hash of the payment or issue that made it, and its position among the
outputs.
"""

VOTE: Final = b"v"
"""The prefix of a mintette's statement that a note (33 bytes) is spent by a payment (32 bytes) and by no other."""
COMMIT: Final = b"c"
"""The prefix of a mintette's statement that a payment (32 bytes) is in its log."""
SEAL: Final = b"s"
"""The statement by which a mintette ends its log."""

_SCHEME_TAG: Final = b"p2pl.ns1"
_ISSUE_TAG: Final = b"p2pl.ni1"
_HEAD_TAG: Final = b"p2pl.nh1"
_NOTE_STRUCT: Final = Struct(f">{NOTE_ID_BYTES}s32sQ32s")
NOTE_BYTES: Final = _NOTE_STRUCT.size

NoteId = Annotated[bytes, within(NOTE_ID_BYTES, NOTE_ID_BYTES)]
MerklePath = Annotated[tuple[Digest, ...], within(0, 40)]


def scheme_id(network_id: bytes, asset: bytes) -> bytes:
    """Return the identifier of one money's RSCoin scheme on one network. The notes' reserve is encumbered under it."""
    return tagged_hash(_SCHEME_TAG, network_id + asset)


def issued_note_id(scheme: bytes, entry: int) -> bytes:
    return tagged_hash(_ISSUE_TAG, scheme + entry.to_bytes(8, "big")) + b"\0"


def shard_of(identifier: bytes, shards: int) -> int:
    """Return the shard of a note or a payment. A payment's outputs are in the payment's shard."""
    return int.from_bytes(identifier[:4], "big") % shards


class Note(NamedTuple):
    """An unspent RSCoin output. A note that names a ledger ``account`` cannot be spent, only redeemed into that
    account.
    """

    id: bytes
    owner: bytes
    amount: int
    account: bytes = ZERO_HASH

    @property
    def is_spendable(self) -> bool:
        return self.account == ZERO_HASH

    def encode(self) -> bytes:
        return _NOTE_STRUCT.pack(*self)

    @classmethod
    def decode_all(cls, data: bytes) -> list[Note]:
        """Return the notes of concatenated encodings. The caller has checked the length."""
        return list(map(cls._make, _NOTE_STRUCT.iter_unpack(data)))


@dataclass(frozen=True, slots=True)
class MintetteAddress:
    """A mintette's key, and where it listens."""

    key: PublicKey
    """The key that signs the mintette's log."""
    host: Annotated[str, within(1, 253)]
    """The mintette's host name or address."""
    port: Annotated[int, within(1, 65_535)]
    """The mintette's TCP port."""


@dataclass(frozen=True, slots=True)
class NoteRoot:
    """The Merkle root over a shard's sorted notes, and the number of these notes."""

    root: Digest
    """The Merkle root."""
    count: int
    """The number of notes."""

    def includes(self, note: Note, index: int, path: tuple[bytes, ...]) -> bool:
        return core.merkle_verify(self.root, note.encode(), index, self.count, path)


Mintettes = Annotated[tuple[MintetteAddress, ...], within(SHARD_SIZE, SHARD_SIZE * MAX_SHARDS)]
NoteRoots = Annotated[tuple[NoteRoot, ...], within(1, MAX_SHARDS)]


@dataclass(frozen=True, slots=True)
class LogHead:
    """A mintette's signature over one entry of its log: the Merkle ``root`` of the entry's ``count`` statements."""

    period: Digest
    """The identifier of the period."""
    sequence: int
    """The entry's position in the log, from 0."""
    previous: Digest
    """The hash of the previous head; zeros for the first."""
    root: Digest
    """The Merkle root of the statements."""
    count: int
    """The number of statements."""
    signature: Signature
    """The mintette's signature."""

    @property
    def message(self) -> bytes:
        numbers = self.sequence.to_bytes(8, "big") + self.count.to_bytes(8, "big")
        return _HEAD_TAG + self.period + self.previous + self.root + numbers

    @property
    def digest(self) -> bytes:
        """The hash of this head, which the log's next entry has as its ``previous``."""
        return tagged_hash(b"", self.message)


@dataclass(frozen=True, slots=True)
class Testimony:
    """One statement of a mintette, with the proof that it signed it."""

    head: LogHead
    """The signed head of the entry."""
    statement: Annotated[bytes, within(1, 128)]
    """The encoded statement: a vote on a note's spending, a payment's commit, or the seal that ends the log."""
    index: int
    """The statement's position in the entry."""
    path: MerklePath
    """The Merkle path from the statement to the entry's root."""

    def is_signed_by(self, key: bytes) -> bool:
        head = self.head
        is_included = core.merkle_verify(head.root, self.statement, self.index, head.count, self.path)
        return is_included and verify(key, head.signature, head.message)


def offence_of(first: Testimony, second: Testimony) -> str:
    """Return the name of the offence that two statements of one mintette prove; empty if they do not conflict."""
    if first.head.period != second.head.period:
        return ""
    one, other, note = first.statement, second.statement, 1 + NOTE_ID_BYTES
    if one[:1] == VOTE and one[:note] == other[:note] and one != other:
        return "conflicting_votes"
    if first.head.sequence == second.head.sequence and first.head.digest != second.head.digest:
        return "forked_log"
    if one == SEAL and second.head.sequence > first.head.sequence:
        return "missing_from_log"
    return ""


_PERIODS_ARTICLE: Final = ArticleTerms(34, "central banks open RSCoin periods", roles=(Role.CENTRAL_BANK,))
_REDEEMING_ARTICLE: Final = ArticleTerms(36, "holders redeem notes, and anybody reports a mintette", fixed=True)


@dataclass(frozen=True, slots=True)
class OpenRscoinPeriod(Operation):
    """Closes the current RSCoin period, if there is one, and opens the next with the audited notes."""

    code: ClassVar[int] = 235
    rules_version: ClassVar[int] = 5
    article = _PERIODS_ARTICLE
    command = Command("money rscoin raw open-period", "See 'money rscoin close'.")
    work = Work(1_500, per_byte=1)
    winds_down = True

    central_bank: Account
    """The issuer of the base money."""
    asset: AssetName
    period: int
    """The number of the new period; the first is 1."""
    mintettes: Mintettes
    """Four mintettes for each shard, in the order of the shards."""
    roots: NoteRoots
    """The Merkle root and the number of each shard's notes."""
    entries: int = 0
    """The number of the ledger's issues and redemptions that the new period's notes reflect."""
    total: Amount = 0
    """The sum of the notes."""
    cover: Amount = 0
    """The amount that the bank adds to the reserve, to honour double spends."""


@dataclass(frozen=True, slots=True)
class IssueRscoin(Operation):
    """Locks base money in the central bank's reserve, for a note that can be spent from the next period on."""

    code: ClassVar[int] = 236
    rules_version: ClassVar[int] = 5
    article = ArticleTerms(35, "owners buy RSCoin notes")
    command = Command("money rscoin raw issue", "Buy a note for any key.")
    work = Work(1_500, per_byte=1)

    source: Account
    """The account that pays for the note."""
    asset: AssetName
    amount: Amount
    owner: PublicKey
    """The key that can spend the note."""


@dataclass(frozen=True, slots=True)
class RedeemRscoin(Operation):
    """Pays a note out of the reserve, into the account that the note names."""

    code: ClassVar[int] = 237
    rules_version: ClassVar[int] = 5
    article = _REDEEMING_ARTICLE
    command = Command("money rscoin raw redeem", "See 'money rscoin collect'.")
    work = Work(1_500, per_byte=1)
    winds_down = True

    account: Account
    """The account that the note names."""
    asset: AssetName
    amount: Amount
    note: NoteId
    """The note's identifier."""
    owner: PublicKey
    """The key that owns the note."""
    index: int
    """The note's position in its shard at the start of the current period."""
    path: MerklePath = ()
    """The note's Merkle path."""


@dataclass(frozen=True, slots=True)
class ExpelMintette(Operation):
    """Expels a mintette, given two of its signed statements that contradict each other."""

    code: ClassVar[int] = 238
    rules_version: ClassVar[int] = 5
    article = _REDEEMING_ARTICLE
    command = Command("money rscoin raw expel", "Submit evidence against a mintette.")
    work = Work(1_500, per_byte=1)
    runs_in_stop = True
    winds_down = True

    by: Account
    """The account that reports the mintette."""
    asset: AssetName
    mintette: PublicKey
    """The mintette's key."""
    first: Testimony
    """The mintette's first statement: a vote on a note, any entry of its log, or the seal that ends its log."""
    second: Testimony
    """The conflicting statement: another vote on that note, another entry at that position, or an entry after the
    seal.
    """


@dataclass(frozen=True, slots=True)
class EndRscoin(Operation):
    """Ends a money's RSCoin scheme at once if no note is left. Otherwise it gives a year's notice, and must be sent
    again after that year.
    """

    code: ClassVar[int] = 239
    rules_version: ClassVar[int] = 5
    article = _PERIODS_ARTICLE
    command = Command("money rscoin raw end", "See 'money rscoin end'.")
    work = Work(1_500, per_byte=1)
    winds_down = True

    central_bank: Account
    """The issuer of the base money."""
    asset: AssetName


RSCOIN_OPERATIONS: Final = (OpenRscoinPeriod, IssueRscoin, RedeemRscoin, ExpelMintette, EndRscoin)
"""The operations of RSCoin, with codes 235 to 239."""
