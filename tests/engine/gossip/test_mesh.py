"""The protocol without sockets: a node among neighbours whose frames the test writes and reads."""

from dataclasses import replace
from hashlib import sha256

import msgpack
import pytest

from p2pledger.engine.gossip.control import CONTROL_TYPES, LinkStatus
from p2pledger.engine.gossip.dialling import DialTarget
from p2pledger.engine.gossip.duplicates import MAX_AGE_MS
from p2pledger.engine.gossip.envelope import MAX_ENTRIES, MAX_MESSAGE_BYTES, Envelope
from p2pledger.engine.gossip.links import Push, to_payloads
from p2pledger.engine.gossip.mesh import Mesh
from p2pledger.engine.network.effects import Dial, Disconnect, Send
from p2pledger.engine.network.events import OBSERVER, DialFailed, Identity, Received, SessionClosed, SessionOpened
from p2pledger.engine.network.relay import Relay
from p2pledger.primitives.chain.messages import (
    HavePayloads,
    Payload,
    PayloadHead,
    Pong,
    WantPayload,
    decode_message,
    payload_id,
)
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.keys import Keypair, verify

NETWORK = sha256(b"p2pl.gn1").digest()
OWN, ORIGIN, *NEIGHBOURS = (Keypair.from_seed(bytes([number]) * 32) for number in range(5))
WALL_MS = 1_800_000_000_000


def signed(*data, first=0, run_id=b"run-0001", time_ms=WALL_MS, recipients=(), network=NETWORK):
    entries = tuple(("t", each) for each in data)
    envelope = Envelope(ORIGIN.public_key, run_id, first, time_ms, recipients, entries)
    return replace(envelope, signature=ORIGIN.sign(envelope.signed_bytes(network)))


class Node:
    """A mesh with three neighbours that want every envelope, on the sessions 0, 1 and 2. It delivers at once."""

    def __init__(self, validate=None):
        self.warnings = []
        self.mesh = Mesh(
            NETWORK,
            OWN,
            bytes(8),
            validate=validate,
            is_subscribed=bool,
            warn=lambda _, text: self.warnings.append(text),
            is_ordered=False,
        )
        for number, keypair in enumerate(NEIGHBOURS):
            self.mesh.handle([SessionOpened(number, Identity(keypair.public_key, OBSERVER, ""))], 0, WALL_MS)
            self.receive_frames([LinkStatus(0, True, False), Pong(2), Pong(2)], number)
        self.mesh.take_effects(0)

    def receive(self, *envelopes, session=0, after_ms=0, topic=0):
        frames = [Payload(topic, each if isinstance(each, bytes) else each.encode()) for each in envelopes]
        return self.receive_frames(frames, session, after_ms)

    def receive_frames(self, frames, session=0, after_ms=0):
        events = [Received(session, frame.encode()) for frame in frames]
        return [message.data for message in self.mesh.handle(events, after_ms, WALL_MS + after_ms)]

    def effects(self, now_ms=0):
        """Return the effects, apart from control messages."""
        effects = self.mesh.take_effects(now_ms)
        return [x for x in effects if not isinstance(x, Send) or msgpack.unpackb(x.payload)[0] not in CONTROL_TYPES]

    def sent(self):
        sends = [each for each in self.effects() if isinstance(each, Send | Push)]
        return [
            (each.session, decode_message(payload))
            for each in sends
            for payload in (to_payloads(each.data) if isinstance(each, Push) else [each.payload])
        ]


def test_the_envelope_is_as_the_protocol_page_says():
    node = Node()
    node.mesh.publish("a", b"one")
    node.mesh.publish("b", b"")
    node.mesh.sign_and_send(0, WALL_MS)
    sent = node.sent()
    assert [session for session, _ in sent] == [0, 1, 2]
    *header, entries, signature = msgpack.unpackb(sent[0][1].data)
    assert header == [1, OWN.public_key, bytes(8), 0, WALL_MS, [each.public_key[:8] for each in NEIGHBOURS]]
    assert entries == [["a", b"one"], ["b", b""]]
    contents = sha256(b"".join(sha256(msgpack.packb(entry)).digest() for entry in entries)).digest()
    assert verify(OWN.public_key, signature, b"p2pl.gs1" + msgpack.packb([NETWORK, *header, contents]))


def test_a_burst_is_split_into_envelopes_that_a_receiver_accepts():
    node = Node()
    for _ in range(MAX_ENTRIES + 1):
        node.mesh.publish("t", b"")
    node.mesh.sign_and_send(0, WALL_MS)
    envelopes = [Envelope.decode(frame.data) for session, frame in node.sent() if session == 0]
    assert [(each.first, len(each.entries)) for each in envelopes] == [(0, MAX_ENTRIES), (MAX_ENTRIES, 1)]


