"""A simple transaction runs in Python exactly if it bears a surcharge.

If the compiled core decided one that bears a surcharge, it would disagree with the reference core about the budget. If
it left another to Python, a block of these would take too long.
"""

import random
from collections import Counter
from dataclasses import replace

import pytest

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.search.terms import Statement
from p2pledger.market.holdings.flags import AccountFlag, set_account_flag
from p2pledger.primitives.chain.idempotency import Once, key_digest
from p2pledger.primitives.chain.transactions import SignedTransaction, Transfer
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.channels import AppendEntry, OpenChannel
from p2pledger.primitives.market.credit import CommitUnits, LimitKind, SetLimit
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.market.links import AgreeLink, Cross
from p2pledger.primitives.market.netting import DeclareDefault, JoinMarket
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import AccountKind, Allocate, RegisterAccount, Tier
from p2pledger.primitives.names import register_code
from tests.market.authority import by_authority
from tests.market.execution.surcharged_paths import watch_paths
from tests.market.features.corporate_actions.servicing import announced
from tests.market.features.exchange import venue
from tests.market.features.exchange.flow import Flow, HugeFlow, TroubledFlow
from tests.market.features.exchange.venue import SSE, ask, listed
from tests.market.features.netting.house import NET
from tests.market.features.parties import customers
from tests.market.market_world import BOND, BOND_ACROSS, CASH, SHARE, account
from tests.market.mixture import NAMES, SIGNERS, Mixture, funded
from tests.market.small_market import key
from tests.market.trades.routes import BOB, bar, prepare
from tests.market.trading import TODAY, affirm, dvp, instruct, leg, salt, settle
from tests.sizes import sized

pytestmark = pytest.mark.skipif(not core.compiled, reason="the reference core runs more in Python")


@pytest.fixture
def seen(monkeypatch):
    """The simple transactions by (bears a surcharge, succeeded)."""
    counts = Counter()

    def report(is_surcharged, is_in_python, receipt, operations):
        assert is_surcharged == is_in_python, (receipt.reason.title, operations)
        counts[is_surcharged, receipt.succeeded] += 1

    watch_paths(monkeypatch, report)
    return counts


def plant(world, write):
    with world.version.branch() as branch:
        books = Books(branch)
        write(books)
        books.post(branch)
        world.version = branch.commit()


@pytest.mark.slow
def test_daily_business_among_orders_and_debts(seen):
    for seed in range(sized(2, full=40)):
        mixture = Mixture(seed, funded(6))
        for _ in range(30):
            mixture.block()
    assert len(seen) == 4


@pytest.mark.slow
@pytest.mark.parametrize("kind", [Flow, TroubledFlow, HugeFlow])
def test_order_flow(kind, seen):
    for seed in range(sized(2, full=40)):
        flow = kind(seed)
        flow.is_ordinary = False  # Python counts some refusals that the core could decide.
        flow.run(sized(30, full=100))
    assert seen[False, False]
    assert seen[False, True] > seen[True, True]


@pytest.mark.slow
def test_instructions_with_unusual_terms(seen):
    rng, world, entered = random.Random(1), funded(6), []
    dave, sse = account("dave"), account("sse")
    world.do([JoinMarket(dave, NET, CASH, 0), DeclareDefault(dave, NET)], "dave", "sse", "dealer")
    world.do(SetLimit(sse, account("carol"), LimitKind.VENUE, CASH, 5_000), "sse")

    def draw():
        if entered and rng.random() < 0.3:
            earlier = rng.choice(entered[-9:])
            return rng.choice((affirm(earlier, rng.choice(NAMES)), settle(earlier.id, rng.choice(SIGNERS))))
        one, other = rng.sample(rng.choice([NAMES[:2], NAMES[:3], (*NAMES, "dave")]), 2)
        legs = dvp(*sorted((one, other)), 1, rng.randrange(900, 1_100))
        legs += [leg(one, other, CASH, rng.choice((1, U64_MAX)))] * rng.choice([0] * 9 + [1, 2, 14, 15, 20])
        by, origin = ("sse", Origin.VENUE) if rng.random() < 0.2 else (one, Origin.PARTY)
        terms = {
            "calendar": rng.choice(("", NET, NET, NET)),
            "settle_day": TODAY + rng.choice((0, 0, 1, 1, 2, -1)),
            "tolerance": rng.choice((0, 0, 2, 2**58, 2**59, U64_MAX, 2 ** rng.randrange(64))),
            "leg_count": rng.choice([None] * 19 + [30]),
            "reference": rng.choice(("", "", "a", "b")),
        }
        counterparty = other if rng.random() < (0.9 if by == one else 0.1) else ""
        entered.append(
            instruct(by, legs[rng.random() < 0.1 :], counterparty, origin=origin, trade_day=TODAY - 1, **terms)
        )
        return entered[-1]

    for number in range(sized(20, full=200)):
        world.block(
            *(world.signed([draw() for _ in range(rng.choice((1, 1, 3)))], *SIGNERS, "dave") for _ in range(30))
        )
        if number == 12:
            world.do(CloseDay(sse, NET, TODAY + 1, "typhoon"), "sse")
    assert min(seen[True, True], seen[True, False], seen[False, True]) > 30


