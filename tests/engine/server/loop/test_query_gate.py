"""The share of the processor that long queries get."""

import threading
import time
from contextlib import closing

import pytest

from p2pledger.engine.node.effects import Compute, JobKind
from p2pledger.engine.server.loop.workers import Workers

pytestmark = pytest.mark.slow


def test_many_long_queries_together_get_a_small_share_of_a_busy_node():
    stop = threading.Event()

    def scan():
        while not stop.is_set():
            workers.query_gate.give_way()

    with closing(Workers(2, lambda: None)) as workers:
        workers.is_loop_busy = True
        for number in range(8):
            workers.start(Compute(number, scan, 0, kind=JobKind.QUERY))
        stop.wait(0.2)
        began_s = time.process_time()
        stop.wait(1)
        used_s = time.process_time() - began_s
        stop.set()
    assert used_s < 0.15


def test_mining_does_not_pause_queries(monkeypatch):
    answered, pauses = threading.Event(), []
    monkeypatch.setattr("p2pledger.engine.server.loop.query_gate.time.sleep", pauses.append)

    def scan():
        began_s = time.thread_time()
        while time.thread_time() - began_s < 0.02:
            workers.query_gate.give_way()
        answered.set()

    with closing(Workers(2, lambda: None)) as workers:
        workers.start(Compute(1, answered.wait, 10_000, hashes=lambda nonce: 1))
        workers.start(Compute(2, scan, 10_000, kind=JobKind.QUERY))
    assert len(pauses) == 0
