"""The Unix socket in a gateway's store, by which ``fix reload`` asks for a reload and learns its result."""

from __future__ import annotations

import json
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.access.control import SOCKET_FILE, read_line, socket_path
from p2pledger.primitives.errors import BadConfiguration, InvalidInput

_TIMEOUT_S: Final = 120.0
_ERRORS: Final = (OSError, ValueError, trio.BrokenResourceError, trio.TooSlowError)


async def serve_reloads(
    store: Path, config: Path, reload: Callable[[], Awaitable[str]], *, task_status: trio.TaskStatus[None]
) -> None:
    """Serve until cancelled. ``reload`` returns its fault, if any. The caller must hold the store's lock."""

    async def answer(stream: trio.SocketStream) -> None:
        with suppress(*_ERRORS):
            is_own = (await read_line(stream)).get("config") == str(await trio.Path(config).resolve())
            fault = await reload() if is_own else f"it was started with another file, {config}"
            await stream.send_all(json.dumps({"fault": fault}).encode() + b"\n")

    path = store / SOCKET_FILE
    with trio.socket.socket(trio.socket.AF_UNIX) as listener:
        try:
            path.unlink(missing_ok=True)
            with socket_path(store) as name:
                await listener.bind(name)
            path.chmod(0o600)
            listener.listen()
        except OSError as error:
            logging.getLogger("p2pledger.fix").warning("only SIGHUP can reload, since %s fails: %s", path, error)
            return task_status.started()
        task_status.started()
        try:
            await trio.serve_listeners(answer, [trio.SocketListener(listener)])
        finally:
            path.unlink(missing_ok=True)


async def request_reload(store: Path, config: Path) -> None:
    """Wait until the gateway has applied its file. Raises BadConfiguration, or InvalidInput ``not_running``."""
    try:
        with trio.fail_after(_TIMEOUT_S), socket_path(store) as name:
            async with await trio.open_unix_socket(name) as stream:
                await stream.send_all(json.dumps({"config": str(await trio.Path(config).resolve())}).encode() + b"\n")
                fault = (await read_line(stream))["fault"]
    except _ERRORS as error:
        what, hint = "no gateway with this store answers", "Run this as the gateway's user. A new store needs a restart"
        raise InvalidInput(what, where=str(store), why=str(error), hint=hint, code="not_running") from None
    if fault:
        raise BadConfiguration("the gateway keeps its previous configuration", why=fault)
