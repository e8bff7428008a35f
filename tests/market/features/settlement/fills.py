"""Trades between the brokers a and b and their customers, such as a/1, at the venues sse and szse.

Unless a test says otherwise, a sells b 6 shares at 300.00 each, to settle gross this afternoon.
"""

from p2pledger.market.features.settlement.rows import Processing
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, part_id
from p2pledger.primitives.market.instructions import Cancel, Instruct, Leg, Origin, SetHold, own_reference_salt
from p2pledger.primitives.responses.matching import IN_DOUBT
from tests.market.days.market import ACCOUNTS, UNITS, founded
from tests.market.market_world import CASH, SHARE
from tests.market.trading import TODAY, at, salt, state

NAMES = {account: name for name, account in ACCOUNTS.items()}
PRICE = 30_000
AT_SSE, AT_SZSE, OTC = {"venue": ACCOUNTS["sse"]}, {"venue": ACCOUNTS["szse"]}, {"otc": True}


def market(rules_version=NEWEST_RULES):
    """Return a world in which both cores execute each block."""
    world = founded(rules_version)
    world.checked = world.witnessed = True
    return world


def upgrade(world):
    """Begin the newest rules, and let their pass over the instructions end."""
    world.rules_version = NEWEST_RULES
    world.block()
    world.pass_days(0.001)


def legs_of_sale(seller="a", buyer="b", units=6, cash=None):
    seller, buyer = ACCOUNTS[seller], ACCOUNTS[buyer]
    return Leg(seller, buyer, SHARE, units), Leg(buyer, seller, CASH, cash or units * PRICE)


def report(reference="F-1", *, venue="sse", calendar="GROSS", settle_day=TODAY, charges=(), **terms):
    legs = (*legs_of_sale(**terms), *charges)
    return Instruct(
        ACCOUNTS[venue], salt(), Origin.VENUE, b"", reference, TODAY, settle_day, calendar, 0, len(legs), legs
    )


def side(firm, own, place=AT_SSE, *, reference="", calendar="GROSS", settle_day=TODAY, tolerance=0, **terms):
    other = "b" if firm == "a" else "a"
    sender = ACCOUNTS[firm], own_reference_salt(own), Origin.PARTY, ACCOUNTS[other]
    return Instruct(*sender, reference, TODAY, settle_day, calendar, tolerance, 2, legs_of_sale(**terms), own, **place)


def held(made):
    """Return a side with its firm's hold, for one transaction."""
    return [made, SetHold(made.id, made.by, True)]


def cancellation(made, by=None):
    return Cancel(made.id, ACCOUNTS[by] if by else made.by)


def send(world, *transactions):
    """Execute each operation, or list of them, in a block of its own."""
    for each in transactions:
        operations = each if isinstance(each, list) else [each]
        world.do(operations, *dict.fromkeys(signer for operation in operations for signer in _signers(operation)))


def send_together(world, operations):
    """Execute many transactions in one block."""
    receipts = world.block(*(world.signed(each, *_signers(each)) for each in operations))
    assert all(receipt.succeeded for receipt in receipts)


def _signers(operation):
    if isinstance(operation, AllocateBlock):
        return "a", "b"
    actor = getattr(operation, "by", None) or getattr(operation, "party", None) or operation.account
    return (NAMES[actor].partition("/")[0],)


def allocation(block, account, shares):
    """Return the allocation of a purchase by ``account``. ``shares`` are pairs of an account's name and its units."""
    allocations = tuple(Allocation(ACCOUNTS[name], units) for name, units in shares)
    return AllocateBlock(block, ACCOUNTS[account], SHARE, allocations, (ACCOUNTS["a"],))


def piece(block, number):
    return part_id(block.id, number)


def relation(world, made):
    """Return what has become of a side or report. A linked one gives the identifier of its trade."""
    row = state(world, made.id)
    if row.processing is not Processing.ACCEPTED and not row.is_replaced:
        return row.processing.name.lower()
    if row.conflict:
        return "in doubt" if row.rule == IN_DOUBT else "conflicting"
    if row.is_unmatched:
        return "waiting"
    return row.pair if row.pair and state(world, row.pair).pair != made.id else "matched"


def bought(world, *names):
    """Return the shares that these accounts, or b, have gained by this evening."""
    world.pass_days(max(0, at(TODAY, 18) - world.now_ms) / at(1))
    gains = [world.books.holding(SHARE, ACCOUNTS[name]).free - UNITS for name in names or ("b",)]
    return tuple(gains) if len(gains) > 1 else gains[0]
