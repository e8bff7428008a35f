"""An application with private rows, for the tests of reads and of composed calls."""

from p2pledger.application import Account, Application, Context, Reject, query, transaction

CASH = "EUR@BANK"


class Registry(Application):
    @transaction(simulate="caller")
    def note(self, ctx: Context, text: str) -> int:
        if not text:
            raise Reject("empty", "a note needs a text")
        ctx.accept(CASH, ctx.paid(CASH))
        number = ctx.store["count"] = ctx.store.get("count", 0) + 1
        ctx.store["note", ctx.sender, number] = text
        ctx.emit("noted", text=text, by=ctx.sender)
        return number

    @transaction
    def reveal(self, ctx: Context) -> str:
        ctx.accept(CASH, 10)
        return "the paid secret"

    @transaction
    def burst(self, ctx: Context, count: int) -> None:
        for number in range(count):
            ctx.emit("tick" if number % 10 else "tock")

    @transaction
    def spin(self, ctx: Context, rounds: int) -> None:
        for _ in range(rounds):
            pass

    @transaction
    def roles(self, ctx: Context) -> list[str]:
        return list(ctx.roles)

    @transaction(simulate="caller")
    def stumble(self, ctx: Context) -> None:
        raise KeyError("the secret of another")

    @transaction
    def edit_and_list(self, ctx: Context, put: list[int], delete: list[int], after: int | None = None) -> list[int]:
        for number in put:
            ctx.store["n", number] = ctx.height
        for number in delete:
            del ctx.store["n", number]
        cursor = None if after is None else ("n", after)
        return [key[1] for key, _ in ctx.store.scan("n", reverse=True, after=cursor, limit=200)]

    @query(access="caller")
    def mine(self, ctx: Context, after: int | None = None, limit: int = 100) -> list[list[int | str]]:
        cursor = None if after is None else ("note", ctx.sender, after)
        rows = ctx.store.scan("note", ctx.sender, reverse=True, after=cursor, limit=limit)
        return [[key[2], text] for key, text in rows]

    @query(access="caller")
    def my_roles(self, ctx: Context) -> list[str]:
        return list(ctx.roles)

    @query(access="caller")
    def trip(self, ctx: Context) -> None:
        raise KeyError("the secret of another")

    @query
    def notes_of(self, ctx: Context, owner: Account) -> list[str]:
        return [text for _, text in ctx.store.scan("note", owner)]


class Later(Registry):
    pass
