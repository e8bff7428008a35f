"""Uses the core to count and convert the plain holdings of a reorganisation (``holdings/bulk_tasks.py``).

A plain holding is one position: all its units are free, and no customer has a share. To be converted, its account must
have no flags, and no guard may watch the asset, the outturns or their payer. A partial call is left to the rule.
"""

from __future__ import annotations

from collections.abc import Iterator
from fractions import Fraction
from typing import NamedTuple

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.reorganisations import Change, Credit, Term
from p2pledger.market.features.corporate_actions.positions import (
    delivery,
    free_position,
    is_last_of_account,
    restatement,
)
from p2pledger.market.holdings.buckets import Spot
from p2pledger.market.holdings.bulk_tasks import CoreRatio, MovedForHolders, core_ratio
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Movement
from p2pledger.market.move import debit_for_run, is_counted, is_unguarded, restate_for_run
from p2pledger.market.rule import require_asset
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.reorganisations import ReorganisationKind


class Run(NamedTuple):
    """The result of converting or counting one batch of holdings in the core.

    ``mark`` is the cursor after the batch, ``holdings`` their number, ``units`` their old units, and ``credits`` the
    totals of the other assets that they receive.
    """

    mark: bytes
    holdings: int = 0
    units: int = 0
    credits: tuple[Credit, ...] = ()


class _Column(NamedTuple):
    """One outturn as the core computes it: whole units at ``ratio``, or the cash in lieu of a fraction of ``term``."""

    asset: bytes
    ratio: Fraction
    term: Term | None = None


class PlainHoldings:
    """A reorganisation's outturns in the format of the core, for converting plain holdings in bulk."""

    def __init__(self, change: Change) -> None:
        self._change = change
        self._columns = [] if change.is_rescaling else [_Column(change.asset, change.kept)]
        for term in change.parts:
            self._columns.append(_Column(term.asset, term.ratio))
            if term.fraction_price and term.ratio.denominator > 1:
                self._columns.append(_Column(change.terms.money, term.ratio, term))
        self._outturns = self._for_core()

    def _for_core(self) -> list[tuple[bytes, CoreRatio, CoreRatio | None]]:
        """Return the outturns in the core's format, or an empty list if the core cannot compute them."""
        change = self._change
        outturns: list[tuple[bytes, CoreRatio, CoreRatio | None]] = []
        if change.terms.kind is ReorganisationKind.PARTIAL_CALL:
            return []
        for asset, exact, term in self._columns:
            ratio = core_ratio(exact)
            for_rest = core_ratio(term.fraction_price / exact.denominator) if term else None
            if ratio is None or (term and for_rest is None) or (asset == change.asset) == bool(outturns):
                return []
            outturns.append((asset, ratio, for_rest))
        return outturns

    def exchange(self, books: Books, branch: core.Branch, mark: bytes, limit: int, *, only_counts: bool) -> Run:
        """Convert up to ``limit`` plain holdings after the cursor ``mark``, or with ``only_counts`` add up their
        outturns.
        """
        change, payer = self._change, self._change.terms.by
        if not self._outturns or not (only_counts or self._is_unguarded(books)):
            return Run(mark)
        if not is_last_of_account(books, change.asset, mark):
            return Run(mark)
        after = mark[:32] + b"\xff" * 32 if mark else b""
        count, last, (old, new, *sums), moved = branch.convert_holders(self._outturns, payer, only_counts, after, limit)
        if not count:
            return Run(mark)
        credits = tuple(Credit(column.asset, amount) for column, amount in zip(self._columns[1:], sums, strict=True))
        if not only_counts:
            restate_for_run(books, change.asset, new - old)
            for credit in credits:
                if credit.amount:
                    debit_for_run(books, credit.asset, payer, Spot(Bucket.PAID_IN, change.id), credit.amount)
            books.report_entries.append(MovedForHolders(moved, 1 + len(self._columns), self._movements))
        return Run(free_position(last, 0).mark, count, old, credits)

    def _is_unguarded(self, books: Books) -> bool:
        change = self._change
        if change.others and require_asset(books, change.asset).flags & AssetFlag.ORDERED:
            return False  # A freeze of all holders follows into the outturns.
        return not is_counted(books, change.asset) and all(
            is_unguarded(books, asset, change.terms.by) for asset in change.others
        )

    def _movements(self, account: bytes, old: int, new: int, *amounts: int) -> Iterator[Movement]:
        change, position = self._change, free_position(account, old)
        if new != old:
            yield restatement(change, position, new)
        for (asset, ratio, term), amount in zip(self._columns[1:], amounts, strict=True):
            if amount and term:
                fraction = Fraction(old * ratio.numerator % ratio.denominator, ratio.denominator)
                yield delivery(change, position, new, Credit(asset, amount, fraction, term.outturn))
            elif amount:
                yield delivery(change, position, new, Credit(asset, amount))
