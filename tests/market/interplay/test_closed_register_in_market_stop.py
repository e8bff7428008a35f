"""A split's record date ends in a stop, so its register stays closed for days. The guide says that these go on."""

import pytest

from p2pledger.primitives.market.contracts import Eligible
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.repos import AgreeRepoTerms, EndRepo, OpenRepo, RepoKind
from p2pledger.primitives.text.rates import NO_RATE
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.encumbered import AUDITOR, price
from tests.market.features.corporate_actions.reorganising import MANDATORY, announce
from tests.market.features.orders.stops import stopped
from tests.market.market_world import CASH, SHARE, account, founded
from tests.market.trading import TODAY, at, salt

ALICE, BOB = account("alice"), account("bob")
REPO = OpenRepo(ALICE, BOB, salt(), RepoKind.TITLE_TRANSFER, SHARE, 100, CASH)
STEPS = {
    "notice on an open repo": (EndRepo(REPO.id, by=BOB), "bob"),
    "lower limit": (SetLimit(BOB, ALICE, LimitKind.COUNTERPARTY, SHARE, 0), "bob"),
    "freeze": (by_authority(power=Power.FREEZE, account=ALICE, asset=SHARE), "regulator", "court"),
}


@pytest.mark.parametrize("name", STEPS)
def test_what_a_stop_leaves_open_is_accepted_on_its_fourth_day(name) -> None:
    world = founded()
    agreement = AgreeRepoTerms(ALICE, BOB, CASH, (Eligible(SHARE, NO_RATE),), (AUDITOR,), 30)
    world.do([price(0, "2"), agreement, REPO], "alice", "bob", "auditor")
    announce(world, MANDATORY["split"])
    stopped(world, at(TODAY + 6))
    world.pass_days(3.5)
    world.do(*STEPS[name])
