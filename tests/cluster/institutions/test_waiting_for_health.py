"""'node status --wait' with a node that catches up, and then falls behind a busy network again."""

from itertools import chain, repeat

import pytest

from p2pledger.cluster.status import PeerLine
from p2pledger.engine.rpc.health import Health
from tests.cluster.institutions.market import KEEPER

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("states", "options", "code", "last_state"),
    [
        ("voting catching_up catching_up voting", "--wait 60", 0, "voting"),
        ("catching_up voting catching_up", "--wait 60 --no-compare", 0, "voting"),
        ("voting catching_up", "--wait 0.5", 1, "catching_up"),
    ],
)
def test_the_wait_ends_with_a_healthy_report_or_at_its_limit(market, monkeypatch, states, options, code, last_state):
    market.init("A", *KEEPER)
    market.found(["A"])
    remaining = chain(states.split(), repeat(states.split()[-1]))

    async def status_of(institution, *, compare):
        health = Health(next(remaining), "", 957, 957, "00", 9, 4, (), takes_submissions=True)
        return health, [PeerLine("B", "", "")] * compare

    monkeypatch.setattr("p2pledger.cluster.status.status_of", status_of)
    done = market.tried("A", "node", "status", "--json", *options.split())
    assert (done.code, done.values["state"]) == (code, last_state)
    assert len(done.values["peers"]) == ("--no-compare" not in options)
