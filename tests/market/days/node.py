"""A node around a ``ChainWorld``: the real index and its service, which real clients query without a socket."""

from contextlib import asynccontextmanager, closing
from dataclasses import replace
from functools import partial
from math import inf
from types import SimpleNamespace

import trio

from p2pledger import core
from p2pledger.client.api.client import Client
from p2pledger.engine.directory.config import INDEX_FOLDER, ServerConfig
from p2pledger.engine.network.events import CLIENT, Identity, Received, SessionOpened
from p2pledger.engine.network.queries import answer_or_refuse
from p2pledger.engine.rpc.connection import Endpoint
from p2pledger.engine.rpc.failover import NodeFreshness
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.history.by_account import history_of, stream_first_history
from p2pledger.market.index.past import Past
from p2pledger.market.index.service import Service
from p2pledger.market.index.store import Index, StateRoot
from p2pledger.market.serving.queries import prepare
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.messages import Answer, Query, decode_message
from p2pledger.primitives.responses.queries import CLOCK_QUERY, BlockAnswer, ClockAnswer, ViewAnswer
from p2pledger.services.web.read_context import ReadContext
from tests.market.reading.queries import reader
from tests.market.small_market import key

NODE_KEY = key("csdc").public_key


class _Blocks:
    """Stands in for a node's ``FinalBlockReader``."""

    def __init__(self, genesis):
        self.blocks, self.batches = [genesis.block], {}

    def newest_height(self):
        return len(self.blocks) - 1

    newest_durable_height = newest_height

    def first_height(self):
        return 1

    def block(self, height):
        return self.blocks[height].encode()

    def batch(self, digest):
        return self.batches[digest]


class Node:
    """``world`` is the newest state. ``follow`` moves to a later one."""

    def __init__(self, directory, genesis, index, nursery):
        self.directory, self.world, self._index = directory, None, index
        self._finals, self._answers = _Blocks(genesis), {}
        state = genesis_state(genesis)
        index.begin(*stream_first_history(genesis.block, state), StateRoot(0, state.root()))
        self.past = Past(genesis, NODE_KEY, self._finals, index)
        self._service = Service(genesis, NODE_KEY, self._finals, index, nursery, self._send, self._hang_up)

    def follow(self, world):
        blocks, histories = self._finals.blocks, []
        for header, batches, before, outcome in world.chain[len(blocks) - 1 :]:
            stored = {core.batch_digest(each.data): each.data for each in batches}
            links = {"parent": blocks[-1].id, "parent_state_root": before.root()}
            blocks.append(Block(replace(header, **links, batches_root=core.merkle_root(tuple(stored))), tuple(stored)))
            self._finals.batches |= stored
            histories.append(history_of(blocks[-1], before, outcome, batches))
        if histories:
            self._index.write(histories, StateRoot(world.height, world.version.root()))
        self.world = world

    def block(self, height):
        return self._finals.block(height)

    def read_context(self, party):
        """Return the context in which the HTTP service answers a party."""
        config = ServerConfig(self.directory, "csdc")
        return ReadContext(self.past, self.world.height, until_s=inf, config=config, key=key(party).public_key)

    def answer(self, party, kind, arguments):
        world, query = self.world, Query(1, kind, arguments)
        if kind == CLOCK_QUERY:  # A node answers this one outside the market's code.
            return Answer(1, "", ClockAnswer(world.height, world.now_ms, world.rules_version).values())
        state = SimpleNamespace(
            genesis=world.genesis,
            final_height=world.height,
            final_version=world.version,
            final_block=self._finals.blocks[-1],
            final_outcome=world.chain[-1][-1],
            next_rules_version=world.rules_version,
            give_way=lambda: None,
        )
        return answer_or_refuse(query, lambda: prepare(query, state, reader(world, party))[0]())

    async def open_index_session(self, party):
        """Return the function by which a party queries the index."""
        session = len(self._answers) + 1
        self._answers[session] = trio.open_memory_channel(1)
        await self._service.deliver([SessionOpened(session, Identity(key(party).public_key, CLIENT, party))])
        return partial(self._query_index, session)

    async def _query_index(self, session, kind, arguments):
        await self._service.deliver([Received(session, Query(1, kind, arguments).encode())])
        return decode_message(await self._answers[session][1].receive())

    def _send(self, session, data):
        self._answers[session][0].send_nowait(data)

    def _hang_up(self, session, code, sentence):
        raise AssertionError(f"the index hangs up with {code}: {sentence}")


class NodeClient(Client):
    """A party's client, whose queries go straight to the code that answers them in a node or in its index."""

    def __init__(self, node, party):
        identity = Identity(NODE_KEY, CLIENT, "csdc")
        super().__init__(SimpleNamespace(identity=identity, close_reason=None, end=lambda *_: None), node.past.genesis)
        self._host, self._party = node, party
        self.failover_endpoints = lambda: [Endpoint("127.0.0.1", 0)]  # Nothing connects to it.

    async def _read(self, kind, arguments):
        return self._host.answer(self._party, kind, arguments)

    async def _view_answer(self, name, arguments):
        return await self._query_and_decode(ViewAnswer, "view", name, arguments)

    async def final_height(self):
        return self._host.world.height

    async def block(self, height):
        return BlockAnswer(self._host.block(height), b"", b"")

    async def standing(self):
        return NodeFreshness(self._host.world.height, None, True)

    async def index_port(self):
        return 1

    async def open_secondary(self, kind, place):
        if not place.port:
            return self
        index = kind(self._session, self.genesis)
        index._read = await self._host.open_index_session(self._party)
        return index


@asynccontextmanager
async def open_node(directory, genesis):
    with closing(Index(directory / INDEX_FOLDER, genesis.network_id)) as index:
        async with trio.open_nursery() as nursery:
            yield Node(directory, genesis, index, nursery)
