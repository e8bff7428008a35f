"""Runs all nodes of a consortium on this machine.

To start, it locks the directory, creates or loads the genesis and keys, and starts the nodes together (``nodes.py``).
To stop, it closes all their control pipes at once.
"""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import replace
from datetime import date, timedelta
from pathlib import Path
from types import TracebackType
from typing import Self

import trio

from p2pledger.client.access.added_nodes import added_nodes
from p2pledger.client.access.consortium import (
    BANK,
    BROKER_COUNT,
    DEPOSITORIES,
    NETWORK_NAME,
    Consortium,
    MemberPlan,
    node_directory,
)
from p2pledger.client.access.development import finality_s
from p2pledger.client.access.directory import (
    ClusterState,
    NodeState,
    describe_node_faults,
    is_cluster,
    require_no_foreign_files,
)
from p2pledger.client.access.institution import stored_nodes
from p2pledger.client.access.key_folders import load_keys
from p2pledger.client.access.remote import open_wallet, refuse_submissions_to_observer
from p2pledger.client.access.rotated_keys import follow_rotations, spare_keys
from p2pledger.client.api.client import Client
from p2pledger.client.api.ledger import Ledger
from p2pledger.client.api.preparing.party_cache import fetch_names
from p2pledger.client.api.sending.signing import policy_keys
from p2pledger.cluster.adding import Addition
from p2pledger.cluster.applications import (
    install_on_nodes,
    refuse_other_code,
    refuse_plain_cluster,
    try_setup,
    upgrade_by_vote,
)
from p2pledger.cluster.checkpoints import Worlds
from p2pledger.cluster.clocks import wait_for_ledger
from p2pledger.cluster.faults import Faults
from p2pledger.cluster.logs import POLL_S, LogEntry, LogFilter, MergedLog
from p2pledger.cluster.node import Node
from p2pledger.cluster.nodes import HOST, Nodes
from p2pledger.cluster.opening import (
    AssetPlan,
    Holding,
    admit_transactions,
    carry_out,
    define_transactions,
    issue_transactions,
    keepers_of_holdings,
    plan_holding,
    plan_members,
    sample_assets,
    sample_holdings,
)
from p2pledger.cluster.resume import ledger_ahead_ms, refuse_conflict
from p2pledger.cluster.snapshots import (
    Snapshot,
    finish,
    remove_unnamed,
)
from p2pledger.cluster.temporary import TemporaryFolder
from p2pledger.cluster.times import duration_ms, start_ms, target_ms
from p2pledger.engine.directory.applications import (
    ApplicationSource,
    genesis_entry,
    read_application,
    require_application,
)
from p2pledger.engine.directory.config import KEY_FILE, NETWORK_FILE, load_config, manifest_text, write_config
from p2pledger.engine.network.topology import Topology
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.rpc.background import require_trio
from p2pledger.engine.rpc.connection import ConnectionLost, Endpoint, TimedOut
from p2pledger.engine.rpc.staleness import allow_stale
from p2pledger.engine.storage.errors import DirectoryInUse
from p2pledger.engine.storage.files import write_durably
from p2pledger.engine.storage.lock import DirectoryLock
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.retired_rules import is_retired
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.conversions import convert_integer
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.text.dates import time_text


class _Default(int):
    """A default number that can be told from the same number as an argument."""


_DEFAULT_BROKERS = _Default(BROKER_COUNT)
NO_NETWORK = "none"
"""The value of ``network`` that removes the stored manifest."""
_DEFAULT_MEMBERS = MemberPlan("alice", ("broker",)), MemberPlan("bob", ("broker",))
_LAST_WORDS_S = 5.0
"""How long to wait for a disconnected node to exit and report its error."""


