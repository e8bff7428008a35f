"""A market with omnibus accounts, links and trust limits, and its everyday transactions."""

from copy import copy
from functools import cache

from p2pledger.engine.ledger.books import Books
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.instructions import AuthoriseVenue
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.links import AgreeLink, Cross
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import AccountKind, Allocate, RegisterAccount, Tier, TrustIssuer
from p2pledger.primitives.names import asset_id
from tests.market.authority import by_authority
from tests.market.features.exchange.venue import TERMS
from tests.market.market_world import BOND, BOND_ACROSS, CASH, ROLES, account, founded, opened
from tests.market.trading import dvp, instruct, salt

ALICE, BOB, CAROL, DAVE, BROKER, DEALER, CSDC, CCDC, SSE, ISSUER, OPERATOR = map(
    account, ("alice", "bob", "carol", "dave", "broker", "dealer", "csdc", "ccdc", "sse", "issuer", "operator")
)
POOLED = opened("dealer", "dealer")
"""The dealer's omnibus account, which is not the dealer itself. The broker's is."""
EVERYBODY = [name for name in ROLES if name not in ("pboc", "auditor")]
STRANGER, UNKNOWN, ISIN = account("nobody"), asset_id("US5949181045@CSDC"), BOND[:12]
OUTWARD, HOMEWARD = AgreeLink(b"CSDC", b"CCDC", ISIN, 600), AgreeLink(b"CCDC", b"CSDC", ISIN, 1)


@cache
def _market(rules_version):
    """Both omnibus accounts have 500 bonds. Carol has 400 of the broker's, and Dave 400 of the dealer's."""
    world = founded(rules_version=rules_version)
    world.open("dealer", "dealer")
    setup = [
        OUTWARD,
        HOMEWARD,
        TrustIssuer(OPERATOR, "kyc", CSDC, True),
        TrustIssuer(OPERATOR, "gebannt ü", CSDC, True),
    ]
    for each, owner in (BROKER, BROKER), (POOLED, DEALER):
        setup += [RegisterAccount(each, owner, CSDC, Tier.BROKER, AccountKind.OMNIBUS)]
        setup += [Issue(BOND, each, 500), Issue(CASH, each, 50_000)]
    setup += [SetVenue(CSDC, BOND, SSE, True), TERMS, *(AuthoriseVenue(each, SSE, True) for each in (ALICE, BOB))]
    world.do(setup, *EVERYBODY)
    world.do([Allocate(BROKER, b"", CAROL, BOND, 400), Allocate(POOLED, b"", DAVE, BOND, 400)], "broker", "dealer")
    return world


def market(*changes, rules_version=NEWEST_RULES):
    world = copy(_market(rules_version))
    for each in changes:
        world.do(each, *EVERYBODY)
    return world


def write(world, kind, key, row):
    with world.version.branch() as branch:
        books = Books(branch)
        books.put(kind, key, row)
        books.post(branch)
        world.version = branch.commit()


def cross(amount, by=ALICE, asset=BOND, to=b"CCDC"):
    return Cross(by, asset, to, amount, salt())


def sale_across(amount):
    return [cross(amount), Transfer(ALICE, BOB, BOND_ACROSS, amount), Transfer(BOB, ALICE, CASH, 100)]


def customers_trade(amount, price=100):
    return [
        Allocate(BROKER, CAROL, b"", BOND, amount),
        Transfer(BROKER, POOLED, BOND, amount),
        Transfer(POOLED, BROKER, CASH, price),
        Allocate(POOLED, b"", BOB, BOND, amount),
    ]


def trust(limit, asset=BOND, by=BOB):
    return SetLimit(by, by, LimitKind.TRUST, asset, limit)


def frozen(party, asset):
    return by_authority(power=Power.FREEZE, party=party, asset=asset, catches_later=True)


GIFT, CROSSED, INSTRUCTED = Transfer(ALICE, BOB, BOND, 10), cross(1), instruct("alice", dvp(), "bob")
