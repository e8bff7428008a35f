"""An application whose calls pay, emit and return typed values, for the explorer's tests."""

from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from enum import StrEnum

from p2pledger.application import Account, Application, Context, Reject, query, scheduled, transaction

CASH = "EUR@BANK"


class Grade(StrEnum):
    FINE = "fine"
    COARSE = "coarse"


@dataclass(frozen=True)
class Sack:
    grade: Grade
    kilograms: Decimal
    milled: date


SACK = Sack(Grade.FINE, Decimal("2.5"), date(2031, 3, 9))


class Shop(Application):
    @transaction
    def order(self, ctx: Context, sack: Sack, note: str = "") -> int:
        """Order a sack, and pay for it."""
        ctx.accept(CASH, ctx.paid(CASH))
        number = ctx.store["orders"] = ctx.store.get("orders", 0) + 1
        ctx.store["order", ctx.sender, number] = {"sack": sack, "note": note, "grains": 10**20 + number}
        ctx.emit("ordered", number=number, note=note)
        return number

    @transaction
    def refund(self, ctx: Context, to: Account, units: int, times: int = 1) -> None:
        if not units:
            raise Reject("nothing", "<b>no units</b>")
        for time in range(times):
            ctx.pay(to, CASH, units)
            ctx.emit("refunded", time=time)

    @transaction
    def promise(self, ctx: Context) -> None:
        ctx.wake_at(ctx.time_ms + 60_000, "keep_promise", to=ctx.sender)

    @scheduled
    def keep_promise(self, ctx: Context, to: Account) -> None:
        ctx.pay(to, CASH, 3)
        ctx.emit("kept")

    @query
    def find(self, ctx: Context, owner: Account, grains: int, since: date | None = None) -> list:
        """The orders of an owner with so many grains."""
        return [[owner, row["note"]] for _, row in ctx.store.scan("order", owner) if row["grains"] == grains]
