"""Keeps a node stopped after it has seen a fork or a foreign state root, until its operator clears the stop.

A restarted node has forgotten the rival block, so it would go on and report itself healthy. A node that has reported
for a restart, or accepted one, stays stopped under the old genesis, and nothing clears that.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Final

from p2pledger.engine.storage.files import remove_durably, write_durably
from p2pledger.engine.storage.tables import CHAIN_FILE
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.errors import BadConfiguration

STOP_FILE: Final = "safety_stop"
ENDED_FILE: Final = "ended_chain"
"""The name of the file that holds the hash of the newest genesis under which this node must not run."""
_PERSISTENT_CODES: Final = frozenset({"finality_violated", "foreign_state_root"})
"""The stops that are recorded on disk. Other stops recur at each start for as long as their cause lasts."""
_MAX_BYTES: Final = 4_096
STOP_HINT: Final = (
    "Find the cause (see 'p2pledger docs forks'). "
    "Unless the node is on the abandoned branch of a fork, run: p2pledger node clear-stop"
)


def record_stop(directory: Path, code: str, sentence: str) -> None:
    """Record a stop, if it is of a kind that must last."""
    if code in _PERSISTENT_CODES:
        try:
            write_durably(directory / STOP_FILE, f"{code}: {sentence}\n".encode(errors="replace"))
        except OSError:
            with suppress(OSError):  # A full disk usually still takes an empty file.
                (directory / STOP_FILE).touch()


def recorded_stop(directory: Path) -> str | None:
    """Return the reason for a stop that is in force."""
    try:
        with (directory / STOP_FILE).open("rb") as file:
            return file.read(_MAX_BYTES).decode(errors="replace").strip() or "the node's log has the reason"
    except FileNotFoundError:
        return None
    except OSError as error:
        return f"{STOP_FILE} cannot be read: {error.strerror}"


def stop_in_force(directory: Path) -> str | None:
    """Return the reason for a stop that would prevent the next start."""
    return recorded_stop(directory) if (directory / CHAIN_FILE).exists() else None


def clear_stop(directory: Path) -> None:
    remove_durably(directory / STOP_FILE)


def mark_chain_ended(directory: Path, genesis: Genesis) -> None:
    """Prevent the node from running until its genesis has another restart. The caller holds the directory's lock."""
    write_durably(directory / ENDED_FILE, genesis.hash)


def require_not_ended(directory: Path, genesis: Genesis) -> None:
    """Raise BadConfiguration ``restart_pending`` if ``mark_chain_ended`` applies to this genesis.

    The caller holds the directory's lock.
    """
    path = directory / ENDED_FILE
    if path.exists() and path.read_bytes() not in genesis.hashes[:-1]:
        raise BadConfiguration(
            "this node has left its chain for a restart of the network",
            where=str(directory),
            why="a further vote could finalise a block that the restart does not keep",
            hint="When the members have signed: p2pledger network restart accept "
            "(see 'p2pledger docs disaster-recovery')",
            code="restart_pending",
        )


def require_no_stop(directory: Path) -> None:
    """Raise BadConfiguration ``safety_stop`` if a stop is recorded.

    That error's exit code tells service managers not to restart the node. If the operator has deleted the block log,
    and so abandoned the disputed chain, the stop is cleared instead.
    """
    if (reason := recorded_stop(directory)) is None:
        return
    if (directory / CHAIN_FILE).exists():
        what = "this node stopped for safety, and will not start until its operator clears the stop"
        raise BadConfiguration(what, where=str(directory), why=reason, hint=STOP_HINT, code="safety_stop")
    clear_stop(directory)
