"""Records the idempotency keys of successful transactions, and refuses repeats.

A key belongs to the fee payer, who must sign, so nobody can use up another's key. A sub-account shares its broker's
keys, since a client may name either as the payer of the same call.

A use is kept in its *period* and in the next. A period lasts a key's *lifetime* and then ``replay_window`` blocks.
A transaction can expire by height, so time alone would let a repeat outlast its key on a quiet network. From rules
version 10 on it can expire by time, so the period also outlasts the lifetime by the longest lead of a deadline. Unlike
retired identifiers, keys hold an outcome and expire without retention, so each has a row, and the rows sort by period.

From rules version 8 on, a *dated* transaction states when it was signed, and skips the uses whose lifetime had ended by
then. Their rows stay for all other transactions. No single clock may free a key, and a leader can backdate its block on
an idle network. So a use ages from its block's time or from a second one, whichever is later: the signer's if it is
dated, and else that of the next block, if that reveals a jump.

Uses sort by request, and only a key's first page of them is compared by content. From version 8 on, each use that may
lie beyond that page is therefore indexed by its content. Keys with fewer uses need no index. Version 7 wrote none, so a
key that it has filled beyond the page takes no further call, which might repeat an unindexed one.

From rules version 10 on, an approval request or a settled draft can *hold* a key. Both outlive a use, so a held key has
a row of its own, which its holder deletes. While it exists, the key is refused on every route. A draft of several
accounts holds the key of each further signer only against calls with its own content.
A draft can be made within a use's lifetime and settle a lifetime later. So a use is also kept in a third period, which
direct calls do not read.

A repeat pays no fee, but is recorded in REPLAY. Otherwise anybody could submit it again once the key has expired.

The cores do the same (``native/market/idempotency.c`` and ``_reference/execute.py``): keep all in sync.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, ClassVar, Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.parameters_in_force import KEYS
from p2pledger.engine.ledger.tables import ParameterRow, PartRow, Table
from p2pledger.market.conditions.parties import signer_of
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.idempotency import DIGEST_BYTES, MAX_COMPARED, Once
from p2pledger.primitives.chain.parameters import DEFAULT_IDEMPOTENCY_DAYS
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.chain.validity import LONG_LEAD_MS
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import since
from p2pledger.primitives.text.dates import DAY_MS

if TYPE_CHECKING:
    from p2pledger import core

MAX_COMPARED_WITH_EXPIRY: Final = 64
"""The size of a page from rules version 8 on, when the expired uses of a recurring key take some of the places."""
CONTENT_SUFFIX_BYTES: Final = 12
"""How much of its content ends the key of a dated use, so that it does not overwrite another expired call."""
_MIN_JUMP_MS: Final = 600_000
_KEPT_PERIODS: Final = 3
"""From rules version 10 on. Earlier versions keep only the two live ones."""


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
    signed_ms: Annotated[int, since(8)] = 0
    """The ``latest_ms`` of a dated transaction."""


@dataclass(frozen=True, slots=True)
class KeyPeriod(PartRow):
    """The current period of idempotency keys. Without this row it is period 0, which ends once it has keys."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 161

    number: int
    start_ms: int
    aged_height: int
    """The first block that came a lifetime or more after the start; 0 until then."""
    busy_ms: Annotated[int, since(8)] = 0
    """The time of the last block if it had transactions, and else 0."""
    jump_height: Annotated[int, since(8)] = 0
    """The last block that came long after a block with transactions. At first, the block that added this field."""
    jump_ms: Annotated[int, since(8)] = 0
    """That block's time, before which no earlier undated use starts to age."""


@dataclass(frozen=True, slots=True)
class UsedContent(PartRow):
    """The request of a use, by period, key, owner, content and descending height."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 162

    request: bytes


@dataclass(frozen=True, slots=True)
class HeldKey(PartRow):
    """The approval request that holds a key, or else the transaction of the draft that does, by key and owner.

    If a content follows the owner, the key is held only against that content.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 163

    holder: bytes
    is_request: bool

    @classmethod
    def key_of(cls, books: Books, account: bytes, key: bytes, content: bytes = b"") -> bytes:
        return cls.key(key, signer_of(books, account), content)

    @property
    def text(self) -> str:
        return f"{'approval request' if self.is_request else 'transaction'} {self.holder.hex()[:16]}"


def lifetime_ms(books: Books, block: BlockContext) -> int:
    """Return how long after a use every newly signed repeat is refused."""
    if not block.has(Gate.KEYS_EXPIRE):
        return DAY_MS
    row = books.row(ParameterRow, KEYS["idempotency_days"])
    return DAY_MS * (row.value if row and row.value else DEFAULT_IDEMPOTENCY_DAYS)


