"""A validator asks its peers for its last vote before it votes."""

from copy import deepcopy
from dataclasses import replace

import pytest

from p2pledger.engine.network.events import SessionOpened
from p2pledger.engine.network.last_vote import LATER_VOTE_KNOWN, REQUEST_ID
from p2pledger.engine.network.peer import Peer
from p2pledger.engine.node.archive import Recovery
from p2pledger.primitives.chain.messages import Answer, VoteMessage
from p2pledger.primitives.chain.records import VoteRecord
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.votes import Vote, VoteKind
from tests.engine.network.small_network import NODE_KEYS, SmallNetwork, finalised_view, genesis_of


class Asking(SmallNetwork):
    def _make(self, number: int, recovery: Recovery | None = None) -> Peer:
        view = max((vote.view for vote in self.votes(number)), default=0)
        options = {"archive": self.disks[number], "recovery": recovery, "voted_view": view}
        return Peer(self.genesis, NODE_KEYS[number], name=f"v{number}", **options)

    def step(self, number: int, event: object) -> None:
        if not (isinstance(event, SessionOpened) and event.session in self.down):
            super().step(number, event)

    def votes(self, number: int) -> list[VoteRecord]:
        return [record for record in self.disks[number].records if isinstance(record, VoteRecord)]

    def trade(self, number: int = 0, patience_ms: int = 5_000) -> bool:
        before = len(self.settled())
        self.submit(number, self.transfer())
        self.run(patience_ms)
        return len(self.settled()) > before

    @property
    def silenced(self) -> list[int]:
        logged = [number for number, log in self.logs if log.event == LATER_VOTE_KNOWN]
        assert logged == [number for number, peer in enumerate(self.peers) if peer.is_vote_log_incomplete]
        return logged


@pytest.mark.quick_cases("True")
@pytest.mark.parametrize("goes_on", [False, True])
def test_a_validator_with_older_files_only_observes(goes_on: bool) -> None:
    network = Asking()
    network.found()
    older = deepcopy(network.disks[3])
    assert network.trade()
    network.crash(3)
    if goes_on:  # The newest certificates then lack its signature.
        assert network.trade()
    network.disks[3] = older
    count = len(network.votes(3))
    network.restart(3)
    assert network.trade()
    assert network.silenced == [3]
    assert len(network.votes(3)) == count
    assert len(set(network.heights())) == 1


def test_a_vote_that_is_in_no_certificate_is_known_too() -> None:
    network = Asking()
    network.found()
    older = deepcopy(network.disks[3])
    network.crash(0)
    network.crash(1)
    assert not network.trade(3)
    assert len(network.votes(3)) > len([record for record in older.records if isinstance(record, VoteRecord)])
    network.crash(3)
    network.disks[3] = older
    network.restart(3)
    network.run(10)
    assert network.silenced == [3]


def test_a_liar_cannot_silence_a_validator() -> None:
    network = Asking()
    network.found()
    network.crash(2)
    network.crash(3)
    genuine = Vote.decode(network.votes(3)[-1].data)
    foreign = Vote.make(network.genesis.network_id, 0, 99, VoteKind.NOTARISE, b"b" * 32, genuine.signer, NODE_KEYS[0])
    claims = (genuine, replace(genuine, view=99), foreign)
    network.cut.add(frozenset((0, 3)))
    network.restart(3)
    network.receive(3, 0, Answer(REQUEST_ID, "", (tuple(vote.encode() for vote in claims),)).encode())
    network.cut.clear()
    assert network.trade()  # It needs the vote of 3.
    assert network.silenced == []


@pytest.mark.slow
@pytest.mark.parametrize(("validators", "starting"), [(1, 1), (4, 4), (4, 3)])
def test_a_network_starts_from_cold(validators: int, starting: int) -> None:
    network = Asking(genesis_of(validators))
    network.found()
    for delay_ms in range(1, 8):  # Each stops in the middle of another step of a view.
        network.submit(0, network.transfer())
        network.run(delay_ms)
        for number in range(validators):
            network.crash(number)
        network.run(10)
        for number in range(starting):
            network.restart(number)
        assert network.trade(patience_ms=10_000)
    assert network.silenced == []


def test_a_vote_that_was_cast_in_advance_does_not_hide_a_later_one() -> None:
    network = Asking(replace(genesis_of(), rules=Gate.PASSED_TURNS.since))
    network.found()
    node = network.peers[0].node
    by_signer = {node.validators.signer_index(NODE_KEYS[number].public_key): number for number in range(4)}
    leader, passer, witness, other = (by_signer[(node.view + later) % 4] for later in range(4))
    view = node.view + 29
    passing = Vote.make(network.genesis.network_id, 0, view, VoteKind.NULLIFY, bytes(32), view % 4, NODE_KEYS[passer])
    for number in (leader, witness, other):
        network.receive(number, passer, VoteMessage(passing.encode()).encode())
    network.run(50)
    older = deepcopy(network.disks[leader])
    assert network.votes(leader)[-1].view == view
    network.crash(passer)
    network.crash(other)
    assert not network.trade(leader, 100)
    network.crash(leader)
    network.disks[leader] = older
    network.restart(leader)
    network.run(4_000)
    assert network.silenced == [leader]


@pytest.mark.slow
@pytest.mark.parametrize("stall_ms", [400, 700])
def test_a_resent_vote_does_not_hide_a_later_proposal(stall_ms):
    """The finalise votes of one view are lost, and two validators crash. The first resend is after 500 ms."""
    network = Asking(replace(genesis_of(), rules=9))
    network.found()
    node = network.peers[0].node
    view = node.view + 1
    signers = [node.validators.signer_index(key.public_key) for key in NODE_KEYS[:4]]
    leader, _, *others = (signers.index((view + later) % 4) for later in range(4))
    network.is_dropped = lambda sender, _, payload: sender in others and finalised_view(payload) == view - 1
    network.submit(0, network.transfer())
    while network.peers[leader].node.view < view:
        network.run(1)
    older = deepcopy(network.disks[leader])
    for number in others:
        network.crash(number)
    network.trade(leader, stall_ms)
    sent = network.votes(leader)
    network.crash(leader)
    network.disks[leader] = older
    network.restart(leader)
    network.trade(leader, 4_000)
    proposed = {v.block for v in sent + network.votes(leader) if (v.view, v.kind) == (view, VoteKind.NOTARISE)}
    assert (network.silenced, len(proposed)) == ([leader], 1)
