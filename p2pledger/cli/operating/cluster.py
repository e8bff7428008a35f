"""p2pledger cluster: run a consortium on this machine, and manage it from any terminal."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.options import (
    DEFAULT_DIRECTORY,
    ApplicationOption,
    CallersOption,
    DevSeedOption,
    DirectoryOption,
    JsonOption,
    NodeArgument,
    ProfileEngineOption,
    ProfileOption,
    ReadyFdOption,
    parse_holdings,
)
from p2pledger.cli.output import command, echo, emit, list_command, print_rows, wants_csv
from p2pledger.cli.shared.overrides import SetOption, read_overrides
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError

if TYPE_CHECKING:
    from p2pledger.client.access.directory import ClusterState, NodeState
    from p2pledger.primitives.chain.genesis import Genesis
    from p2pledger.primitives.chain.validators import Validators

app = typer.Typer(help="Run a development network on this machine.", no_args_is_help=True)


@app.command()
@command
def up(
    validators: Annotated[
        int | None,
        typer.Option("--validators", "-n", min=1, max=40, help="The number of validators; 4 for a new cluster."),
    ] = None,
    seed: DevSeedOption = None,
    engine: ProfileEngineOption = "",
    profile: ProfileOption = "",
    network: Annotated[
        str,
        typer.Option(
            "--network", metavar="FILE", help="A network.toml that sets the links' latency, bandwidth and loss."
        ),
    ] = "",
    degree: Annotated[
        int,
        typer.Option("--degree", min=0, max=64, help="Peers per node; 0 for a full mesh."),
    ] = 0,
    trace: Annotated[
        bool, typer.Option("--trace", help="Record the time of each stage of every batch and block.")
    ] = False,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    detach: Annotated[bool, typer.Option("--detach", help="Run the cluster in the background.")] = False,
    ready_fd: ReadyFdOption = -1,
    as_json: JsonOption = False,
    rules: Annotated[
        int | None,
        typer.Option("--rules", help="The rules version of a new ledger, 9 or later; by default the newest."),
    ] = None,
    scenario: Annotated[
        str,
        typer.Option(
            "--scenario",
            metavar="NAME",
            help="Start with a scenario's members (central bank, regulators, operator), without running its steps.",
        ),
    ] = "",
    index: Annotated[
        bool | None,
        typer.Option(
            "--index/--no-index",
            help="Keep a history index. By default a new cluster with an explorer does, and an existing one keeps "
            "its setting.",
        ),
    ] = None,
    explorer: Annotated[
        bool | None,
        typer.Option(
            "--explorer/--no-explorer", help="Serve the explorer on this machine; by default if it is installed."
        ),
    ] = None,
    explorer_port: Annotated[
        int,
        typer.Option("--explorer-port", min=0, max=65_535, help="The explorer's port; 0: the last one, or a free one."),
    ] = 0,
    settings: SetOption = None,
    start: Annotated[
        str,
        typer.Option(
            "--start",
            metavar="WHEN",
            help="The date (00:00 UTC) or time, past or future, at which a new ledger starts.",
        ),
    ] = "",
    application: ApplicationOption = "",
    callers: CallersOption = "",
    members: Annotated[
        list[str] | None, typer.Option("--member", metavar="NAME", help="A further member of a new ledger; repeatable.")
    ] = None,
    holdings: Annotated[
        list[str] | None,
        typer.Option(
            "--holding",
            metavar="ASSET=AMOUNT",
            help="Issue this to each --member; 100.00 gives the asset two decimals. Repeatable.",
        ),
    ] = None,
) -> None:
    """Start a cluster, or resume the one in the directory. Ctrl-C stops it cleanly.

    A node that cannot start is reported and skipped, provided that the others form a quorum. The directory keeps a copy
    of the --network manifest (see 'p2pledger docs benchmarks'); --network none removes it.

    \b
    Examples: p2pledger cluster up --seed 7
              p2pledger cluster up --detach --directory trial
              p2pledger cluster up --engine dpos --seed 7
              p2pledger cluster up --profile public
              p2pledger cluster up --network network.toml --trace
              p2pledger cluster up --validators 8 --degree 4
              p2pledger cluster up --set block_interval_ms=40
              p2pledger cluster up --scenario joint_bond_ledger
              p2pledger cluster up --start 2020-03-02T09:00+08:00
              p2pledger cluster up --application tickets.py:Tickets --holding EUR@BANK=100
    """
    from p2pledger.client.access.consortium import load_genesis
    from p2pledger.client.access.development import resolve_profile_and_engine
    from p2pledger.client.access.directory import is_cluster
    from p2pledger.cluster.times import start_ms
    from p2pledger.primitives.chain.parameters import unused_parameter_warnings
    from p2pledger.services.web.launcher import is_installed, require_installed

    _, new_engine = resolve_profile_and_engine(profile, engine)
    if degree == 1:
        raise InvalidInput("one peer per node is too few to connect the network", hint="Use 2 or more", code="usage")
    is_asked_for = explorer or (explorer is None and explorer_port > 0)
    if is_asked_for:
        require_installed()
        if index is False:
            raise InvalidInput("the explorer needs the index", hint="Leave out --no-index", code="usage")
    has_explorer = explorer is not False and is_installed()
    if index is None and has_explorer and (is_asked_for or not is_cluster(directory)):
        index = True
    port = explorer_port if has_explorer else None
    overrides = read_overrides(settings)
    if unused := unused_parameter_warnings(
        load_genesis(directory).engine if is_cluster(directory) else new_engine, overrides
    ):
        raise InvalidInput("; ".join(unused), hint="Leave it out, or choose another --engine", code="usage")
    if explorer is False and explorer_port:
        echo("warning: --explorer-port has no effect with --no-explorer")
    if start:
        start_ms(start)
    plan = _Plan(
        validators,
        seed,
        profile,
        engine,
        network,
        degree,
        trace,
        rules,
        scenario,
        index,
        port,
        overrides,
        start,
        application,
        callers,
        members or [],
        holdings or [],
    )
    if application:
        from p2pledger.cluster.applications import refuse_plain_cluster

        refuse_plain_cluster(directory)
    market = plan.market  # what is wrong with it is told before anything is made
    with _removed_if_refused(directory):
        if detach:
            _detach(directory, plan, as_json)
        else:
            _foreground(directory, plan, market, ready_fd, as_json)


@dataclass(frozen=True, slots=True)
class _Plan:
    """The requested cluster settings; None or empty if unspecified."""

    validators: int | None
    seed: int | None
    profile: str
    engine: str
    network: str
    degree: int
    trace: bool
    rules: int | None
    scenario: str
    index: bool | None
    explorer_port: int | None
    """The explorer's port; None to run no explorer."""
    overrides: dict[str, int]
    start: str
    application: str
    callers: str
    members: list[str]
    holdings: list[str]

    @property
    def market(self) -> dict[str, Any]:
        """Return the ``Cluster`` arguments for the participants and the application. Raises InvalidInput."""
        from p2pledger.engine.directory.applications import read_application

        requested: dict[str, Any] = {
            "application": read_application(self.application) if self.application else None,
            "callers": self.callers,
            "members": self.members,
            "holdings": parse_holdings(self.holdings, "--holding"),
        }
        if not self.scenario:
            return requested
        from p2pledger.lab.demo.play import operation_fields
        from p2pledger.lab.demo.scenario import find_scenario, read_scenario

        found = read_scenario(find_scenario(self.scenario), operation_fields())
        return requested | {"brokers": found.brokers, "members": [*found.members, *self.members]}


