"""The checks of an instruction's legs, and the work and surcharges of its entry (protocol/sides.md)."""

from dataclasses import replace

import pytest

from p2pledger.market.execution import surcharges
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.netting import DeclareDefault
from tests.market.closing import close
from tests.market.features.settlement.schedule import scheduled
from tests.market.features.settlement.written_trades import (
    ACCOUNTS,
    SALE,
    SSE,
    affirmation,
    allocation,
    correction,
    instruction,
    is_surcharged,
    market,
    open_desk,
    priced,
    purchase,
    repeated,
    report,
    sale,
    send,
    side,
    status,
    verdict,
    wait,
)
from tests.market.market_world import SHARE, account
from tests.market.trading import TODAY, state

FAR = {"settle_day": TODAY + 100}


@pytest.mark.parametrize(("text", "expected"), [(SALE, "venue_off"), ("a>b 6 bonds, b>a 600", "ok")])
def test_a_venue_reports_only_the_securities_that_are_enabled_for_it(text, expected):
    world = market()
    world.do(SetVenue(account("csdc"), SHARE, SSE, False), "csdc")
    assert verdict(world, report(text)) == expected


def test_a_firm_moves_units_between_two_of_its_own_accounts():
    world, made = market(), instruction("a", "", "a>desk 6 shares")
    open_desk(world, "a")
    send(world, made)
    assert status(world, made) == "matched"


def test_a_venues_authorities_do_not_count_for_its_instruction_as_a_party():
    world, made = market(), instruction("sse", "")
    send(world, made)
    assert (status(world, made), state(world, made.id).affirmed) == ("waiting", 1)


def test_a_report_states_all_charges_in_a_closed_network():
    world = market()
    close(world, "csdc", "ccdc", "pboc")
    assert verdict(world, report(f"{SALE}, a>tax 5")) == "ok"


@pytest.mark.parametrize(("text", "count"), [(SALE, 0), (f"{SALE}, agent>tax 1", 1)], ids=["agreed", "unaffirmed"])
def test_only_an_unaffirmed_report_for_a_distant_date_gets_a_timeout(text, count):
    world = market()
    send(world, report(text, **FAR))
    assert len(scheduled(world, DueKind.UNAFFIRMED_TIMEOUT)) == count


# Repeats under another salt

CUSTOMERS_SALE = "a/1>b 6 shares, b>a/1 600"


@pytest.mark.parametrize(
    ("earlier", "made", "expected"),
    [
        pytest.param(
            [sale(CUSTOMERS_SALE)],
            side("a/1", "b", "a/1>b/1 6 shares, b/1>a/1 600"),
            "identifier_used",
            id="with the other firm's client",
        ),
        pytest.param(
            [sale(CUSTOMERS_SALE, "T")],
            side("a/1", "b", "b>a/1 600, a/1>b 6 shares", "U"),
            "ok",
            id="another common reference",
        ),
        pytest.param(
            [sale(CUSTOMERS_SALE), correction(sale(), "a/2>b 6 shares, b>a/2 600")],
            side("a/1", "b", CUSTOMERS_SALE),
            "identifier_used",
            id="as it was before its correction",
        ),
        pytest.param(
            [sale(repeated("a/1>b 1 shares", 17))], side("a/1", "b", repeated("a/1>b 1 shares", 17)), "ok", id="17 legs"
        ),
        pytest.param(
            [side("a", "a/2", "a/1>a/2 6 shares")], side("a/1", "a/2", "a/1>a/2 6 shares"), "ok", id="within one firm"
        ),
    ],
)
def test_a_customers_account_repeats_its_brokers_side(earlier, made, expected):
    world = market()
    send(world, *earlier)
    assert verdict(world, made) == expected


@pytest.mark.parametrize(
    ("make", "text"),
    [
        pytest.param(sale, f"{SALE} price, a>agent {{}} price", id="a side"),
        pytest.param(report, "a>b 6 shares, a>agent {} price", id="two legs"),
    ],
)
def test_only_a_fill_of_three_legs_is_compared_for_a_hidden_price(make, text):
    world, (first, second) = market(), (make(text.format(cash), "T") for cash in (5, 6))
    send(world, first)
    assert verdict(world, replace(second, salt=first.salt)) == "identifier_used"


# Work and surcharges

BLOCK = report()
SAME_REFERENCE = [instruction("a", "b", priced(601 + number), own_reference="OWN") for number in range(9)]


@pytest.mark.parametrize(
    ("earlier", "operation", "steps"),
    [
        pytest.param([BLOCK, allocation(BLOCK.id, b1=4, b2=2)], sale(SALE, "T"), 4, id="two legs and two allocations"),
        pytest.param(SAME_REFERENCE, sale(), 1, id="the ninth side with an own reference"),
        pytest.param(
            [sale(SALE, "T", own=own) for own in ("OWN", "1", "2")],
            affirmation(sale(SALE, "T"), "b"),
            2,
            id="two further sides with a common reference",
        ),
    ],
)
def test_a_transaction_needs_room_for_each_step_of_its_searches(earlier, operation, steps, monkeypatch):
    world, answers = market(block_work=500_000), []
    send(world, *earlier)
    for room in (steps - 1, steps):
        monkeypatch.setattr(surcharges, "MAX_EFFORT", room * SEARCH_STEP_WORK)
        answers.append(verdict(world, operation))
    assert answers == ["not_permitted", "ok"]


@pytest.mark.parametrize(
    ("earlier", "operation", "expected"),
    [
        pytest.param([], report(**FAR), False, id="an agreed report for a distant date"),
        pytest.param([], report(f"{SALE}, agent>tax 1", **FAR), True, id="an unaffirmed one"),
        pytest.param([sale()], purchase(), False, id="a match"),
        pytest.param([sale()], purchase(f"{SALE}, b>tax 1"), True, id="a match that adds a charge"),
        pytest.param([], sale(f"{SALE}, b>tax 1"), False, id="the other firm's charge in an open network"),
        pytest.param(
            [sale()],
            instruction("a", "b", own_reference="OWN", trade_day=TODAY - 1),
            False,
            id="an own reference of another trade date",
        ),
    ],
)
def test_the_entries_that_bear_the_surcharge(earlier, operation, expected, monkeypatch):
    world = market()
    send(world, *earlier)
    assert is_surcharged(world, operation, monkeypatch) == expected


@pytest.mark.parametrize(("payer", "expected"), [("a", False), ("b", True)])
def test_the_other_firms_charge_bears_it_once_a_keeper_has_voted_to_close_the_network(payer, expected, monkeypatch):
    world = market()
    close(world, "csdc")
    assert is_surcharged(world, sale(f"{SALE}, {payer}>tax 1"), monkeypatch) == expected


def test_a_report_that_names_a_defaulter_is_rejected_and_bears_it(monkeypatch):
    world, fill = market(), report(calendar="CCP")
    world.do(DeclareDefault(ACCOUNTS["b"], "CCP"), "sse", "dealer")
    wait(world, 1)
    assert (is_surcharged(world, fill, monkeypatch), status(world, fill)) == (True, "rejected")
