"""Looks up outcomes by idempotency key."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.market.conditions.parties import signer_of
from p2pledger.market.features.idempotency.rules import (
    HeldKey,
    UsedKey,
    drop_expired,
    find_first,
    live_periods,
    read_uses,
)
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.chain.idempotency import DIGEST_BYTES, Once
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.responses.idempotency import KeyHolder, KeyUse, KeyUses

_MAX_ACCOUNTS: Final = 16
"""How many accounts with the same key are searched for each period, if the caller does not know the fee payer."""


def key_uses(read: Reading, fields: Fields) -> KeyUses:
    """The recent transactions of an account with an idempotency key, given as its digest.

    With ``request``, only the one that such a call repeats, or else those of other accounts with that request. Whoever
    names a ``transaction``, as the receipt of a repeat does, may read its line.
    """
    return _find_uses(read, fields, 0)


def live_key_uses(read: Reading, fields: Fields) -> KeyUses:
    """Like ``key_uses``, without the uses that have expired for a transaction signed at ``time_ms``."""
    return _find_uses(read, fields, fields.integer("time_ms"))


def key_holder(read: Reading, fields: Fields) -> KeyHolder:
    """The draft or the approval request that holds an account's idempotency key, given as its digest."""
    account, key = fields.binary("account", 32), fields.binary("key", most=DIGEST_BYTES).ljust(DIGEST_BYTES, b"\0")
    read.scope.require("the idempotency keys of", [account])
    held = read.books.row(HeldKey, HeldKey.key_of(read.books, account, key))
    if not held or not read.scope.may_read(signer_of(read.books, account)):  # A sub-account's keys are its broker's.
        return KeyHolder("", "")
    return KeyHolder("", held.holder.hex()) if held.is_request else KeyHolder(held.holder.hex(), "")


def _find_uses(read: Reading, fields: Fields, at_ms: int) -> KeyUses:
    account, key = fields.binary("account", 32), fields.binary("key", most=DIGEST_BYTES).ljust(DIGEST_BYTES, b"\0")
    request, content = fields.binary("request", most=DIGEST_BYTES), fields.binary("content", most=DIGEST_BYTES)
    named = fields.binary("transaction", most=32)
    request = request and request.ljust(DIGEST_BYTES, b"\0")
    owner = signer_of(read.books, account)
    if not request:
        read.scope.require("the idempotency keys of", [account])
        found = [(owner, row) for each in live_periods(read.books) for row in _live_uses(read, at_ms, each, key, owner)]
    elif first := find_first(read.books, read.block, owner, Once(key, request, content), at_ms)[0]:
        found = [(owner, first)]
    else:
        found = list(_search_accounts(read, key, request, at_ms))
    lines = [
        _line(account if payer == owner else payer, row)
        for payer, row in found
        if row.transaction == named or read.scope.may_read(payer)
    ]
    return KeyUses(read.block.has(Gate.IDEMPOTENCY_KEYS), tuple(sorted(lines, key=lambda line: line.height)))


def _live_uses(read: Reading, at_ms: int, *prefix: bytes) -> list[UsedKey]:
    return drop_expired(read.books, read.block, read_uses(read.books, read.block, *prefix), at_ms)


def _search_accounts(read: Reading, key: bytes, request: bytes, at_ms: int) -> Iterator[tuple[bytes, UsedKey]]:
    for period in live_periods(read.books):
        prefix, after = UsedKey.prefix(period, key), None
        for _ in range(_MAX_ACCOUNTS):
            if not (page := read.version.scan(UsedKey.table, prefix, after, 1)):
                break
            account = page[0][0][len(prefix) :][:32]
            after = UsedKey.prefix(period, key, account).ljust(len(page[0][0]), b"\xff")
            if uses := _live_uses(read, at_ms, period, key, account, request):
                yield account, max(uses, key=lambda use: use.height)


def _line(account: bytes, row: UsedKey) -> KeyUse:
    identifiers = [row.objects[32 * at : 32 * at + 32] for at in range(row.operation_count)]
    objects = tuple(each.hex() if any(each) else "" for each in identifiers)
    return KeyUse(account, row.transaction, row.height, row.time_ms, row.signer, objects)
