"""Denies operations to one party by a permission."""

from p2pledger.primitives.market.parties import Effect, RoleNumber, SetPermission
from tests.market.market_world import account


def deny(world, name, *kinds, above=0, **scope):
    """Refusals name the rule ``denied``. With ``above``, only larger amounts are denied."""
    codes = tuple(sorted(kind.code for kind in kinds))
    terms = Effect.DENY, RoleNumber.ANYBODY, account(name), codes
    world.do(SetPermission(account("operator"), "denied", *terms, most_amount=above, **scope), "operator")
