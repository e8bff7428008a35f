"""p2pledger cluster add: add a node to a running cluster."""

from __future__ import annotations

from typing import Annotated

import typer

from p2pledger.cli.operating.cluster import ask
from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, JsonOption
from p2pledger.cli.output import command


@command
def add(
    name: Annotated[str, typer.Argument(help="The name of the node and of its member, which may exist already.")],
    observer: Annotated[
        bool, typer.Option("--observer", help="Add a read-only node that checks every block and has no seat.")
    ] = False,
    roles: Annotated[
        list[str] | None, typer.Option("--role", help="A role of the new member, by default venue; may be repeated.")
    ] = None,
    timeout: Annotated[float, typer.Option("--timeout", min=0.1, max=86_400, help="Seconds to wait.")] = 300.0,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
) -> None:
    """Add a validator or an observer to a running cluster, by a vote of its validators.

    The command returns when the node has caught up, and a validator when it votes. A seat begins two epochs after its
    vote, which 'cluster up --set epoch_blocks=20' shortens. After Ctrl-C the cluster continues the addition; after an
    error, repeat the command.

    \b
    Examples: p2pledger cluster add VENUE-C
              p2pledger cluster add AUDIT --observer --role auditor
    """
    ask(directory, "add", name, as_json, observer=observer, roles=roles or [], timeout_s=timeout)
