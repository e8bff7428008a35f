"""p2pledger node web: serve the explorer and the HTTP API for a node, and issue access tokens."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from p2pledger.cli.options import (
    DEFAULT_DIRECTORY,
    Common,
    DirectoryOption,
    HostOption,
    MetricsOption,
    NodeOption,
    PortOption,
)
from p2pledger.cli.output import command, echo, emit

_LEAVE_WITHIN_S = 5.0
_LINK_HOURS = 8

app = typer.Typer(invoke_without_command=True)


@app.callback()
@command
def web(
    context: typer.Context,
    host: HostOption = "127.0.0.1",
    port: PortOption = 8_080,
    names: Annotated[
        list[str] | None, typer.Option("--name", help="A host name that browsers use for this server; may be repeated.")
    ] = None,
    prefix: Annotated[
        str, typer.Option("--prefix", help="The path under which a reverse proxy serves it, such as /ledger.")
    ] = "",
    proxies: Annotated[
        list[str] | None,
        typer.Option(
            "--proxy", metavar="ADDRESS", help="A proxy whose X-Forwarded-* headers are trusted; may be repeated."
        ),
    ] = None,
    members_only: Annotated[
        bool | None,
        typer.Option(
            "--members-only/--anybody",
            help="Whether readers need a token. By default they do, except on a development cluster's own machine.",
        ),
    ] = None,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    metrics: MetricsOption = "",
    certificate: Annotated[
        Path | None, typer.Option("--tls-certificate", metavar="FILE", help="Serve HTTPS with this PEM chain.")
    ] = None,
    key: Annotated[
        Path | None, typer.Option("--tls-key", metavar="FILE", help="Its private key, if that has its own file.")
    ] = None,
    authority: Annotated[
        Path | None,
        typer.Option("--tls-client-authority", metavar="FILE", help="Clients need a certificate from these issuers."),
    ] = None,
) -> None:
    """Serve the explorer and the HTTP API.

    It runs until Ctrl-C, beside a node that keeps an index (see 'p2pledger docs http-api').
    At a terminal it prints a link that signs you in as the institution. SIGHUP reloads the TLS files.

    \b
    Example: p2pledger node web --port 8080
    """
    if context.invoked_subcommand:
        return
    from p2pledger.cluster.index_folder import folder_of
    from p2pledger.services.web.launcher import listening_on, require_installed

    require_installed()
    import logging
    import os
    import sys
    import threading
    from dataclasses import replace

    import trio

    from p2pledger.engine.directory.config import load_config
    from p2pledger.engine.server.hosting.http_server import Traffic
    from p2pledger.engine.server.hosting.runner import Runner
    from p2pledger.engine.server.hosting.tls import server_tls
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.services.web.guard import Reach
    from p2pledger.services.web.serving import give_way, serve

    if (key or authority) and not certificate:
        raise InvalidInput("--tls-key and --tls-client-authority need --tls-certificate", code="usage")
    traffic = Traffic()

    async def load_tls() -> None:
        if certificate:
            traffic.replace_tls(server_tls(certificate, key or certificate, authority))

    is_local = host in ("127.0.0.1", "::1", "localhost") and not (names or prefix or proxies)
    reach = Reach.of(names or (), prefix, proxies or ())
    folder = folder_of(directory, node)
    if members_only is None:
        members_only = not (is_local and load_config(folder).serves_parties)
    reach = replace(reach, members_only=members_only)

    runner, ended = Runner("web", metrics), trio.Event()

    def stop() -> None:
        ended.set()
        leaving = threading.Timer(_LEAVE_WITHIN_S, os._exit, [0])  # A reader who takes nothing would keep it for ever.
        leaving.daemon = True
        leaving.start()

    def listening(address: str) -> None:
        echo(f"Listening on {address}/{', for members with a token' if members_only else ''}. Ctrl-C ends it.")
        # A log is read by more people than the key file, so it never gets a token.
        if members_only and is_local and sys.stderr.isatty() and (token := _own_token(directory, folder.name)):
            echo(f"This link signs you in for {_LINK_HOURS} hours. Keep it to yourself:\n{address}/#token={token}")
        elif members_only:
            echo("To sign in, choose your key file in the explorer, or run 'p2pledger node web token --as NAME'.")
        runner.on_stop = stop
        runner.notify_started()

    async def run() -> None:
        await load_tls()
        await serve(folder, listening_on(host, port), listening, ended.wait, reach, runner.probe, traffic)

    give_way()
    runner.on_reload = load_tls
    runner.run(run, logging.INFO)


def _own_token(directory: Path, node: str) -> str:
    """Return a token of the institution's member key; empty unless that key is here and signs without a prompt."""
    import time

    from p2pledger.client.access.consortium import load_genesis
    from p2pledger.client.access.institution import Institution
    from p2pledger.client.access.keyfiles import KeyFile
    from p2pledger.primitives.errors import P2PLedgerError
    from p2pledger.primitives.keys import Keypair
    from p2pledger.primitives.names import genesis_account_id
    from p2pledger.services.web.tokens import Token

    try:
        institution = Institution.load(directory)
        keypair = KeyFile.load(institution.member_key_file).keypair
    except P2PLedgerError:
        return ""
    if type(keypair) is not Keypair:
        return ""
    name = institution.card.name
    name = name if len(name.encode()) <= 64 else genesis_account_id(name).hex()
    until_ms = time.time_ns() // 1_000_000 + _LINK_HOURS * 3_600_000
    return Token(load_genesis(directory).network_id, keypair.public_key, name, node, until_ms).signed(keypair)


@app.command()
@command
def token(
    who: Annotated[
        str, typer.Option("--as", metavar="NAME", help="The member to read as; its key must be in the directory.")
    ],
    minutes: Annotated[int, typer.Option("--minutes", min=1, max=1_440, help="The token's lifetime.")] = 60,
    *,
    common: Common,
) -> None:
    """Create a token for a node's HTTP API. The token grants the member's read access, and cannot sign.

    In a closed network, --as 'node NAME' signs with your node's key, and so reads everything at that node.

    \b
    Example: p2pledger node web token --as broker-1
    """
    import time

    from p2pledger.client.access.remote import load_consortium
    from p2pledger.cluster.index_folder import folder_of
    from p2pledger.primitives.errors import P2PLedgerError
    from p2pledger.services.web.tokens import Token

    consortium = load_consortium(common.directory)
    keypair, name = consortium.keypair(who), consortium.session_name(who)
    until_ms = time.time_ns() // 1_000_000 + 60_000 * minutes
    try:
        requested = common.node or folder_of(common.directory).name
    except P2PLedgerError as error:
        error.hint = "Name the node whose HTTP API you use, with --node NAME"
        raise
    made = Token(consortium.genesis.network_id, keypair.public_key, name, requested, until_ms)
    text = made.signed(keypair)
    if common.as_json:
        emit("p2pledger.web.token/1", {"token": text, "as": who, "node": requested, "until_ms": until_ms})
    else:
        print(text)
        echo(f"It reads as {who} at {requested} for {minutes} minutes: curl -H 'Authorization: Bearer TOKEN' ...")
