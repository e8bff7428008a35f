"""The index by which a common reference finds its trade (docs/reference/protocol/sides.md).

    kind | trade date (4) | firms and security (16) | common reference (16) | unbooked (1) | instruction (32)

``unbooked`` has a bit for each of the two firms that has no booking on a trade. A new side reads only the rows with its
firm's bit, so any number of trades may share a reference. With 0 the row lists a side, for a venue's later instruction.
With 4 it lists one that is linked to a venue's trade, which concerns only affirmations without a reference.

A row is deleted when its instruction is cancelled. Otherwise it outlives the instruction, until the duplicate window
has passed its trade date.

The core writes the same rows (``native/market/trade_keys.c``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import chain, islice
from typing import ClassVar, Final, NamedTuple

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext, Refused, require_asset
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.parties import KeyedAccount, holder_of, party_of
from p2pledger.market.conditions.retired import LAST_DAY, horizon_day
from p2pledger.market.features.settlement.former_legs import agreed_legs
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    LegRow,
    legs_of,
    require_instruction,
)
from p2pledger.primitives.chain.work import LEGS_IN_BASE_COST
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.hashing import MATCHING_TAG, tagged_hash
from p2pledger.primitives.market.instructions import (
    Origin,
)
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason

SIDE: Final = 0
BOTH_FIRMS: Final = 3
ON_VENUE_TRADE: Final = 4
MAX_CANDIDATES: Final = 64
"""The limit on the instructions with one trade key that an operation reads."""


@dataclass(frozen=True, slots=True)
class KeyedInstruction(PartRow):
    """A side or a trade under its trade key. ``legs`` are a trade's agreed ones, if it has others by now."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 177

    legs: tuple[LegRow, ...] = ()


@dataclass(frozen=True, slots=True)
class MatchingUpgrade(PartRow):
    """Marks the start of matching by firm. All fields are empty if the state had no instructions then.

    Instructions from before ``height`` lack trade keys until a pass has listed them (``rekeying.py``). Meanwhile they
    are sought for trade dates before ``day``.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 178

    day: int = 0
    height: int = 0
    time_ms: int = 0


class TradeKey(NamedTuple):
    """The identity of a trade. ``firms`` are in ascending order; within one firm they are the two accounts."""

    trade_day: int
    firms: tuple[bytes, ...]
    security: bytes
    reference: str

    @property
    def group(self) -> bytes:
        """The key prefix without the common reference."""
        digest = tagged_hash(MATCHING_TAG, b"".join(self.firms) + self.security)
        return min(self.trade_day, LAST_DAY).to_bytes(4) + digest[:16]

    @property
    def stem(self) -> bytes:
        """The key prefix without ``unbooked``."""
        return self.group + tagged_hash(MATCHING_TAG, self.reference.encode())[:16]

    def prefix(self, unbooked: int) -> bytes:
        return self.stem + bytes((unbooked,))

    def row_key(self, unbooked: int, identifier: bytes) -> bytes:
        return KeyedInstruction.key(self.prefix(unbooked), identifier)

    def bit_of(self, books: Books, account: bytes) -> int:
        """Return the bit of an account's firm: 1, 2, or 0 for a third party."""
        firm = account if account in self.firms else holder_of(books, account)
        return self.firms.index(firm) + 1 if firm in self.firms else 0


def key_of_legs(books: Books, legs: Sequence[LegRow], trade_day: int, reference: str) -> TradeKey | None:
    """Return the trade key of legs that deliver one security between two firms; None for any others."""
    keys = set()
    for leg in legs:
        if require_asset(books, leg.asset).kind is AssetKind.SECURITY:
            firms = {holder_of(books, leg.giver), holder_of(books, leg.taker)}
            ends = firms if len(firms) == 2 else {leg.giver, leg.taker}
            keys.add(TradeKey(trade_day, tuple(sorted(ends)), leg.asset, reference))
    return keys.pop() if len(keys) == 1 else None


def key_of(books: Books, identifier: bytes, row: InstructionRow) -> TradeKey | None:
    """Return the trade key of an instruction or pair. It has one only if a venue or one of the two firms sent it."""
    reference = row.reference or (require_instruction(books, row.pair).reference if row.pair else "")
    if not reference or row.leg_count > LEGS_IN_BASE_COST:
        return None
    legs = agreed_legs(books, identifier, row) or legs_of(books, identifier)
    key = key_of_legs(books, legs, row.trade_day, reference)
    return key if key and (row.origin is Origin.VENUE or key.bit_of(books, row.by)) else None