@pytest.mark.quick_cases("<AccountFlag.INDEBTED: 16>")
@pytest.mark.parametrize("flag", AccountFlag, ids=repr)
def test_an_instruction_whose_counterparty_has_a_flag(flag, seen):
    world = funded(6)
    world.checked = world.witnessed = False
    plant(world, lambda books: set_account_flag(books, account("dave"), flag, True))
    seen.clear()
    world.block(world.signed(instruct("alice", dvp(), "dave"), "alice"))
    assert seen.total() == 1


def test_a_search_that_compares_a_large_instruction(seen):
    """The digest of the terms has five bytes, so a party can make two instructions of different sizes share it."""
    world, waiting = funded(6), instruct("alice", dvp(), "bob")
    world.checked = world.witnessed = False
    world.do(waiting, "alice")
    ((key, statement),) = world.books.rows(Statement)
    plant(world, lambda books: books.put(Statement, key, replace(statement, quantities=(1,) * 16)))
    seen.clear()
    world.do(instruct("bob", dvp(), "alice"), "bob")
    assert seen == {(True, True): 1}


@pytest.mark.slow
def test_allocations_and_crossings(seen):
    rng, world, broker, csdc = random.Random(1), funded(6), account("broker"), account("csdc")
    registers = register_code("CSDC"), register_code("CCDC")
    links = [AgreeLink(*each, BOND[:12], 10**6) for each in (registers, registers[::-1])]
    world.do(
        [RegisterAccount(broker, broker, csdc, Tier.BROKER, AccountKind.OMNIBUS), *links], "broker", "csdc", "ccdc"
    )
    world.do(SetLimit(account("bob"), account("bob"), LimitKind.TRUST, BOND, 10_050), "bob")
    mixture = Mixture(1, world)

    def draw():
        (one, other), amount = rng.sample(mixture.accounts, 2), rng.choice((1, 1, 9, 9, 10**5))
        owners = rng.sample((b"", b"", account("alice"), account("carol")), 2)
        return rng.choice(
            (
                Allocate(rng.choice([broker] * 9 + [one]), *owners, rng.choice((BOND, SHARE)), amount),
                Cross(one, BOND, registers[1], amount, salt()),
                Cross(one, BOND_ACROSS, registers[0], 1, salt()),
                Transfer(one, other, BOND, amount),
            )
        )

    for _ in range(sized(50, full=300)):
        sent = [world.signed([draw() for _ in range(rng.choice((1, 2)))], *NAMES) for _ in range(15)]
        world.block(*sent, *mixture.transactions(1))
    assert min(seen[True, True], seen[True, False], seen[False, True]) > 20


@pytest.mark.quick_cases("instruction")
@pytest.mark.parametrize("way", ["plain trade", "instruction", "book"])
def test_trades_around_an_ex_date_and_a_bar(way, seen):
    world = listed()
    announced(world, kind=ActionKind.DIVIDEND, ex_day=TODAY + 1, record_day=TODAY + 1, payment_day=TODAY + 2)
    for _ in range(3):
        world.do(prepare(world, way), "alice", "bob")
        world.pass_days(1)
    bar(world, BOB, *(operations := prepare(world, way)), register=b"CSDC")
    world.refuse("not_permitted", operations, "alice", "bob")
    assert (seen[True, True], seen[True, False]) == (1, 1)


def test_an_order_that_draws_on_a_position(seen):
    world = listed()
    world.do(CommitUnits(BOB, SSE, BOND, 10), "bob")
    world.do(ask("sse", 10, 1, account=BOB), "sse")
    assert seen[True, True] == 1


