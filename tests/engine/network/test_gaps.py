"""What a lagging node reports about a block that some of its peers have pruned."""

from types import SimpleNamespace

import pytest

from p2pledger.engine.network.gaps import HistoryGaps
from p2pledger.engine.network.sync import Sync
from p2pledger.engine.node.effects import Halt

PRUNED, KEPT = 21, 1


class LaggingHost:
    """One of four validators, at height 7. The others are at 39, and report these first heights."""

    def __init__(self, *first_heights):
        self.now_ms, self.own_height, self.effects = 0, 7, []
        self.nodes = {bytes([number]): peer(number, first) for number, first in enumerate(first_heights)}
        members = [SimpleNamespace(weight=1)] * 4
        self.node = SimpleNamespace(
            validators=SimpleNamespace(members=members, total_weight=4, signer_index=ord),
            retention=SimpleNamespace(keeps_validator_proofs=True, proved_epoch=0),
            final_block=SimpleNamespace(header=SimpleNamespace(epoch=0)),
            genesis=SimpleNamespace(engine="simplex"),
        )
        self.gaps = HistoryGaps(self, self)

    def send(self, session, query):
        pass

    def emit(self, effect):
        self.effects.append(effect)

    def halts_within(self, seconds):
        for _ in range(seconds):
            self.now_ms += 1_000
            self.gaps.poll()
        return [effect for effect in self.effects if isinstance(effect, Halt)]


class ChainFamilyHost(LaggingHost):
    """In the chain family, the sync ignores a silent peer's height for half a minute. No peer sends blocks here."""

    def __init__(self, *first_heights):
        super().__init__(*first_heights)
        self.node.genesis.engine = "dpos"
        self.sync = Sync(is_proved=False)

    def halts_within(self, seconds):
        for _ in range(seconds):
            self.sync.next_request(self.nodes, self.own_height, self.own_height, self.now_ms, lambda block: False)
            halts = super().halts_within(1)
        return halts


def peer(number, first_height):
    identity = SimpleNamespace(name=f"node-{number}")
    heights = {"first_height": first_height, "final_height": 39}
    return SimpleNamespace(key=bytes([number]), number=number, identity=identity, questions=set(), **heights)


def test_a_block_that_all_have_pruned_stops_the_node_within_seconds():
    assert LaggingHost(PRUNED, PRUNED, PRUNED).halts_within(10)


@pytest.mark.parametrize("first_heights", [(PRUNED, KEPT, PRUNED), (PRUNED, KEPT)])
def test_an_offer_without_delivery_is_reported_each_minute_and_never_stops_the_node(first_heights):
    host = LaggingHost(*first_heights)
    host.halts_within(120)
    assert host.effects == []
    assert not host.halts_within(600)
    assert [effect.event for effect in host.effects] == ["block_withheld"] * 10
    assert "block 8 has not arrived from node-1," in repr(host.effects[0])


def test_a_slow_archive_gets_two_minutes_for_each_block():
    host = LaggingHost(PRUNED, KEPT, PRUNED)
    for _ in range(5):
        host.halts_within(100)
        host.own_height += 1
    assert host.effects == []


def test_nothing_is_reported_while_no_peer_has_pruned_the_block():
    host = LaggingHost(KEPT, KEPT, KEPT)
    host.halts_within(600)
    assert host.effects == []


def test_a_silent_archive_does_not_stop_a_node_of_the_chain_family():
    host = ChainFamilyHost(PRUNED, KEPT, PRUNED)
    assert not host.halts_within(120)
    assert host.effects == []
    assert not host.halts_within(600)
    assert [effect.event for effect in host.effects] == ["block_withheld"] * 10
    assert "block 8 has not arrived from node-1," in repr(host.effects[0])


def test_a_node_of_the_chain_family_stops_once_the_silent_archive_has_disconnected():
    host = ChainFamilyHost(PRUNED, KEPT, PRUNED)
    assert not host.halts_within(20)
    del host.nodes[bytes([1])]
    assert host.halts_within(10)


def test_a_peer_without_blocks_does_not_count_as_a_silent_archive():
    host = ChainFamilyHost(PRUNED, KEPT, PRUNED)
    host.nodes[bytes([1])].final_height = 0
    assert host.halts_within(10)
