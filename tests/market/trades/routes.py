"""One sale by each route: Alice sells 10 bonds to Bob for 10.00. In a subscription the issuer sells."""

from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.contracts import Eligible, PublishValue
from p2pledger.primitives.market.offerings import Subscribe
from p2pledger.primitives.market.offers import TakeOffer
from p2pledger.primitives.market.parties import Effect, RoleNumber, SetPermission
from p2pledger.primitives.market.repos import AgreeRepoTerms, OpenRepo, RepoKind
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.rates import read_rate
from tests.market.features.contracts.contracts import agreed, forward
from tests.market.features.exchange.venue import ask, bid
from tests.market.features.offerings.raising import offering
from tests.market.market_world import BOND, CASH, DAY_MS, account
from tests.market.trading import affirm, dvp, instruct, offer, salt, settle

ALICE, BOB = account("alice"), account("bob")
IMMEDIATE = "plain trade", "instruction", "offer", "book"
WAYS = *IMMEDIATE, "forward", "repo", "subscription"


def prepare(world, way):
    """Make the seller's preparations in a world with a book, and return the operations that conclude the sale."""
    today = world.now_ms // DAY_MS
    match way:
        case "plain trade":
            return [Transfer(ALICE, BOB, BOND, 10), Transfer(BOB, ALICE, CASH, 1_000)]
        case "instruction":
            trade = instruct("alice", dvp("alice", "bob", 10, 1_000), "bob", trade_day=today, settle_day=today)
            world.do(trade, "alice")
            return [affirm(trade, "bob"), settle(trade.id, "bob")]
        case "offer":
            world.do(placed := offer(takes_amount=100, lots=10, expires_ms=world.now_ms + DAY_MS), "alice")
            return [TakeOffer(placed.id, BOB, 10)]
        case "book":
            world.do([ask("alice", 4, 100), ask("alice", 6, 100)], "alice")
            return [bid("bob", 10, 100)]
        case "forward":
            return [agreed("bob", "alice", **forward(notionalPrincipal="10", notionalPrincipal2="10"))]
        case "repo":
            master = AgreeRepoTerms(ALICE, BOB, CASH, (Eligible(BOND, read_rate("0%")),), (ALICE,), 30)
            world.do([master, PublishValue(ALICE, asset_text(BOND), today, "1")], "alice", "bob")
            return [OpenRepo(ALICE, BOB, salt(), RepoKind.TITLE_TRANSFER, BOND, 10, CASH, start_day=today + 7)]
    made = offering(world, 10, security=BOND)
    world.do([Issue(BOND, made.by, 10), made], "issuer", "auditor")
    return [Subscribe(BOB, made.id, 10)]


def bar(world, party, *operations, effect=Effect.DENY, **scope):
    codes = tuple(sorted({each.code for each in operations}))
    world.do(
        SetPermission(account("operator"), "barred", effect, RoleNumber.ANYBODY, party, codes, **scope), "operator"
    )
