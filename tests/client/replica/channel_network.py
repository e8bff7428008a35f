"""A network with the entries of one channel."""

from contextlib import asynccontextmanager

from p2pledger import Client, Ledger
from p2pledger.engine.network.peer import Peer
from p2pledger.engine.rpc.connection import Endpoint
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.versions import NEWEST_RULES
from tests.engine.server.lying_node import lying
from tests.engine.server.small_node import BANK_KEY, genesis_of, make_directory, node_key, running

CHANNEL = {"owner": "bank", "channel": "store"}
LINES = [b"one", b"two", b"three"]


@asynccontextmanager
async def network(tmp_path, count, lie=None, **settings):
    """Yield a function that connects to the first node, which lies, with so many nodes to choose from."""
    genesis = genesis_of(
        count, rules=NEWEST_RULES, parameters=Parameters(epoch_blocks=7, block_interval_ms=2, batch_delay_ms=2)
    )

    def make_peer(genesis, key, name, archive, recovery):
        if lie and name == "node-0":
            return lying("log", lie)(genesis, key, name, archive, recovery)
        return Peer(genesis, key, name=name, archive=archive, recovery=recovery)

    @asynccontextmanager
    async def connect(known=count):
        places = [Endpoint("127.0.0.1", each.port, node_key(at).public_key) for at, each in enumerate(servers)][:known]
        async with Client.connect("127.0.0.1", places[0].port, genesis, BANK_KEY, places=lambda: places) as client:
            yield Ledger(client, [BANK_KEY])

    configs = [make_directory(tmp_path, genesis, index, **settings) for index in range(count)]
    async with running(*configs, make_peer=make_peer) as servers:
        async with connect() as ledger:
            (await ledger.market.open_channel(**CHANNEL)).check()
            for line in LINES:
                (await ledger.market.append_entry(**CHANNEL, by="bank", data=line.hex())).check()
        yield connect
