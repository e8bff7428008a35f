"""p2pledger node recover: get a validator's seat back after a lost disk or vote log."""

from __future__ import annotations

from functools import partial
from typing import Annotated

import typer

from p2pledger.cli.operating import node
from p2pledger.cli.operating.keys import ModuleOption, TokenOption, token_of
from p2pledger.cli.options import DEFAULT_DIRECTORY, InstitutionOption, JsonOption
from p2pledger.cli.output import command, echo, emit


@command
def recover(
    run: Annotated[bool, typer.Option("--run/--no-run", help="Whether to run the node afterwards.")] = True,
    retire_key: Annotated[
        bool,
        typer.Option("--retire-key", help="Give up the old key for good, even if it votes or its log looks whole."),
    ] = False,
    from_snapshot: Annotated[
        bool, typer.Option("--from-snapshot", help="If the blocks are lost, start from a certified snapshot.")
    ] = False,
    timeout: Annotated[
        float, typer.Option("--timeout", min=1, metavar="SECONDS", help="How long to wait for the other validators.")
    ] = 60,
    encrypt: node.EncryptOption = False,
    module: ModuleOption = "",
    token: TokenOption = "",
    directory: InstitutionOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
    address: node.AddressOption = "",
    listen: node.ListenOption = "",
    region: Annotated[str | None, typer.Option("--region", help="The region in which the node runs.")] = None,
    metrics: Annotated[
        str | None, typer.Option("--metrics", metavar="HOST:PORT", help="Serve health and metrics there; '' for none.")
    ] = None,
    index: Annotated[bool | None, typer.Option("--index/--no-index", help="Whether to keep a history index.")] = None,
    keep: Annotated[
        int | None, typer.Option("--keep", min=0, metavar="BLOCKS", help="Keep this many blocks; 0 keeps all.")
    ] = None,
    member_key: node.MemberKeyOption = None,
) -> None:
    """Recover a validator that lost its disk or vote log.

    The stopped node gets a new key, the member key moves the seat to it, and the node runs. If the command is
    interrupted, repeat it. It prints the next steps if a vote or a restart of the network is needed.

    It first checks the node's ports, and refuses while the seated key still votes or answers. Lost settings come from
    config-copy.json, and the options replace single ones.

    \b
    Example: p2pledger node recover -d alpha
    """
    import trio

    from p2pledger.cluster.node_recovery import (
        check_seat,
        claim_seat,
        prepare_node,
        require_replaceable_key,
        restart_instructions,
    )
    from p2pledger.cluster.recovery_settings import SettingOptions
    from p2pledger.primitives.errors import P2PLedgerError

    hardware = token_of(module, token, {"--encrypt": encrypt})
    institution = prepare_node(
        directory,
        echo,
        retires_key=retire_key,
        encrypt=encrypt,
        token=hardware,
        options=SettingOptions(address or None, listen or None, region, metrics, index, keep, from_snapshot or None),
        member_key=member_key,
        before_retiring=lambda stopped: trio.run(require_replaceable_key, stopped, echo, timeout),
        before_writing=lambda stopped: trio.run(partial(check_seat, retires_key=retire_key), stopped, echo, timeout),
    )
    node.print_key_location(institution)
    try:
        height = trio.run(partial(claim_seat, retires_key=retire_key), institution, echo, timeout)
    except P2PLedgerError as error:
        if error.code == "no_quorum":
            echo(restart_instructions(institution))
        raise
    card = institution.card
    if as_json:
        emit("p2pledger.node.recover/1", {"name": card.name, "node_key": card.node_key, "first_height": height})
    else:
        print(f"{card.name} votes with its new key from height {height:,} on", flush=True)
    if run:
        node.run(directory=directory)
    else:
        echo(f"next: p2pledger node run --directory {directory}")
