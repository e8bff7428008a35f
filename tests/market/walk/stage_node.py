"""Serves the state of a walk to the real commands and the real library. Only the socket and consensus are fakes."""

import os
import time
from contextlib import contextmanager
from types import SimpleNamespace

import pytest
import trio

from p2pledger.client.access.consortium import Consortium
from p2pledger.client.access.directory import ClusterState, NodeState, ProcessIdentity
from p2pledger.engine.application import application_or_default
from p2pledger.engine.network.queries import answer
from p2pledger.engine.rpc import connection
from p2pledger.primitives.chain.messages import Answer, MarkedAnswer, Settled, Submit, Submitted, decode_message
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.responses.queries import CLOCK_QUERY, ClockAnswer
from tests.market.small_market import key
from tests.market.walk.stage import NODES


class Lost(P2PLedgerError):
    """The client fails just after its transaction has left."""


class StageNode:
    """Executes each transaction in a new block, on a copy of a stage. The first block also has the ``pending`` ones."""

    def __init__(self, stage, time_ms, pending=(), *, is_failing=False):
        self.stage, self.time_ms, self.is_failing = stage.again(), time_ms, is_failing
        self.stage.checked = False
        self.successes = []
        """The operations of each transaction that has succeeded."""
        self._reports, self._pending = {}, pending

    def respond(self, message, reader):
        if not isinstance(message, Submit):
            return [self._answer(message, reader)]
        reports = [*map(self._execute, message.transactions)]
        if self.is_failing:
            self.is_failing = False
            raise Lost("lost")
        return [Submitted(message.request, (0,) * len(reports), 0), *reports]

    def _execute(self, data):
        signed = SignedTransaction.decode(data)
        if signed.id not in self._reports:
            operations = signed.transaction.operations
            outcome = self.stage.block([*self._pending, (data, operations)], self.time_ms)
            self.successes += [operations] * outcome.receipt(len(self._pending)).succeeded
            result = outcome.ids, outcome.codes, tuple(outcome.rules.items())
            self._reports[signed.id], self._pending = Settled(self.stage.height, self.time_ms, *result), ()
        return self._reports[signed.id]

    def _answer(self, query, reader):
        stage = self.stage
        if query.kind == CLOCK_QUERY:
            return Answer(query.request, "", ClockAnswer(stage.height, self.time_ms, stage.rules_version).values())
        if query.kind == "status":
            return Answer(query.request, "", (NODES[0], stage.height))
        node = SimpleNamespace(
            application=application_or_default(None),
            accepts_submissions=True,
            keypair=key(NODES[0]),
            genesis=stage.genesis,
            final_height=stage.height,
            final_version=stage.version,
            final_block=SimpleNamespace(header=SimpleNamespace(time_ms=self.time_ms), id=b"", encode=bytes),
            certified=(stage, stage.height),
            newest_finalisation=SimpleNamespace(block=b"", encode=lambda: b"unchecked"),
            final_outcome=SimpleNamespace(state_root=bytes(32)),
            next_rules_version=stage.rules_version,
            give_way=lambda: None,
            thread_cpu_s=lambda: 0.0,
        )
        found = answer(query, node, None, reader)
        return MarkedAnswer(found.request, found.code, found.result, stage.height, "", 0)


class _Session:
    address, close_reason = "stage", None
    identity = SimpleNamespace(name=NODES[0], node_key=key(NODES[0]).public_key, wire_version=99)

    def __init__(self, node):
        self._node = node
        self._outgoing, self._incoming = trio.open_memory_channel(100)

    def send(self, payload):
        replies = self._node.respond(decode_message(payload), self.identity.node_key)
        self._outgoing.send_nowait([each.encode() for each in replies])
        return True

    async def wait_queued_below(self, size_bytes):
        await trio.lowlevel.checkpoint()

    async def run(self, receive):
        with self._incoming:
            async for payloads in self._incoming:
                await receive(payloads)

    def end(self, code, sentence):
        self.close_reason = SimpleNamespace(sentence=sentence)
        self._outgoing.close()


def write_directory(directory, stage, key_names):
    """Write the directory of a running cluster, with the keys of these names."""
    Consortium(stage.genesis, {}, {name: key(name) for name in key_names}).save(directory)
    process = ProcessIdentity.of(os.getpid())
    node = NodeState(NODES[0], key(NODES[0]).public_key.hex(), "running", 1, process, "")
    ahead_ms = stage.now_ms - time.time_ns() // 1_000_000
    ClusterState(stage.genesis.name, None, process, (node,), ahead_ms=ahead_ms).save(directory)


@contextmanager
def serving(node):
    """Connect every new session to this node."""

    async def open_session(*_):
        return _Session(node)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(connection, "_open_session", open_session)
        yield node
