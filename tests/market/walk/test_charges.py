"""A short walk that dwells on trades with charges, and faults that its books must find."""

import pytest

from p2pledger.primitives.market.credit import CommitUnits
from p2pledger.primitives.market.fails import AllocateBlock, AllowPartial, SetFailRules, SetPriority, SettlePart
from p2pledger.primitives.market.netting import CloseCycle, DeclareDefault, JoinMarket, PostCover
from tests.market.walk.room import KINDS, SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker

WITH_TRADES = (
    *(CloseCycle, CloseCycle, JoinMarket, JoinMarket, PostCover, DeclareDefault, CommitUnits),
    *(AllocateBlock, AllowPartial, SetFailRules, SetPriority, SettlePart),
)


def walk(seed, steps=150):
    walker = Walker.on("pos", SeededDice.of(seed), Tally())
    for step in range(steps):
        walker.operate(WITH_TRADES if step % 4 else KINDS)
    walker.finish()
    return walker.stage.auditor.counts


@pytest.mark.slow
def test_the_walk_meets_charges_that_are_paid_owed_and_novated():
    """Any new operation changes what a seed draws, so further seeds make up for what the first one misses."""
    missing = {"charges: fell due", "charges: owed", "charges: novated"}
    for seed in range(10):
        missing -= set(+walk(seed))
        if not missing:
            break
    assert not missing


@pytest.mark.slow
def test_a_cycle_that_forgets_the_unpaid_rest_is_found(monkeypatch):
    monkeypatch.setattr("p2pledger.market.features.settlement.trade.added_charges.owe", lambda *_: None)
    with pytest.raises(AssertionError, match="neither paid nor owed"):
        list(map(walk, range(10)))
