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

The core validates the same rows (``native/market/holders.c``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, ClassVar, Final

from p2pledger._moved import moved_names
from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions import claims
from p2pledger.ledger.market.conditions.claims import HolderRules, rule_name
from p2pledger.ledger.market.conditions.custody import beneficiaries_of, is_omnibus
from p2pledger.ledger.market.conditions.instruments import circulating, instrument_of
from p2pledger.ledger.market.conditions.parties import holder_of
from p2pledger.ledger.market.holdings.buckets import Bucket
from p2pledger.ledger.market.holdings.movement import Cause, Movement
from p2pledger.ledger.rule import BlockContext, Refused, require_asset
from p2pledger.ledger.tables import NOBODY, AssetFlag, Holding, Table, TableRow
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.governance import PortHolding
from p2pledger.primitives.market.instruments import PARTS_PER_MILLION
from p2pledger.primitives.reasons import Reason

__all__ = [
    "MOST_COUNTED",
    "HolderGuard",
    "HolderSum",
    "change",
    "counted_assets",
    "holder_count",
    "is_counted",
    "judge",
    "miscounts",
    "promise",
    "recount",
    "sum_of",
    "withdraw",
]

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)

MOST_COUNTED: Final = 20_000
"""Most holdings of an asset that one operation counts: rules about more holders are set before they are so many."""


@dataclass(frozen=True, slots=True)
class HolderSum(TableRow):
    """HOLDER_SUMS: what a holder has, and what locked instructions will bring it. A row of zeros is not kept.

    Under ``NOBODY``: how many holders have something, and how many have nothing yet and will get something.
    """

    table: ClassVar[Table] = Table.HOLDER_SUMS

    amount: int = 0
    promised: int = 0

    def __post_init__(self) -> None:
        assert min(self.amount, self.promised) >= 0, "the sum of a holder is negative"
        assert max(self.amount, self.promised) <= U64_MAX, "the sum of a holder is out of range"


_NOTHING: Final = HolderSum()


def is_counted(books: Books, asset: bytes) -> bool:
    """Whether the holders of an asset are counted."""
    row = books.asset(asset)
    return row is not None and bool(row.flags & AssetFlag.HOLDERS)


def counted_assets(books: Books) -> Iterator[bytes]:
    """All assets whose holders are counted, in order."""
    for asset, _ in books.rows(HolderRules):
        yield asset


def sum_of(books: Books, asset: bytes, holder: bytes) -> HolderSum:
    """What a holder has of a counted asset over all its accounts."""
    return books.row(HolderSum, asset + holder) or _NOTHING


def holder_count(books: Books, asset: bytes) -> HolderSum:
    """How many holders a counted asset has, and how many more it will have when all that is locked has settled."""
    return books.row(HolderSum, asset + NOBODY) or _NOTHING


def put_sum(books: Books, asset: bytes, holder: bytes, row: HolderSum) -> None:
    books.put(HolderSum, asset + holder, None if row == _NOTHING else row)


def change(books: Books, asset: bytes, holder: bytes, by: int, promised: int = 0) -> None:
    """Adds to the sum of a holder, or takes from it, and counts the holders anew. The asset is counted."""
    assert holder != NOBODY, "nobody holds"
    old = sum_of(books, asset, holder)
    new = HolderSum(old.amount + by, min(max(old.promised + promised, 0), U64_MAX))
    put_sum(books, asset, holder, new)
    held = (new.amount > 0) - (old.amount > 0)
    coming = _is_coming(new) - _is_coming(old)
    if held or coming:
        count = holder_count(books, asset)
        put_sum(books, asset, NOBODY, HolderSum(count.amount + held, count.promised + coming))


def _is_coming(row: HolderSum) -> int:
    return int(row.amount == 0 and row.promised > 0)


def judge(
    books: Books, place: BlockContext, asset: bytes, holder: bytes, amount: int, giver: bytes | None = None
) -> None:
    """Whether a holder may come to hold more of an asset: ``ineligible`` or ``holder_limit``, naming the condition.

    ``giver`` is the holder from whom it comes (who may cease to be one by that), None where units come into being or
    into the register. The issuer of the asset always may, and so may who gives to itself.
    """
    rules = books.row(HolderRules, asset)
    if rules is None or giver == holder:
        return
    claims.judge(books, place, asset, holder)
    if holder_of(books, require_asset(books, asset).issuer) == holder:
        return
    present = sum_of(books, asset, holder)
    if rules.most_holders and present == _NOTHING:
        count = holder_count(books, asset)
        leaves = giver is not None and sum_of(books, asset, giver) == HolderSum(amount)
        if count.amount + count.promised + 1 - int(leaves) > rules.most_holders:
            raise Refused(Reason.HOLDER_LIMIT, rule=rule_name(asset, f"{rules.most_holders} holders"))
    if rules.most_share_ppm:
        instrument = instrument_of(books, asset)
        whole = instrument.issue_size if instrument is not None else 0
        if not whole:
            whole = circulating(books, asset) + (amount if giver is None else 0)
        share = present.amount + present.promised + amount
        if share * PARTS_PER_MILLION > rules.most_share_ppm * whole:
            raise Refused(Reason.HOLDER_LIMIT, rule=rule_name(asset, f"{rules.most_share_ppm} ppm"))


