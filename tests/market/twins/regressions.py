"""Scenarios that once had findings. Their steps are stored, so a change of the draws cannot lose them.

All but the first two were shrunk while they still failed.
"""

from tests.market.twins.business import (
    Auction,
    Crossing,
    Escrow,
    Forward,
    Freeze,
    MarginedRepo,
    Program,
    Repo,
    RestingOrder,
    SecuredLoan,
    Trade,
    Transfer,
)
from tests.market.twins.disturbances import Backlog, Lapse, Outage, Split, Stop
from tests.market.twins.events import (
    Ballot,
    Call,
    Coupon,
    Dividend,
    Election,
    Options,
    Reorganisation,
    RestrictedSale,
    RightsIssue,
    ServicedBond,
)
from tests.market.twins.market import when
from tests.market.twins.pair import Scenario

REGRESSIONS = {
    "a lapsed tender beside two calls and a merger": Scenario(
        Lapse(
            Reorganisation(
                when(0, 13, 12),
                "bond",
                3,
                "tender",
                (("cash", "18", 1),),
                elections=(Election(when(0, 14, 12), "carol", 2), Election(when(3, 17, 13), "frank", 4)),
                min_lots=500,
            )
        ),
        (
            Options(when(-13, 11, 29), "successor", "alice", 4, exercised_at=when(4, 20, 6)),
            Call(when(-12, 15, 26), "bond", 3, amount=12),
            Call(when(-10, 12, 40), "bond", 1, amount=12),
            Reorganisation(when(-10, 17, 26), "share", 3, "merger", (("successor", "3/7", 1), ("cash", "3", 1))),
            Trade(when(0, 8, 5), "successor", "dave", "grace", 2),
            Ballot(when(1, 8, 30), "share", 1),
            Trade(when(1, 11, 55), "successor", "bob", "erin", 4, lag=1, market="NET"),
            MarginedRepo(when(1, 17, 14), "share", "grace", "dealer", 1, 3, kind="pledged_repo", income_to="buyer"),
            Auction(when(2, 10, 22), "bond", "carol", "grace", 1),
            Trade(when(2, 16, 18), "successor", "erin", "frank", 3, lag=1, market="CCP"),
            RestrictedSale(when(2, 17, 54), "share", "grace", "frank", 1),
            Transfer(when(3, 1, 5), "successor", "carol", "dave", 2),
            RestingOrder(when(3, 8, 13), "bond", "bob", "erin", 2, when(5, 0, 13)),
            Repo(when(3, 10, 54), "bond", "erin", "carol", 1, 4, lag=1),
            Freeze(when(3, 15, 6), "share", "frank", of_all_assets=True),
            Escrow(when(3, 15, 24), "bond", "grace", "carol", 3, when(6, 19, 24)),
        ),
    ),
    "an early release before a conversion and a ballot": Scenario(
        Stop(when(3, 23, 26), when(5, 5, 26)),
        (
            Options(when(-13, 17, 39), "share", "alice", 4, exercised_at=when(3, 5, 7)),
            Options(when(-13, 17, 49), "share", "bob", 5, exercised_at=when(3, 5, 37)),
            Coupon(when(-12, 12, 51), "bond", 2, lag=4),
            Ballot(when(-11, 9, 33), "share", 4),
            Coupon(when(-10, 14, 42), "bond", 2, lag=2),
            Reorganisation(
                when(-10, 15, 54),
                "bond",
                3,
                "conversion",
                (("share", "1", 1),),
                elections=(Election(when(1, 9, 18), "frank", 1),),
            ),
            Program(when(-6, 11, 26), "bond", "carol", "bob", 2),
            Trade(when(0, 15, 57), "bond", "carol", "erin", 5, market="CASH"),
            Trade(when(1, 8, 0), "bond", "frank", "erin", 3, market="NET"),
            Trade(when(3, 9, 53), "share", "alice", "carol", 3, lag=1, market="CASH"),
            Freeze(when(3, 12, 23), "bond", "erin", lifted_at=when(5, 20, 23), catches_later=True),
            Freeze(when(3, 13, 2), "bond", "carol", lifted_at=when(5, 3, 2), of_all_assets=True),
            Repo(when(4, 8, 18), "share", "erin", "frank", 4, 3, kind="pledged_repo", income_to="buyer"),
        ),
    ),
    "cover pays for a frozen buyer": Scenario(
        Outage(when(2, 15, 30), when(5, 15, 30)),
        (
            Trade(when(2, 8, 22), "share", "carol", "grace", 3, lag=1, market="CASH"),
            Freeze(when(3, 13, 48), "successor", "grace", of_all_assets=True),
        ),
    ),
    "a release in a stop frees a delivery before a ballot": Scenario(
        Stop(when(2, 8, 30), when(8, 8, 30)),
        (
            Reorganisation(when(-12, 9, 5), "share", 2, "tender", (("cash", "18", 1),)),
            Ballot(when(-11, 9, 28), "share", 3),
            Freeze(when(1, 11, 8), "share", "alice", lifted_at=when(3, 15, 8)),
            Trade(when(1, 17, 48), "share", "alice", "erin", 4),
        ),
    ),
    "a frozen seller's outturns come late": Scenario(
        Outage(when(4, 23, 15), when(5, 19, 15)),
        (
            Reorganisation(when(-12, 17, 5), "bond", 4, "conversion", (("share", "1/2", 1),), default=1),
            RestingOrder(when(3, 11, 17), "share", "alice", "carol", 3, when(5, 10, 17)),
            Freeze(when(4, 13, 33), "share", "alice"),
        ),
    ),
    "a release in a stop delivers rights before they lapse": Scenario(
        Stop(when(2, 15, 30), when(5, 15, 30)),
        (
            Reorganisation(when(1, 13, 32), "rights", 3, "exercise", (("share", "1", 1),)),
            Freeze(when(1, 18, 11), "successor", "grace", lifted_at=when(4, 17, 11), of_all_assets=True),
            Trade(when(2, 9, 44), "rights", "frank", "grace", 5),
        ),
    ),
    "a market claim is paid before its rights lapse": Scenario(
        Stop(when(2, 23, 15), when(4, 5, 15)),
        (
            Reorganisation(when(-11, 8, 3), "rights", 3, "exercise", (("share", "1", 1),)),
            RightsIssue(when(0, 18, 0), "share", 2),
            Trade(when(2, 13, 44), "share", "carol", "bob", 3),
        ),
    ),
    "a repo passes on rights before they lapse": Scenario(
        Stop(when(1, 18, 30), when(7, 18, 30)),
        (
            Reorganisation(when(-11, 16, 54), "rights", 4, "exercise", (("successor", "1", 1),)),
            RightsIssue(when(-10, 10, 0), "successor", 1),
            Repo(when(0, 13, 43), "successor", "alice", "carol", 5, 4),
        ),
    ),
    "a delayed trade passes on rights before they lapse": Scenario(
        Stop(when(1, 18, 30), when(7, 18, 30)),
        (
            Reorganisation(when(-11, 16, 54), "rights", 4, "exercise", (("successor", "1", 1),)),
            RightsIssue(when(-10, 10, 0), "successor", 1),
            Trade(when(1, 13), "successor", "carol", "bob", 3, lag=1, market="GROSS"),
        ),
    ),
    "pledged units of a redeemed bond have no votes": Scenario(
        Backlog(when(2, 19, 30), when(3, 19, 30), 4, 3600),
        (
            Ballot(when(-11, 9, 43), "bond", 3),
            Call(when(-10, 12, 43), "bond", 2),
            SecuredLoan(when(1, 14, 48), "bond", "bob", "frank", 3, 2),
        ),
    ),
    "a vote in a redeemed bond": Scenario(
        Stop(when(3, 19, 30), when(4, 15, 30)),
        (
            Ballot(when(-11, 9, 25), "bond", 3),
            Call(when(1, 13, 40), "bond", 1),
        ),
    ),
    "open trades cannot meet a deadline for rights": Scenario(
        Outage(when(1, 13, 30), when(2, 19, 30)),
        (
            Trade(when(0, 8, 43), "rights", "alice", "grace", 3, lag=2, market="GROSS"),
            Reorganisation(when(2, 18, 52), "rights", 2, "exercise", (("successor", "1", 1),)),
        ),
    ),
    "a repo starts at midnight after a reorganisation": Scenario(
        Stop(when(4, 21, 30), when(10, 21, 30)),
        (
            Reorganisation(when(-11, 18, 8), "rights", 4, "exercise", (("share", "1", 1),)),
            Repo(when(4, 13, 8), "rights", "frank", "carol", 3, 2, lag=1),
        ),
    ),
    "a split brings a vote forward in a second register": Scenario(
        Split(when(-14, 12, 0), "share", 2, "2"),
        (
            Crossing(when(-13, 8, 13), "share", "frank", 3),
            Dividend(when(0, 18, 0), "share", 2, is_funded=False),
            Ballot(when(2, 9, 20), "share", 2, second_class="successor"),
        ),
    ),
    "a restricted sale from before an upgrade meets an ex-date": Scenario(
        Backlog(when(1, 23, 1), when(3, 23, 1), 4, 1),
        (
            Dividend(when(-10, 16, 15), "share", 1),
            RestrictedSale(when(0, 11, 20), "share", "bob", "alice", 3),
        ),
        upgrade_at=when(2, 0, 0),
    ),
    "a forward on a matured bond": Scenario(
        Backlog(when(1, 8, 30), when(3, 8, 30), 4, 840),
        (
            ServicedBond(when(-11, 12, 14), "bond", 1),
            Reorganisation(when(-10, 17, 14), "bond", 1, "conversion", (("share", "2", 1),), default=1),
            Forward(when(2, 16, 11), "bond", "erin", "frank", 5, 3),
        ),
    ),
}
