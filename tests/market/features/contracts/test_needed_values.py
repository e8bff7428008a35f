"""The published values and corporate actions that an open contract keeps from retiring (docs/market/retention.md).

Holidays can move a fixing to an earlier date, so 31 days before the first pending one are kept too.
"""

from itertools import islice, product

import pytest

from p2pledger.market.conditions.needed import Need
from p2pledger.market.features.contracts.retention import needs_of_contract
from p2pledger.market.features.contracts.rows import ContractRow
from p2pledger.primitives.chain.transactions import Define
from p2pledger.primitives.market.contracts import CorrectValue, EndContract
from p2pledger.primitives.names import AssetKind, asset_id, asset_text
from tests.market.features.contracts.contracts import agreed, begun, forward, row_of
from tests.market.features.contracts.endings import (
    AUDITOR,
    BOB,
    CONVERTED,
    DAVE,
    bullet,
    leave,
    market,
    on,
    quote,
    sign,
)
from tests.market.features.obligations.obligations import owed
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH, account
from tests.market.trading import TODAY, at

RESET = {"initialExchangeDate": on(-9), "maturityDate": on(30), "marketObjectCodeOfRateReset": "RATE"}
SATURDAY, MONDAY = on(5), on(7)


def needs(world, identifier):
    return set(needs_of_contract(world.books, world.place, ContractRow.key(identifier), row_of(world, identifier)))


@pytest.mark.parametrize(
    ("reset", "terms", "day"),
    [
        pytest.param(MONDAY, {}, 7, id="on its date"),
        pytest.param(MONDAY, {"fixingPeriod": "P2D", "calendar": "MF"}, 3, id="two business days before"),
        pytest.param(SATURDAY, {"businessDayConvention": "CSF", "calendar": "MF"}, 5, id="moved to Monday"),
        pytest.param(SATURDAY, {"businessDayConvention": "CSP", "calendar": "MF"}, 4, id="moved to Friday"),
        pytest.param(MONDAY, CONVERTED, 0, id="the exchange rate for a close-out"),
    ],
)
def test_a_loan_needs_its_publishers_values_from_its_next_fixing_on(reset, terms, day):
    world = market()
    identifier = sign(world, bullet(**RESET, cycleAnchorDateOfRateReset=reset, **terms))
    assert needs(world, identifier) == {Need(AUDITOR, TODAY + day - 31)}
    world.do(EndContract(identifier), "alice", "bob")
    assert needs(world, identifier) == set()


@pytest.mark.parametrize(
    ("terms", "assets"),
    [(forward(maturityDate=on(1)), [BOND, CASH]), (bullet(gracePeriod="P2D"), [])],
    ids=["delivery", "payment"],
)
def test_only_a_late_delivery_needs_the_corporate_actions_since_the_day_before(terms, assets):
    world = market()
    identifier = begun(world, agreed(**terms))
    leave(world, "alice")
    assert needs(world, identifier) == set()
    run(world, at(TODAY + 1, 0, 1))
    assert needs(world, identifier) == {Need(asset, TODAY) for asset in assets}


def pause(world, *periods):
    """Let each of these numbers of days pass without blocks, and then catch up."""
    for days in periods:
        world.wait_until(world.now_ms + at(days))
        world.pass_days(0)


@pytest.mark.parametrize(("assets", "stays"), [(64, False), (65, True)])
def test_a_contract_does_not_retire_while_a_side_has_debts_in_over_64_assets(assets, stays):
    world = market(retention_days=2)
    monies = [asset_id(f"A{first}{second}@ICBC") for first, second in islice(product("ABCDEFGHI", repeat=2), assets)]
    world.do([Define(money, AssetKind.MONEY, 2, account("icbc"), asset_text(money)) for money in monies], "icbc")
    for money in monies:
        owed(world, (BOB, DAVE, 1), asset=money)
    world.do(EndContract(identifier := sign(world, bullet())), "alice", "bob")
    pause(world, 4)
    assert (world.row(ContractRow, ContractRow.key(identifier)) is not None) == stays


@pytest.fixture
def surveyed():
    """It is day 101. The value of day 0 has retired, and that of day 2 has replaced it."""
    world = market(retention_days=2)
    for day in (0, 2):
        quote(world, {"RATE": "0.01"}, day)
    pause(world, 100, 1)
    return world


@pytest.mark.parametrize(("day", "expected"), [(1, "retired"), (2, "ok")])
def test_the_oldest_value_that_is_kept_can_be_corrected(surveyed, day, expected):
    assert surveyed.judged(CorrectValue(AUDITOR, "RATE", TODAY + day, "0.02", "typo"), "auditor")[0] == expected
