"""The transactions that bear a surcharge, each beside a usual one (docs/reference/protocol/governance.md)."""

from dataclasses import replace
from functools import partial

import pytest

from p2pledger import core
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, SetPriority, part_id
from p2pledger.primitives.market.instructions import Affirm, Leg, Origin
from p2pledger.primitives.market.orders import Power
from tests.market.authority import by_authority
from tests.market.execution import surcharged_paths
from tests.market.features.corporate_actions.open_trades import run_to
from tests.market.features.corporate_actions.reorganising import MANDATORY, reorganise
from tests.market.features.corporate_actions.servicing import announced
from tests.market.features.exchange import venue
from tests.market.features.parties.customers import BROKER, open_sub, with_customer
from tests.market.features.settlement.schedule import crowd
from tests.market.features.settlement.sides import ALICE, BOB, SSE, purchase, sale, venue_trade, with_venue
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, leg, lock, marked, matched, settle, state

pytestmark = pytest.mark.skipif(not core.compiled, reason="the reference core runs more in Python")

OPERATOR = account("operator")


@pytest.fixture
def is_surcharged(monkeypatch):
    return partial(surcharged_paths.is_surcharged, monkeypatch)


def deliveries(count):
    return [leg("alice", "bob", BOND, 1)] * count


@pytest.mark.parametrize(
    ("made", "expected"),
    [
        pytest.param(instruct("alice", dvp(), "bob"), False, id="plain"),
        pytest.param(instruct("alice", deliveries(16), "bob"), False, id="16 legs"),
        pytest.param(instruct("alice", deliveries(17), "bob"), True, id="17 legs"),
        pytest.param(instruct("alice", dvp(), "bob", leg_count=3), True, id="incomplete"),
        pytest.param(instruct("alice", dvp(), "bob", tolerance=2**59 - 1), False, id="a tolerance of 59 bits"),
        pytest.param(instruct("alice", dvp(), "bob", tolerance=2**59), True, id="a tolerance of 60 bits"),
        pytest.param(sale(), False, id="a side"),
        pytest.param(replace(sale(), counterparty=b""), True, id="a side without a counterparty"),
        pytest.param(sale(calendar="TARGET"), True, id="a closed settlement date"),
        pytest.param(sale(calendar="TARGET", settle_day=TODAY + 3), False, id="the day after it"),
        pytest.param(venue_trade(), False, id="a report"),
        pytest.param(replace(venue_trade(), counterparty=BOB), True, id="a report with a counterparty"),
        pytest.param(instruct("sse", dvp()[1:], origin=Origin.VENUE), True, id="a report of money"),
    ],
)
def test_an_entry(made, expected, is_surcharged):
    world = with_venue()
    world.do([calendar(), CloseDay(OPERATOR, "TARGET", TODAY + 2, "typhoon")], "operator")
    assert is_surcharged(world, made, "sse" if made.by == SSE else "alice") == expected


@pytest.mark.parametrize(
    ("before", "made", "expected"),
    [
        pytest.param([sale()], purchase(), False, id="a pair"),
        pytest.param([sale()], replace(sale(price=701), salt=bytes(16)), True, id="a used own reference"),
        pytest.param([venue_trade()], purchase(reference="T"), True, id="a listed trade"),
        pytest.param([venue_trade()], purchase(), True, id="a side in doubt"),
        pytest.param([sale(), purchase()], venue_trade(), True, id="a report in doubt"),
        pytest.param(
            [sale(), SetLimit(BOB, ALICE, LimitKind.COUNTERPARTY, BOND, 6)], purchase(), True, id="a refused pair"
        ),
        pytest.param([sale(), SetLimit(BOB, ALICE, LimitKind.COUNTERPARTY, BOND, 7)], purchase(), False, id="a limit"),
    ],
)
def test_a_match(before, made, expected, is_surcharged):
    world = with_venue()
    world.do(before, "alice", "bob", "sse")
    assert is_surcharged(world, made, {ALICE: "alice", BOB: "bob", SSE: "sse"}[made.by]) == expected


