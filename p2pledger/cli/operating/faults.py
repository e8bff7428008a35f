"""p2pledger cluster fault: inject faults into a running cluster, and clear them."""

from __future__ import annotations

from typing import Annotated

import typer

from p2pledger.cli.operating.cluster import ask
from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, JsonOption, NodeArgument
from p2pledger.cli.output import command

app = typer.Typer(help="Inject and heal network and process faults.", no_args_is_help=True)


@app.command()
@command
def partition(
    groups: Annotated[
        list[str],
        typer.Argument(
            metavar="A,B [C,D]...",
            help="Groups of comma-separated node names. A single group is cut off from all other nodes.",
        ),
    ],
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
) -> None:
    """Partition the network into groups of nodes. Clients still reach every node.

    \b
    Examples: p2pledger cluster fault partition VENUE-A
              p2pledger cluster fault partition CCDC,CSDC VENUE-A,VENUE-B
    """
    names = [[name.strip() for name in group.split(",") if name.strip()] for group in groups]
    ask(directory, "partition", "", as_json, groups=names)


@app.command()
@command
def delay(
    one: NodeArgument,
    other: Annotated[str, typer.Argument(help="The node at the other end.")],
    delay_ms: Annotated[
        float, typer.Argument(metavar="MS", help="The added one-way delay in milliseconds; 0 removes it.")
    ],
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
) -> None:
    """Add latency between two nodes, in both directions."""
    ask(directory, "delay", one, as_json, other=other, amount=delay_ms)


@app.command()
@command
def loss(
    node: NodeArgument,
    loss_percent: Annotated[
        float, typer.Argument(metavar="PERCENT", help="The packets lost in each direction, up to 50; 0 ends the loss.")
    ],
    other: Annotated[str, typer.Option("--to", metavar="NODE", help="Affect only the link to this node.")] = "",
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
) -> None:
    """Lose packets on a node's links. As in TCP, a lost packet delays the stream until it is sent again.

    \b
    Examples: p2pledger cluster fault loss VENUE-A 5
              p2pledger cluster fault loss CCDC 20 --to CSDC
    """
    ask(directory, "loss", node, as_json, other=other, amount=loss_percent)


@app.command()
@command
def bandwidth(
    node: NodeArgument,
    bandwidth_mbit: Annotated[float, typer.Argument(metavar="MBIT", help="Megabits per second; 0 for no limit.")],
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
) -> None:
    """Limit the total uplink of a node to the other nodes."""
    ask(directory, "bandwidth", node, as_json, amount=bandwidth_mbit)


@app.command()
@command
def pause(node: NodeArgument, directory: DirectoryOption = DEFAULT_DIRECTORY, as_json: JsonOption = False) -> None:
    """Suspend a node's process with SIGSTOP. Its sessions stay open, but it does not respond."""
    ask(directory, "pause", node, as_json)


@app.command()
@command
def kill(node: NodeArgument, directory: DirectoryOption = DEFAULT_DIRECTORY, as_json: JsonOption = False) -> None:
    """Kill a node with SIGKILL, as 'cluster kill' does."""
    ask(directory, "kill", node, as_json)


@app.command()
@command
def restart(node: NodeArgument, directory: DirectoryOption = DEFAULT_DIRECTORY, as_json: JsonOption = False) -> None:
    """Restart a node, keeping its injected faults in force."""
    ask(directory, "restart", node, as_json)


@app.command(context_settings={"ignore_unknown_options": True})
@command
def skew(
    node: NodeArgument,
    skew_ms: Annotated[
        float,
        typer.Argument(
            metavar="MS",
            help="The offset from the machine's clock in milliseconds; negative for a clock that is behind.",
        ),
    ],
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
) -> None:
    """Skew a node's clock. Under the chain engines it moves back only gradually.

    \b
    Examples: p2pledger cluster fault skew VENUE-A 400
              p2pledger cluster fault skew VENUE-A -400
    """
    ask(directory, "skew", node, as_json, amount=skew_ms)


@app.command()
@command
def heal(directory: DirectoryOption = DEFAULT_DIRECTORY, as_json: JsonOption = False) -> None:
    """End all partitions, delays, losses, limits, skews and pauses. Killed nodes are not restarted."""
    ask(directory, "heal", "", as_json)
