"""Opens and registers accounts that have their own keys."""

from p2pledger.primitives.market.parties import AccountKind, RegisterAccount, Tier
from tests.market.market_world import account


def further_account(world, name="desk", owner="alice"):
    register(world, name, identifier := world.open(owner, name), owner)
    return identifier


def register(world, name, identifier, owner="alice"):
    world.do(
        RegisterAccount(identifier, account(owner), account("csdc"), Tier.INVESTOR, AccountKind.OWN),
        owner,
        name,
        "csdc",
    )
