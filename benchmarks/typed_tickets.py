"""The workload of ``examples/tickets.py`` with records, tables and an enumeration. It writes the same keys."""

from dataclasses import dataclass
from enum import StrEnum
from random import Random

from p2pledger.application import Account, Application, Call, Context, Reject, Table, scheduled, transaction

CASH = "EUR@BANK"
PRICE = 25
HOLD_MS = 10 * 60 * 1000


class Fare(StrEnum):
    FULL = "full"
    CHILD = "child"


@dataclass(frozen=True)
class Seat:
    holder: Account
    ticket: int = 0
    until_ms: int = 0


@dataclass(frozen=True)
class Sold:
    seat: str
    buyer: Account


SEATS = Table[str, Seat]("seat")
OWNED = Table[tuple[Account, str], int]("owned")


class Tickets(Application):
    @transaction
    def hold(self, ctx: Context, seat: str) -> int:
        if SEATS.has(ctx, seat):
            raise Reject("taken")
        until_ms = ctx.time_ms + HOLD_MS
        SEATS.put(ctx, seat, Seat(ctx.sender, until_ms=until_ms))
        ctx.wake_at(until_ms, "release", seat=seat)
        return until_ms

    @scheduled
    def release(self, ctx: Context, seat: str) -> None:
        row = SEATS.get(ctx, seat)
        if row and not row.ticket and row.until_ms <= ctx.time_ms:
            SEATS.delete(ctx, seat)
            ctx.emit("released", seat=seat)

    @transaction
    def buy(self, ctx: Context, seat: str, fare: Fare = Fare.FULL) -> int:
        row = SEATS.get(ctx, seat)
        if row and (row.ticket or row.holder != ctx.sender):
            raise Reject("taken")
        ctx.accept(CASH, PRICE)
        number: int = ctx.store.get("issued", 0) + 1
        ctx.store["issued"] = number
        SEATS.put(ctx, seat, Seat(ctx.sender, number))
        OWNED.put(ctx, (ctx.sender, seat), number)
        ctx.emit(Sold(seat, ctx.sender))
        return number

    @transaction
    def refund(self, ctx: Context, seat: str) -> None:
        if not OWNED.has(ctx, (ctx.sender, seat)):
            raise Reject("not_yours")
        SEATS.delete(ctx, seat)
        OWNED.delete(ctx, (ctx.sender, seat))
        ctx.pay(ctx.sender, CASH, PRICE)

    @staticmethod
    def workload(random: Random, number: int) -> Call:
        if random.random() < 0.8:
            return Call("buy", seat=f"S{number}", fare=Fare.FULL, pay={CASH: PRICE})
        method, seat = random.choice(["hold", "buy", "refund"]), f"A{random.randrange(4)}"
        return Call(method, seat=seat, pay={CASH: PRICE} if method == "buy" else None)