def live_periods(books: Books) -> list[bytes]:
    """Return the periods whose keys count, the current one last."""
    row = books.row(KeyPeriod, KeyPeriod.key())
    return [number.to_bytes(4) for number in ((row.number - 1, row.number) if row else (0,))]


def read_uses(books: Books, block: BlockContext, *prefix: bytes) -> list[UsedKey]:
    """Return the first page of the uses with a period, a key, an owner and optionally a request."""
    limit = MAX_COMPARED_WITH_EXPIRY if block.has(Gate.KEYS_EXPIRE) else MAX_COMPARED
    return [UsedKey.decode(value) for _, value in books.state.scan(Table.SHARED, UsedKey.prefix(*prefix), None, limit)]


def drop_expired(books: Books, block: BlockContext, uses: list[UsedKey], at_ms: int) -> list[UsedKey]:
    """Return the uses whose lifetime has not ended at a time. The time 0 keeps all."""
    if not (uses and at_ms and block.has(Gate.KEYS_EXPIRE)):
        return uses
    period = books.row(KeyPeriod, KeyPeriod.key())
    expired_ms = at_ms - lifetime_ms(books, block)

    def start_ms(use: UsedKey) -> int:
        jump_ms = period.jump_ms if period and use.height < period.jump_height else 0
        return max(use.time_ms, use.signed_ms or jump_ms)

    return [use for use in uses if start_ms(use) > expired_ms]


def find_first(books: Books, block: BlockContext, owner: bytes, once: Once, at_ms: int) -> tuple[UsedKey | None, bool]:
    """Return the use that a call signed at ``at_ms`` repeats, if any, and whether other uses forbid the call."""
    matches: list[UsedKey] = []
    is_reused = False
    for period in live_periods(books):
        if not (page := read_uses(books, block, period, once.key, owner)):
            continue
        same_request = read_uses(books, block, period, once.key, owner, once.request)
        live = drop_expired(books, block, page, at_ms)
        matches += drop_expired(books, block, same_request, at_ms)
        matches += [use for use in live if use.content == once.content]
        if len(page) == MAX_COMPARED_WITH_EXPIRY:
            prefix = period + once.key + owner
            matches += drop_expired(books, block, _read_indexed(books, block, prefix, once), at_ms)
            is_reused |= _has_unindexed_uses(books, prefix)
        # A full page may hide a live use.
        is_reused |= once.is_strict and (bool(live) or len(page) == MAX_COMPARED_WITH_EXPIRY)
        is_reused |= len(same_request) == MAX_COMPARED_WITH_EXPIRY
    if block.has(Gate.KEYS_EXPIRE):
        return max(matches, key=lambda use: use.height, default=None), is_reused
    return next(iter(matches), None), is_reused


def _read_indexed(books: Books, block: BlockContext, prefix: bytes, once: Once) -> list[UsedKey]:
    """Return the uses with a call's content that have the request of the newest indexed one."""
    if not (newest := books.state.scan(Table.SHARED, UsedContent.prefix(prefix, once.content), None, 1)):
        return []
    request = UsedContent.decode(newest[0][1]).request
    return [use for use in read_uses(books, block, prefix, request) if use.content == once.content]


def _has_unindexed_uses(books: Books, prefix: bytes) -> bool:
    if books.state.scan(Table.SHARED, UsedContent.prefix(prefix), None, 1):
        return False
    uses = books.state.scan(Table.SHARED, UsedKey.prefix(prefix), None, MAX_COMPARED_WITH_EXPIRY + 1)
    return len(uses) > MAX_COMPARED_WITH_EXPIRY


def check_key(state: Readable, block: BlockContext, account: bytes, once: Once) -> tuple[Reason, str] | None:
    """Return the reason and the rule name with which a transaction's key refuses it, or None."""
    books = Books(state)
    first, is_reused = find_first(books, block, signer_of(books, account), once, min(once.earliest_ms, block.time_ms))
    if first:
        return Reason.ALREADY_DONE, first.transaction.hex()
    for content in (b"", once.content) if block.has(Gate.HELD_KEYS) else ():
        if held := books.row(HeldKey, HeldKey.key_of(books, account, once.key, content)):
            return Reason.KEY_REUSED, held.text
    return (Reason.KEY_REUSED, "") if is_reused else None


