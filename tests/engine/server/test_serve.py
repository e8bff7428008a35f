"""Nodes from their directories to their ends, with real stores and sockets, in this process."""

import os
import shutil
import time
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

import pytest
import trio

from p2pledger import core
from p2pledger.engine.directory.config import ServerConfig, load_keypair
from p2pledger.engine.directory.restore_detection import has_later_vote
from p2pledger.engine.network.events import Event, Identity, Started
from p2pledger.engine.network.peer import Peer
from p2pledger.engine.node.archive import Archive, Recovery
from p2pledger.engine.node.effects import Effect, Halt
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.server.observability.journal import Journal
from p2pledger.engine.server.running import PeerInterface, RunningServer
from p2pledger.engine.server.safety_stop import clear_stop
from p2pledger.engine.server.serve import serve
from p2pledger.engine.storage.database import Connection
from p2pledger.engine.storage.errors import StorageFailed
from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.engine.storage.tables import LOG_FILE
from p2pledger.market.overview import views
from p2pledger.market.serving import queries
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.errors import InvalidInput, NodeStopped, P2PLedgerError
from p2pledger.primitives.keys import Keypair
from tests.engine.server.small_node import (
    BANK,
    CASH,
    TIMEOUT_S,
    connect,
    genesis_of,
    log_of,
    make_directory,
    open_books,
    running,
    signed,
)
from tests.polling import await_until


def events_of(config: ServerConfig) -> list[str]:
    return [line["event"] for line in log_of(config)]


async def _issue(server: RunningServer, genesis: Genesis) -> None:
    async with connect(server, genesis) as client:
        await open_books(client, genesis)


async def test_one_validator_alone_is_a_network(tmp_path: Path) -> None:
    genesis = genesis_of(1)
    config = make_directory(tmp_path, genesis, 0)
    async with running(config) as [server]:
        assert await server.wait_ready() == 0
        await _issue(server, genesis)
        async with connect(server, genesis) as client:
            [line] = (await client.holdings(BANK)).lines
            assert (line.asset, line.free) == (CASH, 1_000_000)
            assert (await client.supply()).findings == ()
        stats = server.stats()
        assert stats.height >= 1
        assert stats.commits >= 1
        assert stats.bytes_in > 0
    assert events_of(config)[-1] == "ended"
    assert not (config.directory / "never_voted").exists()


@pytest.mark.slow
async def test_four_validators_agree_and_a_late_one_catches_up(tmp_path: Path) -> None:
    genesis = genesis_of(4)
    configs = [make_directory(tmp_path, genesis, index) for index in range(4)]
    async with running(*configs[:3]) as servers:
        for server in servers:
            assert await server.wait_ready() == 0
        await _issue(servers[0], genesis)
    # All four, and the first three from their disks.
    async with running(*configs) as servers:
        heights = [await server.wait_ready() for server in servers]
        assert min(heights) >= 1
        statuses = []
        for server in servers:
            async with connect(server, genesis) as client:
                statuses.append(await client.status())
        newest = max(status.final_height for status in statuses)
        async with connect(servers[3], genesis) as client:
            while (await client.status()).final_height < newest:
                await trio.lowlevel.checkpoint()
            [line] = (await client.holdings(BANK)).lines
            assert line.free == 1_000_000
        roots = {status.state_root for status in statuses if status.final_height == newest}
        assert len(roots) == 1


@pytest.mark.slow
async def test_snapshots_are_written_and_read_and_a_damaged_one_is_passed_over(tmp_path: Path) -> None:
    genesis = genesis_of(1)
    config = make_directory(tmp_path, genesis, 0, snapshot_every=1)
    async with running(config) as [server]:
        await _issue(server, genesis)
        await await_until(lambda: events_of(config), lambda found: "snapshot" in found, interval_s=0)
    states = []

    def spy(genesis: Genesis, keypair: Keypair, name: str, archive: Archive, recovery: Recovery) -> PeerInterface:
        states.append(recovery.state_height)
        return Peer(genesis, keypair, name=name, archive=archive, recovery=recovery)

    async def start_again() -> None:
        (config.directory / "state" / "checkpoint").unlink(missing_ok=True)
        async with trio.open_nursery() as nursery:

            async def run(*, task_status: trio.TaskStatus[RunningServer]) -> None:
                await serve(config, make_peer=spy, task_status=task_status)

            server = await nursery.start(run)
            async with connect(server, genesis) as client:
                assert (await client.holdings(BANK)).lines[0].free == 1_000_000
            server.stop()

    await start_again()
    assert states.pop() >= 1
    for path in (config.directory / "snapshots").iterdir():
        data = bytearray(path.read_bytes())
        data[-40] ^= 1
        path.write_bytes(data)
    await start_again()
    assert states.pop() == 0
    assert "snapshot_damaged" in events_of(config)


