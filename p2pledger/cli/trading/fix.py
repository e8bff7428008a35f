"""p2pledger fix: the FIX gateway and its tools."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from p2pledger.cli.output import command


@command
def echo(
    port: Annotated[int, typer.Option("--port", min=0, max=65_535, help="The port; 0 picks a free one.")] = 9_878,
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
    types D and d back, and needs no ledger. Sequence numbers restart at each logon (docs/integrating/fix.md).

    \b
    Example: p2pledger fix echo --port 9878
    """
    import signal
    from tempfile import TemporaryDirectory

    import trio

    from p2pledger.fix.acceptor import Acceptor, listen
    from p2pledger.fix.echo import echo_sessions
    from p2pledger.fix.store import Store

    async def serve(acceptor: Acceptor) -> None:
        listeners = await listen("127.0.0.1", port)
        with trio.open_signal_receiver(signal.SIGINT, signal.SIGTERM) as signals:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(acceptor.serve, listeners)
                print(f"FIX echo is listening on 127.0.0.1:{listeners[0].socket.getsockname()[1]}", flush=True)
                await anext(signals)
                nursery.cancel_scope.cancel()

    with TemporaryDirectory(prefix="p2pledger-fix-echo-") as directory, Store(Path(directory)) as store:
        trio.run(serve, Acceptor(echo_sessions(store, dictionaries), authenticate=None))
