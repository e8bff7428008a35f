"""Trades across independent ledgers: their terms, and the operations (docs/reference/protocol/cross-ledger.md).

A ledger is named by the hash of its founding genesis. It sees its own part of a trade, and only a salted digest of each
other part. The trade's identifier covers the deadline and all digests, so equal identifiers mean equal terms.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.codec import Fields, decode, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.hashing import CROSS_PART_TAG, CROSS_SALT_TAG, CROSS_TRADE_TAG, tagged_hash
from p2pledger.primitives.schema import fields
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName, Digest, Reference, Salt, TimeMs
from p2pledger.primitives.schema.properties import ArticleTerms, Command, Work
from p2pledger.primitives.schema.schemas import (
    ASCENDING,
    OPTIONAL,
    Operation,
    SchemaRecord,
    reader_of,
    schema_of,
    values_of,
    within,
)
from p2pledger.primitives.text.dates import DAY_MS

MAX_LEDGERS: Final = 8
MAX_LEGS: Final = 16
"""The maximum number of legs in one ledger's part of a trade."""
MAX_TERM_MS: Final = 30 * DAY_MS
"""The maximum time from an earmark to its trade's deadline, in milliseconds."""
PROOF_STEP_BYTES: Final = 34
"""The size of one step of a Merkle path: the branch's bit (2 bytes, big-endian) and the sibling's hash."""
TABLES_BYTES: Final = 6 * 32
_MAX_TERMS_BYTES: Final = 32_768

_Refusers = Annotated[tuple[Annotated[bytes, fields.Account("refuser")], ...], within(0, 8), ASCENDING]
_Calendar = Annotated[str, within(0, 16)]
_Header = Annotated[bytes, fields.Blob("header", 1, 1_024)]
_Bytes = Annotated[bytes, within(0, 24_576)]
"""An encoded certificate or row proof. The size limit is enough for 300 validators, and lets two fit a transaction."""
_MerklePath = Annotated[bytes, within(0, 160 * PROOF_STEP_BYTES)]


class TradeVote(IntEnum):
    """A ledger's irrevocable vote on a cross-ledger trade. NONE means no vote yet, and no operation accepts it."""

    NONE = 0
    EARMARKED = 1
    REFUSED = 2


@dataclass(frozen=True, slots=True)
class CrossLeg(SchemaRecord):
    """One delivery between two accounts of the same ledger."""

    deliverer: Account
    """The account that delivers."""
    receiver: Account
    """The account that receives."""
    asset: AssetName
    amount: Amount


@dataclass(frozen=True, slots=True)
class PartDigest(SchemaRecord):
    """One ledger in a cross-ledger trade, and the hash of that ledger's part of the trade."""

    ledger: Digest
    """The ledger's genesis hash."""
    digest: Digest
    """The salted hash of that ledger's part: its legs, calendar, refusers and ``as_of_ms``."""


@dataclass(frozen=True, slots=True)
class VoteProof(SchemaRecord):
    """A foreign ledger's vote, with the Merkle path of its row."""

    trade: Reference
    vote: TradeVote
    """The foreign ledger's vote."""
    path: _MerklePath
    """The Merkle path from the vote's row to the root of its table."""


def part_digest(
    salt: bytes, legs: Iterable[CrossLeg], calendar: str, refusers: tuple[bytes, ...], as_of_ms: int
) -> bytes:
    """Return the salted hash of one ledger's part of a cross-ledger trade."""
    listed = tuple([(leg.deliverer, leg.receiver, leg.asset, leg.amount) for leg in legs])
    return tagged_hash(CROSS_PART_TAG, encode((salt, listed, calendar, refusers, as_of_ms)))


def trade_id(deadline_ms: int, parts: Iterable[PartDigest]) -> bytes:
    """Return the identifier of a trade, given its parts in the order of their ledgers."""
    listed = b"".join([part.ledger + part.digest for part in parts])
    return tagged_hash(CROSS_TRADE_TAG, deadline_ms.to_bytes(8, "big") + listed)


