"""A small network with a past: many epochs, snapshots, and a founder that has handed its seat to another validator."""

import shutil
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import cache, partial
from itertools import count
from pathlib import Path
from typing import Any

import trio

from p2pledger.client.api.client import Client
from p2pledger.engine.directory.config import PeerAddress, ServerConfig, load_config, write_config
from p2pledger.engine.server.running import RunningServer
from p2pledger.engine.server.serve import serve
from p2pledger.engine.storage.store import Store
from p2pledger.primitives.chain.genesis import Member
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.transactions import Issue, SetValidators, approval_message
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema.schemas import Operation
from tests.engine.server.small_node import (
    BANK,
    BANK_KEY,
    CASH,
    TIMEOUT_S,
    genesis_of,
    log_of,
    make_directory,
    node_key,
    open_books,
    running,
    signed,
)
from tests.polling import await_until
from tests.retired_rules import retired_rules_allowed

EPOCH_BLOCKS = 8
FOUNDER, VALIDATOR, NEWCOMER, STRANGER = 0, 1, 2, 9
GENESIS = genesis_of(
    1,
    parameters=Parameters(epoch_blocks=EPOCH_BLOCKS, block_interval_ms=2, batch_delay_ms=2),
    members=(
        *genesis_of(1).members,
        *(Member(f"node-{index}", Policy.of(node_key(index).public_key), ("regulator",)) for index in range(4)),
    ),
)
_salts = count(100)


@asynccontextmanager
async def started(config: ServerConfig, **options: Any) -> AsyncIterator[RunningServer]:
    """One node with the peers of its configuration."""
    with trio.fail_after(TIMEOUT_S / 2):
        async with trio.open_nursery() as nursery:
            server = await nursery.start(partial(serve, config, **options))
            try:
                yield server
            finally:
                server.stop()


def client_of(server: RunningServer, index: int = VALIDATOR) -> Any:
    return Client.connect("127.0.0.1", server.port, GENESIS, BANK_KEY, name="bank", node_key=node_key(index).public_key)


def address_of(server: RunningServer, index: int = VALIDATOR) -> PeerAddress:
    return PeerAddress(node_key(index).public_key.hex(), "127.0.0.1", server.port)


async def settle(client: Client, *operations: Operation) -> None:
    identifier, data = signed(GENESIS, next(_salts), *operations)
    assert (await client.submit([data])).codes == (0,)
    assert (await client.wait_settled([identifier], TIMEOUT_S))[identifier].code == 0


async def trade(server: RunningServer, blocks: int) -> None:
    """At least so many blocks more; the network rests afterwards."""
    height = server.chain_status().height + blocks
    async with client_of(server) as client:
        while server.chain_status().height < height:
            await settle(client, *[Issue(CASH, BANK, 1)] * 200)
            await await_until(lambda: server.chain_status().at_rest)


async def caught_up(node: RunningServer, other: RunningServer) -> None:
    await await_until(lambda: other.chain_status().at_rest and node.chain_status() == other.chain_status())


def events(config: ServerConfig, name: str) -> list[dict[str, Any]]:
    return [line for line in log_of(config) if line["event"] == name]


def store_of(config: ServerConfig) -> Store:
    key = node_key(int(config.name[-1])).public_key
    return Store.open(config.directory, network_id=GENESIS.network_id, node_key=key, name="test", fresh=False)


async def _grow(root: Path) -> None:
    configs = [make_directory(root, GENESIS, index, snapshot_every=9) for index in (FOUNDER, VALIDATOR)]
    async with running(*configs) as (founder, validator):
        async with client_of(founder, FOUNDER) as client:
            await open_books(client, GENESIS)
            await caught_up(validator, founder)
            seats, key = (Validator(node_key(VALIDATOR).public_key, 1, "node-1"),), node_key(FOUNDER)
            approval = key.public_key, key.sign(approval_message(GENESIS.network_id, 2, seats))
            await settle(client, SetValidators(2, seats, (approval,)))
        await await_until(lambda: validator.chain_status().height, lambda height: height >= 2 * EPOCH_BLOCKS)
        await trade(validator, 84)
        await caught_up(founder, validator)


@cache
@retired_rules_allowed()
def _grown(base: Path) -> Path:
    with ThreadPoolExecutor(1) as thread:  # The test that asks may run in Trio itself.
        thread.submit(trio.run, _grow, base / "grown").result()
    return base / "grown"


def grown(tmp_path: Path, index: int = VALIDATOR, /, *, has_checkpoint: bool = False, **settings: Any) -> ServerConfig:
    """A copy of one node's directory, an archive of about 100 blocks. The network is made once for all tests.

    Without its checkpoint, the node needs its snapshots and blocks to start.
    """
    directory = shutil.copytree(_grown(tmp_path.parent) / f"node-{index}", tmp_path / f"node-{index}")
    if not has_checkpoint:
        shutil.rmtree(directory / "state", ignore_errors=True)
    (directory / "node.log").write_bytes(b"")
    (directory / "scrub.json").unlink(missing_ok=True)  # A slow machine gets as far as the first pass.
    config = replace(load_config(directory), **settings)
    write_config(config)
    return config


def newcomer(root: Path, *peers: PeerAddress, index: int = NEWCOMER) -> ServerConfig:
    return make_directory(root, GENESIS, index, peers=peers, from_snapshot=True)
