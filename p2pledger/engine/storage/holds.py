"""Holds: a process that follows a node records how far it has read, and pruning keeps the unread blocks.

    holds/NAME/hold.json     {"holder": "the export to s3://lake/market", "height": 1042}

A hold outlives its process, as a replication slot does, so that a restart finds its blocks. It protects the state
after ``height`` and every block from ``height`` on, in the block store and in the index.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final

from p2pledger.engine.storage.files import read_bounded, remove_durably, sync_directory, write_durably
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.text.parsers import parse_json
from p2pledger.primitives.text.saved_text import decode_text

HOLDS_FOLDER: Final = "holds"
_HOLD_FILE: Final = "hold.json"


@dataclass(frozen=True, slots=True)
class Hold:
    """A reader's claim that keeps the blocks from ``height`` on from being pruned.

    ``holder`` describes the reader for messages. Deleting ``path`` releases the hold.
    """

    holder: str
    height: int
    path: Path

    def to_error(self) -> P2PLedgerError:
        """Return the error ``pruning_waits`` that explains this hold."""
        return P2PLedgerError(
            f"pruning is held back by {self.holder}, which has only reached height {self.height}",
            hint=f"Let it run. If it is no longer needed, delete {self.path}",
            code="pruning_waits",
        )


def lowest_hold(directory: Path) -> Hold | None:
    """Return the hold that is furthest behind in a node's directory."""
    return min(holds_in(directory), key=lambda hold: hold.height, default=None)


def holds_in(directory: Path) -> list[Hold]:
    """Return the holds in a node's directory. An unreadable one holds everything."""
    holds = []
    for path in sorted((directory / HOLDS_FOLDER).glob(f"*/{_HOLD_FILE}")):
        try:
            found = parse_json(decode_text(read_bounded(path), str(path)))
            holds.append(Hold(str(found["holder"]), max(0, int(found["height"])), path))
        except FileNotFoundError:
            continue
        except OSError, InvalidInput, ValueError, TypeError, KeyError, OverflowError:
            holds.append(Hold("a hold that cannot be read", 0, path))
    return holds


def place_hold(folder: Path, holder: str, height: int) -> None:
    """Place or move the hold of ``folder``, which exists below ``HOLDS_FOLDER``. It survives a power cut."""
    write_durably(folder / _HOLD_FILE, json.dumps({"holder": holder, "height": height}).encode() + b"\n")
    for parent in folder.parents[:2]:
        sync_directory(parent)


def release_hold(folder: Path) -> None:
    """Release the hold of ``folder``, if it has one."""
    remove_durably(folder / _HOLD_FILE)
