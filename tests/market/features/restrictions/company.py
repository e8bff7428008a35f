"""A company with a restricted share. Alice is its founder and has the issuer's key; Bob and Carol are investors."""

from copy import copy
from dataclasses import replace
from functools import cache

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.conditions.restrictions import restriction_of
from p2pledger.market.features.corporate_actions.reorganisation_rows import require_reorganisation
from p2pledger.market.features.restrictions.rows import Phase, require_sale, status_of
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.market.overview.views import view
from p2pledger.market.reading.readers import Reader
from p2pledger.primitives.chain.transactions import Issue, Redeem
from p2pledger.primitives.market.restrictions import AcceptSale, OfferSale, ProposeDrag, RestrictTransfers
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.views import Tasks
from p2pledger.primitives.text.rates import read_rate
from tests.market.features.corporate_actions.reorganising import carry_out, price
from tests.market.market_world import CASH, DAY_MS, ROLES, SHARE, account, founded
from tests.market.small_market import key
from tests.market.trading import salt

ISSUER, ALICE, BOB, CAROL, DAVE, BROKER = map(account, ("issuer", "alice", "bob", "carol", "dave", "broker"))
NAMES = {account(name): name for name in ROLES}
RICH = 10**9
TERMS = RestrictTransfers(
    ISSUER,
    SHARE,
    CASH,
    founders=(ALICE,),
    representatives=(BOB,),
    threshold=1,
    tag_along=True,
    company_days=2,
    investor_days=3,
    drag_majority=read_rate("60%"),
    floor_price=price(10),
    issuable=100,
)
ALL_RIGHTS = {"needs_approval": True, "company_refusal": True, "investor_refusal": True}
NO_COUPONS = {"cycleAnchorDateOfInterestPayment": None, "cycleOfInterestPayment": None, "dayCountConvention": "A365"}


@cache
def _funded():
    world = founded()
    cash = [
        Issue(CASH, each, RICH - world.books.holding(CASH, each).free) for each in (ISSUER, ALICE, BOB, CAROL, DAVE)
    ]
    world.do([Redeem(SHARE, ALICE, 1_000), Redeem(SHARE, CAROL, 1_000), *cash], "alice", "carol", "issuer", "icbc")
    return world


def unrestricted(holdings=(600, 300, 100)):
    """Alice, Bob and Carol hold these shares. They, Dave and the company have ``RICH`` fen."""
    world = copy(_funded())
    world.do([Issue(SHARE, each, units) for each, units in zip((ALICE, BOB, CAROL), holdings, strict=True)], "issuer")
    return world


def restricted(world=None, **terms):
    world = world or unrestricted()
    world.do(replace(TERMS, **terms), "issuer", "csdc")
    return world


def send(world, operation):
    """Send an operation with the key of its author alone."""
    world.do(operation, NAMES[operation.by])
    assert check_invariants(world.version) == []
    return operation


def refuse(world, reason, operation, rule=None):
    world.refuse(reason, operation, NAMES[operation.by], rule=rule)


def offer(world, quantity=100, each=20, seller=ALICE, buyer=DAVE):
    return OfferSale(seller, salt(), buyer, SHARE, quantity, price(each), world.now_ms + DAY_MS)


def accepted(world, *terms, **more):
    sale = send(world, offer(world, *terms, **more))
    send(world, AcceptSale(sale.buyer, sale.id))
    return sale.id


def drag(world, each=10, buyer=DAVE):
    return ProposeDrag(buyer, salt(), SHARE, price(each), world.now_ms + 5 * DAY_MS)


def run_to(world, sale, phase=Phase.ENDED):
    """Make blocks as an idle network does, until a sale has reached a phase. Return its status."""
    while (row := require_sale(world.books, sale)).phase < phase:
        world.wait_until(max(next_due_ms(world.version), world.now_ms + 1))
    assert check_invariants(world.version) == []
    return status_of(row)


def shares(world):
    """Return the free shares of Alice, Bob, Carol, Dave and the company."""
    return tuple(world.free(name, SHARE) for name in ("alice", "bob", "carol", "dave", "issuer"))


def gains(world):
    """Return the change of their free money, in yuan."""
    return tuple((world.free(name, CASH) - RICH) / 100 for name in ("alice", "bob", "carol", "dave", "issuer"))


def terms_of(world):
    return restriction_of(world.books, SHARE).terms


def ask(world, reader, kind, name, *arguments):
    scope = Reader(world.version, key(reader).public_key, reader)
    return unpack(kind, view(world.version, world.place, scope.key, name, arguments, scope))


def tasks(world, name):
    return {line.what: line.deadline_ms for line in ask(world, name, Tasks, "tasks", account(name)).lines}


def take_over(world, sale):
    assert run_to(world, sale) == "agreed"
    action = require_reorganisation(world.books, require_sale(world.books, sale).action)
    return carry_out(world, action.terms)
