"""Deploys the template ``autocallable``, and publishes the prices that it observes."""

from p2pledger.client.api.code.program_calls import prepare_deployment
from p2pledger.client.programs.compiler import template
from p2pledger.client.programs.values import parse_allowances
from p2pledger.market.features.programs.rows import program_of
from p2pledger.primitives.market.contracts import PublishValue
from p2pledger.primitives.market.programs import CallProgram
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.notation.values import Names
from tests.market.market_world import CASH, DAY_MS, ROLES, SHARE, account, founded

NAMES = Names({name: account(name) for name in ROLES}, {CASH: 2})
CNY, UNDERLYING = asset_text(CASH), asset_text(SHARE)


class Deployed:
    """A template that the broker has deployed. ``gains`` are the changes in cash since then, in fen."""

    def __init__(self, world, name, terms, allow=()):
        self.world, self.opening = world, {who: world.holding(who, CASH).total for who in ROLES}
        self.prepared = prepare_deployment(NAMES, world.now_ms, "broker", template(name), terms, allow)
        self.id = self.prepared.program
        world.do(self.prepared.operation, "broker")

    def call(self, who, function, *arguments, allow=(), reverts=None):
        coder = self.prepared.coder
        data = coder.encode(coder.interface.function(function, len(arguments)), arguments)
        operation = CallProgram(account(who), self.id, data, allowances=parse_allowances(allow, NAMES))
        if reverts is None:
            self.world.do(operation, who)
        else:
            self.world.refuse("program_reverted", operation, who, rule=reverts)

    @property
    def gains(self):
        gains = {who: self.world.holding(who, CASH).total - had for who, had in self.opening.items()}
        return {who: gain for who, gain in gains.items() if gain and who != "issuer"}

    @property
    def is_finished(self):
        return bool(program_of(self.world.books, self.id).heir)


def publish(world, price):
    world.do(PublishValue(account("sse"), UNDERLYING, world.now_ms // DAY_MS, price), "sse")


def note(world, days=(3, 5), subscribes=True):
    """100.00 for Alice, with a strike of 90 and a coupon of 2.00."""
    publish(world, "90")
    terms = {"investor": "alice", "money": CNY, "notional": "100", "coupon": "2", "publisher": "sse"}
    terms |= {"underlying": UNDERLYING, "trigger": "100%", "barrier": "70%", "dates": [f"today+{day}" for day in days]}
    program = Deployed(world, "autocallable", terms, f"{2 * len(days)} {CNY}")
    if subscribes:
        program.call("alice", "subscribe", allow=f"100 {CNY}")
    return program


def play(world, prices, days=12):
    """Publish the prices on their days, counted from the first."""
    first = founded().now_ms // DAY_MS
    while (day := world.now_ms // DAY_MS - first) < days:
        if day in prices:
            publish(world, prices[day])
        world.pass_days(1)
