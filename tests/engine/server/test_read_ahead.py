"""Downloads from a real node take few round trips, and give the same bytes as single queries."""

from functools import partial

import pytest
import trio

from p2pledger.engine.rpc.connection import RequestFailed, TimedOut
from p2pledger.engine.rpc.read_ahead import ReadAhead, fetch_together
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.primitives.chain.blocks import Block
from tests.engine.server.aged_network import GENESIS, client_of, grown, started


class CountingClient:
    def __init__(self, client):
        self.client, self.in_flight, self.round_trips = client, 0, 0

    async def query(self, *query):
        self.round_trips += not self.in_flight
        self.in_flight += 1
        try:
            return await self.client.query(*query)
        finally:
            self.in_flight -= 1


@pytest.mark.slow
async def test_runs_of_blocks_batches_and_chunks_are_pipelined(tmp_path):
    config, chunks = grown(tmp_path, snapshot_every=999), [bytes([size]) * size for size in range(1, 101)]
    async with started(config) as node, client_of(node) as client:
        for heights in range(21, 85), range(84, 20, -1):
            reader = ReadAhead(counted := CountingClient(client), 60)
            for height in heights:
                answer = await reader.block(height)
                assert answer == await client.block(height)
                for digest in Block.decode(answer.block).digests:
                    assert await reader.query("batch", digest) == (await client.batch(digest),)
            assert counted.round_trips <= 18
        with pytest.raises(RequestFailed):
            await reader.block(10_000)

        snapshots = Snapshots(config.directory / "snapshots", network_id=GENESIS.network_id)
        snapshots.write(5_000, bytes(32), bytes(32), chunks)
        counted.round_trips = cursor = 0
        for expected in *chunks, b"":
            chunk, cursor = await reader.query("snapshot", 5_000, cursor)
            assert chunk == expected
        assert counted.round_trips == 10


async def test_the_timeout_runs_from_the_last_answer(autojump_clock):
    assert len(await fetch_together([partial(trio.sleep, each) for each in (21, 7, 14)], 8)) == 3
    with pytest.raises(TimedOut):
        await fetch_together([partial(trio.sleep, 1), trio.sleep_forever], 8)
