"""A search by figures must not confirm a guess of a price that a closed network hides (protocol/sides.md)."""

import pytest

from tests.market.closing import close
from tests.market.features.settlement.priced import founded, report, send, side, status

DEALT = "a>b 7 shares, b>sse 700 price, sse>a 690 price"
"""The venue deals. Each firm knows only its own price."""
DIRECT = "a>b 7 shares, b>a 700 price, b>tax 2 charge"


@pytest.mark.parametrize(
    ("reported", "guess", "is_hidden"),
    [
        pytest.param(DEALT, "a>b 7 shares, sse>a 1390 price", True, id="the sum of two prices"),
        pytest.param(DIRECT, "a>b 7 shares, b>a 700", False, id="only a charge is hidden"),
        pytest.param("a>b 7 shares, b>a 700", "a>b 7 shares, b>a 700", False, id="nothing is hidden"),
    ],
)
@pytest.mark.parametrize("is_closed", [False, True], ids=["open", "closed"])
def test_a_side_without_a_place_is_in_doubt_only_about_a_price_that_it_may_read(reported, guess, is_hidden, is_closed):
    world = founded()
    close(world, *["csdc", "ccdc", "pboc"][: 3 if is_closed else 1])
    send(world, report(reported), made := side("a", "b", guess))
    assert status(world, made) == ("waiting" if is_hidden and is_closed else "conflicting")
