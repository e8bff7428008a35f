"""A funded campaign, with its reports and votes."""

from p2pledger.primitives.market.offerings import ReportMilestone, Verdict, VoteInCampaign
from p2pledger.primitives.responses.offerings import Campaign
from tests.market.features.offerings.raising import ISSUER, advance, ask, campaign, opened
from tests.market.market_world import CASH, SHARE, account

RELEASE, REJECT, STOP = Verdict.RELEASE, Verdict.REJECT, Verdict.STOP
DAVE = account("dave")


def funded(world, **terms):
    """Stakes of 60.00, 30.00 and 10.00, of which 20.00 are released."""
    made = opened(world, campaign(world, **terms), alice=60, bob=30, carol=10)
    advance(world, made)
    return made


def shown(world, made):
    return ask(world, Campaign, "campaign", made.id)


def report(world, made, milestone=1):
    filed = ReportMilestone(ISSUER, made.id, milestone, world.height.to_bytes(32, "big"))
    world.do(filed, "issuer")
    return filed.report


def vote(world, made, document, **verdicts):
    world.do([VoteInCampaign(account(name), made.id, each, document) for name, each in verdicts.items()], *verdicts)


def cash(world, *names):
    return [world.free(name, CASH) for name in names]


def shares(world, *names, asset=SHARE):
    """Return free units, without the 1,000 shares that Alice and Carol had before."""
    return [world.free(name, asset) - 1_000 * (asset == SHARE and name in ("alice", "carol")) for name in names]
