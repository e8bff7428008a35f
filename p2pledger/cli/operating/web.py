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
from p2pledger.cli.output import command, emit, say

__all__ = ["app"]

_LEAVE_WITHIN_S = 5.0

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
            help="Whether readers need a member's token. By default they do with --host, --name, --prefix or --proxy.",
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
    SIGHUP reloads the TLS files.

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
    import threading

    import trio

    from p2pledger.engine.server.runner import Runner
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.services.tls import server_tls
    from p2pledger.services.web.connections import Traffic
    from p2pledger.services.web.guard import Reach
    from p2pledger.services.web.serving import give_way, serve

    if (key or authority) and not certificate:
        raise InvalidInput("--tls-key and --tls-client-authority need --tls-certificate", code="usage")
    traffic = Traffic()

    async def load_tls() -> None:
        if certificate:
            traffic.replace_tls(server_tls(certificate, key or certificate, authority))

    if members_only is None:
        members_only = bool(names or prefix or proxies) or host not in ("127.0.0.1", "::1", "localhost")
    reach = Reach.of(names or (), prefix, proxies or (), members_only=members_only)
    folder = folder_of(directory, node)

    runner, ended = Runner("web", metrics), trio.Event()

    def stop() -> None:
        ended.set()
        leaving = threading.Timer(_LEAVE_WITHIN_S, os._exit, [0])  # A reader who takes nothing would keep it for ever.
        leaving.daemon = True
        leaving.start()

    def listening(address: str) -> None:
        say(f"Listening on {address}/{', for members with a token' if members_only else ''}. Ctrl-C ends it.")
        runner.on_stop = stop
        runner.notify_started()

    async def run() -> None:
        await load_tls()
        await serve(folder, listening_on(host, port), listening, ended.wait, reach, runner.probe, traffic)

    give_way()
    runner.on_reload = load_tls
    runner.run(run, logging.INFO)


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
        asked = common.node or folder_of(common.directory).name
    except P2PLedgerError as error:
        error.hint = "Name the node whose HTTP API you use, with --node NAME"
        raise
    made = Token(consortium.genesis.network_id, keypair.public_key, name, asked, until_ms)
    text = made.signed(keypair)
    if common.as_json:
        emit("p2pledger.web.token/1", {"token": text, "as": who, "node": asked, "until_ms": until_ms})
    else:
        print(text)
        say(f"It reads as {who} at {asked} for {minutes} minutes: curl -H 'Authorization: Bearer TOKEN' ...")
