"""An application with every kind of mistake, and its later versions."""

import json
import uuid

from p2pledger.application import Account, Application, Context, Reject, invariant, query, scheduled, transaction

CASH = "EUR@BANK"


def descend(depth):
    return depth and 1 + max(map(lambda less: descend(less), [depth - 1]))  # noqa: C417


class Probe(Application):
    def setup(self, ctx: Context):
        ctx.store["row"] = {"items": [1]}

    @transaction
    def put(self, ctx: Context, key: str, value: int = 1, after: str = "") -> int:
        if after and after not in ctx.store:
            raise Reject("too_early", f"{after} is missing")
        ctx.store[key] = value
        ctx.emit("put", key=key, sender=ctx.sender)
        return value

    @transaction
    def take(self, ctx: Context, units: int) -> int:
        ctx.store["taken"] = units
        ctx.accept(CASH, units)
        return ctx.balance(CASH)

    @transaction
    def look(self, ctx: Context) -> int:
        return ctx.paid(CASH)

    @transaction
    def give(self, ctx: Context, target: Account, units: int, goes_on: bool = False) -> str:
        try:
            ctx.pay(target, CASH, units)
        except Reject as refusal:
            if not goes_on:
                raise
            return refusal.detail
        return "paid"

    @transaction
    def fail(self, ctx: Context, how: str) -> object:
        ctx.store["failed"] = 1
        ctx.accept(CASH, ctx.paid(CASH))
        mistakes = {
            "zero": lambda: 1 // 0,
            "float": lambda: 0.5,
            "key": lambda: ctx.store["x" * 79],
            "value": lambda: ctx.store.__setitem__("big", bytes(32_768)),
            "steps": lambda: [ctx.store.get(number) for number in range(2_000)].clear(),
            "dict": lambda: ctx.store["row"].update(a=1),
            "list": lambda: ctx.store["row"]["items"].append(2),
            "self": lambda: setattr(self, "count", 1),
            "exit": uuid.sys.exit,
        }
        return mistakes[how]()

    @transaction
    def append(self, ctx: Context) -> list:
        row = ctx.store["row"]
        ctx.store["row"] = row | {"items": [*row["items"], 2], "old": row}
        return ctx.store["row"]["items"]

    @transaction
    def recurse(self, ctx: Context, depth: int) -> int:
        return descend(depth)

    @transaction
    def parse(self, ctx: Context, text: str) -> None:
        try:
            json.loads(text)
        except Exception:
            raise Reject("malformed") from None

    @transaction
    def leak(self, ctx: Context) -> None:
        ctx.store["process", 7] = uuid.os.getpid()  # A library's use of its machine is not refused.

    @transaction
    def plan(self, ctx: Context, first: int, count: int, method: str = "ring") -> None:
        for number in range(first, first + count):
            ctx.wake_at(3_600_000 * (ctx.time_ms // 3_600_000 + 2), method, number=number)

    @scheduled
    def ring(self, ctx: Context, number: int) -> None:
        ctx.emit("rang", version=1)

    @scheduled
    def refund(self, ctx: Context, number: int) -> None:
        ctx.store["refunded"] = 1
        ctx.pay(Account.of_member("nobody"), CASH, 1)

    @query
    def get(self, ctx: Context, key: str) -> object:
        return ctx.store.get(key)

    @query
    def write(self, ctx: Context) -> None:
        ctx.store["x"] = 1

    @query
    def read(self, ctx: Context, count: int) -> int:
        return sum(number in ctx.store for number in range(count))

    @invariant
    def is_allowed(self, ctx: Context) -> bool:
        return "forbidden" not in ctx.store


class Second(Probe):
    refund = None

    def migrate(self, ctx: Context):
        ctx.store["migrated"] = ctx.height

    @scheduled
    def ring(self, ctx: Context, number: int) -> None:
        ctx.emit("rang", version=2)


class Broken(Probe):
    def migrate(self, ctx: Context):
        ctx.store["migrated"] = 1
        raise ValueError
