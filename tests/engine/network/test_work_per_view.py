"""A busy node handles its clients' submissions together, and keeps long work out of its event loop."""

import pytest

from p2pledger.engine.network.effects import Compute, Disconnect, Received, Send
from p2pledger.engine.network.events import InlineBudgetSet
from p2pledger.engine.network.peer import SHARED_CORE_INLINE_US
from p2pledger.engine.network.routes import Routing
from p2pledger.engine.node.effects import JobKind
from p2pledger.primitives.chain.messages import Query, Submit, Submitted, decode_message
from p2pledger.primitives.chain.records import BatchRecord
from p2pledger.primitives.reasons import Reason
from tests.engine.network.small_network import ACCOUNTS, CLIENT_SESSION, NODE_KEYS, SmallNetwork


@pytest.fixture
def network():
    network = SmallNetwork(wire_versions=dict.fromkeys(range(4), 2), routing=Routing.COLLECTED)
    for peer in network.peers:
        peer.configure(InlineBudgetSet(SHARED_CORE_INLINE_US))
    network.found()
    network.run(5_000)
    return network


def count_batches(network, number):
    records = network.disks[number].records
    return sum(isinstance(each, BatchRecord) and each.maker == NODE_KEYS[number].public_key for each in records)


def receive_together(network, payloads):
    peer, effects = network.peers[1], []
    for payload in payloads:
        effects += peer.step(Received(CLIENT_SESSION, payload), network.now_ms, more=True)
    return effects + peer.poll(network.now_ms)


def test_a_busy_node_makes_one_batch_for_each_view(network):
    network.delay_ms, view = 25, network.peers[1].node.view
    for _ in range(200):
        network.submit(1, network.transfer())
        network.run(5)
    assert 8 <= count_batches(network, 1) <= network.peers[1].node.view - view + 1
    network.run(300)
    assert list(network.settled().values()) == [bytes(4)] * 200


def test_an_idle_node_makes_its_batch_at_once(network):
    assert not network.peers[1].node.holds_submissions
    network.submit(1, network.transfer())
    assert count_batches(network, 1) == 1


def test_a_submission_is_answered_although_the_view_never_ends(network):
    network.is_dropped = lambda number, session, payload: True
    network.submit(1, network.transfer())
    network.submit(1, network.transfer())
    assert network.peers[1].node.holds_submissions
    assert network.admitted() == [0]
    network.run(200)
    assert network.admitted() == [0, 0]


def test_each_of_the_joined_submissions_gets_its_own_response(network):
    first, second, third = (network.transfer() for _ in range(3))
    submissions = [Submit(5, (first,)), Submit(6, ()), Submit(5, (b"\xc0", second)), Submit(8, (first, third))]
    effects = receive_together(network, [each.encode() for each in submissions])
    sent = [each for each in effects if isinstance(each, Send) and each.session == CLIENT_SESSION]
    assert [decode_message(each.payload) for each in sent] == [
        Submitted(5, (0,), 0),
        Submitted(6, (), 0),
        Submitted(5, (Reason.MALFORMED, 0), 0),
        Submitted(8, (Reason.ALREADY_PENDING, 0), 0),
    ]


def test_a_client_cannot_use_the_request_number_of_a_run(network):
    [effect] = receive_together(network, [b"\x93\x1e\xff\x90"])
    assert isinstance(effect, Disconnect)


@pytest.mark.parametrize(
    ("kind", "arguments", "job_kind"),
    [
        ("view", ("tasks", (ACCOUNTS["A"],)), JobKind.QUERY),
        ("view", ("signers", ()), JobKind.LOOKUP),
        ("several", (("party", (ACCOUNTS["A"],)),), JobKind.LOOKUP),
    ],
)
def test_queries_are_kept_apart_from_settlement(network, kind, arguments, job_kind):
    network.query(1, "supply")  # The node confirms that it is current.
    effects = receive_together(network, [Query(1, kind, arguments).encode()])
    assert [each.kind for each in effects if isinstance(each, Compute)] == [job_kind]
