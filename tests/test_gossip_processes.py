"""Gossip among processes that fail, and with processes of earlier releases."""

import json
import os
import signal
import subprocess
import sys
import time
from contextlib import ExitStack

import pytest

from p2pledger import CannotConnect, gossip
from tests.polling import wait_until
from tests.released.history import RELEASED, environment_of, program_of
from tests.sizes import sized

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("new_interpreters")]

MEMBER = """
import json, sys, threading
from p2pledger import gossip

refused, received = set(), []
with gossip.start(peers=sys.argv[1:], discover=True, admit=lambda key: key.hex() not in refused) as node:
    messages = node.subscribe("t")
    threading.Thread(target=lambda: [received.append(each.data.decode()) for each in messages]).start()
    for line in sys.stdin:
        command = json.loads(line)
        refused = set(command.get("refuse", refused))
        for key in command.get("refuse", ()):
            node.disconnect(bytes.fromhex(key))
        if "publish" in command:
            node.publish("t", command["publish"].encode())
        state = {"address": node.address, "key": node.key.hex(), "peers": len(node.peers), "received": received}
        state |= {"faults": node.counters.peer_faults}
        print(json.dumps(state), flush=True)
"""
CALLER = """
import logging, sys
from p2pledger import gossip

logging.basicConfig(level="INFO")
with gossip.start() as node:
    node.join(sys.argv[1], timeout_s=2)
"""


@pytest.fixture
def spawn():
    def spawn(*arguments, **options):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        process = stack.enter_context(subprocess.Popen([sys.executable, "-c", *arguments], **pipes, **options))
        stack.callback(process.kill)
        return process

    with ExitStack() as stack:
        yield spawn


def request(process, **command):
    print(json.dumps(command), file=process.stdin, flush=True)
    return json.loads(process.stdout.readline())


def test_survivors_of_kills_a_suspension_and_a_split_get_each_message_once(spawn):
    def publish(rounds):
        for _ in range(rounds):
            for process in survivors:
                published[text := str(len(published))] = process
                request(process, publish=text)
            time.sleep(0.5)

    def has_everything(process):
        return sorted(request(process)["received"]) == sorted(
            text for text, by in published.items() if by is not process
        )

    seed, published, kills = spawn(MEMBER), {}, sized(1, full=5)
    address = request(seed)["address"]
    suspended, *others = [spawn(MEMBER, address) for _ in range(sized(8, full=29))]
    wait_until(
        lambda: all(request(process)["peers"] >= 4 for process in [suspended, *others]), timeout_s=50, interval_s=0.1
    )
    survivors = others[kills:]
    publish(1)
    suspended.send_signal(signal.SIGSTOP)
    for process in seed, *others[:kills]:
        process.kill()
    sides = survivors[::2], survivors[1::2]
    for side, other_side in sides, sides[::-1]:
        keys = [request(process)["key"] for process in other_side]
        for process in side:
            request(process, refuse=keys)
    publish(sized(2, full=20))
    assert not any(map(has_everything, survivors))
    for process in survivors:
        request(process, refuse=[])
    wait_until(lambda: all(map(has_everything, survivors)), timeout_s=50, interval_s=0.1)
    suspended.send_signal(signal.SIGCONT)
    publish(1)
    wait_until(lambda: all(map(has_everything, [suspended, *survivors])), timeout_s=50, interval_s=0.1)


def test_a_node_of_0_6_0_is_refused_at_both_ends(spawn):
    environment = os.environ | environment_of(program_of("451179b2"))
    with gossip.start() as node:
        with pytest.raises(CannotConnect, match=r"before 0\.7\.0, and must be upgraded") as caught:
            node.join(request(spawn(MEMBER, env=environment))["address"])
        assert caught.value.code == "release_too_old"
        caller = spawn(CALLER, node.address, env=environment, stderr=subprocess.STDOUT)
        output = caller.communicate(timeout=60)[0]
        assert "a node runs p2pledger 0.6.0, and the other end needs 0.7.0 or later" in output
        assert "cannot join" in output
        assert not node.peers


def test_a_node_of_0_7_0_publishes_receives_relays_and_says_goodbye(spawn):
    def receive(subscription, count):
        return [subscription.receive(timeout_s=30).data.decode() for _ in range(count)]

    with (
        gossip.start(discover=True, validate=lambda message: message.data != b"bad") as seed,
        gossip.start() as leaf,
    ):
        at_seed, at_leaf = seed.subscribe("t"), leaf.subscribe("t")
        old = spawn(MEMBER, seed.address, env=os.environ | environment_of(program_of(RELEASED[-1])))
        state = request(old)
        seed.wait_for_peers(timeout_s=30)
        for text in "a", "bad":
            request(old, publish=text)
        leaf.publish("t", b"alone")
        leaf.join(state["address"])
        request(old, publish="b")
        assert receive(at_leaf, 3) == ["a", "bad", "b"]
        leaf.publish("t", b"x" * 100_000)
        leaf.flush(timeout_s=30)
        texts = receive(at_seed, 4)
        assert [text for text in texts if len(text) == 1] == ["a", "b"]
        assert [text for text in texts if len(text) > 1] == ["alone", "x" * 100_000]
        with gossip.start(peers=[state["address"]], discover=True) as visitor:
            visitor.wait_for_peers(2, timeout_s=30)
        seed.publish("t", b"last")
        assert receive(at_leaf, 1) == ["last"]
        wait_until(lambda: sorted(request(old)["received"]) == ["alone", "last", "x" * 100_000])
        assert request(old)["faults"] == seed.counters.peer_faults == leaf.counters.peer_faults == 0
        leaf.close()
        old.stdin.close()
        assert old.wait(30) == 0
        with gossip.start(state["address"], discover=True) as stranger, pytest.raises(TimeoutError):
            stranger.wait_for_peers(timeout_s=3)
