"""A network of the previous release is upgraded node by node, and its clients notice nothing but a lost connection.

The earlier program, built out of the history, makes a network and runs its four nodes. While trades fall due, one node
after the other is stopped and started again as today's program, on the data that it has, snapshots included; the first
one goes back once. So for most of the time both versions vote on the same blocks. At the end every node is asked for
every trade that a client was told is final, and the books are counted again by code that the ledger does not share.

Then a quorum puts the newest rules version into force, and an operation is executed under it.
"""

import re
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from p2pledger.client.access.consortium import load_node_key, node_directory, validator_names
from p2pledger.client.api.checks.upgrade_risks import upgrade_risks
from p2pledger.client.api.client import Client
from p2pledger.cluster.local import Cluster
from p2pledger.engine.directory.config import SNAPSHOTS_FOLDER, load_config, write_config
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.server.rules_file import RulesProposal
from p2pledger.lab.load.chain import wait_agreement
from p2pledger.lab.load.cluster_queries import open_world
from p2pledger.primitives.chain.activation import ActivateRules
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.versions import NEWEST_RULES
from tests.polling import await_until
from tests.released.history import NEWEST_RULES_OF, RELEASED, REPOSITORY, environment_of, program_of
from tests.released.mixed_network import (
    BROKERS,
    SEED,
    TIMEOUT_S,
    Market,
    check,
    program_that_runs,
)
from tests.sizes import sized

TRADES_A_STEP = sized(20, full=120)
SNAPSHOT_EVERY = 5
EPOCH_BLOCKS = sized(20, full=40)

MAKE_A_NETWORK = f"""
import sys, trio
from p2pledger import Cluster, Parameters

async def main():
    made = {{"seed": {SEED}, "brokers": {len(BROKERS)}, "parameters": Parameters(epoch_blocks={EPOCH_BLOCKS})}}
    async with Cluster(4, directory=sys.argv[1], opening=False, processes=False, **made):
        pass

trio.run(main)
"""


@pytest.mark.slow
async def test_a_network_is_upgraded_node_by_node_while_trades_settle(tmp_path, monkeypatch) -> None:
    commit = RELEASED[-1]
    earlier = await trio.to_thread.run_sync(program_of, commit)
    for name, value in environment_of(earlier).items():
        monkeypatch.setenv(name, value)  # the nodes inherit it
    make = [sys.executable, "-c", MAKE_A_NETWORK, str(tmp_path / "network")]
    await trio.run_process(make, stdin=subprocess.DEVNULL)

    for name in validator_names(4):
        node = node_directory(tmp_path / "network", name)
        write_config(replace(load_config(node), snapshot_every=SNAPSHOT_EVERY))

    async with Cluster(directory=tmp_path / "network", ready_within_s=TIMEOUT_S) as cluster:
        runs = dict.fromkeys(cluster.nodes, earlier)

        def programs() -> dict[str, Path]:
            return {node.name: program_that_runs(node.process.pid) for node in cluster.ps() if node.process is not None}

        assert programs() == runs
        first, *others = cluster.nodes
        steps = [(first, REPOSITORY), (first, earlier), (first, REPOSITORY), *((name, REPOSITORY) for name in others)]
        market = Market(cluster, (len(steps) + 5) * TRADES_A_STEP)
        await open_world(cluster, market.world, timeout_s=TIMEOUT_S)
        await wait_for_snapshots(market)

        for name, program in steps:

            async def replace_program(name: str = name, program: Path = program) -> None:
                await cluster.stop(name)
                assert list((node_directory(cluster.directory, name) / SNAPSHOTS_FOLDER).iterdir())
                for variable, value in environment_of(program).items():
                    monkeypatch.setenv(variable, value)
                await cluster.restart(name)
                runs[name] = program

            await market.settle(TRADES_A_STEP, replace_program)
            assert programs() == runs
            await check_linearizable_reads(market)
            if name == first:
                await check_warning(cluster, commit, [name for name in runs if runs[name] == earlier])
        await market.settle(TRADES_A_STEP)

        await activate_rules(market, NEWEST_RULES_OF[commit])
        await market.settle(TRADES_A_STEP)
        await use_what_is_new(cluster)

        await check(market)


