"""Instructions with a leg of a pool's account, which Python refuses and the core of rules version 5 accepted.

The result of such a transaction tells who decided it. The expected ones are those of the release with version 5.
"""

from dataclasses import replace

import pytest

from p2pledger import core
from p2pledger.engine.ledger.tables import Account
from p2pledger.market.features.exchange.order_rules import MAX_MATCHES
from p2pledger.market.holdings.flags import AccountFlag
from p2pledger.primitives.chain.transactions import Lock, Release, Transfer
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.market.confidential import pool_account
from p2pledger.primitives.market.instructions import Leg
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.market.trading import BookPhase, SetBookPhase
from tests.market.execution.daily_business import (
    ALICE,
    BOB,
    BROKER,
    CAROL,
    EVERYBODY,
    GIFT,
    ISSUER,
    SSE,
    cross,
    frozen,
    market,
    trust,
    write,
)
from tests.market.features.exchange.venue import BOOK, ask, bid, cancel
from tests.market.market_world import BOND, CASH, SHARE
from tests.market.trading import affirm, dvp, instruct, offer, settle

pytestmark = pytest.mark.skipif(not core.compiled, reason="the reference core leaves instructions to Python")

POOL, REFUSED = pool_account(BOND), "pool_account"
ASKED, TRADE = ask("alice", 1, 100), instruct("alice", dvp(), "bob")
AGREED = [TRADE, affirm(TRADE, "bob")]
CLOSED, LOCKED_CALL = (SetBookPhase(SSE, BOOK, phase) for phase in (BookPhase.CLOSED, BookPhase.LOCKED_CALL))
FULL_BOOK = [[ask("alice", 1, 100) for _ in range(MAX_MATCHES // 2)] for _ in range(2)]
LONG = instruct("bob", [Leg(BOB, ISSUER, CASH, 1)] * 17, "issuer")
CASES = {  # name: (changes of the market, the operations after the instruction, the result under version 5)
    "alone": ([], [], "ok"),
    "a transfer": ([], [GIFT], "ok"),
    "a crossing": ([], [cross(1)], REFUSED),
    "an allocation": ([], [Allocate(BROKER, b"", BOB, BOND, 1)], REFUSED),
    "a transfer from an omnibus account": ([], [Transfer(BROKER, BOB, BOND, 1)], REFUSED),
    "a transfer to an omnibus account": ([], [Transfer(BOB, BROKER, BOND, 1)], REFUSED),
    "a transfer of nothing to it": ([], [Transfer(BOB, BROKER, BOND, 0)], "zero_amount"),
    "a refusal before a transfer to it": (
        [], [Transfer(CAROL, BOB, BOND, 1), Transfer(BOB, BROKER, BOND, 1)], "insufficient_free",
    ),
    "a release to it": ([Lock(BROKER, BOND, 1, BOB)], [Release(BROKER, BOND, 1, BOB)], REFUSED),
    "a release without a lock, under a freeze": (
        [frozen(ALICE, BOND)], [Release(ALICE, BOND, 1, BOB)], "insufficient_locked",
    ),
    "an offer without the units": ([], [offer("dave")], REFUSED),
    "an unknown counterparty": ([], [instruct("alice", dvp(), "nobody")], REFUSED),
    "a waiting instruction of many amounts": ([LONG], [], REFUSED),
    "a settlement": ([AGREED], [settle(TRADE.id, "bob")], "ok"),
    "a settlement under a trust limit": ([AGREED, trust(2_000)], [settle(TRADE.id, "bob")], "ok"),
    "a settlement beside a freeze": ([AGREED, frozen(ALICE, SHARE)], [settle(TRADE.id, "bob")], REFUSED),
    "an ask of an omnibus account": ([], [ask("broker", 1, 100)], "ok"),
    "a bid under a trust limit": ([trust(2_000)], [bid("bob", 1, 100)], REFUSED),
    "a bid that meets an ask beside a freeze": ([ASKED, frozen(ALICE, SHARE)], [bid("bob", 1, 100)], REFUSED),
    "a bid that stops before a frozen ask": (
        [*FULL_BOOK, ask("bob", 1, 100), frozen(BOB, BOND)], [bid("carol", MAX_MATCHES + 1, 100)], "ok",
    ),
    "a bid off the tick": ([], [replace(bid("bob", 1, 1), price=1)], REFUSED),
    "a closed book": ([CLOSED], [bid("bob", 1, 100)], "book_closed"),
    "a closed book, under a freeze": ([CLOSED, frozen(BOB, CASH)], [bid("bob", 1, 100)], "book_closed"),
    "a late cancellation": ([ASKED, cancel(ASKED)], [cancel(ASKED)], "trading_order_ended"),
    "a cancellation beside a freeze": ([ASKED, frozen(ALICE, SHARE)], [cancel(ASKED)], REFUSED),
    "a locked call, under a freeze": ([ASKED, LOCKED_CALL, frozen(ALICE, BOND)], [cancel(ASKED)], "book_closed"),
}  # fmt: skip


@pytest.mark.quick_cases("a late cancellation-5", f"a locked call, under a freeze-{NEWEST_RULES}")
@pytest.mark.parametrize("rules_version", [5, NEWEST_RULES])
@pytest.mark.parametrize("case", CASES)
def test_a_pools_leg_is_refused_except_where_the_core_of_version_5_decided(case, rules_version):
    changes, others, released = CASES[case]
    world = market(*changes, rules_version=rules_version)
    write(world, Account, POOL, replace(world.books.account(ISSUER), flags=int(AccountFlag.POOL)))
    world.witnessed = rules_version > 5
    operations = [instruct("issuer", [Leg(ISSUER, POOL, BOND, 1)], "bob"), *others]
    receipt = world.outcome([world.signed(operations, *EVERYBODY)]).receipt(0)
    assert receipt.reason.title == (REFUSED if rules_version > 5 else released)
