"""Fails and penalties just before and from the rules version that changed them."""

import pytest

from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.published import name_digest
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty, PenaltyStatus
from p2pledger.market.features.settlement.legacy.reviews import Review
from p2pledger.market.features.settlement.legacy.waiting import MAX_SAMPLED
from p2pledger.market.features.settlement.lifecycle.retention import needs_of_penalty
from p2pledger.market.features.settlement.timing.outages import watch_due_ms
from p2pledger.market.holdings.backlog import backlog_of, note_backdated
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.instruments import Describe, Nature
from p2pledger.primitives.market.money import Quarantine
from p2pledger.primitives.market.orders import Power
from tests.market.authority import by_authority
from tests.market.features.settlement.fails import ALICE, BOB, CSDC, RULES, SSE, agreed, price, run, sold, tasks
from tests.market.market_world import BOND, CASH, DAY_MS, HOUR_MS, OTHER_CASH, SHARE, account, founded, with_money
from tests.market.trading import TODAY, at, calendar, leg, state

PLAIN_NAME, NAME_WITH_MONEY = "US0378331005@CSDC", "US0378331005@CSDC/CNY@ICBC"


def short_sale(version):
    """Alice's sale will fail at 14:00, in a market with penalties and no reference price."""
    world = founded(rules_version=version)
    world.do([calendar(), RULES], "operator")
    sold(world, cash=100)
    return world


def statuses(world):
    return [row.status for _, row in world.books.rows(Penalty) if row.day == TODAY]


def is_watched(world):
    return watch_due_ms(world.books, require_calendar(world.books, "TARGET"), world.now_ms // DAY_MS) is not None


@pytest.mark.parametrize(("version", "expected"), [(4, [PenaltyStatus.CHARGED]), (5, [])])
def test_the_penalty_of_a_short_seller_whose_buyer_is_frozen(version, expected):
    world = short_sale(version)
    freeze = by_authority(power=Power.FREEZE, account=BOB, asset=CASH, catches_later=True)
    world.do([price("50"), freeze], "sse", "regulator", "court")
    run(world, at(TODAY, 17))
    assert statuses(world) == expected


@pytest.mark.parametrize(("version", "expected"), [(4, [PenaltyStatus.CHARGED]), (5, [])])
def test_the_penalty_when_a_quarantine_begins_between_the_fail_and_the_cut_off(version, expected):
    world = with_money(short_sale(version))
    run(world, at(TODAY, 15))
    world.do([price("50"), Quarantine(account("pboc"), CASH, True, bytes(32))], "sse", "pboc")
    run(world, at(TODAY, 17))
    assert statuses(world) == expected


@pytest.mark.parametrize(("version", "status"), [(4, PenaltyStatus.LAPSED), (5, PenaltyStatus.UNPRICED)])
def test_a_penalty_without_a_price_after_20_business_days(version, status):
    world = short_sale(version)
    run(world, at(TODAY, 17))
    world.wait_until(at(TODAY + 28, 17))
    assert statuses(world) == [status]


@pytest.mark.parametrize(("version", "names"), [(6, [PLAIN_NAME]), (7, [PLAIN_NAME, NAME_WITH_MONEY])])
def test_the_prices_that_an_unpriced_penalty_retains(version, names):
    world = short_sale(version)
    world.wait_until(at(TODAY, 14))
    [(key, penalty)] = world.books.rows(Penalty)
    needs = needs_of_penalty(world.books, world.place, key, penalty)
    assert [(need.subject, need.day) for need in needs] == [(name_digest(name), TODAY) for name in names]


@pytest.mark.parametrize(("version", "name"), [(6, PLAIN_NAME), (7, NAME_WITH_MONEY)])
def test_the_name_of_the_missing_price_of_a_foreign_share(version, name):
    world = short_sale(version)
    run(world, at(TODAY, 17))
    world.do(Describe(CSDC, SHARE, Nature.NATIVE, "ESVUFR", "", "SHARE", "USD", 0, 0, 0, "US"), "csdc", "issuer")
    assert tasks(world, SSE)["publish_value"].sentence == f"penalties wait for the price of {name} on 2026-03-02"


@pytest.mark.parametrize(("version", "hour"), [(4, 16), (5, 18)])
def test_the_deadline_of_a_missing_price_after_the_cut_off_has_moved(version, hour):
    world = short_sale(version)
    run(world, at(TODAY, 19))
    world.do(calendar(cut_off=18 * 60), "operator")
    assert tasks(world, SSE)["publish_value"].deadline_ms == at(TODAY + 1, hour, second=1)


@pytest.mark.parametrize(("version", "expected"), [(4, False), (5, True)])
def test_a_pending_penalty_starts_the_watch_for_outages(version, expected):
    world = short_sale(version)
    world.wait_until(at(TODAY, 14))
    assert (statuses(world), is_watched(world)) == ([PenaltyStatus.PENDING], expected)


@pytest.mark.parametrize(("version", "expected"), [(4, False), (5, True)])
def test_a_failing_trades_last_day_starts_the_watch_without_penalties(version, expected):
    world = founded(rules_version=version)
    world.do(calendar(), "operator")
    trade = sold(world)
    run(world, state(world, trade).expires_ms - HOUR_MS)
    assert is_watched(world) == expected


@pytest.mark.parametrize(("version", "expected"), [(4, False), (5, True)])
def test_a_backdated_task_starts_a_backlog(version, expected):
    world = founded(rules_version=version)
    books = world.books
    note_backdated(books, world.place, world.now_ms - HOUR_MS)
    assert (backlog_of(books) is not None) == expected


@pytest.mark.parametrize(("version", "expected"), [(6, False), (7, True)])
def test_more_short_holdings_than_a_block_samples_start_a_review(version, expected):
    world = short_sale(version)
    sellers = ("alice", "carol", "dave", "broker", "dealer")
    trades = [
        (seller, "bob", [leg(seller, "bob", asset, 10**6)], "TARGET")
        for seller in sellers
        for asset in (BOND, SHARE, CASH, OTHER_CASH)
    ]
    assert len(agreed(world, trades)) > MAX_SAMPLED
    world.do(Transfer(ALICE, BOB, BOND, 1), "alice", at_ms=at(TODAY, 14))
    assert any(world.books.rows(Review)) == expected
