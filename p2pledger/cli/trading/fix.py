"""p2pledger fix: the FIX gateway and its tools."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, MetricsOption, PortOption
from p2pledger.cli.output import command, echo


@command
def init(
    folder: Annotated[Path, typer.Argument(metavar="FOLDER", help="Where the files go.")],
    party: Annotated[
        str, typer.Option("--as", metavar="NAME", help="The venue or broker; its key must be in the directory.")
    ],
    client: Annotated[str, typer.Option("--client", metavar="COMP_ID", help="The client's SenderCompID.")] = "CLIENT",
    version: Annotated[str, typer.Option("--fix", metavar="VERSION", help="4.4 or 5.0SP2.")] = "4.4",
    accounts: Annotated[
        list[str] | None,
        typer.Option(
            "--account",
            metavar="NAME",
            help="An account of the session; may be repeated. By default all for a venue, and its own for a broker.",
        ),
    ] = None,
    venue: Annotated[
        str, typer.Option("--venue", metavar="NAME", help="For a broker: the venue whose symbols its orders name.")
    ] = "",
    port: PortOption = 9_880,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    names: Annotated[
        list[str] | None,
        typer.Option("--name", metavar="HOST", help="A host name or address for the certificate; may be repeated."),
    ] = None,
) -> None:
    """Write a first configuration of the gateway.

    It has one session, a random password, and a self-signed TLS certificate for this machine and each --name
    (see 'p2pledger docs integrating/fix').

    \b
    Example: p2pledger fix init gateway --as VENUE-A --client BROKER1 --account broker-1
    """
    from p2pledger.services.fix.gateway.starter import CERTIFICATE_FILE, PASSWORD_FILE, write_starter

    path = write_starter(folder, directory, party, client, version, accounts or (), venue, port, names or ())
    echo(f"Wrote {path}. Start it with: p2pledger fix serve {path}")
    echo(
        f"The client {client} trusts {folder / CERTIFICATE_FILE}, and logs on to {party} with {folder / PASSWORD_FILE}"
    )
    if names:
        echo('It listens on loopback only. For other machines, set host = "::" in the file')


@command
def password() -> None:
    """Hash a session's password for the configuration.

    It prompts for the password, or reads it from standard input, and prints the value of password_hash.

    \b
    Example: p2pledger fix password < client.password
    """
    import sys
    from getpass import getpass

    from p2pledger.services.fix.gateway.credentials import hash_password

    try:
        given = getpass("Password: ") if sys.stdin.isatty() else sys.stdin.readline(1_024).rstrip("\r\n")
    except EOFError, UnicodeDecodeError:
        given = ""
    print(hash_password(given))


@command
def serve(
    config: Annotated[Path, typer.Argument(metavar="CONFIG", help="The configuration, or a venue file.")],
    metrics: MetricsOption = "",
) -> None:
    """Run the gateway: orders, market data, trade capture, allocation and drop copy.

    It runs until Ctrl-C or SIGTERM, logs to standard error, and needs a node with an index
    (see 'p2pledger docs integrating/fix').

    \b
    Example: p2pledger fix serve gateway/gateway.toml
    """
    import logging

    import trio

    from p2pledger.engine.server.hosting.runner import Runner
    from p2pledger.primitives.text.display import escape_invisible
    from p2pledger.services.fix.gateway import control, server
    from p2pledger.services.fix.gateway.config import Config
    from p2pledger.services.venues.gateway import served_config

    def read() -> Config:
        settings, absent = served_config(config)
        if absent:
            echo(escape_invisible(f"not served, because their keys are not here: {', '.join(absent)}"))
        return settings

    async def read_again() -> None:
        await gateway.reload(await trio.to_thread.run_sync(read, abandon_on_cancel=True))

    async def run() -> None:
        async with trio.open_nursery() as nursery:
            address = f"{settings.host}:{await nursery.start(gateway.serve)}"
            await nursery.start(control.serve_reloads, settings.store, config, runner.reload)
            print(f"The FIX gateway is listening on {address}{' with TLS' if settings.tls else ''}", flush=True)
            runner.notify_started()

    runner, settings = Runner("fix", metrics), read()
    gateway, runner.on_reload = server.Gateway(settings, runner.probe), read_again
    runner.run(run, logging.INFO)


@command
def reload(config: Annotated[Path, typer.Argument(metavar="CONFIG", help="The file that the gateway serves.")]) -> None:
    """Make a running gateway read its configuration, keys and certificates again.

    Clients whose credentials were replaced are logged out, and the others stay connected. A faulty file changes
    nothing (see 'p2pledger docs integrating/fix').

    \b
    Example: p2pledger fix reload gateway/gateway.toml
    """
    import trio

    from p2pledger.services.fix.gateway.control import request_reload
    from p2pledger.services.venues.gateway import served_config

    trio.run(request_reload, served_config(config)[0].store, config)
    echo(f"The gateway has reloaded {config}")


@command
def serve_echo(
    port: PortOption = 9_878,
    dictionaries: Annotated[
        Path | None,
        typer.Option(
            "--dictionaries",
            metavar="DIR",
            help="A folder with QuickFIX's FIX44.xml, FIX50SP2.xml and FIXT11.xml. By default the built-in ones.",
        ),
    ] = None,
) -> None:
    """Test a FIX engine against the gateway's session layer.

    It listens on 127.0.0.1 as ISLD, for TW44 (FIX 4.4) and TW50SP2 (FIX 5.0 SP2), until Ctrl-C. It sends messages of
    types D and d back, and needs no ledger. Sequence numbers restart at each logon
    (see 'p2pledger docs integrating/fix').

    \b
    Example: p2pledger fix echo --port 9878
    """
    from tempfile import TemporaryDirectory

    from p2pledger.engine.server.hosting.runner import Runner
    from p2pledger.services.fix.acceptor import Acceptor, listen
    from p2pledger.services.fix.echo import echo_sessions
    from p2pledger.services.fix.store import Store

    async def serve() -> None:
        acceptor = Acceptor(echo_sessions(store, dictionaries), authenticate=None)
        listeners = await listen("127.0.0.1", port)
        print(f"FIX echo is listening on 127.0.0.1:{listeners[0].socket.getsockname()[1]}", flush=True)
        await acceptor.serve(listeners)

    with TemporaryDirectory(prefix="p2pledger-fix-echo-") as directory, Store(Path(directory)) as store:
        Runner("echo").run(serve, log_format="%(message)s")
