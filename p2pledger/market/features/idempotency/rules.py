"""Records the idempotency keys of successful transactions, and refuses repeats.

A key belongs to the fee payer, who must sign, so nobody can use up another's key. A sub-account shares its broker's
keys, since a client may name either as the payer of the same call.

A key counts in the *period* of its use and in the next. A period lasts 24 hours and then ``replay_window`` blocks.
Transactions expire by height, so time alone would let a repeat outlast its key on a quiet network. Unlike retired
identifiers, keys hold an outcome and expire without retention, so each has a row, and the rows sort by period.

A repeat pays no fee, but is recorded in REPLAY. Otherwise anybody could submit it again once the key has expired.

The cores do the same (``native/market/idempotency.c`` and ``_reference/execute.py``): keep all in sync.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar, Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.rule import BlockContext
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.parties import signer_of
from p2pledger.primitives.chain.idempotency import DIGEST_BYTES, Once
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS

if TYPE_CHECKING:
    from p2pledger import core

MAX_COMPARED: Final = 8
"""How many of a period's calls with one key are compared by content. Any number are compared by request."""


@dataclass(frozen=True, slots=True)
class UsedKey(PartRow):
    """A successful transaction with an idempotency key, by period, key, owner and request."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 160

    content: bytes
    transaction: bytes
    signer: bytes
    height: int
    time_ms: int
    operation_count: int
    objects: bytes


@dataclass(frozen=True, slots=True)
class KeyPeriod(PartRow):
    """The current period of idempotency keys. Without this row it is period 0, which ends once it has keys."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 161

    number: int
    start_ms: int
    aged_height: int
    """The first block that came 24 hours or more after the start; 0 until then."""


def live_periods(books: Books) -> list[bytes]:
    """Return the periods whose keys count, the current one last."""
    row = books.row(KeyPeriod, KeyPeriod.key())
    return [number.to_bytes(4) for number in ((row.number - 1, row.number) if row else (0,))]


def uses_in(state: Readable, period: bytes, key: bytes, account: bytes) -> list[UsedKey]:
    """Return up to ``MAX_COMPARED`` uses of an account's key in one period."""
    rows = state.scan(Table.SHARED, UsedKey.prefix(period, key, account), None, MAX_COMPARED)
    return [UsedKey.decode(value) for _, value in rows]


def find_first(state: Readable, account: bytes, once: Once) -> UsedKey | None:
    """Return the transaction that a call repeats, if there is one."""
    for period in live_periods(Books(state)):
        if value := state.get(Table.SHARED, UsedKey.key(period, once.key, account, once.request)):
            return UsedKey.decode(value)
        for row in uses_in(state, period, once.key, account):
            if row.content == once.content:
                return row
    return None


def check_key(state: Readable, account: bytes, once: Once) -> tuple[Reason, str] | None:
    """Return the reason and the rule name with which a transaction's key refuses it, or None."""
    account = signer_of(Books(state), account)
    if first := find_first(state, account, once):
        return Reason.ALREADY_DONE, first.transaction.hex()
    if once.is_strict and any(uses_in(state, period, once.key, account) for period in live_periods(Books(state))):
        return Reason.KEY_REUSED, ""
    return None


def use_key(books: Books, place: BlockContext, signed: SignedTransaction, once: Once) -> None:
    """Record the key of a transaction that has succeeded."""
    body, signer = signed.transaction, signed.signers[0][:DIGEST_BYTES]
    row = UsedKey(once.content, signed.id, signer, place.height, place.time_ms, len(body.operations), once.objects)
    owner = signer_of(books, body.fee_payer)
    books.put(UsedKey, UsedKey.key(live_periods(books)[-1], once.key, owner, once.request), row)


def forget_keys(branch: core.Branch, place: BlockContext, limit: int) -> None:
    """Advance the period if it is over, and delete up to ``limit`` expired keys, the oldest first."""
    if not (oldest := branch.scan(Table.SHARED, UsedKey.prefix(), limit=1)):
        return
    before = Books(branch).row(KeyPeriod, KeyPeriod.key())
    if (period := _advance_period(before, place)) != before:
        branch.put(Table.SHARED, KeyPeriod.key(), period.encode())
    first_live = UsedKey.prefix((period.number - 1).to_bytes(4))
    while limit and oldest and oldest[0][0] < first_live:
        limit -= branch.delete_prefix(Table.SHARED, oldest[0][0][: len(first_live)], limit)
        oldest = branch.scan(Table.SHARED, UsedKey.prefix(), limit=1)
    if not oldest:
        branch.delete(Table.SHARED, KeyPeriod.key())


def _advance_period(period: KeyPeriod | None, place: BlockContext) -> KeyPeriod:
    if period is None:
        return KeyPeriod(1, place.time_ms, 0)
    if not period.aged_height and place.time_ms >= period.start_ms + DAY_MS:
        return KeyPeriod(period.number, period.start_ms, place.height)
    if period.aged_height and place.height > period.aged_height + place.spec.parameters.replay_window:
        return KeyPeriod(period.number + 1, place.time_ms, 0)
    return period