def _sort_by_ledger(parts: Iterable[PartDigest]) -> tuple[PartDigest, ...]:
    return tuple(sorted(parts, key=lambda part: part.ledger))


_FINISHING_ARTICLE: Final = ArticleTerms(54, "trades across ledgers finish by proof", fixed=True)


@dataclass(frozen=True, slots=True)
class Earmark(Operation):
    """Votes for a trade across ledgers, and sets this ledger's legs aside. Signed by their deliverers.

    Only proof of the other ledgers' votes releases the units: to the receivers if all ledgers have earmarked, otherwise
    back to the deliverers.
    """

    code: ClassVar[int] = 225
    rules_version: ClassVar[int] = 5
    article = ArticleTerms(53, "owners earmark units for trades across ledgers")
    command = Command("link raw earmark", "Set this ledger's legs of a trade aside.")
    work = Work(1_000, per_byte=3)

    ledger: Digest
    """The genesis hash of this ledger."""
    salt: Salt
    deadline_ms: TimeMs
    """The last moment at which any ledger may earmark the trade. Units are not released when it passes."""
    legs: Annotated[tuple[CrossLeg, ...], within(1, MAX_LEGS)]
    """The deliveries on this ledger."""
    others: Annotated[tuple[PartDigest, ...], within(1, MAX_LEDGERS - 1), ASCENDING]
    """The other ledgers, each with the digest of its part."""
    calendar: _Calendar = ""
    """A calendar of this ledger that must be open."""
    refusers: _Refusers = ()
    """The accounts that may refuse the trade on this ledger, in addition to the accounts in the legs."""
    as_of_ms: TimeMs = 0
    """The time at which the amounts were stated. The earmark is refused if a mandatory reorganisation, such as a split,
    has changed one of its assets since then.
    """

    @property
    def parts(self) -> tuple[PartDigest, ...]:
        own = PartDigest(self.ledger, part_digest(self.salt, self.legs, self.calendar, self.refusers, self.as_of_ms))
        return _sort_by_ledger((own, *self.others))

    @property
    def id(self) -> bytes:
        """The identifier of the trade, which is the same on every ledger."""
        return trade_id(self.deadline_ms, self.parts)


@dataclass(frozen=True, slots=True)
class RefuseTrade(Operation):
    """Votes against a trade across ledgers that is not earmarked here. Signed by ``by``.

    Until the deadline the operation must state this ledger's part, and that part must name ``by``. Afterwards anybody
    may refuse.
    """

    code: ClassVar[int] = 226
    rules_version: ClassVar[int] = 5
    article = _FINISHING_ARTICLE
    command = Command("link raw refuse-trade", "Vote against a trade.")
    work = Work(1_000, per_byte=3)
    runs_in_stop = True
    winds_down = True

    by: Account
    """The account that refuses."""
    deadline_ms: TimeMs
    """The trade's deadline."""
    parts: Annotated[tuple[PartDigest, ...], within(2, MAX_LEDGERS), ASCENDING]
    """All ledgers of the trade, each with the digest of its part."""
    salt: Annotated[Salt, OPTIONAL] = b""
    legs: Annotated[tuple[CrossLeg, ...], within(0, MAX_LEGS)] = ()
    """The legs of this ledger's part."""
    calendar: _Calendar = ""
    """The calendar of this ledger's part."""
    refusers: _Refusers = ()
    """The further accounts that may refuse the trade, as this ledger's part lists them."""
    as_of_ms: TimeMs = 0
    """The time at which the amounts of this ledger's part were stated."""
    witness: Annotated[Digest, OPTIONAL] = b""
    """Another ledger that has earmarked the trade. With proof of that, the refusal does not count against the party's
    quota of refusals.
    """
    headers: Annotated[tuple[_Header, ...], within(0, 128)] = ()
    """Consecutive block headers of the witness ledger. The first has the state root for the proof."""
    certificate: _Bytes = b""
    """The finalisation certificate of the last header."""
    proof: _Bytes = b""
    """The row proof of the witness's vote."""

    @property
    def id(self) -> bytes:
        """The identifier of the trade."""
        return trade_id(self.deadline_ms, self.parts)


