from __future__ import annotations

from dataclasses import replace
from datetime import date
from decimal import Decimal

from p2pledger.application import Account, Application, Context, Reject, Table, query, scheduled, transaction

from .models import Lodged, Lot, Serial, Stage  # noqa: TID252

LOTS = Table[Serial, Lot]("lot")
BY_WEIGHT = Table[tuple[Decimal, date, Serial], Stage]("by_weight")
MANDATES = Table[tuple[Account, Account, Account, str], int]("mandate")


class Silo(Application):
    @transaction
    def lodge(self, ctx: Context, lot: Lot) -> Lot:
        """Store a lot."""
        if LOTS.has(ctx, lot.serial):
            raise Reject("lodged")
        LOTS.put(ctx, lot.serial, lot)
        BY_WEIGHT.put(ctx, (lot.tonnes, lot.harvested, lot.serial), lot.stage)
        ctx.emit(Lodged(lot.serial, lot.tonnes, ctx.sender))
        return lot

    @transaction
    def ship_in(self, ctx: Context, serial: Serial, delay_ms: int = 1_000) -> None:
        ctx.wake_at(ctx.time_ms + delay_ms, self.move.prepare(serial, stage=Stage.SHIPPED))

    @scheduled
    def move(self, ctx: Context, serial: Serial, stage: Stage) -> None:
        if lot := self.lot(ctx, serial):
            LOTS.put(ctx, serial, replace(lot, stage=stage))

    @transaction
    def authorise(self, ctx: Context, agent: Account, buyer: Account, purpose: str, tokens: int) -> int:
        key = ctx.sender, agent, buyer, purpose
        MANDATES.put(ctx, key, total := MANDATES.get(ctx, key, 0) + tokens)
        return total

    @query
    def lot(self, ctx: Context, serial: Serial) -> Lot | None:
        return LOTS.get(ctx, serial)

    @query
    def lightest(self, ctx: Context, above: Decimal | None = None) -> list[tuple[Decimal, Stage]]:
        after = None if above is None else (above, date.max, Serial(""))
        return [(tonnes, stage) for (tonnes, _, _), stage in BY_WEIGHT.scan(ctx, after=after, limit=10)]

    @query
    def mandates(self, ctx: Context, owner: Account, agent: Account, buyer: Account) -> dict[str, int]:
        return {key[3]: tokens for key, tokens in MANDATES.scan(ctx, owner, agent, buyer)}
