"""The published values and corporate actions that an open contract keeps from retiring (docs/market/retention.md).

Holidays can move a fixing to an earlier date, so 31 days before the first pending one are kept too.
"""

import pytest

from p2pledger.market.conditions.needed import Need
from p2pledger.market.features.contracts.retention import needs_of_contract
from p2pledger.market.features.contracts.rows import ContractRow
from p2pledger.primitives.market.contracts import EndContract
from tests.market.features.contracts.contracts import agreed, begun, forward, row_of
from tests.market.features.contracts.endings import AUDITOR, CONVERTED, bullet, leave, market, on, sign
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH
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