@pytest.mark.slow
@pytest.mark.full_size
async def test_distant_validators_are_upgraded_and_one_goes_back_after_a_crash(tmp_path, monkeypatch) -> None:
    """They propose early, and each release finds such votes of the other in a log."""
    earlier = await trio.to_thread.run_sync(program_of, RELEASED[-1])

    def use(program: Path) -> None:
        for name, value in environment_of(program).items():
            monkeypatch.setenv(name, value)

    use(earlier)
    await trio.run_process([sys.executable, "-c", MAKE_A_NETWORK, str(tmp_path / "network")], stdin=subprocess.DEVNULL)
    (tmp_path / "links.toml").write_text("[network]\nlatency_ms = 40\n")
    async with Cluster(
        directory=tmp_path / "network", network=tmp_path / "links.toml", ready_within_s=TIMEOUT_S
    ) as cluster:
        first = cluster.nodes[0]
        steps = [*((name, REPOSITORY) for name in cluster.nodes), (first, earlier), (first, REPOSITORY)]
        market = Market(cluster, (len(steps) + 2) * TRADES_A_STEP)
        await open_world(cluster, market.world, timeout_s=TIMEOUT_S)
        for name, program in steps:

            async def replace_program(name: str = name, program: Path = program) -> None:
                await cluster.kill(name)
                use(program)
                await cluster.restart(name)
                assert [program_that_runs(node.process.pid) for node in cluster.ps() if node.name == name] == [program]

            await market.settle(TRADES_A_STEP, replace_program)
        await activate_rules(market, NEWEST_RULES_OF[RELEASED[-1]])
        await market.settle(TRADES_A_STEP)
        await check(market)


async def check_linearizable_reads(market: Market) -> None:
    """Each node gets the confirmations of a quorum, whichever releases its members run."""
    told = max(height for outcomes in market.told.values() for height, _ in outcomes)
    for node in market.cluster.nodes:
        async with market.cluster.connect(node=node) as client:
            assert await client.read_barrier(timeout_s=TIMEOUT_S) >= told


async def check_warning(cluster: Cluster, commit: str, older: list[str]) -> None:
    """The nodes of the earlier release are recognised, through a node of either release."""
    async with cluster.connect(node=cluster.nodes[0]) as client:
        [risk] = await upgrade_risks(client, [ActivateRules(NEWEST_RULES, 99, ())], pytest.fail)
    assert re.findall(rf"([\w-]+) runs release \S+ with rules up to {NEWEST_RULES_OF[commit]}", risk) == older


async def wait_for_snapshots(market: Market) -> None:
    """Trade until a snapshot is due, and wait until every node has written it."""
    cluster = market.cluster
    async with cluster.connect() as client:
        while (await client.status()).final_height < SNAPSHOT_EVERY:
            await market.settle(1)
    folders = [node_directory(cluster.directory, name) / SNAPSHOTS_FOLDER for name in cluster.nodes]
    await await_until(lambda: [[*each.glob("*")] for each in folders], all, timeout_s=TIMEOUT_S, interval_s=0.05)


async def activate_rules(market: Market, present: int) -> None:
    """A quorum signs for the newest rules."""
    cluster = market.cluster
    async with cluster.connect() as client:
        assert await rules_of(client) == present
        # An idle network makes blocks only for an activation in the earliest open epoch, so none may begin meanwhile.
        while (height := (await client.status()).final_height) % EPOCH_BLOCKS >= EPOCH_BLOCKS - 10:
            await market.settle(1)
    epoch = height // EPOCH_BLOCKS + 2
    proposal = RulesProposal(cluster.genesis.network_id, NEWEST_RULES, epoch)
    for seat in cluster.genesis.validators[:3]:
        proposal = proposal.approved_by(load_node_key(cluster.directory, seat))
    await transact(cluster, proposal.operation())
    # Blocks are made until the epoch is there, although nobody trades.
    await wait_agreement(cluster, TIMEOUT_S, epoch * EPOCH_BLOCKS + 1)
    for node in cluster.nodes:
        async with cluster.connect(node=node) as client:
            assert await rules_of(client) == NEWEST_RULES


async def rules_of(client: Client) -> int:
    """The rules version of the newest final block."""
    answer = await client.block((await client.status()).final_height)
    return Block.decode(answer.block).header.protocol_version


async def transact(cluster: Cluster, operation: ActivateRules) -> int:
    """Execute an operation that must succeed, and return its height."""
    people = cluster.consortium
    async with cluster.connect(BROKERS[0]) as client:
        outcome = await client.transact([operation], people.account(BROKERS[0]), [people.keypair(BROKERS[0])])
    return outcome.check().height


async def use_what_is_new(cluster: Cluster) -> None:
    """An operation under the new rules succeeds, and every node has its row."""
    keys = [load_node_key(cluster.directory, seat) for seat in cluster.genesis.validators]
    operation = ActivateRules.with_approvals(cluster.genesis.network_id, NEWEST_RULES + 1, 1_000_000, keys)
    await wait_agreement(cluster, TIMEOUT_S, await transact(cluster, operation))
    for node in cluster.nodes:
        async with cluster.connect(node=node) as client:
            *_, (version, _) = (await client.rows(Table.RULES)).lines
            assert int.from_bytes(version, "big") == NEWEST_RULES + 1
