"""Starts the index process for a node, wakes it for new blocks, and restarts it when it ends."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import trio

from p2pledger.engine.application import BlockSignal
from p2pledger.engine.directory.config import KEY_FILE
from p2pledger.engine.server.hosting.children import end_child, module_command, open_child
from p2pledger.engine.signers.encrypted import environment_for
from p2pledger.primitives.backoff import Backoff
from p2pledger.primitives.text.parsers import parse_json

_BACKOFF_S: Final = Backoff(0.5, 60.0)
"""The pauses before a restart. They grow until a process has run for longer than their limit."""
_TIMEOUT_S: Final = 2.0
"""How long to wait for the index process to exit."""
_REPORTS: Final = frozenset({"hurry", "port", "error", "note"})


Log = Callable[[str, str, tuple[tuple[str, str | int], ...]], None]


async def keep_index(
    directory: Path, listens: Callable[[int], Awaitable[None]], log: Log, blocks: BlockSignal | None = None
) -> None:
    """Run the index process until cancelled. ``listens`` gets the index's port, and 0 when the process has ended.

    A failure of the index never stops the node. Without ``blocks``, the index polls for new ones and executes them.
    """
    pause_s = _BACKOFF_S.first
    while True:
        begun_s = trio.current_time()
        sentence = await _run(directory, listens, log, blocks)
        log("error", "index_ended", (("sentence", sentence),))
        if trio.current_time() - begun_s > _BACKOFF_S.limit:
            pause_s = _BACKOFF_S.first
        await listens(0)
        await trio.sleep(pause_s)
        pause_s = _BACKOFF_S.after(pause_s)


async def _run(directory: Path, listens: Callable[[int], Awaitable[None]], log: Log, blocks: BlockSignal | None) -> str:
    """Run one index process until it ends, and return the reason."""
    arguments = str(directory), str(getattr(blocks, "node_port", 0)), *_fed_height(blocks).split()
    command = module_command("p2pledger.market.index", *arguments)
    try:
        process = await open_child(command, env=environment_for(directory / KEY_FILE), start_new_session=False)
    except OSError as error:
        return f"it cannot be started: {error.strerror or error}"
    assert process.stdout is not None
    sentence, unread = "it was killed", b""
    try:
        async with trio.open_nursery() as nursery:
            if blocks is not None:
                nursery.start_soon(_wake, process, blocks)
            async for data in process.stdout:
                *lines, unread = (unread + data).split(b"\n")
                for stated in map(_object_in, lines):
                    if "hurry" in stated:
                        if blocks is not None:
                            blocks.hurry()
                    elif "port" in stated:
                        log("info", "index_listening", (("port", stated["port"]),))
                        await listens(stated["port"])
                    elif "error" in stated:
                        sentence = stated["error"]
                    else:
                        log("warning", "index_note", (("sentence", stated["note"]),))
            nursery.cancel_scope.cancel()
    finally:
        await end_child(process, _TIMEOUT_S)
    return sentence


async def _wake(process: trio.Process, blocks: BlockSignal) -> None:
    assert process.stdin is not None
    with suppress(trio.BrokenResourceError):
        while True:
            await blocks.wait()
            await process.stdin.send_all(f"{_fed_height(blocks)}\n".encode())


def _fed_height(blocks: BlockSignal | None) -> str:
    """Return the height of the node's feed; empty if it has none."""
    return str(getattr(blocks, "fed_height", ""))


def _object_in(line: bytes) -> dict[str, Any]:
    """Parse a line of the process's output as a JSON object. Any line that is no report becomes a note."""
    try:
        stated = parse_json(line)
    except ValueError:
        stated = None
    if isinstance(stated, dict) and not _REPORTS.isdisjoint(stated):
        return stated
    return {"note": line.decode("utf-8", "replace")}
