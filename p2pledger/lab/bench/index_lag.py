"""Measures how far a node's index is behind its ledger, while a run's window is open."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import median
from typing import Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.reading.index import IndexClient, connect_index
from p2pledger.engine import system
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.blocks import Block

_SAMPLE_S: Final = 0.25


def child_of(pid: int) -> int:
    """Return the id of a process's first child; 0 where the system does not list children."""
    return next(iter(system.child_pids(pid)), 0)


async def patient_index(client: Client) -> IndexClient:
    """Open a session with the index, however long it takes to start."""
    while True:
        try:
            return await connect_index(client)
        except RequestFailed as error:
            if error.code not in ("index_starting", "index_behind"):
                raise
        await trio.sleep(_SAMPLE_S)


async def lag_s(client: Client, index: IndexClient) -> float:
    """Return the block time from the first final block that the index lacks to the newest; 0 if it lacks none."""
    indexed, final = (await index.index_status()).height, await client.final_height()
    if indexed + 1 >= final:
        return 0.0
    first, last = [Block.decode((await client.block(height)).block).header.time_ms for height in (indexed + 1, final)]
    return (last - first) / 1000


async def wait_indexed(client: Client, index: IndexClient) -> None:
    """Wait until the index has all blocks that are final now."""
    final = await client.final_height()
    while (await index.index_status()).height < final:  # noqa: ASYNC110
        await trio.sleep(_SAMPLE_S)


async def sample_lags(client: Client, index: IndexClient, opened_s: float, seconds: float) -> list[tuple[float, float]]:
    """Return (seconds since ``opened_s``, lag in seconds), up to the first sample after the window has closed."""
    samples: list[tuple[float, float]] = []
    while not samples or samples[-1][0] < seconds:
        await trio.sleep(_SAMPLE_S)
        lag = await lag_s(client, index)
        samples.append((round(trio.current_time() - opened_s, 3), lag))
    return samples


def final_lag_s(samples: Sequence[Sequence[float]], seconds: float) -> float:
    """Return the index's median lag in the last tenth of the run. Samples vary, as it writes many blocks at once."""
    return median(lag for at_s, lag in samples if at_s >= 0.9 * seconds)