def require_free_key(
    books: Books, block: BlockContext, account: bytes, key: bytes, at_ms: int, content: bytes = b""
) -> None:
    """Refuse with ``key_reused`` if an account's key is held, or has a use that had not expired at ``at_ms``.

    With ``content``, only a holder or a use with that content counts.
    """
    if held := books.row(HeldKey, HeldKey.key_of(books, account, key, content)):
        raise Refused(Reason.KEY_REUSED, held.text)
    current = int.from_bytes(live_periods(books)[-1])
    for number in range(max(0, current - _KEPT_PERIODS + 1), current + 1):
        page = read_uses(books, block, number.to_bytes(4), key, signer_of(books, account))
        uses = [use for use in page if not content or use.content == content]
        if live := drop_expired(books, block, uses, min(at_ms, block.time_ms)):
            raise Refused(Reason.KEY_REUSED, f"transaction {live[0].transaction.hex()[:16]}")
        if len(page) == MAX_COMPARED_WITH_EXPIRY:  # A full page may hide a live use.
            raise Refused(Reason.KEY_REUSED)


def use_key(books: Books, block: BlockContext, signed: SignedTransaction, once: Once) -> None:
    """Record the key of a transaction that has succeeded."""
    body, signer = signed.transaction, signed.signers[0][:DIGEST_BYTES]
    outcome = block.height, block.time_ms, len(body.operations), once.objects
    row = UsedKey(once.content, signed.id, signer, *outcome, once.latest_ms)
    prefix = live_periods(books)[-1] + once.key + signer_of(books, body.fee_payer)
    if block.has(Gate.KEYS_EXPIRE):
        page = books.state.scan(Table.SHARED, UsedKey.prefix(prefix), None, MAX_COMPARED_WITH_EXPIRY)
        if len(page) == MAX_COMPARED_WITH_EXPIRY:  # The new use lies beyond the page, or displaces its last one.
            last_key, last_value = page[-1]
            last_request = last_key.removeprefix(UsedKey.prefix(prefix))[:DIGEST_BYTES]
            _index_use(books, prefix, last_request, UsedKey.decode(last_value))
            _index_use(books, prefix, once.request, row)
    suffix = once.content[:CONTENT_SUFFIX_BYTES] if once.latest_ms else b""
    books.put(UsedKey, UsedKey.key(prefix, once.request, suffix), row)


def _index_use(books: Books, prefix: bytes, request: bytes, use: UsedKey) -> None:
    newest_first = (U64_MAX - use.height).to_bytes(8)
    books.put(UsedContent, UsedContent.key(prefix, use.content, newest_first), UsedContent(request))


def forget_keys(branch: core.Branch, block: BlockContext, limit: int, *, has_transactions: bool = False) -> None:
    """Advance the period if it is over, and delete up to ``limit`` expired keys and as many rows of their index."""
    if not _has_keys(branch):
        return
    books = Books(branch)
    before = books.row(KeyPeriod, KeyPeriod.key())
    period = _advance_period(before, block, lifetime_ms(books, block))
    if block.has(Gate.KEYS_EXPIRE):
        if not period.jump_height or 0 < period.busy_ms <= block.time_ms - _MIN_JUMP_MS:
            period = replace(period, jump_height=block.height, jump_ms=block.time_ms)
        period = replace(period, busy_ms=block.time_ms if has_transactions else 0)
    if period != before:
        branch.put(Table.SHARED, KeyPeriod.key(), period.encode())
    kept = _KEPT_PERIODS if block.has(Gate.HELD_KEYS) else 2
    for kind in UsedKey, UsedContent:
        _delete_before(branch, kind, max(0, period.number - kept + 1), limit)
    if not _has_keys(branch):
        branch.delete(Table.SHARED, KeyPeriod.key())


def _has_keys(branch: core.Branch) -> bool:
    return any(branch.scan(Table.SHARED, kind.prefix(), limit=1) for kind in (UsedKey, UsedContent))


def _delete_before(branch: core.Branch, kind: type[PartRow], period: int, limit: int) -> None:
    first_live = kind.prefix(period.to_bytes(4))
    while limit and (oldest := branch.scan(Table.SHARED, kind.prefix(), limit=1)) and oldest[0][0] < first_live:
        limit -= branch.delete_prefix(Table.SHARED, oldest[0][0][: len(first_live)], limit)


def _advance_period(period: KeyPeriod | None, block: BlockContext, length_ms: int) -> KeyPeriod:
    if period is None:
        return KeyPeriod(1, block.time_ms, 0)
    has_aged = block.time_ms >= period.start_ms + length_ms
    if not period.aged_height:
        return replace(period, aged_height=block.height) if has_aged else period
    if not has_aged and block.has(Gate.KEYS_EXPIRE):  # The lifetime has grown.
        return replace(period, aged_height=0)
    if block.has(Gate.DEADLINES) and block.time_ms <= period.start_ms + length_ms + LONG_LEAD_MS:
        return period
    if block.height > period.aged_height + block.spec.parameters.replay_window:
        return replace(period, number=period.number + 1, start_ms=block.time_ms, aged_height=0)
    return period
