"""An application with roles, whose workload prepares data and uses earlier results."""

import statistics
from dataclasses import dataclass
from datetime import date
from decimal import Decimal

from p2pledger.application import Account, Application, Call, Context, Reject, invariant, query, transaction

CASH = "CHF@ZKB"
PRICE = 650


@dataclass(frozen=True)
class Terms:
    region: str
    hectares: Decimal
    due: date


@dataclass(frozen=True)
class Project:
    number: int
    terms: Terms


def require_member(ctx, name):
    if ctx.sender != Account.of_member(name):
        raise Reject("forbidden", f"only {name} may")


def propose(random, regions):
    owner = random.choice(["Farm", "Forest"])
    terms = Terms(random.choice(regions), Decimal("1.25"), date(2031, 5, 1))
    project = yield Registry.propose.prepare(terms).with_options(by=owner)
    assert project.terms == terms
    return owner, project.number


class Registry(Application):
    @transaction
    def open_region(self, ctx: Context, name: str) -> str:
        require_member(ctx, "Office")
        ctx.store["region", name.upper()] = True
        return name.upper()

    @transaction
    def propose(self, ctx: Context, terms: Terms) -> Project:
        if ("region", terms.region) not in ctx.store:
            raise Reject("unknown_region")
        number = ctx.store["projects"] = ctx.store.get("projects", 0) + 1
        ctx.store["project", number] = {"owner": ctx.sender, "stage": "proposed", "terms": terms}
        return Project(number, terms)

    @transaction
    def approve(self, ctx: Context, project: int, owner: Account) -> None:
        require_member(ctx, "Inspector")
        self.advance(ctx, project, owner, "proposed", "approved")

    @transaction
    def buy(self, ctx: Context, project: int, owner: Account) -> None:
        ctx.accept(CASH, PRICE)
        self.advance(ctx, project, owner, "approved", "sold")

    def advance(self, ctx, project, owner, before, after):
        if (row := ctx.store.get(("project", project))) is None or row["stage"] != before:
            raise Reject("wrong_stage")
        if row["owner"] != owner:  # The result of another flow's call would lead here.
            raise Reject("wrong_owner")
        ctx.store["project", project] = {**row, "stage": after}

    @query
    def takings(self, ctx: Context) -> int:
        return ctx.balance(CASH)

    @invariant
    def sales_are_paid(self, ctx: Context) -> bool:
        return ctx.balance(CASH) == PRICE * sum(row["stage"] == "sold" for _, row in ctx.store.scan("project"))

    workload_members = {"Office": ["operator"], "Inspector": ["auditor"], "Farm": ["issuer"], "Forest": [], "Mill": []}  # noqa: RUF012
    workload_assets = {CASH: 2}  # noqa: RUF012

    @staticmethod
    def workload_setup(random):
        return (yield [Call("open_region", by="Office", name=name) for name in ("jura", "uri", "zug")])

    @staticmethod
    def workload(random, number, regions):
        from p2pledger.application import Rejected

        owner, project = yield from propose(random, regions)
        if number % 4 == 0:
            try:
                yield Call("approve", by=owner, project=project, owner=owner)
            except Rejected as error:
                reason = error.reason, error.detail
            assert reason == ("forbidden", "only Inspector may")
        yield Call("approve", by="Inspector", project=project, owner=owner)
        yield Call("buy", by="Mill", project=project, owner=owner, pay={CASH: "6.50"})


class Unpaid(Registry):
    """Its bug shows only in the last call of a flow."""

    @transaction
    def buy(self, ctx: Context, project: int, owner: Account) -> None:
        ctx.accept(CASH, PRICE)


class Unsigned(Registry):
    workload_setup = None

    @staticmethod
    def workload(random, number):
        return Call("open_region", by="Farm", name="x")


class Heavy(Application):
    """The budget of steps sees ``count``, but not the work of ``stretch``."""

    @transaction
    def count(self, ctx: Context, rows: int) -> None:
        for row in range(rows):
            ctx.store[ctx.sender, row] = ctx.height

    @transaction
    def stretch(self, ctx: Context, rounds: int) -> None:
        ctx.store["spread"] = int(statistics.pvariance([Decimal(1), Decimal(9)] * rounds))

    @staticmethod
    def workload(random, number):
        return Call("count", rows=300)


class Unmetered(Heavy):
    @staticmethod
    def workload(random, number):
        return Call("stretch", rounds=300)
