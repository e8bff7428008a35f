"""The late matches and seized commitments that make a transaction unusual (docs/reference/protocol/governance.md)."""

import pytest

from p2pledger.market.rule import WorkMeter
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.market.credit import CommitUnits
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.market.orders import Power
from tests.market.authority import by_authority
from tests.market.features.settlement.fails import DAVE
from tests.market.features.settlement.sides import ALICE, SSE, sale, with_venue
from tests.market.market_world import BOND
from tests.market.trading import TODAY, affirm, at, dvp, instruct, settle


@pytest.fixture
def notes(monkeypatch):
    """Collects the slow paths that the rules report."""
    found, note = [], WorkMeter.note

    def collect(meter, path):
        found.append(path)
        note(meter, path)

    monkeypatch.setattr(WorkMeter, "note", collect)
    return found


@pytest.mark.parametrize("kind", ["history", "own reference", "pair", "venue"])
def test_a_late_trade_that_settles_at_once_is_a_late_match_unless_it_is_imported_history(kind, notes):
    world, made = with_venue("alice"), instruct("alice", dvp(), "bob")
    others = {"own reference": sale(settle_day=TODAY), "venue": instruct("sse", dvp(), origin=Origin.VENUE)}
    world.do(made := others.get(kind, made), "alice", "sse")
    last = instruct("bob", dvp(), "alice") if kind == "pair" else affirm(made, "bob")
    world.do([last, settle(made.id, "bob")], "bob", at_ms=at(TODAY + 1))
    assert (SlowPath.LATE_MATCH in notes) == (kind != "history")


@pytest.mark.parametrize(("seized", "is_unusual"), [(990, False), (991, True)])
def test_a_settlement_is_unusual_if_a_seizure_has_reached_its_committed_units(seized, is_unusual, notes):
    world, made = with_venue(), instruct("sse", dvp(quantity=5), origin=Origin.VENUE)
    seizure = by_authority(power=Power.FORCED_TRANSFER, account=ALICE, asset=BOND, quantity=seized, target=DAVE)
    world.do(
        [CommitUnits(ALICE, SSE, BOND, 10), made, seizure, settle(made.id, "sse")], "alice", "sse", "regulator", "court"
    )
    assert (SlowPath.COMMITTED_UNITS_GONE in notes) == is_unusual
