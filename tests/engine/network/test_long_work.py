"""Long work stays out of the event loop, and readers neither delay each other's streams nor pile up."""

import threading
import time
from contextlib import closing

import pytest

from p2pledger.engine.network.events import (
    CLIENT,
    SHARED_CORE_INLINE_US,
    Identity,
    InlineBudgetSet,
    Received,
    SessionClosed,
    SessionOpened,
)
from p2pledger.engine.network.routes import Routing
from p2pledger.engine.network.transport.sessions import MAX_SESSIONS
from p2pledger.engine.node.effects import Compute
from p2pledger.engine.server.loop.workers import Workers
from p2pledger.primitives.chain.messages import Query
from p2pledger.primitives.chain.parameters import MAX_GAS
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Instruct, Leg, Origin
from p2pledger.primitives.market.offers import PlaceOffer
from p2pledger.primitives.market.programs import CallProgram, DeployProgram
from p2pledger.primitives.responses.history import WHOLE_BLOCK
from p2pledger.primitives.text.dates import DAY_MS
from tests.engine.network.small_network import (
    ACCOUNTS,
    CASH,
    CLIENT_KEY,
    CLIENT_SESSION,
    MEMBERS,
    SHARE,
    SmallNetwork,
    genesis_of,
)
from tests.engine.server.driver_harness import Disk, driving
from tests.market.features.programs import assembly as asm
from tests.polling import await_until

pytestmark = pytest.mark.slow
A, B = ACCOUNTS["A"], ACCOUNTS["B"]


def start_network(validators=1, **parameters):
    members = tuple(replace(each, roles=("bank",)) if each.name == "BANK" else each for each in MEMBERS)
    genesis = replace(genesis_of(validators), rules=NEWEST_RULES, members=members)
    genesis = replace(genesis, parameters=replace(genesis.parameters, **parameters))
    network = SmallNetwork(genesis, routing=Routing.COLLECTED)
    network.peers[0].configure(InlineBudgetSet(SHARED_CORE_INLINE_US))
    network.found()
    return network


class StepRecorder:
    """Records a peer's jobs, and the number of transactions and the seconds of each step that executes some."""

    def __init__(self, peer):
        self.jobs, self.inline, self._executed = [], [], 0
        self._step, peer.step = peer.step, self.step
        peer.node.time_execution = lambda job: lambda: self._count(job())

    def _count(self, outcome):
        self._executed += len(outcome)
        return outcome

    def step(self, event, now_ms):
        self._executed, began_s = 0, time.thread_time()
        effects = self._step(event, now_ms)
        if self._executed:
            self.inline.append((self._executed, time.thread_time() - began_s))
        self.jobs += [each for each in effects if isinstance(each, Compute)]
        return effects


def offer(network, salt, expires_ms):
    return network.transaction(PlaceOffer(A, salt.to_bytes(16, "big"), SHARE, 1, CASH, 50, 1, expires_ms, b""))


def jobs_of(network, query, session=CLIENT_SESSION):
    effects = network.peers[0].step(Received(session, query.encode()), network.now_ms)
    return [each for each in effects if isinstance(each, Compute)]


def test_one_step_of_catching_up_keeps_to_the_inline_budget():
    network = start_network(4)
    network.crash(3)
    for block in range(30):
        network.submit(0, *(offer(network, 30 * block + at, network.now_ms + DAY_MS) for at in range(30)))
        network.run(2_000)
    network.restart(3)
    peer = network.peers[3]
    peer.configure(InlineBudgetSet(SHARED_CORE_INLINE_US))
    recorder, step = StepRecorder(peer), type(peer).step
    # As in a turn of the driver, the frames of one moment are followed by one poll.
    recorder._step = lambda event, now_ms: step(
        peer,
        event,
        now_ms,
        more=any(each[0] == now_ms and each[2] == 3 and isinstance(each[3], Received) for each in network._queue),
    )
    network.run(10_000)
    assert len(network.roots()) == 1
    count, took_s = max(recorder.inline, default=(0, 0))
    assert count * PlaceOffer.work.fixed <= 2 * SHARED_CORE_INLINE_US, f"{took_s:.3f} s"


