"""Holder counts, totals per holder, and the limits on both.

An asset with holder rules has the flag HOLDERS and is *counted*. HOLDER_SUMS stores each holder's total over all its
accounts and buckets and, under the key without a holder, the number of holders.

    holder                 units counted
    the account's party    its own and segregated accounts, and the house's part of its omnibus accounts
    the beneficiary        its share in an omnibus account (``custody.py``)
    the account itself     an account without a known owner

Every movement is counted, whatever its cause, so the sums are always exact. A regulatory order may take a holder over a
limit, and so may registering two accounts to one party. Limits are validated when a new operation increases a holder's
total; movements between one party's accounts change nothing.

A locked instruction must settle regardless of other activity. Its deliveries are therefore *promised* from the lock on:
promised units and prospective holders count toward the limits for everyone else. Settlement fulfils the promise without
further validation; any other outcome withdraws it.

The *outturns* of a reorganisation are involuntary, so they reach every holder regardless of holder rules, and from
rules version 6 on also every party that had a claim on the old units (``Movement.is_outturn``). That does not hold if a
trade or a contract merely promised them, because anybody can promise any number. Such a delivery must satisfy all rules
of a *successor* asset that has replaced its units. An outturn that accompanies the agreed units, as in a spin-off, must
satisfy the limit on a holder's share.

From rules version 5 on, scheduled tasks finish the two changes that touch many sums. Flags keep the core out meanwhile.

* New rules: the holdings are counted in key order, and the sums cover those up to a cursor. Conditions on holders apply
  at once. Limits cannot be validated yet, so acquisitions under a limit are deferred, and the task precedes all others.
* A registered account: its sums merge into its owner's asset by asset, and before any change to one of them.

The core validates the same rows (``native/market/holders.c``): keep both in sync.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY, Holding, PartRow, Table, TableRow
from p2pledger.market.conditions import claims
from p2pledger.market.conditions.claims import HolderRules, rule_name
from p2pledger.market.conditions.corporate_actions import holders_behind
from p2pledger.market.conditions.custody import beneficiaries_of, is_omnibus
from p2pledger.market.conditions.instruments import circulating, instrument_of
from p2pledger.market.conditions.parties import beneficial_owner_of, holder_of
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag, set_account_flag, set_asset_flag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.confidential import pooled_asset
from p2pledger.primitives.market.governance import PortHolding
from p2pledger.primitives.market.instruments import PARTS_PER_MILLION
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.reasons import Reason

MAX_COUNTED: Final = 20_000
"""The maximum number of holdings of an asset whose holder rules are set or removed, before rules version 5."""


@dataclass(frozen=True, slots=True)
class HolderSum(TableRow):
    """A holder's units of an asset, and the units promised to it by locked instructions (table HOLDER_SUMS).

    The row of ``NOBODY`` has the number of holders with units, and the number with promised units only. A row of zeros
    is not kept.
    """

    table: ClassVar[Table] = Table.HOLDER_SUMS

    amount: int = 0
    promised: int = 0

    def __post_init__(self) -> None:
        assert min(self.amount, self.promised) >= 0, "the sum of a holder is negative"
        assert max(self.amount, self.promised) <= U64_MAX, "the sum of a holder is out of range"


@dataclass(frozen=True, slots=True)
class Counting(PartRow):
    """The progress of counting an asset's holders.

    The holder sums cover the holdings up to the cursor ``counted_to``. With ``is_clearing``, the sums are being
    deleted.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 111

    counted_to: bytes = b""
    is_clearing: bool = False


@dataclass(frozen=True, slots=True)
class Merging(PartRow):
    """The progress of merging a registered account's holder sums into its owner's: the last asset done."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 112

    merged_to: bytes = b""


_NOTHING: Final = HolderSum()


def is_counted(books: Books, asset: bytes) -> bool:
    """Return whether an asset has holder rules, so that the ledger keeps a total for each of its holders."""
    row = books.asset(asset)
    return row is not None and bool(row.flags & AssetFlag.HOLDERS)


def counted_assets(books: Books) -> Iterator[bytes]:
    """Yield all assets whose holders are counted, in key order."""
    for asset, _ in books.rows(HolderRules):
        yield asset


def sum_of(books: Books, asset: bytes, holder: bytes) -> HolderSum:
    """Return a holder's total of a counted asset, over all its accounts."""
    return books.row(HolderSum, asset + holder) or _NOTHING


