"""Starts the explorer of a cluster or demo on demand: the socket listens at once, and a visit starts the process.

An unused explorer therefore costs nothing. If the process ends, the next visit starts it again. This module does not
import starlette.
"""

from __future__ import annotations

import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from importlib.util import find_spec
from pathlib import Path
from typing import Final

import trio

from p2pledger.cluster.index_folder import folder_of
from p2pledger.engine.network.transport.listening import listening_socket
from p2pledger.engine.server.hosting.children import end_child, module_command, open_child
from p2pledger.primitives.errors import InvalidInput

_ADDRESS_FILE: Final = "explorer.address"
_PORT_FILE: Final = "explorer.port"
_LOG_FILE: Final = "explorer.log"
_PAUSE_S: Final = 1.0
_BACKLOG: Final = 1_024
"""The listen backlog. Beyond it the kernel ignores a connection, and its client retries only after seconds."""


def is_installed() -> bool:
    return find_spec("starlette") is not None


def require_installed() -> None:
    """Raise InvalidInput ``missing_extra`` if the package was installed without starlette."""
    if not is_installed():
        hint = "Run pip install starlette"
        raise InvalidInput("the explorer needs starlette", hint=hint, code="missing_extra")


def listening_on(host: str, port: int) -> socket.socket:
    """Return a listening socket. Raises InvalidInput ``no_port`` if the address cannot be bound."""
    try:
        return listening_socket(host, port, _BACKLOG)
    except OSError as error:
        hint = "Choose another port; 0 takes a free one"
        why = error.strerror or str(error)
        raise InvalidInput(f"cannot listen on {host}:{port}", why=why, hint=hint, code="no_port") from None


def address_in(directory: Path) -> str:
    """Return the explorer address of the cluster that runs in this directory; empty if it has none."""
    try:
        return (directory / _ADDRESS_FILE).read_text(encoding="ascii").strip()
    except OSError, ValueError:
        return ""


@asynccontextmanager
async def explorer_beside(directory: Path, *, port: int = 0, is_wanted: bool = True) -> AsyncIterator[str]:
    """Yield the loopback address of a cluster's explorer; empty if it is not wanted or no node has an index."""
    (directory / _ADDRESS_FILE).unlink(missing_ok=True)
    folder = None
    with suppress(InvalidInput):
        folder = folder_of(directory) if is_wanted else None
    if folder is None:
        yield ""
        return
    with listening_on("127.0.0.1", port) if port else _listen_as_before(directory) as listener:
        (directory / _PORT_FILE).write_text(f"{listener.getsockname()[1]}\n", encoding="ascii")
        address = f"http://127.0.0.1:{listener.getsockname()[1]}/"
        (directory / _ADDRESS_FILE).write_text(f"{address}\n", encoding="ascii")
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_keep, folder, listener, directory / _LOG_FILE)
                yield address
                nursery.cancel_scope.cancel()
        finally:
            (directory / _ADDRESS_FILE).unlink(missing_ok=True)


def _listen_as_before(directory: Path) -> socket.socket:
    """Listen on the port of the cluster's last run, so that open pages and bookmarks work. Else take a free one."""
    with suppress(OSError, ValueError, OverflowError, InvalidInput):
        return listening_on("127.0.0.1", int((directory / _PORT_FILE).read_text(encoding="ascii")))
    return listening_on("127.0.0.1", 0)


async def _keep(folder: Path, listener: socket.socket, log: Path) -> None:
    command = module_command("p2pledger.services.web", str(folder), str(listener.fileno()))
    while True:
        await trio.lowlevel.wait_readable(listener)
        with suppress(OSError):  # Whatever becomes of the explorer, the cluster goes on.
            process = await open_child(command, log, pass_fds=(listener.fileno(),))
            try:
                await process.wait()
            finally:
                await end_child(process)  # It only writes drafts, each whole or not at all.
        await trio.sleep(_PAUSE_S)
