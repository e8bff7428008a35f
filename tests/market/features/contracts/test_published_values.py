"""Who may publish and read a value, and how a publisher's values are listed (docs/market/prices.md)."""

import pytest

from p2pledger.market.reading.access import PAGE, NoView
from p2pledger.primitives.chain.transactions import Define
from p2pledger.primitives.market.contracts import CorrectValue, PublishValue
from p2pledger.primitives.names import AssetKind, asset_id, asset_text
from p2pledger.primitives.responses.values import PublishedValues
from tests.market.closing import close
from tests.market.features.contracts.endings import AUDITOR, market, quote
from tests.market.features.corporate_actions.servicing import told
from tests.market.features.settlement.denials import deny
from tests.market.market_world import BOND, account
from tests.market.trading import TODAY


def listed(world, name="", after=b""):
    return told(world, PublishedValues, "published_values", AUDITOR, name, after)


@pytest.mark.parametrize(("value", "expected"), [("0.5", "ok"), ("0.50", "bad_contract"), ("half", "bad_contract")])
def test_a_value_is_a_number_in_its_shortest_form(value, expected):
    assert market().judged(PublishValue(AUDITOR, "RATE", TODAY, value), "auditor")[0] == expected


def test_an_account_that_may_not_publish_corrects_nothing_either():
    world = market()
    quote(world, {"RATE": "1"})
    deny(world, "auditor", PublishValue)
    for each in PublishValue(AUDITOR, "RATE", TODAY + 1, "2"), CorrectValue(AUDITOR, "RATE", TODAY, "2", "typo"):
        world.refuse("not_permitted", each, "auditor", rule="denied")


@pytest.mark.parametrize(("name", "names"), [("", ["MARK", "RATE"]), ("RATE", ["RATE"]), ("OTHER", [])])
def test_a_list_has_all_series_or_the_named_one(name, names):
    world = market()
    quote(world, {"RATE": "1", "MARK": "2"})
    assert sorted(line.name for line in listed(world, name).lines) == names


def test_a_long_series_comes_in_pages_with_the_newest_day_first():
    world, days = market(), range(TODAY, TODAY - PAGE - 1, -1)
    values = [PublishValue(AUDITOR, "RATE", day, "1") for day in days]
    world.block(*(world.signed(values[first : first + 250], "auditor") for first in range(0, len(values), 250)))
    first = listed(world)
    last = listed(world, after=first.next)
    assert ([line.day for line in (*first.lines, *last.lines)], len(last.lines), last.next) == (list(days), 1, b"")


def test_a_price_keeps_its_currency_when_the_ledger_gets_a_second_one():
    world = market()
    quote(world, {BOND: "2"})
    world.do(Define(asset_id("USD@ICBC"), AssetKind.MONEY, 2, account("icbc"), "Dollars"), "icbc")
    assert [line.currency for line in listed(world, asset_text(BOND)).lines] == ["CNY"]


def test_a_closed_network_does_not_list_a_publishers_values_for_others():
    world = market()
    close(world)
    with pytest.raises(NoView, match="the published values of"):
        listed(world)