def listed(books: Books, key: TradeKey, *classes: int) -> list[tuple[bytes, KeyedInstruction]]:
    """Return the first instructions with a trade key and one of these values of ``unbooked``."""
    scans = (books.rows(KeyedInstruction, KeyedInstruction.prefix(key.prefix(each))) for each in classes)
    return [(row_key[38:70], row) for row_key, row in islice(chain.from_iterable(scans), MAX_CANDIDATES)]


def unbooked_trades(books: Books, key: TradeKey, bit: int) -> Iterator[bytes]:
    """Yield some trades that lack a firm's booking, and differ from a trade key at most in the common reference."""
    rows = islice(books.rows(KeyedInstruction, KeyedInstruction.prefix(key.group)), MAX_CANDIDATES)
    return (row_key[38:70] for row_key, _ in rows if row_key[37] & bit)


def unbooked_firms(books: Books, key: TradeKey, trade: InstructionRow) -> int:
    """Return the bits of the firms that have no booking on a trade."""
    rows = (trade, *(require_instruction(books, follower) for follower in trade.followers))
    senders = [row.by for row in rows if row.is_side]
    if len(senders) == 1:
        return BOTH_FIRMS & ~key.bit_of(books, senders[0])
    return 0 if senders else BOTH_FIRMS


def list_side(books: Books, key: TradeKey, identifier: bytes, origin: Origin = Origin.PARTY) -> None:
    """List a side. ``origin`` is that of its trade."""
    books.put(KeyedInstruction, key.row_key(SIDE, identifier), None)
    _put_listing(books, key, ON_VENUE_TRADE if origin is Origin.VENUE else SIDE, identifier, KeyedInstruction())


def _put_listing(books: Books, key: TradeKey, unbooked: int, identifier: bytes, row: KeyedInstruction) -> None:
    books.put(KeyedInstruction, key.row_key(unbooked, identifier), row)
    for firm in key.firms:
        if party_of(books, firm) is None and books.row(KeyedAccount, KeyedAccount.key(firm)) is None:
            books.put(KeyedAccount, KeyedAccount.key(firm), KeyedAccount())


def charge(place: BlockContext, work: int) -> None:
    """Charge for reading listed instructions, which the core leaves to Python."""
    place.effort.is_unusual = True
    if not place.effort.has_room(work):
        raise Refused(Reason.NOT_PERMITTED, "large operations need transactions of their own")
    place.effort.add(work)


def find_listing(books: Books, key: TradeKey, identifier: bytes) -> tuple[bytes, KeyedInstruction] | None:
    """Return the key and row under which a trade is listed, if it lacks a booking."""
    for unbooked in range(1, BOTH_FIRMS + 1):
        row_key = key.row_key(unbooked, identifier)
        if (row := books.row(KeyedInstruction, row_key)) is not None:
            return row_key, row
    return None


def list_trade(
    books: Books, key: TradeKey, identifier: bytes, trade: InstructionRow, legs: Sequence[LegRow] = ()
) -> None:
    """List a trade for the firms that have no booking on it. ``legs`` are those of its former listing."""
    if unbooked := unbooked_firms(books, key, trade):
        legs = tuple(legs or agreed_legs(books, identifier, trade))
        _put_listing(books, key, unbooked, identifier, KeyedInstruction(legs))


def keep_agreed_legs(books: Books, identifier: bytes, trade: InstructionRow) -> None:
    """Store a listed trade's legs before a part or a transformation first changes them."""
    key = key_of(books, identifier, trade) if books.row(MatchingUpgrade, MatchingUpgrade.key()) else None
    if key and (found := find_listing(books, key, identifier)) and not found[1].legs:
        books.put(KeyedInstruction, found[0], KeyedInstruction(tuple(legs_of(books, identifier))))


def unlist(books: Books, identifier: bytes, row: InstructionRow) -> None:
    """Delete the rows of an instruction and its followers, so that its common reference can name another trade."""
    if (key := key_of(books, identifier, row)) is None:
        return
    if found := find_listing(books, key, identifier):
        books.put(KeyedInstruction, found[0], None)
    for side in (identifier, *row.followers):
        books.put(KeyedInstruction, key.row_key(ON_VENUE_TRADE if row.origin is Origin.VENUE else SIDE, side), None)


def forget_trade_keys(branch: core.Branch, limit: int) -> None:
    """Delete up to ``limit`` rows of the oldest trade date, if that is before the duplicate window."""
    for oldest, _ in branch.scan(KeyedInstruction.table, KeyedInstruction.prefix(), limit=1):
        if int.from_bytes(oldest[1:5]) < horizon_day(Books(branch)):
            branch.delete_prefix(KeyedInstruction.table, oldest[:5], limit)
