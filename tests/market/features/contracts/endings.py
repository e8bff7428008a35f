"""Contracts between Alice and Bob, stated from Alice's side, and the whole effect of their end."""

import pytest

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.features.contracts.rows import LateReceipt, MarginRow, Pledged
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.holdings.due import Due, DueItem, DueKind, next_due_ms
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.contracts import PublishValue, SecureContract
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.dates import day_text
from tests.market.features.contracts.contracts import MONEY, agreed, begun, loan, row_of
from tests.market.features.contracts.defaults import NO_COUPON
from tests.market.market_world import BOND, CASH, OTHER_CASH, SHARE, account, founded
from tests.market.trading import TODAY, at

ALICE, BOB, DAVE, AUDITOR = map(account, ("alice", "bob", "dave", "auditor"))
ASSETS = CASH, OTHER_CASH, BOND, SHARE
NO_PREMIUM = {"purchaseDate": None, "priceAtPurchaseDate": None}
CONVERTED = {"currency": asset_text(OTHER_CASH), "settlementCurrency": MONEY}
RATE = f"{asset_text(OTHER_CASH)}/{MONEY}"
_OPPOSITE = {"RPA": "RPL", "RPL": "RPA", "BUY": "SEL", "SEL": "BUY", "RFL": "PFL"}

either_side_first = pytest.mark.parametrize("first", ["alice", "bob"])
"""No result may depend on which side is ``by``."""


def market(**parameters):
    """The core has no rules of contracts, so executing each block in Python too would only repeat them."""
    world = founded(**parameters)
    world.witnessed = False
    return world


def on(day, time=""):
    """Return a date of the terms. A payment late in the evening reaches its next deadline after few retries."""
    return day_text(TODAY + day) + (f"T{time}:00" if time else "")


def bullet(**terms):
    """Alice lends 100.00 from tomorrow until the day after, without interest or grace."""
    return loan(maturityDate=on(2), nominalInterestRate="0", gracePeriod="P0D", **NO_COUPON) | terms


def sign(world, terms, first="alice", age=9):
    if first == "bob":
        terms = terms | {"contractRole": _OPPOSITE[terms["contractRole"]]}
    return begun(world, agreed(first, "bob" if first == "alice" else "alice", ("auditor",), age, **terms))


def quote(world, prices, day=0):
    """Publish values, each named by a text or an asset."""
    names = {name if isinstance(name, str) else asset_text(name): value for name, value in prices.items()}
    if names:
        world.do([PublishValue(AUDITOR, name, TODAY + day, value) for name, value in names.items()], "auditor")


def leave(world, name, free=0, asset=CASH):
    """Leave somebody exactly so many free units."""
    if (surplus := world.free(name, asset) - free) > 0:
        world.do(Transfer(account(name), DAVE, asset, surplus), name)
    elif surplus:
        world.do(Issue(asset, account(name), -surplus), "icbc", "cmbc", "issuer")


def secure(world, identifier, name, pledges):
    """Issue new units to a side, which pledges them."""
    issues = [Issue(asset, account(name), units) for asset, units in pledges.items()]
    secured = [SecureContract(identifier, account(name), asset, units) for asset, units in pledges.items()]
    if pledges:
        world.do([*issues, *secured], name, "icbc", "cmbc", "issuer")


def holdings(world, name="alice"):
    return {asset: world.holding(name, asset).total for asset in ASSETS}


def debts(world):
    """Return the obligations by debtor and asset, each with the assets of the debts for which it waits."""
    names = {ALICE: "alice", BOB: "bob"}
    rows = [row for _, row in world.books.rows(Obligation)]
    return {(names[x.debtor], x.asset): (x.amount, *x.secures) if x.secures else x.amount for x in rows}


def finish(world, identifier):
    """Run a contract to its end, which must leave nothing behind. Return its status, Alice's gains and the debts.

    A debtor with free units pays at once, so its debt shows among the gains.
    """
    before, others = holdings(world), holdings(world, "bob")
    while not row_of(world, identifier).ended_ms:
        assert world.now_ms < at(TODAY + 10), "the contract does not end"
        world.wait_until(max(next_due_ms(world.version), world.now_ms))
    world.pass_days(0.001)
    books = world.books
    assert not [row for kind in (Pledged, MarginRow, LateReceipt) for row in books.rows(kind)]
    assert not {DueItem.of(key).kind for key, _ in books.rows(Due)} & {DueKind.CONTRACT, DueKind.MARGIN}
    assert not any(world.holding(name, asset).locked for name in ("alice", "bob") for asset in ASSETS)
    assert check_invariants(world.version) == []
    gains = {asset: units - before[asset] for asset, units in holdings(world).items()}
    assert gains == {asset: others[asset] - units for asset, units in holdings(world, "bob").items()}
    status = row_of(world, identifier).status.name.lower()
    return status, {asset: units for asset, units in gains.items() if units}, debts(world)
