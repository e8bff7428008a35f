"""Long queries neither occupy the threads of settlement, nor compete with it."""

import threading
import time
from contextlib import closing

from p2pledger.engine.node.effects import Compute, JobKind
from p2pledger.engine.server.loop.query_gate import QueryGate
from p2pledger.engine.server.loop.workers import Workers


def test_settlement_and_lookups_pass_any_number_of_long_queries():
    release, ended = threading.Event(), threading.Semaphore(0)
    with closing(Workers(1, ended.release)) as workers:
        try:
            for number in range(20):
                workers.start(Compute(number, release.wait, 0, kind=JobKind.QUERY))
            for number, kind in enumerate((JobKind.BOUNDED, JobKind.UNBOUNDED, JobKind.LOOKUP), 20):
                workers.start(Compute(number, int, 0, kind=kind))
                assert ended.acquire(timeout=30)
                assert workers.collect().job == number
        finally:
            release.set()
    assert len(workers.results) == 20
    assert not workers.is_busy


def test_a_long_query_gets_a_small_share_of_a_node_that_is_never_idle():
    gate = QueryGate(lambda: True)

    def scan():
        began_s = time.thread_time()
        while time.thread_time() - began_s < 0.03:
            gate.give_way()

    began_s = time.perf_counter()
    gate.run(scan)
    assert time.perf_counter() - began_s > 0.15
