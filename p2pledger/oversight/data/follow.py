"""Keeps a Parquet data set current, in a folder or on S3-compatible storage (docs/integrating/export-and-sql.md)."""

from __future__ import annotations

import hashlib
import threading
import time
from collections.abc import Callable, Generator, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from p2pledger.engine.directory.config import load_keypair
from p2pledger.engine.storage.errors import DirectoryInUse
from p2pledger.engine.storage.holds import HOLDS_FOLDER, place_hold, release_hold
from p2pledger.engine.storage.lock import DirectoryLock
from p2pledger.market.index.past import Past
from p2pledger.oversight.data.data_set import DataSet
from p2pledger.oversight.data.destination import Destination, StoreUnavailable
from p2pledger.oversight.data.rounds import Reached, Rounds, Written
from p2pledger.oversight.data.source import Selection
from p2pledger.oversight.data.tables import TABLES, DataTable, table_named
from p2pledger.primitives.backoff import Backoff
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError

if TYPE_CHECKING:
    from pyarrow.fs import FileSystem

__all__ = ["Reached", "Waiting", "Written", "follow"]

_POLL_S: Final = 1.0
_BACKOFF_S: Final = Backoff(_POLL_S, 60.0)
_START_S: Final = 10.0
"""The time allowed for a node that has just started to create its index."""
_STOP_S: Final = 10.0
"""The time allowed after a stop for exporting the blocks that are already final."""
_PASSING: Final = (StoreUnavailable.code, "index_behind", "no_index")


@dataclass(frozen=True, slots=True)
class Waiting:
    """An export's notice that the destination or the index is unavailable, and that it retries in ``seconds``."""

    code: str
    why: str
    seconds: float


class _OutOfTime(Exception):
    pass


def follow(
    node: Path,
    out: str | Path,
    tables: Sequence[str] = ("all",),
    *,
    first: int | None = None,
    last: int | None = None,
    asset: bytes = b"",
    party: bytes = b"",
    key: bytes = b"",
    reader: str = "",
    every_s: float = 3_600,
    file_bytes: int = 64 * 2**20,
    hold: bool = True,
    take_over: bool = False,
    filesystem: FileSystem | None = None,
    stop: threading.Event | None = None,
) -> Generator[Written | Reached | Waiting]:
    """Export the index in the directory ``node`` to ``out``, and keep doing so while the caller iterates.

    ``out`` is a folder or an ``s3://`` address, or a path in a pyarrow ``filesystem``. ``all`` names the history
    tables. A new data set begins at height ``first``. The export ends at height ``last``, when ``stop`` is set, or
    when the iterator is closed. ``asset``, ``party``, ``key`` and ``reader`` are those of ``Selection``.

    The pause between rounds doubles from one second to ``every_s``. A file ends with the block that passes
    ``file_bytes``. With ``hold`` the node prunes nothing that the data set lacks, even after the export has ended.
    ``take_over`` replaces the writer of another node.

    Raises InvalidInput ``other_export``, ``other_writer``, ``no_key``, ``pruned`` or ``usage``. P2PLedgerError
    ``store_unavailable`` is raised only at the start; later the export yields ``Waiting`` and tries again.
    """
    if not (every_s >= _POLL_S and file_bytes > 0 and (first or 0) >= 0):
        raise InvalidInput("every_s and file_bytes must be at least 1, and first at least 0", code="usage")
    filters, stop = Selection(0, 0, asset, party, key, reader), stop or threading.Event()
    chosen, destination = _tables(tables, filters), Destination(str(out), filesystem)
    with ExitStack() as stack:
        past = stack.enter_context(closing(Past.wait_beside(node, _START_S)))
        data_set = DataSet(destination, load_keypair(node).public_key.hex()[:16])
        rounds = Rounds(past, data_set, chosen, filters, first, file_bytes, _stop_check(stop))
        folder = node / HOLDS_FOLDER / f"export-{hashlib.sha256(destination.name.encode()).hexdigest()[:16]}"
        stack.callback(_locked(folder, destination).release)
        stack.callback(_release, data_set)
        data_set.claim(take_over=take_over)

        def move_hold() -> None:
            if hold:
                place_hold(folder, f"the export to {destination.name}", max(rounds.height, 0))
            else:
                release_hold(folder)

        move_hold()
        pause_s = retry_s = _POLL_S
        while True:
            is_stopping, before = stop.is_set(), rounds.height
            try:
                newest = past.index.height
                for event in rounds.catch_up(newest if last is None else min(newest, last)):
                    if isinstance(event, Reached):
                        move_hold()
                    yield event
            except _OutOfTime:
                return
            except P2PLedgerError as error:
                if error.code not in _PASSING:
                    raise
                if stop.is_set():
                    return
                yield Waiting(error.code, str(error), retry_s)
                if stop.wait(retry_s):
                    return
                retry_s = _BACKOFF_S.after(retry_s)
                continue
            if is_stopping or (last is not None and rounds.height >= last):
                return
            retry_s = _POLL_S
            if rounds.height == before or last is not None:
                stop.wait(_POLL_S)
            else:
                stop.wait(min(pause_s, threading.TIMEOUT_MAX))
                pause_s = Backoff(_POLL_S, every_s).after(pause_s)


def _tables(names: Sequence[str], filters: Selection) -> list[DataTable]:
    if isinstance(names, str) or not names:
        raise InvalidInput("name the tables in a list, such as ['all']", code="usage")
    if "latest_instructions" in names:
        why, hint = (
            "each day's file would repeat all history",
            "Follow the table 'instructions' instead, and take the last row of each instruction",
        )
        raise InvalidInput("--follow does not support the table latest_instructions", why=why, hint=hint, code="usage")
    if "trades" in names:
        why, hint = "the rows of open trades change", "Follow the table finished_trades instead"
        raise InvalidInput("--follow does not support the table trades", why=why, hint=hint, code="usage")
    is_whole = not (filters.asset or filters.party or filters.key)
    history = [name for name, table in TABLES.items() if table.is_history and (is_whole or name != "ledger")]
    wanted = dict.fromkeys(each for name in names for each in (history if name == "all" else [name]))
    return [table_named(name) for name in wanted]


def _locked(folder: Path, destination: Destination) -> DirectoryLock:
    """Take a lock on this machine that prevents a second export to the same destination.

    The writer's registration in the destination is not enough: it cannot tell a running export of this node from a
    crashed one.
    """
    folder.mkdir(parents=True, exist_ok=True)
    try:
        return DirectoryLock(folder, "p2pledger report export --follow")
    except DirectoryInUse as error:
        what, why = "another export writes this data set", error.what.replace("the directory", "it")
        raise InvalidInput(what, where=destination.name, why=why, hint="Stop it first", code="other_writer") from None


def _release(data_set: DataSet) -> None:
    with suppress(StoreUnavailable):  # The next start on this node replaces the claim.
        data_set.release()


def _stop_check(stop: threading.Event) -> Callable[[], None]:
    """Return a function that raises ``_OutOfTime`` once ``stop`` has been set for more than ``_STOP_S`` seconds."""
    deadline_s = 0.0

    def check() -> None:
        nonlocal deadline_s
        if stop.is_set():
            deadline_s = deadline_s or time.monotonic() + _STOP_S
            if time.monotonic() > deadline_s:
                raise _OutOfTime

    return check
