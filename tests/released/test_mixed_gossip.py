"""Gossip nodes of 0.7.0, which know no notices, among today's: everything arrives, in order."""

import os
import subprocess
import sys
from contextlib import ExitStack

import pytest

from tests.released.history import REPOSITORY, environment_of, program_of

COUNT = 6
NODE = f"""
import sys
from p2pledger import gossip

expected_count, *peers = sys.argv[1:]
with gossip.start() as node:
    messages = node.subscribe("t") if int(expected_count) else None
    for peer in peers:
        node.join(peer)
    print(node.address, flush=True)
    input()
    for number in range({COUNT}):
        node.publish("t", bytes([number]) * (200_000 if number % 2 else 10))
    by_origin = {{}}
    for _ in range(int(expected_count)):
        message = messages.receive(timeout_s=60)
        by_origin.setdefault(message.origin, []).append((message.data[0], len(message.data)))
    counters = node.counters
    print(set(map(tuple, by_origin.values())), counters.late, counters.withheld, counters.peer_faults, flush=True)
    input()
"""


@pytest.mark.slow
@pytest.mark.parametrize(("layout", "reach"), [("NnOnN", 1), ("OnnO", 1), ("NoN", 1), ("NonOnnNoO", 3)])
def test_every_subscriber_gets_every_message(layout, reach):
    """N is a node of today and O one of 0.7.0. Capitals subscribe. Each joins the ``reach`` nodes before it."""
    with ExitStack() as stack:
        nodes, addresses = [], []
        for letter in layout:
            program = program_of("fe8463c5") if letter in "oO" else REPOSITORY
            expected_count = COUNT * (len(layout) - 1) * letter.isupper()
            command = [sys.executable, "-c", NODE, str(expected_count), *addresses[-reach:]]
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
            node = subprocess.Popen(command, cwd=program, env={**os.environ, **environment_of(program)}, **pipes)
            stack.enter_context(node)
            stack.callback(node.kill)
            nodes.append(node)
            addresses.append(node.stdout.readline().strip())
        for node in nodes:
            print(file=node.stdin, flush=True)
        in_order = {tuple((number, 200_000 if number % 2 else 10) for number in range(COUNT))}
        for letter, node in zip(layout, nodes, strict=True):
            assert node.stdout.readline().strip() == f"{in_order if letter.isupper() else set()} 0 0 0"