def test_a_block_that_burns_its_gas_leaves_the_event_loop():
    network = start_network()
    program = DeployProgram(ACCOUNTS["BANK"], bytes(16), "Loop", asm.creation("again: @again JUMP"))
    network.submit(0, network.transaction(program))
    network.run(1_000)
    assert set(network.settled().values()) == {bytes(4)}
    recorder = StepRecorder(network.peers[0])
    network.submit(0, *(network.transaction(CallProgram(A, program.id, gas=MAX_GAS)) for _ in range(30)))
    network.run(1_000)
    assert len(network.settled()) == 31
    assert recorder.inline == []


async def test_the_task_list_of_a_few_hundred_instructions_leaves_the_event_loop():
    network = start_network()
    day = network.now_ms // DAY_MS
    for number in range(200):
        for by, other, extra in (A, B, 0), (B, A, 1):
            legs = Leg(A, B, SHARE, 1 + number), Leg(B, A, CASH, 100 * (1 + number) + extra)
            side = Instruct(by, number.to_bytes(16, "big"), Origin.PARTY, other, "", day, day + 2, "", 0, 2, legs)
            network.submit(0, network.transaction(side))
    network.run(2_000)
    assert set(network.settled().values()) == {bytes(4)}
    network.query(0, "supply")
    [job] = jobs_of(network, Query(1, "view", ("tasks", (A,))))
    assert job.run().code == ""
    runs = []

    def run():
        began_s = time.thread_time()
        job.run()
        runs.append((threading.current_thread(), time.thread_time() - began_s))

    async with driving({b"query": [replace(job, run=run)]}, Disk()) as harness:
        await harness.deliver(b"query")
        await await_until(lambda: runs)
    [(thread, took_s)] = runs
    assert thread is not threading.current_thread(), f"{took_s:.3f} s, estimated at {job.cost_us} us"


def test_a_simulation_that_runs_scheduled_tasks_leaves_the_event_loop():
    network = start_network(due_per_block=64)
    network.submit(0, *(offer(network, salt, network.now_ms + 2_000) for salt in range(400)))
    network.run(1_000)
    assert set(network.settled().values()) == {bytes(4)}
    node, height = network.peers[0].node, network.heights()[0]
    for _ in range(2_000):
        network.run(int(node.final_height == height))
    assert node.application.next_task_ms(node.final_version) <= node.final_block.header.time_ms
    network.query(0, "supply")
    assert jobs_of(network, Query(1, "simulate", (network.transfer(),)))


def test_stream_entries_do_not_wait_for_long_queries():
    network = start_network()
    network.query(0, "recent", "executions", A, network.heights()[0], b"", WHOLE_BLOCK, 1_000)
    recorder = StepRecorder(network.peers[0])
    network.submit(0, *(network.transfer() for _ in range(40)))
    network.run(100)
    [derivation] = recorder.jobs
    [task_list] = jobs_of(network, Query(1, "view", ("tasks", (A,))))
    release, ended = threading.Event(), threading.Event()
    with closing(Workers(2, ended.set)) as workers:
        for _ in range(8):
            workers.start(replace(task_list, run=release.wait))
        workers.start(derivation)
        has_ended = ended.wait(2)
        release.set()
    assert has_ended


def test_the_queries_of_closed_sessions_do_not_pile_up():
    network, jobs = start_network(), []
    network.query(0, "supply")
    for session in range(200, 200 + 3 * MAX_SESSIONS):
        network.step(0, SessionOpened(session, Identity(CLIENT_KEY.public_key, CLIENT, "client")))
        jobs += jobs_of(network, Query(1, "view", ("tasks", (A,))), session)
        network.step(0, SessionClosed(session))
    queued = len(jobs)
    assert 0 < queued <= MAX_SESSIONS
