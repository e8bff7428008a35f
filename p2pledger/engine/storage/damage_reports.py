"""Lets another process tell a running node of a damaged block or batch, so that the repair does not wait for a scrub.

The file holds one height or one digest. It is only a hint: the node checks the data itself, and a report that is
overwritten or lost is made again by the next read.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Final

from p2pledger.engine.storage.files import read_bounded
from p2pledger.engine.storage.tables import LOG_FILE

_REPORT_FILE: Final = "damage_report"
_DIGEST_BYTES: Final = 32


def report_damage(directory: Path, item: int | bytes) -> None:
    """Report a height or a batch's digest. The directory of a stopped node stays as it is."""
    with suppress(OSError):
        if (directory / LOG_FILE).exists():
            (directory / _REPORT_FILE).write_bytes(item.to_bytes(8, "big") if isinstance(item, int) else item)


def take_report(directory: Path) -> int | bytes | None:
    try:
        data = read_bounded(directory / _REPORT_FILE, _DIGEST_BYTES)
        (directory / _REPORT_FILE).unlink()
    except OSError:
        return None
    return data if len(data) == _DIGEST_BYTES else int.from_bytes(data[:8], "big") % 2**62