def test_a_replay_is_not_delivered_again_but_a_repeated_payload_is():
    node = Node()
    assert node.receive(signed(b"x"), signed(b"x", first=1), signed(b"x", run_id=b"run-0002")) == [b"x"] * 3
    node.sent()
    assert node.receive(signed(b"x"), session=1) == []
    assert node.receive(signed(b"x"), topic=1) == [], "another payload id for the relay"
    assert node.receive(signed(b"x"), after_ms=MAX_AGE_MS) == [], "the relay has forgotten the id"
    assert node.receive(signed(b"x"), after_ms=10 * MAX_AGE_MS) == []
    assert (node.mesh.counters.duplicates, node.mesh.counters.expired) == (2, 1)
    assert node.sent() == [(0, Pong(1))] * 2, "only the reports that it is still reading"


@pytest.mark.parametrize("sign", [-1, 1])
def test_an_envelope_expires_beyond_two_minutes(sign):
    node = Node()
    assert node.receive(signed(b"late", time_ms=WALL_MS + sign * (MAX_AGE_MS + 1))) == []
    assert node.receive(signed(b"in time", time_ms=WALL_MS + sign * MAX_AGE_MS)) == [b"in time"]
    assert ["120 s off" in warning for warning in node.warnings] == [True]


def test_a_gap_is_counted_until_it_is_filled():
    node = Node()
    node.receive(signed(b"a", first=5), signed(b"d", first=8))
    assert node.mesh.streams.missing_count == 2
    assert node.receive(signed(b"b", b"c", first=6)) == [b"b", b"c"]
    assert node.mesh.streams.missing_count == 0


def test_a_rejected_message_is_removed_and_the_rest_relayed():
    node, next_node = Node(lambda message: message.data != b"bad"), Node()
    envelope = signed(b"one", b"bad", b"two")
    assert node.receive(envelope) == [b"one", b"two"]
    [frame] = [frame for session, frame in node.sent() if session == 1]
    assert b"bad" not in frame.data
    node.receive_frames([WantPayload(payload_id(0, envelope.encode()), 0)], session=1)
    assert node.sent() == []

    assert next_node.receive_frames([frame]) == [b"one", b"two"]
    assert next_node.receive(envelope, session=1) == [b"bad"], "removal does not suppress it on another path"


@pytest.mark.slow
def test_a_filtering_relay_does_not_suppress_a_long_burst_on_a_slower_path():
    node = Node()
    bursts = [signed(*[b""] * 500, first=first) for first in range(0, 10_000, 500)]
    for burst in bursts:
        assert len(node.receive(burst.redact_except(range(0, 500, 2)))) == 250
    assert len(node.receive(*bursts, session=1)) == 5_000
    assert node.mesh.streams.missing_count == 0


def test_many_neighbours_may_send_the_largest_message_at_once():
    node = Node()
    for session in range(3, 23):
        node.mesh.handle([SessionOpened(session, Identity(bytes([session]) * 32, OBSERVER, ""))], 0, WALL_MS)
        node.receive_frames([PayloadHead(0, MAX_MESSAGE_BYTES, bytes([session]) * 32 * 64)], session)
    relay, data = Relay(b"", relays=False), bytes(MAX_MESSAGE_BYTES)
    relay.on_connect(b"node", is_dialled=True)
    relay.publish(0, signed(data).encode(), 0)
    assert len(node.receive_frames([outgoing.message for outgoing in relay.out])) == 1


@pytest.mark.parametrize("is_valid", [True, False])
def test_no_piece_of_a_large_message_leaves_before_it_is_validated(is_valid):
    relay, data = Relay(b"", relays=False), bytes(200_000)
    relay.on_connect(b"node", is_dialled=True)
    identifier = relay.publish(0, signed(data).encode(), 0)
    frames = [outgoing.message for outgoing in relay.out]
    node = Node(lambda message: is_valid)
    node.receive_frames(frames[:-1])
    node.receive_frames([WantPayload(identifier, 0)], session=1)
    assert node.sent() == []
    assert node.receive_frames(frames[-1:]) == [data] * is_valid
    assert node.sent() == [(session, frame) for session in (1, 2) for frame in frames] * is_valid


def test_many_rejections_do_not_cut_off_the_neighbour():
    node = Node(lambda message: message.data != b"bad")
    node.receive(*(signed(b"bad", first=number) for number in range(50)))
    node.receive_frames([HavePayloads((bytes(32),))])
    assert node.sent() == [(0, WantPayload(bytes(32), 0))]


