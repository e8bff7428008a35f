"""A publisher sends 510 for 51.0, and corrects it a second later, hours before anything has used the price."""

import pytest

from p2pledger.primitives.market.contracts import CorrectValue, PublishValue
from p2pledger.primitives.text.dates import day_text
from tests.market.features.contracts.contracts import agreed, option
from tests.market.market_world import CASH, account, founded
from tests.market.trading import TODAY, at, calendar


@pytest.mark.parametrize("values", [["51"], ["510", "51"]], ids=["control", "corrected"])
def test_an_option_pays_by_the_corrected_price(values):
    world = founded()
    world.do(calendar(), "operator")
    call = option(maturityDate=day_text(TODAY + 2), calendar="TARGET", purchaseDate=None, priceAtPurchaseDate=None)
    world.do(agreed(publishers=("sse",), **call), "alice", "bob")
    world.wait_until(at(TODAY + 2, 9))
    answers = [world.judged(PublishValue(account("sse"), "ACME", TODAY + 2, values[0]), "sse")]
    answers += [world.judged(CorrectValue(account("sse"), "ACME", TODAY + 2, x, "typo"), "sse") for x in values[1:]]
    world.pass_days(2)
    assert world.free("alice", CASH) - 50_000 == 100, answers