async def test_a_directory_in_use_is_refused_with_a_reason(tmp_path: Path) -> None:
    config = make_directory(tmp_path, genesis_of(1), 0)
    async with running(config):
        with pytest.raises(InvalidInput, match=f"node-0 \\(process {os.getpid()}\\)") as caught:
            await serve(config)
        assert caught.value.code == "directory_in_use"


@pytest.mark.slow
async def test_a_node_that_lost_its_vote_log_reports_it(tmp_path: Path) -> None:
    genesis = genesis_of(1)
    config = make_directory(tmp_path, genesis, 0)
    async with running(config) as [server]:
        await _issue(server, genesis)
    for path in config.directory.glob("votes.db*"):
        path.unlink()
    async with running(config) as [server]:
        assert server.port
    notes = [line["sentence"] for line in log_of(config) if line["event"] == "store_note"]
    assert any("observes" in note for note in notes)


@pytest.mark.slow
async def test_an_idle_node_transfers_its_log_and_removes_it_when_it_stops(tmp_path: Path) -> None:
    genesis = genesis_of(1)
    config = make_directory(tmp_path, genesis, 0)
    async with running(config) as [server], connect(server, genesis) as client:
        await open_books(client, genesis)
        height = (await client.status()).final_height
        assert (config.directory / LOG_FILE).exists()
        with closing(
            FinalBlockReader(config.directory, genesis.network_id, load_keypair(config.directory).public_key)
        ) as finals:
            await await_until(finals.newest_height, lambda stored: stored >= height, interval_s=0.01)
    assert not (config.directory / LOG_FILE).exists()


@pytest.mark.slow
async def test_a_failed_transfer_stops_the_node_and_loses_no_vote(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def full(file: Connection) -> None:
        raise StorageFailed(f"{file.kind.name} cannot be read or written", why="database or disk is full")

    genesis = genesis_of(1)
    config = make_directory(tmp_path, genesis, 0)

    async def fail(*, task_status: trio.TaskStatus[RunningServer]) -> None:
        with pytest.raises(StorageFailed, match="disk is full"):
            await serve(config, task_status=task_status)
        nursery.cancel_scope.cancel()

    with trio.fail_after(TIMEOUT_S), monkeypatch.context() as patch:
        async with trio.open_nursery() as nursery:
            server = await nursery.start(fail)
            patch.setattr(Connection, "commit", full)
            with suppress(P2PLedgerError):
                await _issue(server, genesis)
    assert (config.directory / LOG_FILE).exists()
    async with running(config) as [server]:
        assert server.votes


async def test_a_halt_ends_the_node_with_its_code_and_the_log_says_why(tmp_path: Path) -> None:
    class Halting(Peer):
        def step(self, event: Event, now_ms: int, *, more: bool = False) -> list[Effect]:
            if isinstance(event, Started):
                return [Halt("foreign_state_root", "another root was certified")]
            return super().step(event, now_ms, more=more)

    def make(genesis: Genesis, keypair: Keypair, name: str, archive: Archive, recovery: Recovery) -> PeerInterface:
        return Halting(genesis, keypair, name=name, archive=archive, recovery=recovery)

    config = make_directory(tmp_path, genesis_of(1), 0)
    with pytest.raises(NodeStopped, match="another root was certified") as caught:
        await serve(config, make_peer=make)
    assert caught.value.code == "foreign_state_root"
    stopped = [line for line in log_of(config) if line["event"] == "stopped"]
    assert [line["code"] for line in stopped] == ["foreign_state_root"]


@pytest.mark.quick_cases("foreign_state_root-delete the blocks")
@pytest.mark.parametrize(
    ("code", "remedy"),
    [("finality_violated", "clear"), ("foreign_state_root", "delete the blocks"), ("unknown_rules", "none")],
)
async def test_a_safety_stop_lasts_until_the_operator_acts(tmp_path: Path, code: str, remedy: str) -> None:
    class Halting(Peer):
        def step(self, event: Event, now_ms: int, *, more: bool = False) -> list[Effect]:
            return [Halt(code, "two blocks are final")]

    def make(genesis: Genesis, keypair: Keypair, name: str, archive: Archive, recovery: Recovery) -> PeerInterface:
        return Halting(genesis, keypair, name=name, archive=archive, recovery=recovery)

    config = make_directory(tmp_path, genesis_of(1), 0)
    with pytest.raises(NodeStopped) as stopped:
        await serve(config, make_peer=make)
    assert ("p2pledger docs forks" in stopped.value.hint) == (remedy != "none")
    for _ in range(2 * (remedy != "none")):
        with pytest.raises(InvalidInput, match=f"{code}: two blocks are final.*clear-stop") as caught:
            await serve(config)
        assert (caught.value.code, caught.value.exit_code) == ("safety_stop", 3)
    if remedy == "clear":
        clear_stop(config.directory)
    elif remedy == "delete the blocks":
        for path in config.directory.glob("chain.db*"):
            path.unlink()
    for _ in range(2):
        async with running(config) as [server]:
            assert server.votes


async def test_a_bug_is_not_hidden(tmp_path: Path) -> None:
    class Broken(Peer):
        def admit(self, identity: Identity) -> tuple[str, str] | None:
            return None

        def step(self, event: Event, now_ms: int, *, more: bool = False) -> list[Effect]:
            raise ZeroDivisionError("a bug")

    def make(genesis: Genesis, keypair: Keypair, name: str, archive: Archive, recovery: Recovery) -> PeerInterface:
        return Broken(genesis, keypair, name=name, archive=archive, recovery=recovery)

    config = make_directory(tmp_path, genesis_of(1), 0)
    with pytest.raises(BaseExceptionGroup) as caught:
        await serve(config, make_peer=make)
    assert caught.group_contains(ZeroDivisionError)
    [crash] = [line for line in log_of(config) if line["event"] == "crashed"]
    assert "a bug" in crash["traceback"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "message"),
    [(ZeroDivisionError, "an internal error: ZeroDivisionError"), (core.StateUnreadable, "cannot read its state")],
)
async def test_a_bug_in_a_query_fails_only_that_query(tmp_path, monkeypatch, fault, message):
    def broken(*_: object, **__: object) -> None:
        raise fault

    monkeypatch.setattr(views, "VIEWS", {"settled": (2, broken)})
    monkeypatch.setattr(queries, "simulate", broken)
    genesis = genesis_of(1)
    config = make_directory(tmp_path, genesis, 0)
    async with running(config) as [server], connect(server, genesis) as client:
        for ask in (partial(client.settled, 1), partial(client.simulate, signed(genesis, 1, Issue(CASH, BANK, 1))[1])):
            with pytest.raises(RequestFailed, match=message) as caught:
                await ask()
            assert caught.value.code == "failed"
        assert (await client.status()).final_height == 0
    assert events_of(config).count("question_failed") == 2


