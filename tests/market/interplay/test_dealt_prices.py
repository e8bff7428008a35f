"""A closed network hides one firm's price with a venue that deals, also from the other firm's guesses."""

import pytest

from p2pledger.primitives.frozen_records import replace
from tests.market.closing import close
from tests.market.features.settlement.priced import SSE, founded, report, send, side, status

DEALT = "a>b 7 shares, b>sse 700 price, sse>a 690 price"


def status_beside_trade(made, is_report_first):
    world = founded()
    close(world)
    send(world, *[made, report(DEALT)][:: -1 if is_report_first else 1])
    return status(world, made)


@pytest.mark.parametrize("is_report_first", [True, False])
@pytest.mark.parametrize(
    "guesses",
    [
        pytest.param([side("a", "b", f"a>b 7 shares, b>a {total}") for total in (1_389, 1_390)], id="by the sum"),
        pytest.param(
            [
                replace(side("a", "b", "a>b 7 shares, sse>a 690 price", venue=SSE), tolerance=each)
                for each in (699, 700)
            ],
            id="by the tolerance",
        ),
    ],
)
def test_a_right_guess_of_the_other_firms_price_gets_the_answer_of_a_wrong_one(guesses, is_report_first):
    wrong, right = (status_beside_trade(each, is_report_first) for each in guesses)
    assert wrong == right