@contextmanager
def _removed_if_refused(directory: Path) -> Iterator[None]:
    """Remove a directory that this block creates, if its input is refused before a cluster is made there."""
    import shutil

    is_new = not directory.exists()
    try:
        yield
    except P2PLedgerError as error:
        # A detached cluster's error has lost its class. A directory in use belongs to another start.
        if is_new and error.exit_code == InvalidInput.exit_code and error.code != "directory_in_use":
            with suppress(OSError):
                if {path.name for path in directory.iterdir()} <= {"lock", "supervisor.log"}:
                    shutil.rmtree(directory)
        raise


def _foreground(directory: Path, plan: _Plan, market: dict[str, Any], ready_fd: int, as_json: bool) -> None:
    import trio

    from p2pledger.cli.shared.detaching import report_ready, run_reporting
    from p2pledger.client.access.control import running_state
    from p2pledger.cluster.local import Cluster
    from p2pledger.cluster.supervisor import supervise
    from p2pledger.services.web.launcher import explorer_beside

    async def run() -> str:
        cluster_to_be = Cluster(
            plan.validators,
            seed=plan.seed,
            directory=directory,
            profile=plan.profile,
            engine=plan.engine,
            network=plan.network or None,
            degree=plan.degree,
            trace=plan.trace,
            rules=plan.rules,
            index=plan.index,
            overrides=plan.overrides,
            start=plan.start or None,
            **market,
        )
        explorer = explorer_beside(directory, port=plan.explorer_port or 0, is_wanted=plan.explorer_port is not None)
        async with cluster_to_be as cluster, explorer, trio.open_nursery() as nursery:
            if cluster.consortium.seed is not None:
                _warn_of_dev_keys(cluster.consortium.seed)
            ended = ""

            async def serve(*, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
                nonlocal ended
                ended = await supervise(cluster, task_status=task_status)

            await nursery.start(serve)
            _show(running_state(cluster.directory), directory, as_json, {})
            report_ready(ready_fd)
        return ended

    run_reporting(run, ready_fd)


def _detach(directory: Path, plan: _Plan, as_json: bool) -> None:
    from p2pledger.cli.shared.detaching import start_detached
    from p2pledger.client.access.control import running_state
    from p2pledger.client.access.directory import require_no_foreign_files

    require_no_foreign_files(directory)
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    arguments = ["cluster", "up", "--directory", str(directory.absolute())]
    requested = {"validators": plan.validators, "seed": plan.seed, "profile": plan.profile, "engine": plan.engine}
    for option, value in {
        **requested,
        "network": plan.network,
        "scenario": plan.scenario,
        "degree": plan.degree or None,
        "rules": plan.rules,
        "start": plan.start,
        "application": plan.application,
        "callers": plan.callers,
    }.items():
        if value not in (None, ""):
            arguments += [f"--{option}", str(value)]
    arguments += [f"--set={name}={value}" for name, value in plan.overrides.items()]
    arguments += [*(f"--member={name}" for name in plan.members), *(f"--holding={text}" for text in plan.holdings)]
    arguments += ["--trace"] if plan.trace else []
    arguments += [] if plan.index is None else ["--index" if plan.index else "--no-index"]
    arguments += ["--no-explorer"] if plan.explorer_port is None else ["--explorer-port", str(plan.explorer_port)]
    start_detached(arguments, directory / "supervisor.log")
    state = running_state(directory)
    if state.seed is not None:
        _warn_of_dev_keys(state.seed)
    _show(state, directory, as_json, {})
    _warn_of_rules(directory)


def _warn_of_rules(directory: Path) -> None:
    import trio

    from p2pledger.cluster.rules import fetch_upgrade_notice

    if notice := trio.run(fetch_upgrade_notice, directory):
        echo(f"warning: {notice}")


def _warn_of_dev_keys(seed: int) -> None:
    echo(f"DEV KEYS from seed {seed}: anybody can compute them. Never use this network for anything of value.")


def _show(
    state: ClusterState,
    directory: Path,
    as_json: bool,
    heights: dict[str, tuple[int, int]],
    health: dict[str, tuple[str, str]] | None = None,
) -> None:
    import time

    from p2pledger.client.access.consortium import load_genesis, node_directory
    from p2pledger.client.access.directory import usage_of
    from p2pledger.cluster.seats import external_validators, recorded_validators, with_seats
    from p2pledger.primitives.text.dates import time_text
    from p2pledger.services.web.launcher import address_in

    genesis = load_genesis(directory)
    seats = recorded_validators(genesis, (node_directory(directory, node.name) for node in state.nodes))
    state = replace(state, nodes=with_seats(state.nodes, seats))
    now = time_text(time.time_ns() // 1_000_000 + state.ahead_ms)
    rows: list[dict[str, Any]] = []
    for node in state.nodes:
        alive = node.is_alive
        shown = node.state if alive or node.state in ("killed", "stopped", "failed") else "dead"
        final, head = heights.get(node.name, (None, None))
        usage = usage_of(node.process.pid) if alive and node.process is not None else None
        rows.append(
            {
                "name": node.name,
                "state": shown,
                "votes": node.votes if alive else None,
                "health": health[node.name][0] if health and node.name in health else None,
                "pid": node.process.pid if alive and node.process is not None else None,
                "port": node.port if alive else None,
                "height": final,
                "head": head,
                "cpu_s": None if usage is None else round(usage.cpu_s, 2),
                "rss_mib": None if usage is None else round(usage.rss_mib, 1),
                "key": node.key,
                "log": node.log,
                "failure": node.failure or (_ending_of(node) if shown == "dead" else None),
                "role": node.role,
            }
        )
    running = state.supervisor.is_alive
    explorer = address_in(directory) if running else ""
    _warn(state, genesis, seats, health or {})
    for row in rows if not running else ():
        if row["failure"]:
            echo(f"{row['name']} {row['state']}: {row['failure']}")
    if as_json:
        external = external_validators(seats, (bytes.fromhex(node.key) for node in state.nodes))
        emit(
            "p2pledger.cluster.ps/1",
            {
                "directory": str(directory),
                "network": state.network,
                "profile": genesis.profile,
                "engine": genesis.engine,
                "seed": state.seed,
                "running": running,
                "supervisor_pid": state.supervisor.pid if running else None,
                "faults": list(state.faults) if running else [],
                "nodes": rows,
                "clocks_ahead_ms": state.ahead_ms if running else 0,
                "explorer": explorer or None,
                "time": now,
                "external_validators": [seat.name for seat in external],
            },
        )
        return
    titles = (
        "name",
        "state",
        "votes",
        "pid",
        "port",
        "height",
        "head",
        "cpu_s",
        "rss_mib",
        *(("health",) if health else ()),
        *(("role",) if any(node.role != "validator" for node in state.nodes) else ()),
    )
    cells = [[_word(row[title]) for title in titles] for row in rows]
    print_rows([">" * (3 <= at < 9) + title for at, title in enumerate(titles)], cells)
    who = f"run by process {state.supervisor.pid}" if running else "nobody runs it"
    echo(f"network {state.network}, {genesis.profile}, engine {genesis.engine}, in {directory}, {who}")
    if explorer:
        echo(f"explorer: {explorer}")
    for fault in state.faults if running else ():
        echo(f"fault in force: {fault}")
    if running and state.ahead_ms:
        echo(f"the clocks of the nodes are {_offset(state.ahead_ms)}, at {now}")


def _offset(ahead_ms: int) -> str:
    """Format a clock offset, such as "1 day 02:03:04 ahead of this machine's"."""
    seconds = abs(ahead_ms) // 1_000
    days, rest = divmod(seconds, 86_400)
    clock = f"{rest // 3_600:02}:{rest // 60 % 60:02}:{rest % 60:02}"
    span = f"{days} day{'s' if days > 1 else ''} {clock}" if days else clock
    return f"{span} {'behind' if ahead_ms < 0 else 'ahead of'} this machine's"


def _ending_of(node: NodeState) -> str:
    """Return why a node died while no process supervised it."""
    from p2pledger.cluster.node import last_error_in

    return last_error_in(Path(node.log)) or "it ended with the process that ran the cluster"


def _word(value: object) -> object:
    if value is None:
        return "" if wants_csv() else "-"
    return value if not isinstance(value, bool) else "yes" if value else "NO"


def _warn(state: ClusterState, genesis: Genesis, seats: Validators, health: dict[str, tuple[str, str]]) -> None:
    """Warn of failed, unhealthy and non-voting nodes while the cluster is running."""
    from p2pledger.client.access.development import weight_for_finality
    from p2pledger.cluster.node_health import NO_ANSWER
    from p2pledger.cluster.seats import external_validators
    from p2pledger.engine.rpc.health import HEALTHY_STATES

    if not state.supervisor.is_alive:
        return
    for node in state.nodes:
        if node.state == "failed":
            echo(f"warning: {node.name} failed: {node.failure or 'its log says why'}")
            echo(f"  next:  when that is repaired, p2pledger cluster restart {node.name}")
        elif node.is_alive and node.votes is False and node.role == "validator":
            echo(
                f"warning: {node.name} does not vote: its vote log (votes.db) was lost, so a new vote could "
                "contradict an earlier one. It only observes until the validators give it a new key"
            )
        elif node.name in health and health[node.name][0] not in HEALTHY_STATES:
            echo(f"warning: {node.name} is not healthy: {health[node.name][1]}")
    external = external_validators(seats, (bytes.fromhex(node.key) for node in state.nodes))
    if external:
        echo(f"validators that this cluster does not run: {', '.join(seat.name for seat in external)}")
    hung = {name for name, (reported, _) in health.items() if reported == NO_ANSWER}
    keys = {node.key for node in state.nodes if node.is_alive and node.votes and node.name not in hung}
    voting = [seat.weight for seat in seats.members if seat.key.hex() in keys]
    validators, needed = len(seats) - len(external), weight_for_finality(genesis, seats)
    if len(voting) < validators and any(node.state == "running" for node in state.nodes):
        enough = sum(voting) >= needed
        reported = "a quorum, so the ledger goes on" if enough else "fewer than a quorum, so nothing becomes final"
        if genesis.engine in ("pow", "pos"):
            reported = "the ledger goes on" if enough else "no block is made"
        elif not enough and sum(voting) + sum(seat.weight for seat in external) >= needed:
            reported = "a quorum needs the validators that this cluster does not run"
        kind = "nodes" if validators == len(state.nodes) else "validators"
        echo(f"{len(voting)} of {validators} {kind} are ready and vote: {reported}")


@app.command()
@list_command
def ps(directory: DirectoryOption = DEFAULT_DIRECTORY, as_json: JsonOption = False) -> None:
    """Show the state, height and health of each node."""
    import trio

    from p2pledger.client.access.consortium import load_genesis
    from p2pledger.client.access.directory import ClusterState, require_not_institution
    from p2pledger.client.access.remote import fetch_node_heights
    from p2pledger.cluster.node_health import states_of

    load_genesis(directory)
    require_not_institution(directory)
    state = ClusterState.load(directory)
    if state is None:
        raise InvalidInput("this cluster was never started", where=str(directory), code="not_running")
    heights = trio.run(fetch_node_heights, directory, state) if state.supervisor.is_alive else {}
    _show(state, directory, as_json, heights, trio.run(states_of, directory))
    _warn_of_rules(directory)
    for node in state.orphaned_nodes:
        assert node.process is not None
        echo(f"left behind by an earlier run: {node.name}, process {node.process.pid}; end it with cluster down")


@app.command()
@command
def kill(node: NodeArgument, directory: DirectoryOption = DEFAULT_DIRECTORY, as_json: JsonOption = False) -> None:
    """Kill a node with SIGKILL, to simulate a crash."""
    ask(directory, "kill", node, as_json)


@app.command()
@command
def restart(node: NodeArgument, directory: DirectoryOption = DEFAULT_DIRECTORY, as_json: JsonOption = False) -> None:
    """Restart a node, and wait until it has caught up.

    If too few other nodes are running for that, the command returns once the node runs, and lists the missing nodes.
    """
    ask(directory, "restart", node, as_json)


@app.command()
@command
def advance(
    when: Annotated[str, typer.Argument(help="A duration such as 90m or 1d12h, a date (00:00 UTC), or a time.")],
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    timeout: Annotated[
        float, typer.Option("--timeout", min=0.1, max=86_400, help="Seconds to wait for the tasks.")
    ] = 120.0,
    as_json: JsonOption = False,
) -> None:
    """Move the clocks forward, and run the tasks that fall due.

    Settlements, coupons and expiries run at their due times. The clocks stay ahead after a restart; only restoring a
    snapshot moves them back.

    \b
    Examples: p2pledger cluster advance 2d
              p2pledger cluster advance 2030-03-04T17:00+08:00
    """
    from functools import partial

    import trio

    from p2pledger.client.access.consortium import load_genesis
    from p2pledger.client.access.control import request, running_state
    from p2pledger.client.access.directory import is_institution
    from p2pledger.primitives.errors import BadConfiguration
    from p2pledger.primitives.text.dates import time_text

    if is_institution(directory):
        what = "only the clocks of a development cluster can be advanced"
        raise BadConfiguration(
            what, where=str(directory), why="this directory belongs to an institution", code="no_cluster"
        )
    load_genesis(directory)
    details = {"when": when[:200], "timeout_s": timeout}
    time_ms = int(trio.run(partial(request, directory, "advance", timeout_s=timeout + 30, details=details)))
    ahead_ms = running_state(directory).ahead_ms
    if as_json:
        emit(
            "p2pledger.cluster.advance/1", {"time": time_text(time_ms), "time_ms": time_ms, "clocks_ahead_ms": ahead_ms}
        )
    else:
        print(time_text(time_ms))
        echo(f"the clocks are {_offset(ahead_ms)}, and all tasks that fell due have run")


def ask(directory: Path, do: str, node: str, as_json: bool, **details: Any) -> None:
    """Send a request to the process that runs the cluster, and print the result."""
    from functools import partial

    import trio

    from p2pledger.client.access.consortium import load_genesis
    from p2pledger.client.access.control import request, running_state
    from p2pledger.client.access.remote import fetch_node_heights

    load_genesis(directory)
    timeout_s = 90.0 + details.get("timeout_s", 0.0)
    note = trio.run(partial(request, directory, do, node, timeout_s=timeout_s, details=details, on_progress=echo))
    state = running_state(directory)
    answering = replace(state, nodes=tuple(node for node in state.nodes if node.state == "running"))
    _show(state, directory, as_json, trio.run(fetch_node_heights, directory, answering))
    if note:
        echo(note)


@app.command()
@command
def down(
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    purge: Annotated[bool, typer.Option("--purge", help="Delete the directory with all its data and keys.")] = False,
    as_json: JsonOption = False,
) -> None:
    """Stop all nodes cleanly, including those left by a crashed run."""
    import time

    import trio

    from p2pledger.client.access.consortium import load_genesis
    from p2pledger.client.access.control import request
    from p2pledger.client.access.directory import ClusterState, require_not_institution
    from p2pledger.cluster.purging import purge_cluster, require_cluster_layout

    load_genesis(directory)
    require_not_institution(directory)
    if purge:
        require_cluster_layout(directory)
    state = ClusterState.load(directory)
    ended: list[str] = []
    if state is not None:
        processes = [(node.name, node.process) for node in state.nodes if node.process is not None]
        if state.supervisor.is_alive:
            ended = [name for name, process in processes if process.is_alive]
            trio.run(request, directory, "down")
            if state.faults:
                echo(f"these faults end with the cluster: {'; '.join(state.faults)}")
        else:
            for node in state.orphaned_nodes:
                assert node.process is not None
                echo(f"ending {node.name}, process {node.process.pid}, left behind by an earlier run")
                node.process.kill()
                ended.append(node.name)
        max_wait_s = time.monotonic() + 30
        waited = [("the cluster", state.supervisor), *processes]
        while alive := [name for name, process in waited if process.is_alive]:
            if time.monotonic() > max_wait_s:
                raise P2PLedgerError(
                    f"{', '.join(alive)} did not end within 30 s", where=str(directory), code="timeout"
                )
            time.sleep(0.05)
    if purge:
        purge_cluster(directory)
    if as_json:
        emit("p2pledger.cluster.down/1", {"directory": str(directory), "ended": ended, "purged": purge})
    else:
        echo(f"ended: {', '.join(ended) or 'nothing was running'}" + ("; directory deleted" if purge else ""))