@pytest.mark.slow
async def test_without_its_block_log_a_node_syncs_again(tmp_path: Path) -> None:
    genesis = genesis_of(4)
    configs = [make_directory(tmp_path, genesis, index) for index in range(4)]
    async with running(*configs) as servers:
        for server in servers:
            await server.wait_ready()
        await _issue(servers[1], genesis)
    for path in configs[0].directory.glob("chain.db*"):
        path.unlink()
    shutil.rmtree(configs[0].directory / "snapshots", ignore_errors=True)
    async with running(*configs) as servers:
        assert await servers[0].wait_ready() >= 1


@pytest.mark.slow
async def test_a_ledger_from_a_clock_that_was_ahead_continues_when_the_clock_is_right(tmp_path: Path) -> None:
    """Otherwise the validators take each other's blocks for ones of the future for an hour."""
    genesis = genesis_of(1)
    config = make_directory(tmp_path, genesis, 0)
    async with trio.open_nursery() as nursery:
        server = await nursery.start(partial(serve, config, unix_time=lambda: time.time() + 3_600))
        await _issue(server, genesis)
        server.stop()
    before_ms = time.time() * 1_000 + 3_500_000
    async with running(config) as [server], connect(server, genesis) as client:
        identifier, data = signed(genesis, 7, Issue(CASH, BANK, 5))
        assert (await client.submit([data])).codes == (0,)
        assert (await client.wait_settled([identifier], TIMEOUT_S))[identifier].code == 0
        height = (await client.status()).final_height
        assert Block.decode((await client.block(height)).block).header.time_ms > before_ms
    [told] = [line for line in log_of(config) if line["event"] == "clock_behind_ledger"]
    assert 3_500_000 < told["behind_ms"] <= 3_600_000


@pytest.mark.slow
async def test_a_rolled_back_validator_stops_voting_even_without_a_log(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(Journal, "write", lambda *line: None)
    genesis = genesis_of(2)
    first, second = configs = [make_directory(tmp_path, genesis, index) for index in range(2)]
    older = shutil.copytree(second.directory, tmp_path / "older")
    async with running(*configs) as servers:
        await _issue(servers[0], genesis)
    shutil.rmtree(second.directory)
    older.rename(second.directory)
    async with running(first, second) as [intact, rolled_back]:
        await await_until(lambda: rolled_back.health().state, lambda state: state == "observing", interval_s=0)
        assert (intact.votes, rolled_back.votes, rolled_back.may_vote) == (True, False, False)
    assert has_later_vote(second.directory, load_keypair(second.directory).public_key)
    async with running(second) as [alone]:
        assert not alone.may_vote


async def test_a_refused_node_reports_waiting_even_without_a_log(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(Journal, "write", lambda *line: None)
    genesis = genesis_of(1)
    async with running(*(make_directory(tmp_path, genesis, index) for index in (0, 7))) as [_, stranger]:
        await await_until(lambda: stranger.health().state, lambda state: state == "waiting", interval_s=0)
        assert "do not admit" in stranger.health().sentence
