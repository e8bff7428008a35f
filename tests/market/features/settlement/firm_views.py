"""Trades of the brokers a, b and c and their customers, and what each firm is told about them."""

from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial, SettlePart
from p2pledger.primitives.market.instructions import Instruct, Leg, Origin, own_reference_salt
from p2pledger.primitives.responses.firm_trade import FirmTrade
from tests.market.days.market import ACCOUNTS, founded
from tests.market.features.settlement import fails
from tests.market.market_world import BOND, CASH
from tests.market.reading.queries import seen
from tests.market.trading import TODAY, at, marked, salt

NAMES = {account: name for name, account in ACCOUNTS.items()}


def market(rules_version=NEWEST_RULES):
    return founded(rules_version)


def pay(payer, payee, amount):
    return Leg(ACCOUNTS[payer], ACCOUNTS[payee], CASH, amount)


def sale(seller, buyer, units=40, cash=4_003):
    return Leg(ACCOUNTS[seller], ACCOUNTS[buyer], BOND, units), pay(buyer, seller, cash)


def report(world, *legs, reference="V-9", calendar="GROSS", charges=None):
    """Enter a venue's trade. With ``charges``, the legs with these numbers are marked so, and the others as price."""
    made = Instruct(ACCOUNTS["sse"], salt(), Origin.VENUE, b"", reference, TODAY, TODAY, calendar, 0, len(legs), legs)
    world.do(made if charges is None else marked(made, *charges), "sse")
    return made.id


def side(world, by, other, own, *legs, reference="", calendar="GROSS", venue=""):
    place = {"venue": ACCOUNTS[venue]} if venue else {"otc": True}
    sender = ACCOUNTS[by], own_reference_salt(own), Origin.PARTY, ACCOUNTS[other]
    made = Instruct(*sender, reference, TODAY, TODAY, calendar, 0, len(legs), legs, own, **place)
    world.do(made, by[0])
    return made.id


def pair(world, legs=None, own=("A-1", "B-1"), **terms):
    """Match a sale of a to b over the counter, and return the two sides."""
    legs = legs or sale("a", "b")
    return side(world, "a", "b", own[0], *legs, **terms), side(world, "b", "a", own[1], *legs, **terms)


def allocate(world, block, by, *shares, agreed_by="a"):
    allocations = tuple(Allocation(ACCOUNTS[name], units) for name, units in shares)
    signers = {by[0], agreed_by[0], *(name[0] for name, _ in shares)}
    world.do(AllocateBlock(block, ACCOUNTS[by], BOND, allocations, (ACCOUNTS[agreed_by],)), *sorted(signers))


def allow_parts(world, *names):
    for name in names:
        world.do(AllowPartial(ACCOUNTS[name], True), name[0])


def run(world, hour=18):
    fails.run(world, at(TODAY, hour))


def settle_part(world, trade, units, by="a"):
    world.do(SettlePart(trade, ACCOUNTS[by], BOND, units), by)


def view(world, instruction, name="", skip=0):
    return seen(world, FirmTrade, "firm_trade", instruction, ACCOUNTS.get(name, b""), skip)


def figures(line):
    return line.agreed, line.settled, line.open


def lines(some):
    return [(NAMES[line.giver], NAMES[line.taker], *figures(line)) for line in some]