@pytest.mark.parametrize(("waiting", "expected"), [(61, False), (62, False), (63, True)])
def test_a_search_of_many_steps(waiting, expected, is_surcharged):
    """Each waiting instruction has the same cash in other parts, and takes one step. With 62, the search has 64."""

    def legs(shift):
        return [*deliveries(1), leg("bob", "alice", CASH, 5_000 + shift), leg("bob", "alice", CASH, 5_000 - shift)]

    world = with_venue()
    world.do([instruct("alice", legs(10 + each), "bob", tolerance=1) for each in range(waiting)], "alice")
    assert is_surcharged(world, instruct("bob", legs(0), "alice", tolerance=1), "bob") == expected


@pytest.mark.parametrize(("first", "second", "expected"), [(2**59, 2**59 - 1, False), (2**59 - 1, 2**59, True)])
def test_only_the_tolerance_of_the_searching_side_counts(first, second, expected, is_surcharged):
    world = with_venue()
    world.do(sale(tolerance=first), "alice")
    assert is_surcharged(world, purchase(price=701, tolerance=second), "bob") == expected
    assert state(world, sale(tolerance=first).id).pair


@pytest.mark.parametrize(("days", "expected"), [(0, False), (1, True)])
def test_a_late_match(days, expected, is_surcharged):
    world = with_venue()
    world.do(sale(settle_day=TODAY), "alice")
    world.wait_until(at(TODAY + days, 9))
    assert is_surcharged(world, purchase(settle_day=TODAY), "bob") == expected


@pytest.mark.parametrize(("clients", "expected"), [(4, False), (5, True)])
@pytest.mark.parametrize("step", ["entry", "affirmation", "match"])
def test_an_instruction_that_states_many_clients(step, clients, expected, is_surcharged):
    world = with_customer(with_venue())
    customers = map(account, ("bob", "carol", "dave", "auditor", "issuer")[:clients])
    legs = [Leg(ALICE, open_sub(world, each), BOND, 1) for each in customers]
    made = replace(instruct("alice", legs, "broker"), own_reference="S")
    if step == "entry":
        assert is_surcharged(world, made, "alice") == expected
    else:
        world.do(made, "alice")
        counterpart = replace(instruct("broker", legs, "alice"), own_reference="P")
        assert is_surcharged(world, counterpart if step == "match" else affirm(made, "broker"), "broker") == expected


@pytest.mark.parametrize(
    ("made", "name", "is_separate", "expected"),
    [
        pytest.param(instruct("alice", dvp(), "bob"), "bob", False, False, id="plain"),
        pytest.param(instruct("alice", dvp(), "bob"), "bob", True, False, id="separate"),
        pytest.param(instruct("alice", deliveries(16), "bob"), "bob", False, False, id="16 legs"),
        pytest.param(instruct("alice", deliveries(17), "bob"), "bob", False, True, id="17 legs"),
        pytest.param(instruct("alice", dvp(), "bob"), "alice", False, False, id="repeated"),
        pytest.param(instruct("alice", dvp(), "bob"), "alice", True, True, id="repeated as separate"),
        pytest.param(instruct("alice", deliveries(1)), "alice", True, False, id="matched, repeated as separate"),
        pytest.param(sale(), "bob", False, False, id="a side"),
        pytest.param(sale(), "alice", True, True, id="an own side as separate"),
    ],
)
def test_an_affirmation(made, name, is_separate, expected, is_surcharged):
    world = with_venue()
    world.do(made, "alice")
    assert is_surcharged(world, replace(affirm(made, name), separate=is_separate), name) == expected


