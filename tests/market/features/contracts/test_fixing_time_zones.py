"""A weekend fixing without a calendar takes Friday's price once a publisher in any time zone has given Monday's."""

import pytest

from p2pledger.market.features.contracts.rows import ContractStatus
from p2pledger.primitives.market.contracts import PublishValue
from tests.market.features.contracts.contracts import run
from tests.market.features.contracts.fixing_days import FRIDAY, MONDAY, SATURDAY, SUNDAY, bought, close, gain
from tests.market.market_world import account, founded
from tests.market.trading import at


@pytest.mark.parametrize(
    ("published_ms", "status", "paid"),
    [
        (at(SUNDAY, 23), ContractStatus.ENDED, 200),
        (at(SUNDAY, 10), ContractStatus.ENDED, 200),
        (at(SUNDAY, 10) - 1, ContractStatus.UNTOLD, 0),
    ],
    ids=["Monday 08:00 in Tokyo", "Monday 00:00 at UTC+14", "Monday nowhere"],
)
def test_a_value_is_not_in_advance_once_its_day_has_begun_in_some_time_zone(published_ms, status, paid):
    contract = bought(world := founded(), SATURDAY)
    close(world, contract, FRIDAY, "52")
    run(world, contract, at(SUNDAY, 1))
    world.do(PublishValue(account("auditor"), "ACME", MONDAY, "60"), "auditor", at_ms=published_ms)
    assert (run(world, contract, at(MONDAY + 1, 5)).status, gain(world)) == (status, paid)
