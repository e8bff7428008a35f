"""p2pledger link up, down and relay."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from p2pledger.cli.links.shared import DEFAULT_LINKED, DirectoriesOption, pairs_of
from p2pledger.cli.options import DevSeedOption, JsonOption, MetricsOption, ReadyFdOption
from p2pledger.cli.output import command, echo, emit, table

_FolderOption = Annotated[Path, typer.Option("--directory", "-d", help="The directory of both networks.")]


@command
def up(
    validators: Annotated[
        int | None, typer.Option("--validators", "-n", min=1, max=20, help="Validators of each new network; 4.")
    ] = None,
    seed: DevSeedOption = None,
    relay: Annotated[bool, typer.Option("--relay/--no-relay", help="Run a relayer.")] = True,
    explorer: Annotated[
        bool, typer.Option("--explorer/--no-explorer", help="Serve an explorer for each, if it is installed.")
    ] = True,
    directory: _FolderOption = DEFAULT_LINKED,
    detach: Annotated[bool, typer.Option("--detach", help="Run them in the background.")] = False,
    ready_fd: ReadyFdOption = -1,
    as_json: JsonOption = False,
) -> None:
    """Start the linked development networks 'securities' and 'cash' with a relayer, or resume them.

    Each is an ordinary cluster in a subdirectory, so all other commands work on it.

    \b
    Examples: p2pledger link up --detach --seed 7
              p2pledger holdings broker-1 -d p2pledger-linked/cash
    """
    from contextlib import AsyncExitStack

    import trio

    from p2pledger.cli.shared.detaching import report_ready, run_reporting, start_detached
    from p2pledger.client.access.consortium import has_genesis
    from p2pledger.cluster.supervisor import supervise
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.services.relay.clusters import linked_clusters
    from p2pledger.services.web.launcher import explorer_beside, is_installed

    if has_genesis(directory):
        raise InvalidInput(
            "this directory belongs to a single network, and cannot hold linked ones",
            where=str(directory),
            code="usage",
        )
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    if detach:
        arguments = ["link", "up", "--directory", str(directory.absolute())]
        arguments += [f"--{name}={n}" for name, n in (("validators", validators), ("seed", seed)) if n is not None]
        arguments += [f"--no-{name}" for name, is_on in (("relay", relay), ("explorer", explorer)) if not is_on]
        start_detached(arguments, directory / "supervisor.log")
        _show(directory, as_json)
        return
    explorer = explorer and is_installed()

    async def run() -> str:
        endings: list[str] = []

        async def serve(name: str, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
            endings.append(await supervise(pair.clusters[name], task_status=task_status))
            nursery.cancel_scope.cancel()

        starting = linked_clusters(
            seed=seed, directory=directory, relay=relay, validators=validators, index=explorer or None
        )
        async with starting as pair, AsyncExitStack() as stack:
            for cluster in pair.clusters.values():
                await stack.enter_async_context(explorer_beside(cluster.directory, is_wanted=explorer))
            async with trio.open_nursery() as nursery:
                for name in pair.clusters:
                    await nursery.start(serve, name)
                _show(directory, as_json)
                report_ready(ready_fd)
        return endings[0]

    run_reporting(run, ready_fd)


def _show(directory: Path, as_json: bool) -> None:
    from p2pledger.client.access.control import running_state
    from p2pledger.services.relay.linked import ledger_directories
    from p2pledger.services.web.launcher import address_in

    rows = []
    for name, path in ledger_directories([directory]).items():
        state = running_state(path)
        rows.append({"ledger": name, "nodes": len(state.nodes), "directory": str(path), "explorer": address_in(path)})
    if state.seed is not None:
        echo("DEV KEYS from a seed: anybody can compute them. Never use these networks for anything of value.")
    if as_json:
        emit("p2pledger.link.up/1", {"ledgers": rows})
    else:
        print(table(list(rows[0]), [list(row.values()) for row in rows]), flush=True)


@command
def down(
    directory: _FolderOption = DEFAULT_LINKED,
    purge: Annotated[bool, typer.Option("--purge", help="Delete both networks with all their data and keys.")] = False,
) -> None:
    """Stop the linked development networks."""
    from contextlib import suppress

    from p2pledger.cli.operating import cluster
    from p2pledger.services.relay.clusters import CASH, SECURITIES

    for name in (SECURITIES, CASH):
        cluster.down(directory / name, purge)
    if purge:
        (directory / "supervisor.log").unlink(missing_ok=True)
        with suppress(OSError):  # The user's own files stay.
            directory.rmdir()


@command
def relay(
    by: Annotated[
        list[str] | None,
        typer.Option(
            "--by", metavar="[LEDGER=]WHO", help="Who pays the fees; by default the first party with a key file."
        ),
    ] = None,
    directories: DirectoriesOption = None,
    verbose: Annotated[bool, typer.Option("--verbose", "-v", help="Log all relayed work.")] = False,
    metrics: MetricsOption = "",
) -> None:
    """Relay votes, validator sets and checkpoints between linked ledgers until Ctrl-C.

    A relayer needs no trust and stores nothing. Any member may run one, and several may run at once.

    \b
    Example: p2pledger link relay -d securities -d cash --by broker-1
    """
    import logging
    from collections import Counter

    import trio

    from p2pledger.engine.server.hosting.runner import Runner
    from p2pledger.services.relay.linked import connect_linked
    from p2pledger.services.relay.relayer import report_relayer

    payers = by[0] if by and len(by) == 1 and "=" not in by[0] else pairs_of("--by", by, "WHO, or LEDGER=WHO")
    runner, done = Runner("relay", metrics), Counter[str]()

    async def run() -> None:
        nonlocal done
        async with connect_linked(*directories or [DEFAULT_LINKED]) as linked, trio.open_nursery() as nursery:
            relayer = await linked.relayer(payers)
            await nursery.start(relayer.run)
            done = relayer.done
            report_relayer(relayer, runner.probe)
            echo(f"Relaying between {' and '.join(linked.ledgers)}. Ctrl-C ends it.")
            runner.notify_started()

    runner.run(run, logging.INFO if verbose else logging.WARNING, "%(asctime)s %(message)s")
    echo(f"relayed {', '.join(f'{kind}: {count:,}' for kind, count in done.items()) or 'nothing'}")
