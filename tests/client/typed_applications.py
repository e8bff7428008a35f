"""Calls of an application for a type checker. Each ignored error is a planted mistake, which it must report."""

from dataclasses import dataclass
from decimal import Decimal
from typing import Any, assert_type

import p2pledger
from p2pledger import aio, sync
from p2pledger.application import (
    Account,
    Application,
    ApplicationEvent,
    CallResult,
    Context,
    QueryResult,
    Table,
    query,
    scheduled,
    transaction,
)
from p2pledger.validation import Sandbox


@dataclass(frozen=True)
class Lot:
    tonnes: Decimal


LOTS = Table[tuple[Account, str], Lot]("lot")


class Silo(Application):
    @transaction
    def lodge(self, ctx: Context, serial: str, *, tonnes: Decimal = Decimal(1)) -> Lot:
        LOTS.put(ctx, (ctx.sender, serial), Lot(tonnes))
        LOTS.put(ctx, serial, Lot(tonnes))  # type: ignore[arg-type]
        LOTS.put(ctx, (ctx.sender, serial), tonnes)  # type: ignore[arg-type]
        assert_type(LOTS.get(ctx, (ctx.sender, serial)), Lot | None)
        assert_type(self.count(ctx), int)
        ctx.wake_at(0, self.inspect.prepare(serial))
        ctx.wake_at(0, self.inspect.prepare(7))  # type: ignore[arg-type]
        ctx.emit(Lot(tonnes))
        return Lot(tonnes)

    @scheduled
    def inspect(self, ctx: Context, serial: str) -> None: ...

    @query(access="caller")
    def count(self, ctx: Context) -> int:
        return len([assert_type(each, tuple[tuple[Account, str], Lot]) for each in LOTS.scan(ctx, ctx.sender)])


class SecondSilo(Silo):
    @transaction
    def lodge(self, ctx: Context, serial: str, *, tonnes: Decimal = Decimal(2)) -> Lot:
        self.inspect(ctx, serial)
        assert_type(Silo.lodge(self, ctx, serial), Lot)
        return super().lodge(ctx, serial, tonnes=tonnes)


async def call_asynchronously(under_trio: p2pledger.Ledger, under_asyncio: aio.Ledger) -> None:
    for silo in under_trio.app(Silo, by="alice"), under_asyncio.app(Silo, by="alice"):
        assert_type(await silo.lodge("L1", tonnes=Decimal(5)), Lot)
        assert_type(await silo.count(), int)
        await silo.ldoge("L1")  # type: ignore[attr-defined]
        await silo.lodge("L1", tonnes=1.5)  # type: ignore[call-overload]
        await silo.lodge("L1", tons=Decimal(5))  # type: ignore[call-overload]
        await silo.lodge()  # type: ignore[call-overload]
        silo.inspect("L1")  # type: ignore[call-arg, arg-type]
        silo.lodge("L1")  # type: ignore[unused-coroutine]
    assert_type(await under_trio.call(Silo.lodge.prepare("L1"), by="alice"), CallResult[Lot])
    assert_type(await under_asyncio.call(Silo.lodge.prepare("L1"), by="alice"), CallResult[Lot])
    assert_type(await under_asyncio.query(Silo.count.prepare()), QueryResult[int])
    assert_type((await under_asyncio.query("count")).value, Any)


async def call_blocking(ledger: sync.Ledger, sandbox: Sandbox, event: ApplicationEvent) -> None:
    for silo in ledger.app(Silo, by="alice"), sandbox.app(Silo, by="alice"):
        assert_type(silo.lodge("L1"), Lot)
        silo.ldoge("L1")  # type: ignore[attr-defined]
        silo.lodge(1)  # type: ignore[call-overload]
        silo.count().tonnes  # type: ignore[attr-defined]  # noqa: B018
        await silo.count()  # type: ignore[misc]
    assert_type(ledger.call(Silo.lodge.prepare("L1"), by="alice").value, Lot)
    assert_type(sandbox.query(Silo.count.prepare()).value, int)
    assert_type(ledger.call("lodge", by="alice", serial="L1").value, Any)
    Silo.lodge.prepare("L1", tonnes="5")  # type: ignore[arg-type]
    assert_type(event.decode(Lot), Lot)