def holder_count(books: Books, asset: bytes) -> HolderSum:
    """Return a counted asset's number of holders, and the number that locked instructions will add."""
    return books.row(HolderSum, asset + NOBODY) or _NOTHING


def put_sum(books: Books, asset: bytes, holder: bytes, row: HolderSum) -> None:
    books.put(HolderSum, asset + holder, None if row == _NOTHING else row)


def change(books: Books, asset: bytes, holder: bytes, by: int, promised: int = 0) -> None:
    """Add to a holder's total and promised units of a counted asset, and update the number of holders."""
    assert holder != NOBODY, "nobody holds"
    old = sum_of(books, asset, holder)
    new = HolderSum(old.amount + by, min(max(old.promised + promised, 0), U64_MAX))
    put_sum(books, asset, holder, new)
    held = (new.amount > 0) - (old.amount > 0)
    coming = _is_coming(new) - _is_coming(old)
    if held or coming:
        count = holder_count(books, asset)
        put_sum(books, asset, NOBODY, HolderSum(count.amount + held, count.promised + coming))


def change_for(books: Books, asset: bytes, account: bytes, by: int, promised: int = 0, customer: bytes = b"") -> None:
    """Add to the total and promised units of the party that holds an account, or of ``customer`` in that account."""
    row, house = books.account(account), beneficial_owner_of(books, account)
    if row is not None and row.flags & AccountFlag.MERGING.value:
        _merge(books, asset, account)
    if require_asset(books, asset).flags & AssetFlag.COUNTING.value:
        counted_to = (books.row(Counting, Counting.key(asset)) or Counting()).counted_to
        by = by if account <= counted_to else 0
        customer = customer if account + customer <= counted_to else b""
    change(books, asset, customer or house, by, promised)


def _merge(books: Books, asset: bytes, account: bytes) -> None:
    if (row := sum_of(books, asset, account)) != _NOTHING:
        change(books, asset, account, -row.amount, -row.promised)
        change(books, asset, holder_of(books, account), row.amount, row.promised)


def merge_next(books: Books, account: bytes, limit: int | None) -> bool:
    """Merge a newly registered account's holder sums into its owner's, for the next ``limit`` assets.

    Return whether assets remain.
    """
    after = (books.row(Merging, Merging.key(account)) or Merging()).merged_to
    assets = [asset for asset, _ in islice(books.rows(HolderRules, after=after or None), limit)]
    for asset in assets:
        _merge(books, asset, account)
    has_more = len(assets) == limit
    books.put(Merging, Merging.key(account), Merging(assets[-1]) if has_more else None)
    set_account_flag(books, account, AccountFlag.MERGING, has_more)
    return has_more


def count_next(books: Books, asset: bytes, row: Counting, limit: int | None) -> bool:
    """Add an asset's next ``limit`` holdings to the holder sums, or delete that many sums if clearing.

    Return whether more remain.
    """
    if row.is_clearing:
        keys = [key for key, _ in islice(books.rows(HolderSum, asset), limit)]
        for key in keys:
            books.put(HolderSum, key, None)
        books.put(Counting, Counting.key(asset), row if len(keys) == limit else None)
        return len(keys) == limit
    page = list(islice(holders_behind(books, asset, row.counted_to), limit))
    has_more = len(page) == limit
    books.put(Counting, Counting.key(asset), Counting(page[-1][0] + page[-1][1]) if has_more else None)
    set_asset_flag(books, asset, AssetFlag.COUNTING, has_more)
    for account, customer, units in page:
        change_for(books, asset, account, units, customer=customer)
        if customer:  # So far the share has counted as the house's.
            change_for(books, asset, account, -units)
    return has_more


def until_counted(books: Books, asset: bytes) -> Refused:
    """Return the refusal that defers a transaction until the asset's holders have been counted.

    If the transaction itself started the count, it is refused for good: each retry would start the count again.
    """
    if (Counting.table, Counting.key(asset)) in books.written_keys():
        return Refused(Reason.HOLDER_LIMIT, rule=rule_name(asset, "needs a separate transaction"))
    books.is_deferred = True
    return Refused(Reason.BLOCK_FULL, rule=rule_name(asset, "holders are being counted"))


def _is_coming(row: HolderSum) -> int:
    return int(row.amount == 0 and row.promised > 0)


