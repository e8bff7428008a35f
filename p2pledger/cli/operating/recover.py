"""p2pledger node recover: get a validator's seat back after a lost disk or vote log."""

from __future__ import annotations

from typing import Annotated

import typer

from p2pledger.cli.operating import node
from p2pledger.cli.operating.keys import ModuleOption, TokenOption, token_of
from p2pledger.cli.options import DEFAULT_DIRECTORY, InstitutionOption, JsonOption
from p2pledger.cli.output import command, emit, say


@command
def recover(
    run: Annotated[bool, typer.Option("--run/--no-run", help="Whether to run the node afterwards.")] = True,
    retire_key: Annotated[
        bool,
        typer.Option("--retire-key", help="Give up the old key for good, even if its vote log looks whole."),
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
) -> None:
    """Recover a validator that lost its disk or vote log.

    The stopped node gets a new key, the member key moves the seat to it, and the node runs. If the command is
    interrupted, repeat it. It prints the next steps if a vote or a restart of the network is needed.

    \b
    Example: p2pledger node recover -d alpha
    """
    from dataclasses import replace

    import trio

    from p2pledger.cluster.node_recovery import claim_seat, prepare_node, restart_instructions
    from p2pledger.engine.directory.config import load_config, write_config
    from p2pledger.primitives.errors import P2PLedgerError

    hardware = token_of(module, token, {"--encrypt": encrypt})
    institution = prepare_node(directory, say, retires_key=retire_key, encrypt=encrypt, token=hardware)
    node.print_key_location(institution)
    if from_snapshot:
        write_config(replace(load_config(institution.node_folder), from_snapshot=True))
    try:
        height = trio.run(claim_seat, institution, say, timeout)
    except P2PLedgerError as error:
        if error.code == "no_quorum":
            say(restart_instructions(institution))
        raise
    card = institution.card
    if as_json:
        emit("p2pledger.node.recover/1", {"name": card.name, "node_key": card.node_key, "first_height": height})
    else:
        print(f"{card.name} votes with its new key from height {height:,} on", flush=True)
    if run:
        node.run(directory=directory)
    else:
        say(f"next: p2pledger node run --directory {directory}")
