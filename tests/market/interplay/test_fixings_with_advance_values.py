"""Alice has a call at 50.00, and its fixing waits for a price."""

import pytest

from p2pledger.market.features.contracts.rows import ContractStatus
from p2pledger.primitives.market.contracts import CorrectValue, PublishValue
from tests.market.features.contracts.contracts import publish, row_of, run
from tests.market.features.contracts.fixing_days import FRIDAY, MONDAY, SATURDAY, SUNDAY, bought, close, gain
from tests.market.market_world import account, founded
from tests.market.trading import at


def test_a_weekend_fixing_waits_although_a_later_day_was_published_in_advance():
    """The publisher has a value for every day, and gives some in advance."""
    contract = bought(world := founded(), SATURDAY)
    publish(world, SATURDAY + 7, "60")
    close(world, contract, FRIDAY, "52")
    close(world, contract, SATURDAY, "59")
    assert (row_of(world, contract).status, gain(world)) == (ContractStatus.ENDED, 900)


@pytest.mark.parametrize(("day", "paid"), [(SATURDAY, 900), (MONDAY + 1, 200)])
def test_an_advance_value_that_comes_or_is_corrected_after_the_fixing_day_shows_nothing(day, paid):
    contract = bought(world := founded(), SATURDAY)
    close(world, contract, FRIDAY, "52")
    run(world, contract, at(SUNDAY, 1))
    world.do(PublishValue(account("auditor"), "ACME", MONDAY, "60"), "auditor", at_ms=at(SUNDAY, 2))
    run(world, contract, at(MONDAY, 1))
    world.do(CorrectValue(account("auditor"), "ACME", MONDAY, "61", "a typing error"), "auditor", at_ms=at(MONDAY, 2))
    assert run(world, contract, at(MONDAY, 5)).status is ContractStatus.UNTOLD
    close(world, contract, day, "59")
    assert (run(world, contract).status, gain(world)) == (ContractStatus.ENDED, paid)
