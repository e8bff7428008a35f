"""The steps of a transaction towards finality."""

from types import SimpleNamespace

import pytest

from p2pledger.engine.server.observability.timings import Timing
from p2pledger.services.web import votes


@pytest.mark.parametrize(
    ("batch_ms", "first"), [(90, ["batched", "ordered"]), (105, ["ordered", "batched"]), (0, ["ordered"])]
)
def test_a_batch_that_arrives_after_its_proposal_is_listed_after_it(batch_ms, first, monkeypatch):
    monkeypatch.setattr(votes, "read_timing", lambda *_: Timing(110, 120, 130, (batch_ms,)))
    header = SimpleNamespace(height=1, id=bytes(32), time_ms=100)
    steps = votes.steps_of(SimpleNamespace(directory=None), header, 0)
    assert [each.step for each in steps] == [*first, "accepted", "notarised", "final"]
