"""Record dates of one day end in both registers of a share, in whatever order their identifiers put them."""

from dataclasses import replace
from random import Random

import pytest

from p2pledger.market.conditions.reorganisations import Closure
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step
from p2pledger.primitives.chain.transactions import Define, Issue
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.names import AssetKind
from tests.market.features.ballots import ballots
from tests.market.features.ballots.ballots import SHARE_ACROSS
from tests.market.features.corporate_actions.reorganising import VOLUNTARY, Kind, announce, outturn, terms_of
from tests.market.interplay.delays import Faults, delay, run_to
from tests.market.interplay.linked_events import ALICE, ISSUER, cash, gains, market
from tests.market.market_world import CASH, SHARE
from tests.market.trading import TODAY, at

KEEPERS = {SHARE: "csdc", SHARE_ACROSS: "ccdc"}


@pytest.mark.quick_cases("15-none")
@pytest.mark.parametrize("how", ["none", "stop", "outage", "fault"])
@pytest.mark.parametrize("seed", [0, 8, 9, 15])
def test_votes_dividends_splits_and_redemptions_of_one_date(monkeypatch, how, seed):
    """Alice holds 1,000 shares in each register. A tender in each ends on the day before."""
    world, chance, day = market(), Random(seed), TODAY + 1
    faults = Faults(monkeypatch, world)
    world.do(Define(SHARE_ACROSS, int(AssetKind.SECURITY), 0, ISSUER, "Share of the issuer"), "ccdc", "issuer")
    world.do(Issue(SHARE_ACROSS, ALICE, 1_000), "issuer")
    before, income, votes, parked = cash(world, "alice"), 0, [], chance.choice(list(KEEPERS))
    for asset, keeper in KEEPERS.items():
        signers, split = ("issuer", keeper), terms_of(Kind.SPLIT, outturn(asset, 2), asset=asset)
        tender = announce(world, replace(VOLUNTARY["tender"], asset=asset), signers=signers)
        if how == "fault" and asset == parked:
            faults.park(tender, Step.RETURN_ELECTIONS)
        last = chance.choice(["split", "split", "redemption"])
        if last == "split":
            world.do(replace(split, salt=chance.randbytes(16), record_day=day), *signers)
        for kind in [ActionKind.DIVIDEND] * chance.randrange(3) + [ActionKind.REDEMPTION] * (last == "redemption"):
            terms = AnnounceAction(ISSUER, chance.randbytes(16), kind, asset, 1, CASH, 5, day, day + 1)
            world.do(terms, *signers)
            world.do(FundAction(terms.id, CASH, 100_000), "issuer")
            income += 5_000
        for _ in range(chance.randint(1, 2)):
            changes = {"salt": chance.randbytes(16), "record_day": day, "closes_ms": at(TODAY + 9)}
            votes.append(ballots.terms_in(world, assets=(asset,), **changes))
            world.do(votes[-1], *signers)
    delay(world, how, at(TODAY, 20), at(TODAY + 3, 9))
    if how == "fault":
        faults.repair()
    run_to(world, at(TODAY + 5))
    assert not any(world.books.rows(Closure))
    assert [ballots.votes_of(world, each, "alice") for each in votes] == [[2_000]] * len(votes)
    assert gains(world, before, "alice") == [income]