def promise(books: Books, asset: bytes, account: bytes, amount: int) -> None:
    """A locked instruction will bring the account so much: it counts from now on. To be judged before."""
    if is_counted(books, asset):
        change(books, asset, holder_of(books, account), 0, amount)


def withdraw(books: Books, asset: bytes, account: bytes, amount: int) -> None:
    """What was promised will not come."""
    if is_counted(books, asset):
        change(books, asset, holder_of(books, account), 0, -amount)


class HolderGuard:
    """Judges who comes to hold an asset, and counts.

    asks        when units of an asset with rules about its holders enter an account
    refuses     ineligible, holder_limit
    """

    asset_flags = int(AssetFlag.HOLDERS)
    account_flags = 0

    def leaving(self, books: Books, place: BlockContext, movement: Movement) -> None:
        pass

    def entering(self, books: Books, place: BlockContext, movement: Movement) -> None:
        assert movement.target is not None, "what enters has a target"
        if movement.operation == PortHolding.code:
            return  # The customer is the holder before and after.
        giver = None if movement.source is None else holder_of(books, movement.source)
        judge(books, place, movement.asset, holder_of(books, movement.target), movement.amount, giver)

    def moved(self, books: Books, place: BlockContext, movement: Movement) -> None:
        asset, source, target, amount = movement.asset, movement.source, movement.target, movement.amount
        if source == target:
            return
        if source is not None:
            change(books, asset, holder_of(books, source), -amount)
        if target is not None:
            kept = movement.cause is Cause.SETTLEMENT and movement.source_spot.bucket is Bucket.SETTLING
            change(books, asset, holder_of(books, target), amount, -amount if kept else 0)


def recount(books: Books, asset: bytes, most: int = U64_MAX) -> dict[bytes, int]:
    """holder -> what it has, from the holdings and shares alone: what HOLDER_SUMS must say.

    ``holder_limit`` where there are more holdings than ``most``.
    """
    sums: dict[bytes, int] = {}
    for number, (key, row) in enumerate(books.rows(Holding, asset)):
        if number == most:
            raise Refused(Reason.HOLDER_LIMIT, rule=f"at most {MOST_COUNTED} holdings can be counted at once")
        account = key[16:]
        house = row.total
        if is_omnibus(books, account):
            for party, share in beneficiaries_of(books, account, asset):
                sums[party] = sums.get(party, 0) + share
                house -= share
        if house:
            owner = holder_of(books, account)
            sums[owner] = sums.get(owner, 0) + house
    return sums


def miscounts(books: Books) -> list[tuple[bytes, bytes, str, int, int]]:
    """(asset, holder, what, expected, found) wherever sums and counters are not what holdings and shares say.

    It reads all of them: for checks, not for clients.
    """
    found: list[tuple[bytes, bytes, str, int, int]] = []
    kept: dict[bytes, dict[bytes, HolderSum]] = {}
    for key, row in books.rows(HolderSum):
        kept.setdefault(key[:16], {})[key[16:]] = row
    for asset in counted_assets(books):
        sums, expected = kept.pop(asset, {}), recount(books, asset)
        count = sums.pop(NOBODY, _NOTHING)
        for holder in sorted(sums.keys() | expected.keys()):
            has, says = expected.get(holder, 0), sums.get(holder, _NOTHING).amount
            if has != says:
                found.append((asset, holder, "the sum of a holder is not what its accounts hold", has, says))
        coming = sum(_is_coming(row) for row in sums.values())
        for what, number, says in (
            ("the number of holders is not how many hold", len(expected), count.amount),
            ("the number of holders to be is not how many are promised units", coming, count.promised),
        ):
            if number != says:
                found.append((asset, NOBODY, what, number, says))
        if not is_counted(books, asset):
            found.append((asset, NOBODY, "a counted asset has no flag", 1, 0))
    found += [
        (asset, NOBODY, "holders of an asset without rules are counted", 0, len(sums)) for asset, sums in kept.items()
    ]
    return found