def test_recipients_of_the_origin_get_no_copy():
    node, envelope = Node(), signed(b"x", recipients=(NEIGHBOURS[1].public_key[:8],))
    node.receive(envelope)
    assert node.sent() == [(2, Payload(0, envelope.encode()))]


@pytest.mark.parametrize(
    "forged",
    [
        replace(signed(b"x"), entries=(("t", b"y"),)),
        replace(signed(b"x"), entries=(("u", b"x"),)),
        replace(signed(b"x", b"y"), entries=(("t", b"x"),)),
        replace(signed(b"x"), origin=NEIGHBOURS[0].public_key),
        replace(signed(b"x"), run_id=b"run-0002"),
        replace(signed(b"x"), first=1),
        replace(signed(b"x"), time_ms=WALL_MS + 1),
        replace(signed(b"x"), recipients=(bytes(8),)),
        signed(b"x", network=bytes(32)),
        b"not an envelope",
    ],
)
def test_a_forgery_ends_the_session_and_takes_no_number(forged):
    node = Node()
    assert node.receive(forged) == []
    assert [(type(each), each.session) for each in node.effects()] == [(Disconnect, 0)]
    assert node.mesh.counters.peer_faults == len(node.warnings) == 1
    assert node.receive(signed(b"x"), session=1) == [b"x"]


@pytest.mark.parametrize(
    "entries",
    [
        (("", b"x"),),
        (("é" * 128, b"x"),),
        (("t", "x"),),
        ((b"t", b"x"),),
        (("t",),),
        (bytes(31),),
        (7,),
        (("t", b""),) * (MAX_ENTRIES + 1),
        (("t", bytes(MAX_MESSAGE_BYTES)), ("t", b"x")),
    ],
)
def test_entries_beyond_the_limits_are_refused(entries):
    with pytest.raises(PeerFault):
        Envelope.decode(encode((1, bytes(32), bytes(8), 0, 0, (), entries, bytes(64))))


def test_an_address_is_redialled_with_backoff_and_one_warning():
    node, address, calls_ms = Node(), ("127.0.0.1", 7400), []
    node.mesh.fixed.targets[address] = DialTarget()
    for now_ms in range(0, 10_000, 100):
        if node.effects(now_ms) == [Dial(*address)]:
            calls_ms.append(now_ms)
            node.mesh.handle([DialFailed(*address, "cannot_connect")], now_ms, WALL_MS)
    assert calls_ms == [0, 100, 300, 700, 1_500, 3_100, 6_100, 9_100]
    assert node.warnings == ["cannot connect to 127.0.0.1:7400 (cannot_connect); still trying"]


def test_an_inbound_peer_is_dialled_only_after_its_session_ends():
    node, address = Node(), ("127.0.0.1", 7400)
    node.mesh.fixed.targets[address] = DialTarget()
    assert node.effects(0) == [Dial(*address)]
    node.mesh.handle([DialFailed(*address, "duplicate_session", NEIGHBOURS[0].public_key)], 0, WALL_MS)
    assert node.effects(60_000) == []
    node.mesh.handle([SessionClosed(0)], 60_000, WALL_MS)
    assert node.effects(60_000) == [Dial(*address)]


@pytest.mark.parametrize(("has_published", "has_confirmed"), [(True, False), (True, True), (False, False)])
def test_a_peer_that_leaves_without_confirming_its_messages_is_reported(has_published, has_confirmed):
    node = Node()
    if has_published:
        node.mesh.publish("t", b"last")
        node.mesh.sign_and_send(0, WALL_MS)
    node.mesh.stop(0)
    node.receive_frames([Pong(0)] * has_confirmed)
    node.mesh.handle([SessionClosed(0)], 0, WALL_MS)
    assert ["before confirming" in text for text in node.warnings] == [True] * (has_published and not has_confirmed)


def test_an_address_with_the_own_key_is_dialled_again_since_it_may_be_a_balancer():
    node, address = Node(), ("localhost", 7400)
    node.mesh.fixed.targets[address] = DialTarget()
    assert node.effects(0) == [Dial(*address)]
    node.mesh.handle([DialFailed(*address, "own_key")], 0, WALL_MS)
    assert node.effects(60_000) == [Dial(*address)]


def test_an_unbroken_backlog_does_not_expire():
    node = Node()
    for number in range(30):
        assert node.receive(signed(b"x", first=number), after_ms=10_000 * number) == [b"x"]
    assert node.receive(signed(b"x", first=30), session=1, after_ms=300_000) == []
    assert node.receive(signed(b"x", first=31), after_ms=330_000) == []
