"""Carol as a customer of the broker's omnibus account."""

from dataclasses import replace

from p2pledger.market.conditions.custody import customer_units
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.instructions import Leg
from p2pledger.primitives.market.parties import AccountKind, Allocate, OpenSubAccount, RegisterAccount, Tier
from tests.market.authority import by_authority
from tests.market.market_world import BOND, CASH, account, founded
from tests.market.trading import affirm, instruct, salt

BROKER, CAROL, DAVE, BOB = map(account, ("broker", "carol", "dave", "bob"))


def with_customer(world=None, units=400):
    world = world or founded()
    omnibus = RegisterAccount(BROKER, BROKER, account("csdc"), Tier.BROKER, AccountKind.OMNIBUS)
    world.do([omnibus, Issue(BOND, BROKER, units)], "broker", "csdc", "issuer")
    world.do(Allocate(BROKER, b"", CAROL, BOND, units), "broker")
    return world


def open_sub(world, customer=CAROL):
    world.do(opening := OpenSubAccount(BROKER, salt(), customer), "broker")
    return opening.id


def owned(world, asset=BOND, customer=CAROL):
    return customer_units(world.books, BROKER, asset, customer)


def sale(seller, quantity, price, asset=BOND, **terms):
    """Return an instruction to sell to Bob, and his affirmation."""
    legs = Leg(seller, BOB, asset, quantity), Leg(BOB, seller, CASH, price)
    entered = replace(instruct("broker", legs, "bob", **terms), by=seller)
    return [entered, affirm(entered, "bob")]


def order_over(world, party, power, **terms):
    world.do(order := by_authority(party=party, power=power, **terms), "regulator", "court")
    return order
