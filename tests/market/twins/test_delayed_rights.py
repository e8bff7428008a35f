"""Rights that a repo passes on reach their owner in the grace period, if a delay has paid them after their deadline."""

import pytest

from p2pledger.primitives.chain.versions import NEWEST_RULES
from tests.market.twins.business import Repo
from tests.market.twins.differences import values
from tests.market.twins.disturbances import Outage, Stop
from tests.market.twins.events import Reorganisation, RightsIssue
from tests.market.twins.market import LOT, day_of, when
from tests.market.twins.twin import Twin

EXERCISE = Reorganisation(when(-11, 16), "rights", 4, "exercise", (("successor", "1", 1),))
ISSUE = RightsIssue(when(-10, 10), "successor", 1)
REPOS = {
    "ended": Repo(when(0, 13), "successor", "alice", "carol", 5, 4),
    "running": Repo(when(0, 13), "successor", "alice", "carol", 5, 9),
    "pledge": Repo(when(0, 13), "successor", "carol", "alice", 5, 4, kind="pledged_repo", income_to="buyer"),
}
"""In each of them, Carol is the holder of record of five lots whose income belongs to Alice."""


def _play(delay, repo, rules_version):
    """Return Alice's and Carol's lots of rights in the grace period, and of shares at the end. Nobody exercises."""
    disturbance = delay(when(1, 18, 30), when(7, 18, 30))
    twin = Twin(disturbance, rules_version, set())
    for deal in EXERCISE, ISSUE, repo, *disturbance.own_deals():
        for each in deal.inputs():
            twin.advance(each.at)
            twin.today = day_of(each.at)
            assert twin.accepts(list(each.build(twin)), each.at)

    def count_lots(asset, time_ms):
        twin.advance(time_ms)
        return [values(twin)[party, asset] / LOT for party in ("alice", "carol")]

    return count_lots("rights", when(7, 19)), count_lots("successor", when(12))


@pytest.mark.parametrize("delay", [Stop, Outage])
@pytest.mark.parametrize(
    ("repo", "rights"), [("ended", [200, 200]), ("running", [200, 200]), ("pledge", [205, 195])], ids=list(REPOS)
)
def test_delayed_rights_are_passed_on_before_they_lapse(delay, repo, rights):
    assert _play(delay, REPOS[repo], NEWEST_RULES) == (rights, [100, 100])


def test_under_version_8_the_holder_of_record_keeps_the_rights_and_owes_their_outturn():
    assert _play(Stop, REPOS["ended"], 8) == ([195, 205], [105, 95])
