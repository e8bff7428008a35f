"""Shortages and quarantines that keep a reorganisation from completing."""

from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.money import LockedTrades, Quarantine
from tests.market.features.corporate_actions.reorganising import NEW_SHARE
from tests.market.market_world import CASH, account, with_money

ISSUER, DAVE = account("issuer"), account("dave")


def keep_only(world, amounts):
    """The issuer gives away all other cash and new shares."""
    rest = {asset: world.free("issuer", asset) - amounts.get(asset, 0) for asset in (CASH, NEW_SHARE)}
    world.do([Transfer(ISSUER, DAVE, asset, amount) for asset, amount in rest.items()], "issuer")


def quarantine(world, locked=LockedTrades.HOLD):
    with_money(world, attested=10**12).do(Quarantine(account("pboc"), CASH, True, bytes(32), locked), "pboc")