@pytest.mark.parametrize(("price", "expected"), [(700, False), (701, True)])
def test_an_affirmation_of_the_own_sides_digest(price, expected, is_surcharged):
    world, own = with_venue(), purchase(price=701, tolerance=1)
    world.do([sale(tolerance=1), own], "alice", "bob")
    assert is_surcharged(world, Affirm(own.id, BOB, purchase(price=price).digest), "bob") == expected


@pytest.mark.parametrize(("quantity", "expected"), [(0, False), (8, True)])
def test_an_affirmation_with_an_own_side_to_compare(quantity, expected, is_surcharged):
    world, made = with_venue(), sale(reference="T")
    world.do([made, *[purchase(reference="T", quantity=quantity)] * bool(quantity)], "alice", "bob")
    assert is_surcharged(world, affirm(made, "bob"), "bob") == expected


@pytest.mark.parametrize("step", ["match", "affirmation", "settlement"])
@pytest.mark.parametrize(("asset", "expected"), [(BOND, False), (SHARE, True)], ids=["another security", "split"])
def test_a_step_after_a_split(step, asset, expected, is_surcharged):
    world, terms = with_venue(), {"asset": asset, "settle_day": TODAY + 1, "calendar": "TARGET"}
    world.do([calendar(), sale(**terms), *[purchase(**terms)] * (step != "match")], "operator", "alice", "bob")
    reorganise(world, MANDATORY["split"])
    world.wait_until(at(TODAY + 1, 9))
    operations = {
        "match": purchase(**terms),
        "affirmation": Affirm(sale().id, BOB, state(world, sale().id).legs_digest),
        "settlement": settle(sale().id, "bob"),
    }
    assert is_surcharged(world, operations[step], "bob") == expected


@pytest.mark.parametrize(("legs", "expected"), [(4, False), (5, True), (16, True), (17, True)])
def test_a_settlement_of_many_legs(legs, expected, is_surcharged):
    world = with_venue()
    assert is_surcharged(world, settle(matched(world, deliveries(legs)), "bob"), "bob") == expected


def freeze(name, asset):
    return by_authority(power=Power.PARTIAL_FREEZE, account=account(name), asset=asset, quantity=1)


@pytest.mark.parametrize(
    ("before", "expected"),
    [
        pytest.param(lambda trade: [], False, id="plain"),
        pytest.param(lambda trade: [lock(trade, "alice")], True, id="locked"),
        pytest.param(lambda trade: [SetPriority(trade, ALICE, True)], True, id="queued"),
        pytest.param(lambda trade: [freeze("alice", BOND)], True, id="an order over the delivered asset"),
        pytest.param(lambda trade: [freeze("alice", SHARE)], False, id="an order over another asset"),
    ],
)
def test_a_settlement(before, expected, is_surcharged):
    world = with_venue()
    world.do(calendar(), "operator", at_ms=at(TODAY, 9))
    made = instruct("alice", dvp(), "bob", calendar="TARGET")
    world.do([made, affirm(made, "bob"), *before(made.id)], "alice", "bob", "regulator", "court")
    assert is_surcharged(world, settle(made.id, "bob"), "bob") == expected


@pytest.mark.parametrize(("is_allocated", "expected"), [(False, False), (True, True)])
def test_a_settlement_under_a_limit_that_a_block_has_passed_on(is_allocated, expected, is_surcharged):
    world, made = with_venue(), instruct("alice", dvp(), "bob")
    allocation = [AllocateBlock(made.id, BOB, BOND, (Allocation(BOB, 10),), (ALICE,))] * is_allocated
    limit = SetLimit(BOB, ALICE, LimitKind.COUNTERPARTY, BOND, 10)
    world.do([limit, made, affirm(made, "bob"), *allocation], "alice", "bob")
    assert is_surcharged(world, settle(part_id(made.id, 1) if is_allocated else made.id, "bob"), "bob") == expected


