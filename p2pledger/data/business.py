"""The rows of the tables ``postings`` and ``trades``: the ledger in the terms of a back office."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cache, lru_cache, partial
from itertools import groupby, zip_longest
from operator import itemgetter
from typing import Any, Final

from p2pledger.data.columns import Row, decimal_text
from p2pledger.data.source import Owners, Source, pages
from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions.parties import holder_of
from p2pledger.ledger.market.features.settlement.causes import reference_of_side
from p2pledger.ledger.market.features.settlement.rows import InstructionRow, LegRow, legs_of
from p2pledger.ledger.market.reading.days import calendar_of
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.text.dates import day_of_text
from p2pledger.reports.instructions import Found, Instructions
from p2pledger.reports.names import amount_of
from p2pledger.reports.period import reading_at
from p2pledger.reports.successors import is_settled_in_full
from p2pledger.reports.trades import Deal, Pairing, first_settled, price_of, total_by_asset

BUCKETS: Final = {int(bucket): bucket.name.lower() for bucket in Bucket}
LAST_DAY: Final = day_of_text("9999-12-31")


def postings(source: Source) -> Iterator[Row]:
    """Yield each movement once for each of its accounts, in the order of height, account and execution."""
    selection, scope = source.selection, source.scope
    if source.index.explained_height is not None:
        hint = "Start the node once, and wait for its index"
        raise InvalidInput("this index has no business causes yet", hint=hint, code="index_behind")
    found = source.index.entries_between(selection.first, selection.last, source.accounts or None, explained=True)
    for height, accounts in groupby(found, itemgetter(0)):
        ids = source.index.receipts(height)[0]
        entries: Iterator[tuple[bytes, Any]] = ((account, each) for _, account, own in accounts for each in own)
        shown = (each for each in entries if each[1][1] == 0 and source.shows(height, each[1][2], each[0]))
        for page in pages(shown):
            owners = Owners(source, (side for account, entry in page for side in (account, entry[-1])))
            for account, (
                number,
                _,
                asset,
                amount,
                giver,
                left,
                _,
                taker,
                came,
                *_,
                cause,
                own,
                detail,
                key,
                other,
            ) in page:
                if scope and not scope.may_read(account):  # The reader may see only this asset of the account.
                    own, detail, key, other = "", "", b"", b""
                name, decimals = source.asset(asset)
                change = amount * ((account == taker) - (account == giver))
                yield (
                    height, *((number - 1, ids[32 * number - 32 : 32 * number].hex()) if number else (None, None)),
                    account.hex(), owners.name(account, height, asset), name,
                    decimal_text(amount, decimals), decimal_text(change, decimals),
                    BUCKETS[left] if giver else None, BUCKETS[came] if taker else None,
                    cause or None, own or None, detail or None, key.hex() or None,
                    other.hex() or None, owners.name(other, height) if other else None,
                )  # fmt: skip


def trades(source: Source) -> Iterator[Row]:
    """Yield the trades of the consolidated feed. Each block is read in its own state, so that a row never changes."""
    past, selection = source.past, source.selection
    scope = source.scope or past.reader(past.node_key)
    instructions = Instructions(past, reading_at(past, selection.last, scope))

    def is_shown(found: Found) -> bool:
        legs = legs_of(found.books, found.key) if selection.party else []
        sides = [side for leg in legs for side in (leg.giver, leg.taker)]
        is_selected = not selection.party or source.selects(
            found.height, [selection.asset, *(leg.asset for leg in legs)], sides
        )
        return is_selected and instructions.may_read(found)

    for height, changes in instructions.blocks(max(0, selection.first - 1)):
        if not changes and not source.index.receipts(height)[0]:
            continue
        block = _Block(source, height)
        pairing = Pairing(block.books, scope)
        for page in pages(first_settled(instructions, changes, is_shown)):
            deals = [(found, list(pairing.of_instruction(found.books, found.key))) for found, _ in page]
            owners = Owners(
                source, [*_sides([each for _, own in deals for each in own]), *(found.row.by for found, _ in page)]
            )
            for found, own in deals:
                yield from block.rows(owners, found.key, own, found)
        for transactions in pages(pairing.of_transactions(past, height)):
            owners = Owners(source, _sides([each for _, own in transactions for each in own]))
            for identifier, own in transactions:
                yield from block.rows(owners, identifier, own, None)


def _sides(deals: Sequence[Deal]) -> Iterator[bytes]:
    return (side for deal in deals for leg in deal.deliveries for side in (leg.giver, leg.taker))


class _Block:
    def __init__(self, source: Source, height: int) -> None:
        self._source, self._height, state = source, height, source.index.at(height)
        self.books = Books(state)
        self._party = lru_cache(4_096)(partial(holder_of, self.books))
        self._today = cache(lambda register: calendar_of(state, register).day_of(source.time_at(height) or 0))

    def rows(self, owners: Owners, identifier: bytes, deals: Sequence[Deal], found: Found | None) -> Iterator[Row]:
        """Yield the rows of an instruction or a transaction. The first row of a basket has its whole payment."""
        source, height, number = self._source, self._height, 0
        status = (
            "settled" if found is None or is_settled_in_full(self.books, found.key, found.books) else "partly_settled"
        )
        venue = owners.name(found.row.by, height) if found and found.row.origin is Origin.VENUE else None
        for deal in deals:
            payments = total_by_asset(deal.payments)
            has_price = len(deal.deliveries) == len(payments) == 1
            for delivery, payment in zip_longest(deal.deliveries, payments):
                number += 1
                first, legs = delivery or deal.deliveries[0], [leg for leg in (delivery, payment) if leg]
                sides = first.giver, first.taker
                if not source.selects(height, (leg.asset for leg in legs), sides):
                    continue
                if (
                    not found
                    and source.scope
                    and not any(source.scope.may_read_any((leg.giver, leg.taker), leg.asset) for leg in legs)
                ):
                    continue
                days = (found.row.trade_day, found.row.settle_day) if found else (self._today(first.asset[12:]),) * 2
                yield (
                    height, identifier.hex(), number, deal.way, venue,
                    *(each for side in sides for each in (side.hex(), owners.name(side, height, first.asset))),
                    *self._amount(delivery), self._price(delivery, payment) if has_price else None,
                    *self._amount(payment), *(self._reference(found, side) for side in sides),
                    *(day if day <= LAST_DAY else None for day in days), status,
                )  # fmt: skip

    def _amount(self, leg: LegRow | None) -> Row:
        if leg is None:
            return None, None
        asset, decimals = self._source.asset(leg.asset)
        return asset, decimal_text(leg.amount, decimals) if leg.amount < 10 ** (20 + decimals) else None

    def _price(self, delivery: LegRow, payment: LegRow) -> str | None:
        price = price_of(*(amount_of(leg.amount, self._source.asset(leg.asset)[1]) for leg in (payment, delivery)))
        return f"{price:f}" if price < 10**20 else None

    def _reference(self, found: Found | None, account: bytes) -> str | None:
        """The reference of a matched instruction is its own side's business."""
        if found is None:
            return None
        pair, scope = found.books.row(InstructionRow, found.row.pair) if found.row.pair else None, self._source.scope
        if pair and scope and not scope.may_read(account):
            return None
        return reference_of_side(found.row, pair, account, self._party) or None
