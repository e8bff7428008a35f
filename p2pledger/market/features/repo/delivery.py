"""Delivery: the net movements required when repos change, made atomically.

A running repo records the location of its collateral: pledged in the seller's account, or with the buyer. Every event
consists of the repos before, the repos after, and payments. Only the difference moves, so rolls, pair-offs and
novations deliver nothing twice, without special rules.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.contracts.lateness import is_at_fault
from p2pledger.market.features.repo.rows import (
    DebtRow,
    Delay,
    RepoRow,
    outturn_assets,
)
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.move import move
from p2pledger.market.rule import (
    BlockContext,
    Refused,
    require_asset,
)
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.reasons import Reason


@dataclass(slots=True)
class Delivery:
    """Collects net changes to holdings and pledges, and then moves them. ``operation`` is 0 in a scheduled task."""

    operation: int = 0
    owned: Counter[tuple[bytes, bytes]] = field(default_factory=Counter)
    pledged: Counter[tuple[bytes, bytes, bytes]] = field(default_factory=Counter)
    steps: list[tuple[BusinessCause, RepoRow | DebtRow]] = field(default_factory=list)
    """The repo events that the delivery settles, for account statements. Margin movements have no entry."""

    def transfer(self, asset: bytes, deliverer: bytes, receiver: bytes, amount: int) -> None:
        """Add a transfer from ``deliverer`` to ``receiver``. A negative amount goes the other way."""
        self.owned[asset, deliverer] -= amount
        self.owned[asset, receiver] += amount

    def pledge(self, asset: bytes, account: bytes, reference: bytes, amount: int) -> None:
        """Add a pledge under a reference. A negative amount is a release."""
        self.pledged[asset, account, reference] += amount

    def change(self, cause: BusinessCause, before: RepoRow, *after: RepoRow) -> None:
        """Add the collateral movements that result from replacing the repo ``before`` by the repos ``after``."""
        self.steps.append((cause, before))
        for row, sign in ((before, -1), *((row, 1) for row in after)):
            for asset, units in row.collateral.items() if row.is_running else ():
                if row.passes_title:
                    self.transfer(asset, row.seller, row.buyer, sign * units)
                else:
                    self.pledge(asset, row.seller, row.pledged_under, sign * units)

    def make(self, books: Books, block: BlockContext) -> None:
        """Make all movements, or refuse. For use in transactions."""
        for movement in self.movements(books):
            move(books, block, movement)

    def attempt(self, books: Books, block: BlockContext) -> Delay | None:
        """Make all movements, for a scheduled task. If one fails, move nothing and return the cause and the sides that
        are short.
        """
        mark, why, short, is_forbidden = books.savepoint(), "", set(), False
        for movement in self.movements(books):
            try:
                move(books, block, movement)
            except Refused as refusal:
                why = why or f"{asset_text(movement.asset)}: {refusal.rule or refusal.reason.title}"
                if account := _at_fault(books, block, movement, refusal):
                    short.add(account)
                else:
                    is_forbidden = True
        if not why:
            return None
        books.roll_back_to(mark)
        if is_forbidden and block.has(Gate.CONTRACT_CLOCKS_FOLLOW_FAULT):  # It would fail whatever the sides did.
            short.clear()
        return Delay(why, tuple(sorted(short)))

    def _outturns(self, books: Books) -> set[bytes]:
        """Return the assets that neither side has chosen: outturns of collateral, and rights that it has earned."""
        found: set[bytes] = set()
        for _, row in self.steps:
            if isinstance(row, RepoRow):
                found |= outturn_assets(books, row.agreement, [row])
            elif require_asset(books, row.money).kind is not AssetKind.MONEY:
                found.add(row.money)
        return found

    def movements(self, books: Books) -> Iterator[Movement]:
        """Yield the net movements: releases first and new pledges last, so that the same units can serve both."""
        pledged, code, purpose = sorted(self.pledged.items()), self.operation, Purpose(self)
        for (asset, account, reference), amount in pledged:
            if amount < 0:
                spot = Spot(Bucket.PLEDGED, reference)
                yield Movement(asset, account, spot, account, FREE_SPOT, -amount, Cause.RETURN, code, purpose)
        left, outturns = dict(sorted(self.owned.items())), self._outturns(books)
        for asset, deliverer in left:
            for taken, receiver in left:
                if taken == asset and (amount := min(-left[asset, deliverer], left[asset, receiver])) > 0:
                    left[asset, deliverer] += amount
                    left[asset, receiver] -= amount
                    terms = asset, deliverer, FREE_SPOT, receiver, FREE_SPOT, amount, Cause.OWNER, code, purpose
                    yield Movement(*terms, is_owed=not code, is_outturn=asset in outturns, is_backed=True)
        for (asset, account, reference), amount in pledged:
            if amount > 0:
                spot = Spot(Bucket.PLEDGED, reference)
                yield Movement(asset, account, FREE_SPOT, account, spot, amount, Cause.OWNER, code, purpose)


def _at_fault(books: Books, block: BlockContext, movement: Movement, refusal: Refused) -> bytes | None:
    if refusal.reason is Reason.INELIGIBLE:
        return movement.target
    return movement.source if is_at_fault(books, block, movement, refusal) else None