@pytest.mark.parametrize(
    ("action", "trade_day", "settle_day", "expected"),
    [
        pytest.param({"record_day": TODAY + 1}, 1, 1, True, id="due by the record date of interest"),
        pytest.param({"record_day": TODAY + 1}, 1, 2, False, id="due after it"),
        pytest.param({"record_day": TODAY + 1, "kind": ActionKind.DIVIDEND}, 1, 2, True, id="before the ex-date"),
        pytest.param({"record_day": TODAY + 1, "kind": ActionKind.DIVIDEND}, 2, 2, False, id="on the ex-date"),
        pytest.param(
            {"record_day": TODAY + 3, "kind": ActionKind.DIVIDEND, "ex_day": TODAY + 2}, 1, 2, False, id="cum"
        ),
        pytest.param({"record_day": TODAY + 3, "kind": ActionKind.DIVIDEND, "ex_day": TODAY + 2}, 2, 2, True, id="ex"),
    ],
)
def test_a_settlement_that_may_bring_a_market_claim(action, trade_day, settle_day, expected, is_surcharged):
    world = with_venue()
    announced(world, payment_day=TODAY + 4, **action)
    run_to(world, at(TODAY + 2, 9))
    made = instruct("alice", dvp(), "bob", trade_day=TODAY + trade_day, settle_day=TODAY + settle_day)
    world.do([made, affirm(made, "bob")], "alice", "bob")
    assert is_surcharged(world, settle(made.id, "bob"), "bob") == expected


@pytest.mark.parametrize(("day", "expected"), [(1, True), (2, False)], ids=["closed", "open"])
def test_a_settlement_of_a_trade_whose_date_has_been_closed(day, expected, is_surcharged):
    """A backlog keeps the trade from moving by its own task."""
    world = with_venue(due_per_block=1)
    world.do(calendar(), "operator")
    trade = matched(world, calendar="TARGET", settle_day=TODAY + day)
    world.do(CloseDay(OPERATOR, "TARGET", TODAY + 1, "typhoon"), "operator")
    crowd(world, at(TODAY + 1))
    world.wait_until(at(TODAY + 2, 9))
    assert is_surcharged(world, settle(trade, "bob"), "bob") == expected


@pytest.mark.parametrize("sides", [1, 2])
def test_a_trade_with_two_linked_sides_is_not_large(sides, is_surcharged):
    world, report, terms = with_venue(), venue_trade(settle_day=TODAY), {"reference": "T", "settle_day": TODAY}
    world.do([report, *[sale(**terms), purchase(**terms)][:sides]], "sse", "alice", "bob")
    assert not is_surcharged(world, settle(report.id, "sse"), "sse")


@pytest.mark.parametrize(("clients", "expected"), [(4, False), (5, True)])
def test_a_settlement_of_a_trade_that_states_many_clients(clients, expected, is_surcharged):
    """The clients are the broker's sub-accounts, of which a leg may name two."""
    world = with_customer(with_venue())
    subs = [open_sub(world, account(each)) for each in ("bob", "carol", "dave", "auditor", "issuer")[:clients]]
    legs = [
        Leg(ALICE, subs[0], BOND, 1),
        Leg(subs[1], subs[2], CASH, 1),
        Leg(subs[3], subs[-1] if expected else ALICE, CASH, 1),
    ]
    made = marked(replace(instruct("alice", legs, "broker"), own_reference="S"))
    world.do([Issue(CASH, subs[1], 1), Issue(CASH, subs[3], 1), made], "icbc", "alice")
    world.do([Affirm(made.id, each, made.digest) for each in (BROKER, subs[1], subs[3])], "broker")
    assert is_surcharged(world, settle(made.id, "alice"), "alice") == expected


@pytest.mark.parametrize(("fen", "expected"), [(2**32 - 1, False), (2**32, True)])
def test_the_value_of_a_trading_order(fen, expected, is_surcharged):
    world = venue.listed()
    world.do(Issue(BOND, ALICE, 2**32), "issuer")
    assert is_surcharged(world, venue.ask("alice", 2**32, fen), "alice") == expected
