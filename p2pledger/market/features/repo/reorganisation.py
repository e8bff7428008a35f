"""Repos follow a reorganisation: all outturns of the collateral become collateral, and the cash stays as agreed.

A pledge covers what its spot has received. Under a transfer of title, and before the start, the equivalent securities
are the outturns of the repo's own units, whoever holds them now. A repo that has not started is cancelled if nothing
replaces its collateral, or if an outturn has rules that a mere promise must meet (``conditions/holders.py``). A buyer
owes the value of rights that lapse while it has the title, or owes them as income.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.claims import HolderRules
from p2pledger.market.conditions.limits import rescale_usage
from p2pledger.market.conditions.reorganisations import Change
from p2pledger.market.conditions.restrictions import is_restricted
from p2pledger.market.conditions.valuation import owed_for, with_outturns
from p2pledger.market.feature import Follower, Stage
from p2pledger.market.features.obligations.rows import DebtCause, owe
from p2pledger.market.features.repo.income import caught_up, recorded_until_ms
from p2pledger.market.features.repo.rows import (
    AgreementRow,
    DebtRow,
    RepoRow,
    RepoStatus,
    put_debt,
    put_repo,
    repos_under,
    require_agreement,
)
from p2pledger.market.holdings.buckets import Spot
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket


def _accept_outturns(books: Books, block: BlockContext, change: Change, key: bytes, row: AgreementRow) -> None:
    """Make the outturns count before any margin converts, so that no valuation misses them."""
    received = with_outturns(books, change, row.terms.money, row.terms.eligible, row.received)
    books.put(AgreementRow, key, replace(row, received=received))


def _follow_repos(books: Books, block: BlockContext, change: Change, key: bytes, row: RepoRow) -> None:
    """Convert all repos of an agreement at once, because several may share a spot."""
    if not row.is_open or change.asset not in row.collateral:
        return
    repos = repos_under(books, row.agreement)
    concerned = caught_up(books, block, [each for each in repos if change.asset in each.collateral])
    spots: defaultdict[tuple[bytes, bytes], list[RepoRow]] = defaultdict(list)
    converted = []
    for each in (*concerned, *(each for each in repos if change.asset not in each.collateral)):
        if each.is_running and not each.passes_title:
            spots[each.seller, each.pledged_under].append(each)
        elif change.asset in each.collateral:
            converted.append(_equivalent(books, block, change, each))
    for pledges in spots.values():
        converted += _pledged(books, change, pledges)
    before = {each.id: each for each in concerned}
    converted = [_dated(books, block, before[each.id], each) for each in converted]
    for each in caught_up(books, block, converted, change.asset):
        change.skip(books, RepoRow, RepoRow.key(each.id))
        if each.is_open:
            books.put(RepoRow, RepoRow.key(each.id), each)
            rescale_usage(books, each.id, change.asset, change.kept)
        else:
            put_repo(books, block, each)


def _dated(books: Books, block: BlockContext, before: RepoRow, row: RepoRow) -> RepoRow:
    """Return a converted repo with ``noted_ms`` set, the time up to which its income has been processed.

    The outturns then earn the income of the record dates that waited for them, and of no earlier ones.
    """
    if not block.has(Gate.CLAIMS_FOLLOW_OUTTURNS):
        return replace(row, noted_ms=block.time_ms)
    # Other collateral is caught up only as far as the old asset.
    assets = before.collateral if before.outturns else row.collateral
    is_replaced = before.is_replaced or row.asset != before.asset
    return replace(row, noted_ms=recorded_until_ms(books, block, assets), is_replaced=is_replaced)


def _owed(
    books: Books, block: BlockContext, change: Change, units: int, creditor: bytes, agreement: bytes
) -> dict[bytes, int]:
    """Return the amounts that replace a debt of ``units`` after a reorganisation (``owed_for``).

    The agreement's publishers price lapsing rights, if these are quoted in its currency.
    """
    terms = require_agreement(books, agreement).terms
    publishers = terms.publishers if terms.money[:12] == change.terms.money[:12] else ()
    return owed_for(books, block, change, units, creditor, publishers)


def _has_limited_outturn(books: Books, block: BlockContext, change: Change) -> bool:
    """Return whether an outturn has holder rules or restrictions that a repo which has not started must not bypass."""
    if not block.has(Gate.CLAIMS_FOLLOW_OUTTURNS):
        return False
    rules = {asset: books.row(HolderRules, asset) for asset in change.others}
    if change.kept:
        return any(each and each.most_share_ppm for each in rules.values())
    return any(each or is_restricted(books, asset) for asset, each in rules.items())


def _equivalent(books: Books, block: BlockContext, change: Change, row: RepoRow) -> RepoRow:
    old, others = row.collateral[change.asset], row.collateral | {change.asset: 0}
    outturn = _owed(books, block, change, old, row.seller, row.agreement) if row.is_running else change.outturn(old)
    fitting = {asset: min(units, U64_MAX - others.get(asset, 0)) for asset, units in outturn.items()}
    if not change.kept:  # Rights that wait for their price are no collateral.
        fitting.pop(change.asset, 0)
    after = row.exchanging(change.asset, fitting)
    if not row.is_running:
        is_sound = after.units and fitting == outturn and not _has_limited_outturn(books, block, change)
        return after if is_sound else replace(row, status=RepoStatus.CANCELLED)
    for asset, units in outturn.items():  # No account holds more, so the rest is owed at once.
        owe(books, block, row.buyer, row.seller, asset, units - fitting.get(asset, 0), DebtCause.REPO, row.id)
    return after


def _pledged(books: Books, change: Change, rows: Sequence[RepoRow]) -> Iterator[RepoRow]:
    """Share the outturns that a spot has received among its repos, in proportion to their old units."""
    concerned = [row for row in rows if change.asset in row.collateral]
    received = change.in_spot(books, rows[0].seller, Spot(Bucket.PLEDGED, rows[0].pledged_under))
    for asset in received.keys() - {change.asset}:
        received[asset] -= sum(row.collateral.get(asset, 0) for row in rows)
    whole, seen = sum(row.collateral[change.asset] for row in concerned) or 1, 0
    for row in concerned:
        before, seen = seen, seen + row.collateral[change.asset]
        shares = {asset: seen * units // whole - before * units // whole for asset, units in received.items()}
        yield row.exchanging(change.asset, shares)


def _follow_income(books: Books, block: BlockContext, change: Change, key: bytes, row: DebtRow) -> None:
    """Convert manufactured income that is owed in rights. Outturns in other assets become obligations."""
    if row.money == change.asset:
        outturn = _owed(books, block, change, row.total, row.payee, row.agreement)
        kept = outturn.pop(change.asset, 0) if change.kept else 0
        put_debt(books, row.owing(kept, row.total_units), row.next_ms if kept else 0)
        for asset, amount in outturn.items():
            owe(books, block, row.payer, row.payee, asset, amount, DebtCause.REPO, row.id, is_outturn=True)


FOLLOWERS: Final = (
    Follower(AgreementRow, Stage.PREPARE, _accept_outturns),
    Follower(DebtRow, Stage.FOLLOW, _follow_income),
    Follower(RepoRow, Stage.FOLLOW, _follow_repos),
)