def validate(
    books: Books,
    block: BlockContext,
    asset: bytes,
    holder: bytes,
    amount: int,
    deliverer: bytes | None = None,
    *,
    is_outturn: bool = False,
    is_unbacked: bool = False,
) -> None:
    """Refuse with ``ineligible`` or ``holder_limit``, naming the condition, unless a holder may acquire this amount.

    ``deliverer`` is the holder whose departure may make room under a limit; it is None if the units are created
    or arrive from another register. The asset's issuer may always acquire, and so may a holder that delivers to itself
    or is owed an outturn. With ``is_unbacked``, an outturn has no old units behind it, and must still respect the limit
    on a holder's share.
    """
    rules = books.row(HolderRules, asset)
    if rules is None or deliverer == holder:
        return
    if is_outturn and block.has(Gate.CLAIMS_FOLLOW_OUTTURNS):
        rules = replace(rules, most_holders=0, most_share_ppm=rules.most_share_ppm if is_unbacked else 0)
    else:
        claims.validate(books, block, asset, holder)
    if holder_of(books, require_asset(books, asset).issuer) == holder:
        return
    if (rules.most_holders or rules.most_share_ppm) and require_asset(books, asset).flags & AssetFlag.COUNTING.value:
        raise until_counted(books, asset)
    present = sum_of(books, asset, holder)
    if rules.most_holders and present == _NOTHING:
        count = holder_count(books, asset)
        given = _NOTHING if deliverer is None else sum_of(books, asset, deliverer)
        leaves = deliverer is not None and (given.amount, given.promised) == (
            amount,
            0,
        )  # An ask may want 2^64 or more.
        if count.amount + count.promised + 1 - int(leaves) > rules.most_holders:
            raise Refused(Reason.HOLDER_LIMIT, rule=rule_name(asset, f"{rules.most_holders} holders"))
    if rules.most_share_ppm:
        instrument = instrument_of(books, asset)
        whole = instrument.issue_size if instrument is not None else 0
        if not whole:
            whole = circulating(books, asset) + (amount if deliverer is None else 0)
        share = present.amount + present.promised + amount
        if share * PARTS_PER_MILLION > rules.most_share_ppm * whole:
            raise Refused(Reason.HOLDER_LIMIT, rule=rule_name(asset, f"{rules.most_share_ppm} ppm"))


def validate_receipt(books: Books, block: BlockContext, movement: Movement) -> None:
    """Refuse a movement whose receiver is ineligible for the asset, or would exceed a holder limit."""
    assert movement.target is not None, "what enters has a target"
    deliverer = None if movement.source is None else beneficial_owner_of(books, movement.source)
    receipt = movement.asset, beneficial_owner_of(books, movement.target), movement.amount, deliverer
    is_unbacked = not movement.is_backed and movement.source_spot.bucket in (Bucket.FREE, Bucket.SETTLING)
    validate(books, block, *receipt, is_outturn=movement.is_outturn, is_unbacked=is_unbacked)


def require_entitled(books: Books, block: BlockContext, asset: bytes, deliverer: bytes, receiver: bytes) -> None:
    """Refuse with ``ineligible`` to deliver an asset's outturns to a party that may not hold the asset itself."""
    if (holder := beneficial_owner_of(books, receiver)) != beneficial_owner_of(books, deliverer):
        claims.validate(books, block, asset, holder)


def is_newcomer(books: Books, asset: bytes, holder: bytes, others: int) -> bool:
    """Return whether an asset limits its number of holders, and this holder would be a new one.

    Refuse with ``holder_limit`` if the existing holders and ``others`` further newcomers already reach the limit.
    """
    rules = books.row(HolderRules, asset)
    if rules is None or not rules.most_holders or sum_of(books, asset, holder) != _NOTHING:
        return False
    count, is_issuer = holder_count(books, asset), holder_of(books, require_asset(books, asset).issuer) == holder
    if count.amount + count.promised + others >= rules.most_holders and not is_issuer:
        raise Refused(Reason.HOLDER_LIMIT, rule=rule_name(asset, f"{rules.most_holders} holders"))
    return True


def promise(books: Books, asset: bytes, account: bytes, amount: int) -> None:
    """Count units that a locked instruction will deliver toward the receiver's limits. Call ``validate`` first."""
    if is_counted(books, asset):
        change_for(books, asset, account, 0, amount)


