"""Record dates end in the order of their dates, and no transaction changes the holders of one that waits."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus
from p2pledger.market.conditions.orders import OrderRow
from p2pledger.market.conditions.parties import accounts_of
from p2pledger.market.features.orders.deferral import DeferredOrder
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.names import AssetKind, asset_text
from tests.market.walk.books.records import Block
from tests.market.walk.books.reorganisations import Reorganisations


def _is_seized(books: Books, row: ActionRow) -> bool:
    """Return whether an order from before a record date has yet to take units of its security."""
    for key, deferred in books.rows(DeferredOrder):
        order = books.row(OrderRow, key[1:33])
        held = {asset for _, asset in order.over} if order and order.takes else set()
        if held and not deferred.asset:
            accounts = [order.account] if order.account else accounts_of(books, order.party)
            held |= {row.terms.asset for each in accounts if books.holding(row.terms.asset, each).total}
        if row.terms.asset in held and order.entered_ms < row.record_ms:
            return books.asset(row.terms.asset).kind is not AssetKind.MONEY
    return False


class EventOrder:
    def __init__(self, counts: Counter[str], reorganisations: Reorganisations) -> None:
        self._counts, self._reorganisations = counts, reorganisations
        self._unfinished: dict[bytes, ActionRow] = {}

    def _follows_reorganisation(self, books: Books, row: ActionRow) -> bool:
        is_money = books.asset(row.terms.asset).kind is AssetKind.MONEY
        for event in () if is_money else self._reorganisations.events.values():
            terms = event.terms
            is_first = terms.is_elective and row.terms.kind is ActionKind.REDEMPTION
            names_asset = row.terms.asset in (terms.asset, *(each.asset for each in terms.outturns))
            if names_asset and not event.is_withdrawn and event.record_ms < row.record_ms + is_first:
                return True
        return False

    def _payments_before(self, row: ActionRow) -> Iterator[bytes]:
        for identifier, other in self._unfinished.items():
            paid = {ActionKind.RIGHTS: other.terms.money, ActionKind.REDEMPTION: other.terms.asset}
            if paid.get(other.terms.kind) == row.terms.asset and other.pay_ms < row.record_ms:
                yield identifier

    def may_wait(self, books: Books, row: ActionRow) -> bool:
        """Return whether an earlier event may still change the holders of a record date's security."""
        return self._follows_reorganisation(books, row) or any(self._payments_before(row)) or _is_seized(books, row)

    def ended(self, books: Books, row: ActionRow) -> Iterator[str]:
        """Check a record date that ends now."""
        what = f"a record date of {asset_text(row.terms.asset)}"
        if self._follows_reorganisation(books, row):
            yield f"{what} has overtaken a reorganisation"
        if _is_seized(books, row) and row.terms.kind is not ActionKind.REORGANISATION:
            yield f"{what} has overtaken a deferred seizure"
        for identifier in self._payments_before(row):
            other = books.row(ActionRow, ActionRow.key(identifier))
            if other.status is ActionStatus.RECORDED and not other.missing and other.pay_ms < row.record_ms:
                yield f"{what} has overtaken a funded payment in it"

    def block(self, block: Block) -> Iterator[str]:
        for key, _, row in block.changed(ActionRow):
            if row is None or row.status >= ActionStatus.PAID:
                self._unfinished.pop(key[1:33], None)
            else:
                self._unfinished[key[1:33]] = row
        for row in self._unfinished.values() if block.rules_version >= 6 else ():
            if row.status is ActionStatus.ANNOUNCED and row.record_ms <= block.time_ms:
                self._counts["record dates that waited in a block"] += 1
                if block.changes_holders(row.terms.asset):
                    yield f"a transaction moved {asset_text(row.terms.asset)} while its record date waited"