@dataclass(frozen=True, slots=True)
class RelayVotes(Operation):
    """Proves a final header of a linked ledger and that ledger's votes on trades. Finishes the trades that these votes
    decide.
    """

    code: ClassVar[int] = 227
    rules_version: ClassVar[int] = 5
    article = _FINISHING_ARTICLE
    command = Command("link raw relay-votes", "Prove another ledger's header and votes.")
    work = Work(2_000, per_byte=2)
    runs_in_stop = True

    ledger: Digest
    """The genesis hash of the foreign ledger."""
    headers: Annotated[tuple[_Header, ...], within(1, 128)]
    """Consecutive block headers of the foreign ledger. The first has the state root for the proofs."""
    certificate: _Bytes = b""
    """The finalisation certificate of the last header. It is not needed if this ledger has stored that header."""
    tables: Annotated[bytes, within(0, TABLES_BYTES)] = b""
    """The six Merkle hashes that lead from the root of the votes' table to the state root."""
    votes: Annotated[tuple[VoteProof, ...], within(0, 256)] = ()
    """The foreign ledger's votes, each with its Merkle path."""
    checkpoint_ms: TimeMs = 0
    """The foreign ledger's checkpoint: none of its trades with an earlier deadline awaits this ledger's vote."""
    checkpoint_path: _MerklePath = b""
    """The Merkle path of the checkpoint's row."""


@dataclass(frozen=True, slots=True)
class RelayValidators(Operation):
    """Proves the validators of a linked ledger's next epoch."""

    code: ClassVar[int] = 228
    rules_version: ClassVar[int] = 5
    article = _FINISHING_ARTICLE
    command = Command("link raw relay-validators", "Prove another ledger's next validators.")
    work = Work(2_000, per_byte=2)
    runs_in_stop = True

    ledger: Digest
    """The genesis hash of the foreign ledger."""
    proof: _Bytes
    """The proof of the row with the next epoch's validators, or of that row's absence."""
    headers: Annotated[tuple[_Header, ...], within(1, 128)]
    """Consecutive block headers of the preceding epoch. The first has the state root for the proof."""
    certificate: _Bytes
    """The finalisation certificate of the last header."""


@dataclass(frozen=True, slots=True)
class ReportFork(Operation):
    """Freezes a link by proving that the foreign ledger has two final blocks at one height."""

    code: ClassVar[int] = 229
    rules_version: ClassVar[int] = 5
    article = _FINISHING_ARTICLE
    command = Command("link raw report-fork", "Freeze the link to a ledger that has forked.")
    work = Work(2_000, per_byte=2)
    runs_in_stop = True

    ledger: Digest
    """The genesis hash of the foreign ledger."""
    headers: Annotated[tuple[_Header, ...], within(1, 128)]
    """Consecutive block headers, starting with the first of the two conflicting blocks."""
    certificate: _Bytes
    """The finalisation certificate of the last header."""
    other_headers: Annotated[tuple[_Header, ...], within(0, 128)] = ()
    """Consecutive block headers, starting with the second conflicting block. Omit them if this ledger has stored its
    header.
    """
    other_certificate: _Bytes = b""
    """The finalisation certificate of the last of ``other_headers``."""


@dataclass(frozen=True, slots=True)
class CheckpointLink(Operation):
    """Records a checkpoint for a linked ledger: no trade with an earlier deadline awaits that ledger's vote. That
    ledger can then remove its old votes from its state.
    """

    code: ClassVar[int] = 230
    rules_version: ClassVar[int] = 5
    article = _FINISHING_ARTICLE
    command = Command("link raw checkpoint-link", "Let another ledger retire its old votes.")
    work = Work(1_000, per_byte=3)
    runs_in_stop = True

    ledger: Digest
    """The genesis hash of the foreign ledger."""