class Cluster:
    """A local network of validators that runs for the duration of an ``async with`` block.

        async with Cluster(validators=4, seed=7) as cluster:
            client = await cluster.client("broker-1")

    ``validators``: their number (CCDC, CSDC, VENUE-A, VENUE-B, ...) or their names.
    ``profile``: public, private or consortium (the default).
    ``engine``: simplex, pow, pos, dpos or poa; by default the profile's.
    ``seed``: derives development keys, which anybody can compute. Without it the keys are random.
    ``directory``: holds all files, and an existing cluster there is resumed. The default is a temporary directory.
    ``network``: a manifest of latencies and bandwidths, which the directory keeps for later runs; "none" removes it.
    ``trace``: whether the nodes record the timings of each batch and block.
    ``degree``: the number of peers of each node, which relay for the others; 0 connects all nodes.
    ``opening``: whether the brokers of a new ledger get sample assets: money, a bond and a share.
    ``rules``: the first rules version of a new network, 9 or later; by default the newest. A stored cluster under older
    rules votes itself up to the newest when it starts.
    ``processes``: False runs all nodes in one thread of this process, with real files, sockets and TLS. They start in a
    fraction of a second, but share one core, and cannot be paused or killed as abruptly.
    ``index``: the node that keeps the history index. True means the first, False none, and None the stored setting.
    A new cluster with an application keeps one by default.
    ``overrides``: genesis parameters by name, such as ``{"block_interval_ms": 40}``.
    ``name``: the name of a new network in its genesis.
    ``start``: the date (00:00 UTC) or time at which a new ledger's clocks start, in the past or the future.
    ``members``: further members, as ``MemberPlan``, by name alone, or with their roles as ``{"Farm": ["issuer"]}``.
    ``holdings``: the units that each of the ``members`` of a new ledger gets, such as ``{"EUR@BANK": 100}``. An
    asset has no decimals, unless its amount is a text such as ``"100.00"``. A member named like the register issues it.
    ``application``: a Python class that the validators run, as "FILE:CLASS" or the class. The validators are then
    node-1 and so on, and the default members alice and bob. There is no sample market unless ``brokers`` is given.
    ``callers``: who may call the application: members (the default) or anyone.
    ``snapshot_every``: the blocks between the snapshots that the validators offer to new nodes; by default 2,000.

    Raises InvalidInput ``directory_in_use``, or NodeFailed if fewer nodes than a quorum start.
    """

    def __init__(
        self,
        validators: int | Sequence[str] | None = None,
        *,
        seed: int | None = None,
        directory: str | Path | None = None,
        brokers: int = _DEFAULT_BROKERS,
        members: Sequence[MemberPlan | str] | Mapping[str, Sequence[str]] = (),
        parameters: Parameters | None = None,
        profile: str = "",
        engine: str = "",
        network: str | Path | None = None,
        trace: bool = False,
        degree: int = 0,
        opening: bool = True,
        ready_within_s: float = 60.0,
        rules: int | None = None,
        processes: bool = True,
        index: bool | str | None = None,
        overrides: Mapping[str, int] | None = None,
        name: str = NETWORK_NAME,
        start: str | date | None = None,
        application: ApplicationSource | None = None,
        callers: str = "",
        holdings: Mapping[str, Holding] | None = None,
        snapshot_every: int | None = None,
    ) -> None:
        self._snapshot_every = None if snapshot_every is None else convert_integer(snapshot_every)
        if snapshot_every is not None and (type(self._snapshot_every) is not int or self._snapshot_every < 1):
            raise InvalidInput(f"snapshot_every must be a positive integer, not {snapshot_every!r}", code="usage")
        if application is not None and directory is not None:
            refuse_plain_cluster(Path(directory))
        self._code = None if application is None else read_application(application)
        self._callers = callers
        if callers and self._code is None:
            raise InvalidInput("callers needs an application", code="usage")
        if isinstance(members, str):
            raise InvalidInput("members must be a list", code="usage")
        self._has_market = self._code is None or (brokers is not _DEFAULT_BROKERS and brokers > 0)
        self._holdings = dict(holdings or {})
        if self._holdings and self._has_market and not members:
            raise InvalidInput("holdings are for the given members, and there are none", code="usage")
        self._start_ms = None if start is None else start_ms(start)
        self._name = name
        self._validators: int | Sequence[str] | None = convert_integer(validators)
        self._seed: int | None = convert_integer(seed)
        self._given_directory = None if directory is None else Path(directory)
        self._brokers: int = convert_integer(brokers)
        self._members = plan_members(members)
        self._parameters = parameters
        self._overrides = {name: convert_integer(value) for name, value in dict(overrides or {}).items()}
        self._profile = profile
        self._engine = engine
        self._network = network
        self._rules: int | None = convert_integer(rules)
        self._opening = opening
        self._clients: set[Client] = set()
        self._lock: DirectoryLock | None = None
        degree = convert_integer(degree)
        if (
            index is None
            and self._code is not None
            and not (self._given_directory and is_cluster(self._given_directory))
        ):
            index = True
        self._nodes = Nodes(trace=trace, degree=degree, ready_within_s=ready_within_s, processes=processes, index=index)

    # --- start and end ----------------------------------------------------------------------------------------------

    async def __aenter__(self) -> Self:
        require_trio()
        if self._given_directory is None:
            self._temporary = TemporaryFolder()
        self.directory = (self._given_directory or self._temporary.path).absolute()
        self._nursery_manager = trio.open_nursery()
        self._nursery = await self._nursery_manager.__aenter__()
        try:
            await self._start()
        except BaseException as error:
            # The logs of a node that did not come up are worth keeping.
            await self._end(keep=isinstance(error, P2PLedgerError))
            raise
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._end(keep=False)

    async def _start(self) -> None:
        require_no_foreign_files(self.directory)
        self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        try:
            self._lock = DirectoryLock(self.directory, "a running cluster")
        except DirectoryInUse as error:
            if "a running cluster" in error.what:
                error.hint = "Stop it with 'p2pledger cluster down', or choose another directory"
            raise
        before = ClusterState.load(self.directory)
        if before is not None and (leftovers := before.orphaned_nodes):
            named = ", ".join(f"{node.name} (process {node.process.pid})" for node in leftovers if node.process)
            raise InvalidInput(
                "node processes of an earlier run are still there",
                where=str(self.directory),
                why=named,
                hint=f"End them with: p2pledger cluster down --directory {self.directory}",
                code="leftovers",
            )
        fresh = not is_cluster(self.directory)
        network = self._requested_network()
        if fresh:
            self._members = self._members or (() if self._has_market else _DEFAULT_MEMBERS)
            kept = [plan.register for plan in self._members] + [*DEPOSITORIES, BANK] * self._has_market
            rules = NEWEST_RULES if self._rules is None else self._rules
            consortium = Consortium.make(
                self._validators or 4,
                seed=self._seed,
                brokers=self._brokers,
                members=(*self._members, *keepers_of_holdings(self._holdings, kept)),
                parameters=self._parameters,
                profile=self._profile,
                engine=self._engine,
                name=self._code.name if self._code and self._name == NETWORK_NAME else self._name,
                rules=rules,
                overrides=self._overrides,
                time_ms=self._start_ms,
                application=genesis_entry(self._code, self._callers, rules) if self._code else None,
                has_market=self._has_market,
            )
            self._check_network(network, consortium)
            if self._code is not None:
                await trio.to_thread.run_sync(try_setup, consortium.genesis, self._code)
            consortium.save(self.directory)
        else:
            await trio.to_thread.run_sync(finish, self.directory, list(stored_nodes(self.directory)))
            consortium = Consortium.load(self.directory, seed=None if before is None else before.seed)
            refuse_conflict(
                self.directory,
                consortium,
                validators=self._validators,
                members=self._members,
                profile=self._profile,
                engine=self._engine,
                rules=self._rules,
                seed=self._seed,
                overrides=self._overrides,
                start_ms=self._start_ms,
            )
            self._check_network(network, consortium)
            if self._code is not None:
                refuse_other_code(self.directory, consortium.genesis, self._code, self._callers)
        if self._code is not None:
            install_on_nodes(self.directory, self._code)
        if self._snapshot_every is not None:
            for name in consortium.validators:
                config = load_config(node_directory(self.directory, name))
                write_config(replace(config, snapshot_every=self._snapshot_every))
        self._nodes.ahead_ms = 0 if before is None or fresh else before.ahead_ms
        # No clock may be behind the genesis, even if the state of the last run was lost.
        genesis_ahead_ms = consortium.genesis.time_ms - time.time_ns() // 1_000_000
        if (fresh and self._start_ms is not None) or genesis_ahead_ms > self._nodes.ahead_ms:
            self._nodes.ahead_ms = genesis_ahead_ms
        self._nodes.gather(self.directory, consortium)
        for state in before.nodes if before is not None else ():
            if state.name in self.nodes:
                self.node(state.name).port = state.port
        self._worlds = Worlds(self._nodes, self._clients, self._follow)
        remove_unnamed(self.directory)
        self._lay_network(network)
        stores = [node.directory for node in self._nodes]
        self._nodes.ahead_ms = await trio.to_thread.run_sync(ledger_ahead_ms, stores, self._nodes.ahead_ms)
        await self._nodes.start(self.nodes)
        if fresh and (self._holdings or (self._opening and self._has_market)):
            await self._open_new()
        self._nodes.is_up = True
        for node in self._nodes:
            self._follow(node)
        if is_retired(consortium.genesis.rules):
            from p2pledger.cluster.upgrading import leave_retired_rules

            await leave_retired_rules(self.directory)

    def _follow(self, node: Node) -> None:
        self._nursery.start_soon(self._nodes.follow, node)

    def _requested_network(self) -> str | None:
        """Return the requested manifest's text: "" to remove it, None if unspecified. Raises BadConfiguration."""
        if self._network is None or str(self._network) == NO_NETWORK:
            return None if self._network is None else ""
        text = manifest_text(Path(self._network))
        Topology.parse(text, where=str(self._network))
        return text

    def _check_network(self, text: str | None, consortium: Consortium) -> None:
        if text:
            names = [*consortium.validators, *added_nodes(self.directory)]
            Topology.parse(text, where=str(self._network)).check_names(names)

    def _lay_network(self, requested: str | None) -> None:
        """Store or remove the requested network manifest. Each node gets a copy when it starts."""
        kept = self.directory / NETWORK_FILE
        if requested:
            write_durably(kept, requested.encode())
        elif requested is not None:
            kept.unlink(missing_ok=True)
        self._nodes.is_shaped = kept.exists()

    async def _open_new(self) -> None:
        """Give a new ledger its sample assets. If nodes exit meanwhile, raise the last error of one of them.

        The nodes are watched because their error says more than a lost connection, and because the set-up would wait
        for ever without a quorum.
        """
        failure: P2PLedgerError | None = None
        async with trio.open_nursery() as nursery:

            async def watch(node: Node) -> None:
                await node.wait_ended()
                if failure is not None or not self._nodes.can_be_a_quorum():
                    nursery.cancel_scope.cancel()

            for node in self._nodes:
                if node.is_running:
                    nursery.start_soon(watch, node)
            try:
                timeout_s = 60.0 + 3 * finality_s(self.genesis.engine, self.genesis.parameters)
                has_samples = self._opening and self._has_market
                plans = [*sample_assets()] if has_samples else []
                holdings = sample_holdings(self.consortium) if has_samples else {}
                for asset, holding in sorted(self._holdings.items()):
                    plan, units = plan_holding(asset, holding, plans)
                    plans += [plan] * (plan not in plans)
                    holdings |= {(asset, member.name): units for member in self._members}
                await self.open_ledger(plans, holdings, timeout_s=timeout_s)
            except P2PLedgerError as error:
                failure = error
                if isinstance(error, ConnectionLost):
                    await trio.sleep(_LAST_WORDS_S)  # cut short by the node that hung up, when it has ended
            else:
                nursery.cancel_scope.cancel()
                return
            nursery.cancel_scope.cancel()
        for node in self._nodes:
            if node.state == "running" and not node.is_running:
                failure = await node.last_words()
                break
        assert failure is not None, "only a node that has ended cuts the opening short"
        if self._given_directory is not None:
            begin = f"p2pledger cluster down --purge --directory {self.directory}"
            failure.hint = f"The cluster's initial set-up failed. Fix the cause, and start again after running: {begin}"
        raise failure

    @trio.lowlevel.enable_ki_protection
    async def _end(self, *, keep: bool) -> None:
        """Stop all nodes, even after an error.

        Cancellation does not interrupt this, but Ctrl-C does, and the nodes are then killed at once.
        """
        try:
            with trio.CancelScope(shield=True):
                self._nodes.is_up = False
                self._nursery.cancel_scope.cancel()
                try:
                    await self._nodes.stop()
                except BaseException:
                    await self._nodes.kill()
                    raise
        finally:
            # The last of this can fail: the disk may be what has ended the run. The nursery has to be closed all the
            # same, or the task would take its error for a breach of Trio's rules.
            try:
                if self._lock is not None:
                    try:
                        remove_unnamed(self.directory)
                        if self._nodes.names:
                            self._nodes.save_state()
                    finally:
                        self._lock.release()
                if self._given_directory is None and keep:
                    keys = [node.directory / KEY_FILE for node in self._nodes]
                    self._temporary.leave(self.directory / "keys", *keys)
                elif self._given_directory is None:
                    self._temporary.remove()
            finally:
                # The body's own error goes on by itself: given to this nursery it would come back in a group.
                await self._nursery_manager.__aexit__(None, None, None)

    # --- nodes ------------------------------------------------------------------------------------------------------

    @property
    def consortium(self) -> Consortium:
        """The genesis, and the keys of the members and nodes."""
        return self._nodes.consortium

    @property
    def genesis(self) -> Genesis:
        return self.consortium.genesis

    @property
    def nodes(self) -> tuple[str, ...]:
        """The names of the nodes: the founders, then the added ones."""
        return self._nodes.names

    def ps(self) -> tuple[NodeState, ...]:
        """Return the current state of every node."""
        return self._nodes.states()

    def node(self, name: str) -> Node:
        """Return a node's process. Raises InvalidInput, with a suggestion, for an unknown name."""
        return self._nodes.named(name)

    def log_path(self, name: str) -> Path:
        return self.node(name).log

    async def add(
        self,
        name: str,
        *,
        observer: bool = False,
        roles: Sequence[str] = (),
        timeout_s: float = 300.0,
        on_progress: Callable[[str], object] | None = None,
        from_snapshot: bool = False,
    ) -> NodeState:
        """Add a validator or a read-only observer by vote. Wait until it has caught up and, if a validator, votes.

        The vote also admits a member of this name, unless there is one. It has the ``roles`` (by default venue), and
        its key is in ``keys/``. A seat begins two epochs after its vote, so ``overrides={"epoch_blocks": 20}`` shortens
        the wait. ``on_progress`` gets a sentence for each step. With ``from_snapshot``, the node starts from a
        validator's snapshot, if there is one (state sync).

        After an error or a cancellation the network goes on, and the same call continues the addition. Without
        ``observer``, it also makes a validator of an added observer. Raises InvalidInput (``name_taken``,
        ``wrong_engine``, ``no_quorum`` and others), P2PLedgerError ``proposal_pending``, or TimedOut.
        """

        def connect(node: str) -> AbstractAsyncContextManager[Client]:
            return self.connect(node=node, oversees=True)

        addition = Addition(self._nodes, connect, self._follow, name, observer, roles, on_progress, from_snapshot)
        await addition.run(timeout_s)
        return next(node for node in self.ps() if node.name == name)

    async def upgrade_application(self, application: ApplicationSource, *, timeout_s: float = 60.0) -> int:
        """Install a new version of the application on all nodes, and vote for it. Return its first height.

        Raises InvalidInput ``bad_application`` or ``no_quorum``, P2PLedgerError ``upgrade_failed`` if its ``migrate``
        fails, or TimedOut.
        """
        require_application(self.genesis)  # Before the file is executed.
        code = read_application(application)
        with trio.move_on_after(timeout_s):
            return await upgrade_by_vote(self._nodes, lambda node: self.connect(node=node, oversees=True), code)
        raise TimedOut(f"the upgrade has not taken effect within {timeout_s:g} s", hint="Repeat the call to continue")

    async def kill(self, name: str) -> None:
        """Kill a node with SIGKILL, so that it writes nothing more. A pending ``restart`` fails at once."""
        node = self.node(name)
        node.strike()
        async with self._nodes.changing:
            await node.kill()
            self._nodes.save_state()

    async def stop(self, name: str) -> None:
        """Stop a node gracefully."""
        async with self._nodes.changing:
            await self.node(name).stop()
            self._nodes.save_state()

    async def restart(self, name: str) -> str:
        """Restart a node, and wait until it has caught up.

        Returns an empty string normally. If the node cannot catch up, because there is no quorum or it was voted out,
        this returns as soon as the node runs, with a sentence that says why.
        """
        async with self._nodes.changing:
            node = self.node(name)
            await node.stop()
            await self._nodes.start([name])
            self._follow(node)
            return self._nodes.waits_for(node) if node.state == "starting" else ""

    # --- logs -------------------------------------------------------------------------------------------------------

    async def logs(
        self,
        *nodes: str,
        lines: int | None = 1_000,
        level: str = "debug",
        events: Collection[str] = (),
        text: str = "",
        since: str | timedelta | date = "",
    ) -> list[LogEntry]:
        """Return the last ``lines`` log entries of these nodes, or of all nodes, in time order. None returns all.

        An entry must have at least the ``level``, be one of the ``events``, and contain the ``text`` in any case.
        ``since`` is an age such as ``5m``, or a date or time on the machine's clock.
        """
        with MergedLog(self.directory, nodes, LogFilter.of(level, events, text, since)) as log:
            return await trio.to_thread.run_sync(lambda: list(log.read(lines)))

    async def follow_logs(
        self,
        on_entry: Callable[[LogEntry], object],
        *nodes: str,
        lines: int | None = 0,
        level: str = "debug",
        events: Collection[str] = (),
        text: str = "",
        since: str | timedelta | date = "",
    ) -> LogEntry:
        """Call ``on_entry`` with the last ``lines`` log entries and then with each new one, until it returns True.

        Return the entry for which it returned True. The filters are those of ``logs``.
        """
        with MergedLog(self.directory, nodes, LogFilter.of(level, events, text, since)) as log:
            entries = await trio.to_thread.run_sync(log.read, lines)
            while True:
                for entry in entries:
                    if on_entry(entry) is True:
                        return entry
                    await trio.lowlevel.checkpoint()
                await trio.sleep(POLL_S)
                entries = log.read_new()

    # --- time -------------------------------------------------------------------------------------------------------

    def advance(self, by: str | timedelta) -> None:
        """Move the clocks of all nodes forward by a timedelta, or by a text such as ``60h``. ``restore`` undoes this.

        It returns at once. To wait for the tasks and wake-ups that fall due, use ``fast_forward``.

        The scheduled tasks of the skipped period run at their due times, before any new transaction. The ledger treats
        the period as an outage instead if there is no quorum, if the engine is not simplex, or once its tasks have
        taken 750 blocks. Raises InvalidInput ``bad_time`` for a step back or no duration, or ``external_validator`` if
        a validator runs elsewhere.
        """
        if (by_ms := duration_ms(by)) is None:
            raise InvalidInput(f"{by!r:.80} is not a duration", hint="Give a timedelta, or '1d12h'", code="bad_time")
        if by_ms < 0:
            raise InvalidInput(
                "the cluster's time cannot be moved back", hint="Restore a snapshot instead", code="bad_time"
            )
        self._nodes.advance(by_ms)

    async def fast_forward(self, when: str | timedelta | date, *, timeout_s: float = 60.0) -> int:
        """Advance all clocks by a duration or to a time, and wait until the tasks that fell due have run.

        ``when`` is a timedelta, a datetime with a time zone, a date (00:00 UTC), or a text: ``1d12h``, ``2027-03-02``,
        ``2027-03-02T17:00+08:00``. Returns the new time in Unix milliseconds. Raises InvalidInput ``bad_time``,
        ``no_quorum`` or ``external_validator`` before the clocks move, and TimedOut after.
        """
        now_ms, nodes = self._nodes.now_ms(), self._nodes.in_quorum()
        time_ms = target_ms(when, now_ms)
        if not nodes:
            hint = "Restart nodes or heal the network first"
            what = "scheduled tasks cannot run without a quorum"
            raise InvalidInput(what, why=describe_node_faults(self.ps()), hint=hint, code="no_quorum")
        self._nodes.advance(time_ms - now_ms)
        with trio.move_on_after(timeout_s), allow_stale():  # An old answer only prolongs the wait.
            for node in nodes:
                async with self.connect(node=node.name, oversees=True) as client:
                    await wait_for_ledger(client, time_ms, has_application=self.genesis.application is not None)
            return time_ms
        what = f"the clocks are at {time_text(time_ms)}, but the ledger did not catch up within {timeout_s:g} s"
        raise TimedOut(what, hint="The ledger is still catching up. To wait again, advance by 0s")

    async def snapshot(self, name: str = "") -> Snapshot:
        """Save all stores, clocks and active faults for ``restore``.

            opened = await cluster.snapshot()  # once, after the opening
            ...
            await cluster.restore(opened)  # between two tests

        The nodes pause briefly at one final height. A snapshot with a ``name`` stays in the directory; others are
        deleted with the cluster. Raises InvalidInput if a validator is down or not run by the cluster, or the name is
        taken; and P2PLedgerError ``disk``, or ``timeout`` if transactions keep arriving.
        """
        return await self._worlds.keep(name)

    async def restore(self, snapshot: Snapshot | str) -> Snapshot:
        """Reset blocks, votes, clocks and faults to a snapshot, given as an object or by name.

        Running nodes keep their processes, and pending transactions are lost. This cluster's clients continue; those of
        other processes should reconnect. Nodes that were added after the snapshot leave the cluster.

        Changes nothing if it raises InvalidInput for an unknown snapshot or a node that the cluster does not run
        (``external_validator``, ``external_node``), or P2PLedgerError ``disk``.
        """
        return await self._worlds.go_back(snapshot if isinstance(snapshot, str) else snapshot.name)

    # --- faults -----------------------------------------------------------------------------------------------------

    @property
    def faults(self) -> tuple[str, ...]:
        """The active faults, one sentence each."""
        return self._nodes.faults_in_force()

    @property
    def ahead_ms(self) -> int:
        """How far the nodes' clocks are ahead of the machine's; negative after a ``start`` in the past."""
        return self._nodes.ahead_ms

    def cut(self, *groups: Sequence[str]) -> None:
        """Partition the nodes into groups until ``heal``. A single group is cut off from all others.

        Clients are not affected.
        """
        self._nodes.faults.cut([[self.node(name).name for name in group] for group in groups], list(self._nodes.keys()))
        self._nodes.send_faults()

    def delay(self, one: str, other: str, delay_ms: float) -> None:
        """Add latency in both directions between two nodes, on top of the manifest's."""
        self._nodes.faults.delay(self.node(one).name, self.node(other).name, delay_ms)
        self._nodes.send_faults()

    def loss(self, name: str, loss_percent: float, *, to: str = "") -> None:
        """Simulate packet loss on all links of a node, or on its link ``to`` another node; 0 ends the loss.

        The loss applies in both directions. Sessions use TCP, so a lost packet delays the stream until it is sent
        again, and no message is dropped.
        """
        self._nodes.faults.loss(self.node(name).name, loss_percent, to and self.node(to).name)
        self._nodes.send_faults()

    def bandwidth(self, name: str, bandwidth_mbit: float) -> None:
        """Set a node's uplink bandwidth; 0 means unlimited."""
        self._nodes.faults.bandwidth(self.node(name).name, bandwidth_mbit)
        self._nodes.send_faults()

    def skew(self, name: str, skew_ms: float) -> None:
        """Offset a node's clock. A negative value puts it behind."""
        self._nodes.faults.skew(self.node(name).name, skew_ms)
        self._nodes.send_faults()

    def pause(self, name: str) -> None:
        """Suspend a node's process, with its sessions open, until ``heal`` or ``restart``."""
        self.node(name).pause()
        self._nodes.save_state()

    def heal(self) -> None:
        """End all partitions, delays, losses, bandwidth limits, skews and pauses.

        It restarts no node, and advanced clocks stay ahead.
        """
        for node in self._nodes:
            node.resume()
        self._nodes.faults = Faults()
        self._nodes.send_faults()

    # --- clients ----------------------------------------------------------------------------------------------------

    def address(self, name: str) -> tuple[str, int]:
        """Return a node's host and port. Raises CannotConnect if it is not running."""
        node = self.node(name)
        if not node.is_running or not node.port:
            raise CannotConnect(f"node {name} is not running", hint=f"Start it again: restart {name}")
        return HOST, node.port

    def connect(
        self, member: str = "", node: str = "", *, oversees: bool = False
    ) -> AbstractAsyncContextManager[Client]:
        """Open a client as a party: ``async with cluster.connect("broker-1") as client``.

        The defaults are any member and the first running node. The client moves to another node unless one was named.
        With ``oversees`` it uses the node's own key, which reads everything even in a closed network.
        """
        founders = {each.name for each in self.genesis.members}
        owner = member or min(self.consortium.member_keys, key=lambda name: name not in founders)
        place = node or next((one.name for one in self._nodes if one.is_running), self.nodes[0])
        if oversees:
            return self._session(self.consortium.node_keys[place], owner, place, node, oversees=True)
        if not member or member in founders:
            return self._session(self.consortium.keypair(owner), owner, place, node, is_anybody=not member)
        return self._session_of_party(member, place, node)

    @asynccontextmanager
    async def _session_of_party(self, party: str, place: str, node: str) -> AsyncIterator[Client]:
        """Open a client as a party that was registered after the genesis, with its key from ``keys/``."""
        async with self.connect(node=place, oversees=True) as client:
            names = await fetch_names(client, [party])
            known = replace(self.consortium, member_keys=load_keys(self.directory), resolver=lambda text: names)
            keys = await policy_keys(client, known.account(party))
        keypair = replace(known, policy_keys=lambda account: keys).keypairs(party)[0]
        async with self._session(keypair, known.session_name(party), place, node) as client:
            yield client

    def _session(
        self, keypair: Keypair, owner: str, place: str, node: str, *, oversees: bool = False, is_anybody: bool = False
    ) -> AbstractAsyncContextManager[Client]:
        host, port = self.address(place)

        def places() -> list[Endpoint]:
            running = [one for one in self._nodes if one.is_running and one.port and node in ("", one.name)]
            keys = self.consortium.node_keys if oversees else {}
            return [Endpoint(HOST, one.port, one.key, keys.get(one.name)) for one in running]

        def other_keys() -> list[Keypair]:
            others = self.consortium.member_keys.values() if is_anybody else ()
            return [*spare_keys(self.directory, self.genesis), *others]

        key = self.node(place).key
        return self._known(
            Client.connect(
                host,
                port,
                self.genesis,
                keypair,
                name=owner,
                node_key=key,
                places=places,
                trouble=lambda: describe_node_faults(self.ps()),
                spare_keys=other_keys,
            ),
            node,
        )

    @asynccontextmanager
    async def _known(self, connection: AbstractAsyncContextManager[Client], node: str) -> AsyncIterator[Client]:
        """Register a client, so that ``restore`` notifies it."""
        async with connection as client:
            refuse_submissions_to_observer(client, self.directory, node)
            follow_rotations(client, self.directory / "keys")
            client.signing_clock.ahead_ms = lambda: self.ahead_ms
            self._clients.add(client)
            try:
                yield client
            finally:
                self._clients.discard(client)

    async def client(self, member: str = "", node: str = "", *, oversees: bool = False) -> Client:
        """Return a client connected as a party. It stays open until its ``aclose`` or the end of the cluster.

        The arguments are those of ``connect``.
        """
        client: Client = await self._nursery.start(self._hold, self.connect(member, node, oversees=oversees))
        return client

    async def ledger(self, member: str = "", node: str = "") -> Ledger:
        """Return a ``Ledger`` that is connected as a party and can sign with all of the cluster's keys."""
        client, keypairs = await self.client(member, node), self.consortium.member_keys.values()
        return Ledger(
            client,
            keypairs,
            lambda: self.ahead_ms,
            key_files=lambda: load_keys(self.directory),
            open_wallet=open_wallet,
        )

    @staticmethod
    async def _hold(
        connection: AbstractAsyncContextManager[Client],
        *,
        task_status: trio.TaskStatus[Client] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        async with connection as client:
            task_status.started(client)
            # If the session ends before, whoever uses the client is told by each of its calls.
            await client.wait_closed()

    async def open_ledger(
        self, plans: Sequence[AssetPlan], holdings: Mapping[tuple[str, str], int], *, timeout_s: float = 60.0
    ) -> None:
        """Define assets and issue ``holdings``, given as units by (asset, member). A refusal raises P2PLedgerError."""
        async with self.connect() as client:
            height = (await client.status()).final_height
            valid_until = height + self.genesis.parameters.replay_window // 2
            fee = await client.least_fee()
            for transactions in (
                define_transactions(self.consortium, plans, valid_until=valid_until, fee=fee),
                admit_transactions(self.consortium, plans, valid_until=valid_until, fee=fee),
                issue_transactions(self.consortium, holdings, valid_until=valid_until, fee=fee),
            ):
                if transactions:
                    await carry_out(client, transactions, "the ledger could not be opened", timeout_s=timeout_s)
