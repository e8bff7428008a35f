"""A box office that runs inside the validators. docs/start/applications.md explains it.

p2pledger cluster up --application examples/tickets.py:Tickets --holding EUR@BANK=1000
"""

from random import Random

from p2pledger.application import Account, Application, Call, Context, Reject, invariant, query, scheduled, transaction

CASH = "EUR@BANK"
PRICE = 25
HOLD_MS = 10 * 60 * 1000


class Tickets(Application):
    @transaction
    def hold(self, ctx: Context, seat: str) -> int:
        """Reserve a seat for ten minutes, and return the time at which the reservation ends."""
        if ("seat", seat) in ctx.store:
            raise Reject("taken")
        until_ms = ctx.time_ms + HOLD_MS
        ctx.store["seat", seat] = {"holder": ctx.sender, "until_ms": until_ms}
        ctx.wake_at(until_ms, "release", seat=seat)
        return until_ms

    @scheduled
    def release(self, ctx: Context, seat: str) -> None:
        """Free a seat whose reservation has ended."""
        row = ctx.store.get(("seat", seat))
        if row and "until_ms" in row and row["until_ms"] <= ctx.time_ms:
            del ctx.store["seat", seat]
            ctx.emit("released", seat=seat)

    @transaction
    def buy(self, ctx: Context, seat: str) -> int:
        """Buy a free seat, or one that you hold, and return the ticket's number."""
        row = ctx.store.get(("seat", seat))
        if row and ("ticket" in row or row["holder"] != ctx.sender):
            raise Reject("taken")
        ctx.accept(CASH, PRICE)
        number: int = ctx.store.get("issued", 0) + 1
        ctx.store["issued"] = number
        ctx.store["seat", seat] = {"holder": ctx.sender, "ticket": number}
        ctx.store["owned", ctx.sender, seat] = number
        ctx.emit("sold", seat=seat, buyer=ctx.sender)
        return number

    @transaction
    def refund(self, ctx: Context, seat: str) -> None:
        """Return a ticket for its price."""
        if ("owned", ctx.sender, seat) not in ctx.store:
            raise Reject("not_yours")
        del ctx.store["seat", seat]
        del ctx.store["owned", ctx.sender, seat]
        ctx.pay(ctx.sender, CASH, PRICE)

    @query
    def holder(self, ctx: Context, seat: str) -> Account | None:
        """Who holds or owns a seat."""
        row = ctx.store.get(("seat", seat))
        return row["holder"] if row else None

    @query
    def seats_of(self, ctx: Context, owner: Account) -> list[str]:
        """The first hundred seats that somebody has bought."""
        return [seat for (_, _, seat), _ in ctx.store.scan("owned", owner, limit=100)]

    @invariant
    def every_ticket_is_paid(self, ctx: Context) -> None:
        sold = sum("ticket" in row for _, row in ctx.store.scan("seat"))
        assert sold == sum(1 for _ in ctx.store.scan("owned"))
        assert ctx.balance(CASH) == PRICE * sold

    @staticmethod
    def workload(random: Random, number: int) -> Call:
        """Mostly new seats, and some contention for the front row."""
        if random.random() < 0.8:
            return Call("buy", seat=f"S{number}", pay={CASH: PRICE})
        method, seat = random.choice(["hold", "buy", "refund"]), f"A{random.randrange(4)}"
        return Call(method, seat=seat, pay={CASH: PRICE} if method == "buy" else None)


if __name__ == "__main__":
    from p2pledger.validation import Sandbox

    sandbox = Sandbox(["alice"], {CASH: 100}, application=Tickets)
    print("ticket", sandbox.call("buy", by="alice", seat="A1", pay={CASH: PRICE}).value)