def withdraw(books: Books, asset: bytes, account: bytes, amount: int) -> None:
    """Stop counting promised units toward the receiver's limits, because they will not be delivered."""
    if is_counted(books, asset):
        change_for(books, asset, account, 0, -amount)


class HolderGuard:
    """Validates and counts the new holders of an asset.

    asks        when units of an asset with holder rules enter an account
    refuses     ineligible, holder_limit
    """

    asset_flags = int(AssetFlag.HOLDERS)
    account_flags = 0

    def leaving(self, books: Books, block: BlockContext, movement: Movement) -> None:
        pass

    def entering(self, books: Books, block: BlockContext, movement: Movement) -> None:
        assert movement.target is not None, "what enters has a target"
        if movement.operation == PortHolding.code:
            return  # The customer is the holder before and after.
        if movement.operation == Allocate.code:
            return  # The rule has checked the beneficiaries.
        if pooled_asset(movement.target):
            return  # The pool's keeper validates the owners of its notes.
        validate_receipt(books, block, movement)

    def moved(self, books: Books, block: BlockContext, movement: Movement) -> None:
        asset, source, target, amount = movement.asset, movement.source, movement.target, movement.amount
        if source == target:
            return
        if source is not None:
            change_for(books, asset, source, -amount)
        if target is not None:
            kept = movement.cause is Cause.SETTLEMENT and movement.source_spot.bucket is Bucket.SETTLING
            change_for(books, asset, target, amount, -amount if kept else 0)


def recount(books: Books, asset: bytes, most: int = U64_MAX) -> dict[bytes, int]:
    """Compute each holder's total from the holdings and omnibus shares alone. HOLDER_SUMS must agree with it.

    Refuse with ``holder_limit`` if there are more holdings than ``most``.
    """
    sums: dict[bytes, int] = {}
    for number, (key, row) in enumerate(books.rows(Holding, asset)):
        if number == most:
            raise Refused(Reason.HOLDER_LIMIT, rule=f"at most {MAX_COUNTED} holdings can be counted at once")
        account = key[16:]
        house = row.total
        if is_omnibus(books, account):
            for party, share in beneficiaries_of(books, account, asset):
                sums[party] = sums.get(party, 0) + share
                house -= share
        if house:
            owner = beneficial_owner_of(books, account)
            sums[owner] = sums.get(owner, 0) + house
    return sums


def miscounts(books: Books) -> list[tuple[bytes, bytes, str, int, int]]:
    """Return (asset, holder, description, expected, found) for each holder sum or count that is wrong.

    It reads all holdings, so it is for tests and audits. Unfinished counts and merges are checked by their results.
    """
    mark = books.savepoint()
    try:
        for key, row in list(books.rows(Counting)):
            count_next(books, key[1:17], row, None)
        for key, _ in list(books.rows(Merging)):
            merge_next(books, key[1:33], None)
        return _miscounts(books)
    finally:
        books.roll_back_to(mark)


def _miscounts(books: Books) -> list[tuple[bytes, bytes, str, int, int]]:
    found: list[tuple[bytes, bytes, str, int, int]] = []
    kept = Counter(key[:16] for key, _ in books.rows(HolderSum))
    for asset in counted_assets(books):
        del kept[asset]
        expected, count = recount(books, asset), holder_count(books, asset)
        holders, coming, wrong = len(expected), 0, []
        for key, row in books.rows(HolderSum, asset, after=asset + NOBODY):
            coming += _is_coming(row)
            if (has := expected.pop(key[16:], 0)) != row.amount:
                wrong.append((key[16:], has, row.amount))
        for holder, has, says in sorted([*wrong, *((holder, has, 0) for holder, has in expected.items() if has)]):
            found.append((asset, holder, "the sum of a holder is not what its accounts hold", has, says))
        for what, number, says in (
            ("the number of holders is not how many hold", holders, count.amount),
            ("the number of holders to be is not how many are promised units", coming, count.promised),
        ):
            if number != says:
                found.append((asset, NOBODY, what, number, says))
        if not is_counted(books, asset):
            found.append((asset, NOBODY, "a counted asset has no flag", 1, 0))
    found += [(asset, NOBODY, "holders of an asset without rules are counted", 0, rows) for asset, rows in kept.items()]
    return found