@pytest.mark.quick_cases("dave")
@pytest.mark.parametrize("frozen", ["dave", "carol", "broker"])
def test_sub_accounts(frozen, seen):
    hers = customers.open_sub(world := venue.listed(customers.with_customer()))
    world.do(ask := replace(venue.ask("broker", 5, 20), by=hers), "broker")
    customers.order_over(world, account(frozen), Power.FREEZE, catches_later=True)
    for operations in (
        Transfer(hers, customers.BOB, BOND, 1),
        replace(ask, salt=salt()),
        venue.bid("bob", 1, 20),
        customers.sale(hers, 1, 20),
        Allocate(customers.BROKER, customers.CAROL, b"", BOND, 2),
        Allocate(customers.BROKER, b"", customers.DAVE, BOND, 1),
        venue.cancel(ask),
    ):
        world.block(world.signed(operations, "bob"), world.signed(operations, "bob", "broker"))
    assert world.books.holding(BOND, hers).locked == (5 if frozen == "dave" else 0)


@pytest.mark.quick_cases("True-True")
@pytest.mark.parametrize("is_frozen", [False, True])
@pytest.mark.parametrize("is_paid_by_broker", [False, True])
def test_repeats_of_keyed_transactions(is_frozen, is_paid_by_broker, seen):
    hers = customers.open_sub(world := venue.listed(customers.with_customer()))
    registers = register_code("CSDC"), register_code("CCDC")
    world.do([AgreeLink(*each, BOND[:12], 10**6) for each in (registers, registers[::-1])], "csdc", "ccdc")
    calls = [
        Allocate(customers.BROKER, customers.CAROL, b"", BOND, 2),
        Allocate(customers.BROKER, b"", customers.DAVE, BOND, 1),
        Cross(hers, BOND, registers[1], 1, salt()),
        replace(venue.ask("broker", 5, 20), by=hers),
        customers.sale(hers, 1, 20)[0],
    ]

    def send(content):
        sent, payer = [], customers.BROKER if is_paid_by_broker else hers
        for number, operation in enumerate(calls):
            once = Once(*map(key_digest, (str(number), content, content)), is_strict=True)
            body = SignedTransaction.decode(world.signed(operation, "broker")).transaction
            sent.append(replace(body, fee_payer=payer, once=once).sign([key("broker")]))
        return {receipt.reason.title for receipt in world.block(*sent)}

    assert send("first") == {"ok"}
    if is_frozen:
        customers.order_over(world, customers.BROKER, Power.FREEZE, catches_later=True)
    assert (send("first"), send("other")) == ({"already_done"}, {"key_reused"})


@pytest.mark.parametrize("ending", ["cancel", "bid", "fill or kill"])
def test_the_open_business_of_a_frozen_brokers_customer(ending, seen):
    hers = customers.open_sub(world := venue.listed(customers.with_customer()))
    sale, resting = customers.sale(hers, 1, 20), replace(ask("broker", 5, 20), by=hers)
    freeze = by_authority(party=customers.BROKER, power=Power.FREEZE, catches_later=True)
    steps = [*sale, resting], freeze, settle(sale[0].id, "bob")
    assert all(
        x.succeeded for x in world.block(*(world.signed(x, "bob", "broker", "regulator", "court") for x in steps))
    )
    bid = venue.bid("bob", 5, 20, **(venue.FOK if ending == "fill or kill" else {}))
    world.block(world.signed(venue.cancel(resting, "sse") if ending == "cancel" else bid, "sse", "bob"))
    assert world.books.holding(BOND, hers).total == 399


@pytest.mark.quick_cases("dave")
@pytest.mark.parametrize("frozen", ["dave", "bob", "broker"])
def test_channel_entries(frozen, seen):
    hers = customers.open_sub(world := customers.with_customer())
    world.do(OpenChannel(BOB, "store", tuple(sorted((hers, customers.BROKER)))), "bob")
    customers.order_over(world, account(frozen), Power.FREEZE, catches_later=True)
    seen.clear()
    for by in BOB, customers.BROKER, hers, customers.DAVE:
        entry = AppendEntry(by, BOB, "store", b"data", b"\xf2key")
        paid = [[entry, Transfer(source, customers.DAVE, BOND, 1)] for source in (hers, BOB, BOB)]
        world.block(*(world.signed(each, "bob", "broker", "dave") for each in (entry, *paid)))
    assert seen.total() == 16
    assert min(seen[False, True], seen[True, False]) >= 2
