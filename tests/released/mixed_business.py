"""A load of plain trades, matched sides, a venue's reports and calls of an application, with a record of each."""

import sys
from collections import Counter, deque
from collections.abc import Iterator
from dataclasses import replace
from datetime import date

import msgpack

from p2pledger.lab.load.orders import Order
from p2pledger.lab.load.trades import Trade
from p2pledger.primitives.chain.transactions import Transaction
from p2pledger.primitives.market.applications import APPLICATION_ACCOUNT, CallApplication, CallPayment
from p2pledger.primitives.market.instructions import Instruct, Leg, Origin, own_reference_salt
from p2pledger.primitives.names import asset_id
from tests.released.mixed_network import Market

CASH = "CNY@ICBC"
DEPOSITORY = CALENDAR = "CSDC"
VENUE = "VENUE-A"
BOX = APPLICATION_ACCOUNT.hex()
CALL_EVERY = 25

DEPOSIT_BOX = f"""
class App(Application):
    @transaction
    def deposit(self, ctx: Context, number: int) -> int:
        units = ctx.paid("{CASH}")
        ctx.accept("{CASH}", units)
        ctx.store["held", ctx.sender] = ctx.store.get(("held", ctx.sender), 0) + units
        ctx.store["calls"] = ctx.store.get("calls", 0) + 1
        ctx.store["numbers"] = ctx.store.get("numbers", 0) + number
        return ctx.store["calls"]

    @transaction
    def withdraw_at(self, ctx: Context, time_ms: int, units: int) -> None:
        ctx.wake_at(time_ms, "pay_out", owner=ctx.sender, units=units)

    @scheduled
    def pay_out(self, ctx: Context, owner: Account, units: int) -> None:
        ctx.store["held", owner] -= units
        ctx.pay(owner, "{CASH}", units)

    @query
    def totals(self, ctx: Context, owners: list[str]) -> dict:
        held = {{owner: ctx.store.get(("held", Account.of_member(owner)), 0) for owner in owners}}
        return {{"calls": ctx.store["calls"], "numbers": ctx.store["numbers"], "held": held}}
"""


class MixedMarket(Market):
    """A fifth of the depository's trades are instructed, half of them by both firms and half by the venue.

    Half of each kind are due tomorrow. A buyer sends its side ``lag`` trades after the seller, so that some sides are
    unmatched at every restart and at the activation.
    """

    def __init__(self, network, brokers: tuple[str, ...], today: date, lag: int) -> None:
        super().__init__(network, sys.maxsize, brokers)
        self._today, self._lag = (today - date(1970, 1, 1)).days, lag
        self._unmatched: deque[Trade] = deque()
        self.instructed: dict[str, Trade] = {}
        """The trades that must settle by instruction, by common reference."""
        self.deposits: list[int] = []
        """The number of each successful deposit."""
        self.held: Counter[str] = Counter()

    def sign_next(self, valid_until: int) -> Iterator[Order]:
        trade = next(self.trades)
        if trade.number % 5 or trade.is_cross or not trade.source.endswith(DEPOSITORY):
            yield self.desk.sign(trade, valid_until)
        elif trade.number % 10:
            yield self._sign_instruction("report", trade, VENUE, "", valid_until)
        else:
            self._unmatched.append(trade)
            yield self._sign_instruction("first side", trade, trade.seller, trade.buyer, valid_until)
        yield from self._sign_second_sides(trade.number - self._lag, valid_until)
        if trade.number % CALL_EVERY == 0:
            payment = CallPayment(asset_id(CASH), trade.quantity)
            arguments = msgpack.packb({"number": trade.number})
            call = CallApplication(self._account(trade.buyer), "deposit", arguments, (payment,))
            yield self._sign("call", trade, trade.buyer, call, valid_until)

    async def send_remaining_sides(self) -> None:
        orders = list(self._sign_second_sides(sys.maxsize, self.orders[-1].valid_until))
        self.orders += orders
        async with self.cluster.connect() as client:
            outcomes = await client.submit_and_wait([order.data for order in orders])
        for order, outcome in zip(orders, outcomes, strict=True):
            self.told[order.id] = {(outcome.height, outcome.code)}
            self.book(order, outcome.code)

    def book(self, order: Order, code: int) -> None:
        if code or order.kind == "first side":
            return
        if order.kind == "call":
            self.book_deposit(order.trade.number, order.trade.buyer, order.trade.quantity)
        elif order.kind:
            self.book_instructed(f"T-{order.trade.number}", order.trade)
        else:
            self.books.settle(order.trade)

    def book_instructed(self, reference: str, trade: Trade) -> None:
        """Enter a trade that is agreed and funded, so that it must settle once."""
        self.instructed[reference] = trade
        self.books.settle(trade)

    def book_deposit(self, number: int, owner: str, units: int) -> None:
        self.deposits.append(number)
        self.held[owner] += units
        self.books.transfer(CASH, owner, BOX, units)

    def book_withdrawal(self, owner: str, units: int) -> None:
        self.held[owner] -= units
        self.books.transfer(CASH, BOX, owner, units)

    def _sign_second_sides(self, last_number: int, valid_until: int) -> Iterator[Order]:
        while self._unmatched and self._unmatched[0].number <= last_number:
            trade = self._unmatched.popleft()
            yield self._sign_instruction("second side", trade, trade.buyer, trade.seller, valid_until)

    def _sign_instruction(self, kind: str, trade: Trade, by: str, counterparty: str, valid_until: int) -> Order:
        seller, buyer, reference = self._account(trade.seller), self._account(trade.buyer), f"T-{trade.number}"
        legs = (
            Leg(seller, buyer, asset_id(trade.source), trade.quantity),
            Leg(buyer, seller, asset_id(CASH), trade.price),
        )
        dates = self._today, self._today + (trade.number % 20 >= 10)
        salt = own_reference_salt(reference)
        instruction = Instruct(self._account(by), salt, Origin.VENUE, b"", reference, *dates, CALENDAR, 0, 2, legs)
        if counterparty:
            side = {"counterparty": self._account(counterparty), "own_reference": reference, "otc": True}
            instruction = replace(instruction, origin=Origin.PARTY, **side)
        return self._sign(kind, trade, by, instruction, valid_until)

    def _sign(self, kind: str, trade: Trade, by: str, operation, valid_until: int) -> Order:
        salt, network_id = trade.number.to_bytes(16), self.cluster.genesis.network_id
        transaction = Transaction(network_id, valid_until, salt, self._account(by), (operation,), 0)
        identifier, data = transaction.sign_with_id([self.cluster.consortium.keypair(by)])
        return Order(trade, identifier, valid_until, data, kind=kind)

    def _account(self, member: str) -> bytes:
        return self.cluster.consortium.account(member)
