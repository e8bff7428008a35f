"""The application of the recorded chains and networks. It uses each part of the context, and only public names.

The recordings hold their own copies of this file, so a change here affects only later ones.
"""

from p2pledger.application import Account, Application, Context, Reject, invariant, query, scheduled, transaction

CASH = "CNY@ICBC"


class DepositBox(Application):
    def setup(self, ctx: Context) -> None:
        ctx.store["total"] = 0

    @transaction
    def deposit(self, ctx: Context, units: int, term_ms: int = 0) -> int:
        ctx.accept(CASH, units)
        held = ctx.store["held", ctx.sender] = ctx.store.get(("held", ctx.sender), 0) + units
        ctx.store["total"] += units
        ctx.emit("deposited", owner=ctx.sender, units=units, paid=ctx.paid(CASH))
        if term_ms:
            ctx.wake_at(ctx.time_ms + term_ms, "repay", owner=ctx.sender)
        return held

    @transaction
    def withdraw(self, ctx: Context, target: Account) -> int:
        self.pay_out(ctx, ctx.sender, target)
        return ctx.balance(CASH)

    @scheduled
    def repay(self, ctx: Context, owner: Account) -> None:
        self.pay_out(ctx, owner, owner)

    def pay_out(self, ctx: Context, owner: Account, target: Account) -> None:
        if ("held", owner) not in ctx.store:
            raise Reject("empty", "nothing is deposited")
        units = ctx.store["held", owner]
        del ctx.store["held", owner]
        ctx.store["total"] -= units
        ctx.pay(target, CASH, units)
        ctx.emit("repaid", owner=owner, units=units)

    @transaction
    def label(self, ctx: Context, rank: int, tags: list[str], seal: bytes | None, sizes: dict[str, int]) -> list:
        ctx.store["label", rank, seal or b""] = {"tags": tags, "sizes": sizes, "is_sealed": seal is not None}
        return [[key, value] for key, value in ctx.store.scan("label", after=("label", -5), limit=3)]

    @transaction
    def count(self, ctx: Context, rows: int, size_bytes: int = 0) -> int:
        """Fails beyond the limits on steps and values, and for 0 rows."""
        ctx.store["filler"] = bytes(size_bytes)
        return sum(number not in ctx.store for number in range(rows)) // rows

    @query
    def held(self, ctx: Context, owner: Account) -> int:
        return ctx.store.get(("held", owner), 0)

    @invariant
    def adds_up(self, ctx: Context) -> bool:
        return ctx.store["total"] == sum(units for _, units in ctx.store.scan("held"))


class Unmigratable(DepositBox):
    def migrate(self, ctx: Context) -> None:
        ctx.store["total"] = -1
        raise Reject("not_ready")


class Upgraded(DepositBox):
    def migrate(self, ctx: Context) -> None:
        ctx.store["upgraded"] = ctx.height

    @query
    def upgraded(self, ctx: Context) -> int:
        return ctx.store["upgraded"]
