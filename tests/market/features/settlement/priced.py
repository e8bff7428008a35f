"""Writes trades with marked legs as text, for the market of brokers and customers in ``tests/market/days``."""

from p2pledger.market.features.settlement.rows import legs_of
from p2pledger.market.features.settlement.views.sides import state_of
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.market.instructions import (
    CorrectInstruction,
    Instruct,
    Leg,
    LegLabel,
    Origin,
    own_reference_salt,
)
from tests.market.days import market
from tests.market.days.market import ACCOUNTS
from tests.market.features.settlement.fails import run
from tests.market.market_world import CASH, SHARE
from tests.market.trading import TODAY, at, salt, state

SSE = ACCOUNTS["sse"]


def founded(rules_version=NEWEST_RULES):
    """Return the market, whose blocks run in both the compiled core and Python."""
    world = market.founded(rules_version)
    world.witnessed = True
    return world


def read_legs(text):
    """Read legs and labels from a text such as ``a>b 7 shares, b>agent 700 price, a>tax 2 charge``."""
    legs, labels = [], []
    for route, amount, *words in map(str.split, text.split(", ")):
        ends = [ACCOUNTS[name] for name in route.split(">")]
        legs.append(Leg(*ends, SHARE if "shares" in words else CASH, int(amount)))
        labels.append(next((LegLabel[word.upper()] for word in words if word != "shares"), LegLabel.DELIVERY))
    return tuple(legs), tuple(labels) if any(labels) else ()


def report(text, reference="T", calendar="GROSS"):
    legs, labels = read_legs(text)
    return Instruct(
        SSE, salt(), Origin.VENUE, b"", reference, TODAY, TODAY, calendar, 0, len(legs), legs, labels=labels
    )


def side(by, other, text, reference="", calendar="GROSS", **place):
    legs, labels = read_legs(text)
    sender = ACCOUNTS[by], own_reference_salt(f"OWN-{by}"), Origin.PARTY, ACCOUNTS[other]
    return Instruct(*sender, reference, TODAY, TODAY, calendar, 0, len(legs), legs, f"OWN-{by}", labels=labels, **place)


def corrected(made, text):
    legs, labels = read_legs(text)
    return CorrectInstruction(made.id, made.by, made.reference, TODAY, TODAY, made.calendar, legs, labels=labels)


def signer(operation):
    return next(name for name, account in ACCOUNTS.items() if account == operation.by).partition("/")[0]


def send(world, *operations):
    for operation in operations:
        world.do(operation, signer(operation))


def judged(world, operation):
    reason, _, rule = world.judged(operation, signer(operation))
    return reason, rule


def charge_numbers(world, made):
    return [number for number, leg in enumerate(legs_of(world.books, made.id)) if leg.is_charge]


def status(world, made):
    return state_of(world.books, made.id, state(world, made.id))[0]


def holdings(world):
    return {
        (name, asset): world.books.holding(asset, ACCOUNTS[name]).free for name in ACCOUNTS for asset in (SHARE, CASH)
    }


def changes(world, before):
    """Return what has moved since ``holdings``, with keys such as ``a`` for cash and ``a shares``."""
    moved = {key: amount - before[key] for key, amount in holdings(world).items() if amount != before[key]}
    return {name + " shares" * (asset == SHARE): amount for (name, asset), amount in moved.items()}


def settled(world):
    """Run the day to its end, and return what has moved."""
    before = holdings(world)
    run(world, at(TODAY, 20))
    return changes(world, before)
