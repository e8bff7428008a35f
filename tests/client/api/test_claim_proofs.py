"""The name of a node is proved only for a key that has a seat now."""

from types import SimpleNamespace

import pytest

from p2pledger.client.api.claim_proofs import prove_claims
from p2pledger.client.api.claims import Claims
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import account_of_key
from p2pledger.primitives.responses.queries import RowsAnswer
from tests.engine.network.handover import FOUNDERS, GENESIS, HEIGHT, SUCCESSORS, Source, true_history


class Node(Source):
    """A node of the true history, which has the rows of past and present validators, and hides all parties."""

    node = SimpleNamespace(name="source", wire_version=5)

    async def query(self, kind, *arguments):
        if kind != "rows":
            return await super().query(kind, *arguments)
        table, after, limit = arguments[:3]
        return HEIGHT, tuple(self.history.states[HEIGHT].scan(table, after=after or None, limit=limit))

    async def read_shared(self, _, queries):
        return [RowsAnswer(HEIGHT, ()) for _ in queries]


async def prove(text, seat):
    claims, account = Claims(GENESIS, trusted_nodes=()), account_of_key(seat.key)
    claims.add_session(b"source")
    claims.add_name(text, account)
    await prove_claims(Node(true_history()), claims, claims.about([account]))
    return claims.about([account])


async def test_only_a_present_validator_is_proved():
    present, retired = SUCCESSORS.members[0], FOUNDERS.members[0]
    assert await prove(f"node {present.name}", present) == set()
    for name, seat in (retired.name, retired), (present.name, retired), (present.name, SUCCESSORS.members[1]):
        with pytest.raises(InvalidInput, match="cannot prove"):
            await prove(f"node {name}", seat)


async def test_a_node_does_not_stand_in_for_a_hidden_party_of_its_name():
    seat = SUCCESSORS.members[0]
    with pytest.raises(InvalidInput, match="cannot prove") as refused:
        await prove(seat.name, seat)
    assert "write 'node NAME'" in refused.value.why
