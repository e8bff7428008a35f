"""Sends the rows of a file to a new ledger in their order, and attributes the trades to rows.

A transaction takes several rows, which keeps their order on a network. If the ledger refuses one of them, nothing of it
has happened: the rows before that one are sent again, and only a refusal of a transaction's first row is final.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from decimal import Decimal
from hashlib import sha256
from typing import Final

from p2pledger.lab.book_replay.files import Row
from p2pledger.lab.book_replay.ledgers import TRADERS, VENUE, OrderEvent, ReplayLedger, new_ledger
from p2pledger.primitives.chain.transactions import Define, Issue
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.decimals import EXACT
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.trading import (
    AuctionRule,
    BookPhase,
    CancelTradingOrder,
    EnterTradingOrder,
    SetBook,
    SetBookPhase,
    Side,
    TimeInForce,
    book_id,
)
from p2pledger.primitives.names import AssetKind, asset_id, genesis_account_id, object_id
from p2pledger.primitives.reasons import WHOLE_TRANSACTION, Reason
from p2pledger.primitives.responses.trading import BookDepth
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.amounts import amount_of
from p2pledger.primitives.text.prices import PRICE_DECIMALS
from p2pledger.primitives.text.rates import NO_RATE

MAX_ROWS_AT_ONCE: Final = 64
"""The most rows in one transaction. Their work fits the smallest block."""
_SECURITY, _MONEY = asset_id("CNE100000007@CSDC"), asset_id("CNY@ICBC")
_VENUE: Final = genesis_account_id(VENUE)
_ACCOUNTS: Final = {side: genesis_account_id(name) for side, name in TRADERS.items()}
_SYMBOL: Final = "REPLAY"
_BOOK: Final = book_id(_VENUE, _SYMBOL)


@dataclass(frozen=True, slots=True)
class Terms:
    """The terms of the book, as ``SetBook`` has them. Lots are in whole units."""

    tick: int
    lot: Decimal = Decimal(1)
    buy_lot: Decimal = Decimal(0)
    reference_price: int = 0
    price_limit: int = NO_RATE
    auction_rule: AuctionRule = AuctionRule.SHANGHAI


@dataclass(frozen=True, slots=True)
class ReplayedTrade:
    """A trade of the replay. ``row`` is its cause: the incoming order, or the end of a call."""

    row: int
    buy_order: str
    sell_order: str
    price: Decimal
    quantity: Decimal


@dataclass(frozen=True, slots=True)
class Objection:
    """A row that the ledger refused, or applied with another result than the file expects (reason ``other_rest``)."""

    row: int
    action: str
    order: str
    reason: str
    rule: str


@dataclass(frozen=True, slots=True)
class Replayed:
    """The result of a replay.

    ``books`` has the book after each requested row. ``findings`` is empty if the accounts balance.
    """

    trades: tuple[ReplayedTrade, ...]
    refused: tuple[Objection, ...]
    differences: tuple[Objection, ...]
    books: Mapping[int, BookDepth]
    findings: tuple[str, ...]


async def replay(
    rows: Sequence[Row],
    terms: Terms,
    *,
    stops: Collection[int] = (),
    levels: int = 10,
    validators: int = 0,
    progress: Callable[[int], None] = lambda done: None,
) -> Replayed:
    """Replay rows, and read the book after those in ``stops``. Raises InvalidInput if the ledger refuses the terms."""
    decimals = max(map(decimals_in, (terms.lot, terms.buy_lot, *(row.quantity or terms.lot for row in rows))))
    money_decimals = decimals_in(EXACT.multiply(terms.lot, amount_of(terms.tick, PRICE_DECIMALS)))
    async with new_ledger(validators, decimals) as ledger:
        await _open(ledger, terms, decimals, money_decimals)
        sender = _Sender(ledger, rows, decimals)
        books = await sender.send_all({*stops, rows[-1].number}, levels, progress)
        events = await ledger.events()
        trades = tuple(sender.trades_in(events))
        findings = await ledger.findings()
        bought = sum(int(each.quantity.scaleb(decimals, EXACT)) for each in trades)
        paid = sum(int(EXACT.multiply(each.quantity, each.price).scaleb(money_decimals, EXACT)) for each in trades)
        for side, asset, units in (Side.BUY, _SECURITY, bought), (Side.SELL, _MONEY, paid):
            if (held := await ledger.holding(TRADERS[side], asset)) != units:
                findings.append(f"the {TRADERS[side]} have received {held:,} units, but the trades give {units:,}")
    return Replayed(trades, tuple(sender.refused), tuple(sender.differences_in(events)), books, tuple(findings))


def decimals_in(number: Decimal) -> int:
    return max(0, -int(number.normalize(EXACT).as_tuple().exponent))


async def _open(ledger: ReplayLedger, terms: Terms, decimals: int, money_decimals: int) -> None:
    """List the book, and give the sellers all units and the buyers all money that an asset can have."""
    depository, bank = genesis_account_id("CSDC"), genesis_account_id("ICBC")
    lot, buy_lot = int(terms.lot.scaleb(decimals, EXACT)), int(terms.buy_lot.scaleb(decimals, EXACT))
    prices = terms.reference_price, terms.price_limit, terms.auction_rule
    operations = (
        Define(_SECURITY, int(AssetKind.SECURITY), decimals, depository, "Replayed security"),
        Define(_MONEY, int(AssetKind.MONEY), money_decimals, bank, "Replayed money"),
        Issue(_SECURITY, _ACCOUNTS[Side.SELL], U64_MAX),
        Issue(_MONEY, _ACCOUNTS[Side.BUY], U64_MAX),
        SetVenue(depository, _SECURITY, _VENUE, True),
    )
    (await ledger.send(operations[:2], ("CSDC", "ICBC"))).check()
    (await ledger.send(operations[2:], ("CSDC", "ICBC"))).check()
    listed = await ledger.send(
        [SetBook(_VENUE, _SYMBOL, _SECURITY, _MONEY, terms.tick, lot, buy_lot, 1, *prices)], [VENUE]
    )
    if not listed.ok:
        raise InvalidInput("the ledger refuses the terms of the book", why=listed.rule, code=Reason(listed.code).title)


def _salt(row: Row) -> bytes:
    return sha256(row.order.encode()).digest()[:16]


def _identifier(row: Row) -> bytes:
    return object_id(EnterTradingOrder.code, _ACCOUNTS[row.side], _salt(row))


class _Sender:
    def __init__(self, ledger: ReplayLedger, rows: Sequence[Row], decimals: int) -> None:
        self._ledger, self._rows, self._decimals = ledger, rows, decimals
        self._entered = {_identifier(row): row for row in rows if row.action == "new"}
        self._cancelled: dict[bytes, Row] = {}
        self._auctions: list[tuple[int, int]] = []
        """The (block height, row number in the order file) at which each call auction ended."""
        self.refused: list[Objection] = []

    async def send_all(self, stops: set[int], levels: int, progress: Callable[[int], None]) -> dict[int, BookDepth]:
        books, done, size = {}, 0, MAX_ROWS_AT_ONCE
        while done < len(self._rows):
            rows = self._next_rows(done, size, stops)
            signers = sorted({TRADERS[row.side] if row.order else VENUE for row in rows})
            outcome = await self._ledger.send([self._operation(row) for row in rows], signers)
            if outcome.operation == WHOLE_TRANSACTION:
                outcome.check()
            if outcome.ok:
                self._auctions += [(outcome.height, row.number) for row in rows if row.action == "uncross"]
                self._cancelled.update((_identifier(row), row) for row in rows if row.action == "cancel")
                done, size = done + len(rows), min(2 * size, MAX_ROWS_AT_ONCE)
            elif outcome.operation:
                size = outcome.operation
                continue
            else:
                row, done, size = rows[0], done + 1, max(1, size // 2)
                self.refused.append(
                    Objection(row.number, row.action, row.order, Reason(outcome.code).title, outcome.rule)
                )
            if (last := self._rows[done - 1].number) in stops:
                books[last] = await self._ledger.depth(_BOOK, levels)
            progress(done)
        return books

    def _next_rows(self, done: int, size: int, stops: set[int]) -> Sequence[Row]:
        """Return the rows to send in the next transaction.

        A fill-or-kill order always starts a new transaction, since earlier rows could use up the block's matches.
        """
        rows = self._rows[done : done + size]
        for count in range(1, len(rows)):
            before = rows[count - 1]
            if before.number in stops or before.action == "uncross" or rows[count].time_in_force is TimeInForce.FOK:
                return rows[:count]
        return rows

    def _operation(self, row: Row) -> Operation:
        if not row.order:
            return SetBookPhase(_VENUE, _BOOK, BookPhase.CALL if row.action == "call" else BookPhase.CONTINUOUS)
        if row.action == "cancel":
            return CancelTradingOrder(_ACCOUNTS[row.side], _identifier(row))
        units = int((row.quantity or Decimal(0)).scaleb(self._decimals, EXACT))
        return EnterTradingOrder(_ACCOUNTS[row.side], _salt(row), _BOOK, row.side, units, row.price, row.time_in_force)

    def trades_in(self, events: Sequence[OrderEvent]) -> Iterator[ReplayedTrade]:
        fills = [each for each in events if each.liquidity]
        for older, newer in zip(fills[::2], fills[1::2], strict=True):
            one, other = self._entered[older.order], self._entered[newer.order]
            bid, ask = (one, other) if one.side is Side.BUY else (other, one)
            is_auction = newer.liquidity == "auction"  # It runs in the blocks after the one that ends the call.
            row = self._auctions[bisect_left(self._auctions, (newer.height, 0)) - 1][1] if is_auction else other.number
            yield ReplayedTrade(row, bid.order, ask.order, newer.price, newer.quantity)

    def differences_in(self, events: Sequence[OrderEvent]) -> Iterator[Objection]:
        for each in events:
            if not each.liquidity and (row := self._cancelled[each.order]).quantity not in (None, each.quantity):
                rule = f"the whole rest of {each.quantity:f} was cancelled, not {row.quantity:f}"
                yield Objection(row.number, row.action, row.order, "other_rest", rule)
