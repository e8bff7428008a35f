"""Bob has 50 vested options at 0.25, and Dave drags all holders along at 10.00. The options are worth 487.50."""

from dataclasses import replace

import pytest

from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.cap_table import ExerciseOptions
from p2pledger.primitives.market.restrictions import ConsentToDrag
from tests.market.features.cap_table.company import COMMON, GRANT
from tests.market.features.restrictions.company import ALICE, drag, gains, restricted
from tests.market.market_world import SHARE


@pytest.mark.quick_cases("control")
@pytest.mark.parametrize(
    ("before", "after"), [(0, 0), (100, 0), (0, 50)], ids=["control", "issuable used up", "issue after the bid"]
)
def test_vested_options_get_their_part_of_a_drag_along(before, after) -> None:
    """Refusing the issue, the bid or the consent is a remedy too."""
    world = restricted()  # The company may issue 100 shares.
    world.do([COMMON, replace(GRANT, quantity=50, months=0, cliff_months=0)], "issuer")
    world.judged(Issue(SHARE, ALICE, before), "issuer")
    if world.judged(bid := drag(world), "dave")[0] != "ok":
        return
    world.judged(Issue(SHARE, ALICE, after), "issuer")
    if world.judged(ConsentToDrag(ALICE, bid.id), "alice")[0] != "ok":
        return
    answer = world.judged(ExerciseOptions(SHARE, "EC-1", 50), "bob")
    world.pass_days(12)
    assert gains(world)[1] == 3_000 + 487.5, answer