CROSS_LEDGER_OPERATIONS: Final = (Earmark, RefuseTrade, RelayVotes, RelayValidators, ReportFork, CheckpointLink)


@dataclass(frozen=True, slots=True)
class LedgerPart(SchemaRecord):
    """One ledger's part of a cross-ledger trade. The fields have the same meanings as in ``Earmark``."""

    ledger: Digest
    legs: Annotated[tuple[CrossLeg, ...], within(1, MAX_LEGS)]
    calendar: _Calendar = ""
    refusers: _Refusers = ()
    as_of_ms: TimeMs = 0


@dataclass(frozen=True, slots=True)
class CrossTerms(SchemaRecord):
    """The full terms of a cross-ledger trade, which only its parties know. ``salt`` is 16 random bytes, and hides each
    ledger's part from the other ledgers.

    A deliverer should be named in every other part, so that it can refuse there before the deadline.
    """

    salt: Salt
    deadline_ms: TimeMs
    parts: Annotated[tuple[LedgerPart, ...], within(2, MAX_LEDGERS)]

    @property
    def digests(self) -> tuple[PartDigest, ...]:
        """The parts' digests. Raises InvalidInput ``bad_trade`` unless they are on 2 to 8 different ledgers."""
        if not 2 <= len({part.ledger for part in self.parts}) == len(self.parts) <= MAX_LEDGERS:
            raise InvalidInput(
                f"a cross-ledger trade must have exactly one part on each of 2 to {MAX_LEDGERS} ledgers",
                code="bad_trade",
            )
        return _sort_by_ledger(
            PartDigest(part.ledger, part_digest(*self._disclosed_fields(part))) for part in self.parts
        )

    @property
    def id(self) -> bytes:
        return trade_id(self.deadline_ms, self.digests)

    def part_on(self, ledger: bytes) -> LedgerPart:
        """Return the trade's part on a ledger. Raises InvalidInput ``wrong_ledger`` if it has none."""
        for part in self.parts:
            if part.ledger == ledger:
                return part
        raise InvalidInput(f"the trade has no part on ledger {ledger.hex()[:16]}", code="wrong_ledger")

    def earmark(self, ledger: bytes) -> Earmark:
        part = self.part_on(ledger)
        others = tuple([each for each in self.digests if each.ledger != ledger])
        salt, legs = self._salt_of(part), part.legs
        return Earmark(ledger, salt, self.deadline_ms, legs, others, part.calendar, part.refusers, part.as_of_ms)

    def refusal(self, ledger: bytes, by: bytes) -> RefuseTrade:
        return RefuseTrade(by, self.deadline_ms, self.digests, *self._disclosed_fields(self.part_on(ledger)))

    def encode(self) -> bytes:
        return encode((1, *values_of(schema_of(CrossTerms), self)))

    @classmethod
    def decode(cls, data: bytes) -> CrossTerms:
        """Decode the terms. Raises PeerFault ``malformed``, ``too_large`` or ``unknown_version``."""
        values = decode(data, limit_bytes=_MAX_TERMS_BYTES, what="terms")
        terms: CrossTerms = reader_of(cls)(Fields(values, what="terms", count=4, version=1))
        return terms

    def _disclosed_fields(self, part: LedgerPart) -> tuple[bytes, tuple[CrossLeg, ...], str, tuple[bytes, ...], int]:
        return self._salt_of(part), part.legs, part.calendar, part.refusers, part.as_of_ms

    def _salt_of(self, part: LedgerPart) -> bytes:
        """Derive a separate salt for a part, since a ledger that knew another's salt could guess that part."""
        return tagged_hash(CROSS_SALT_TAG, self.salt + part.ledger)[:16]
