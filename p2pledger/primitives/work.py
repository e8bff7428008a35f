"""Work: what execution may cost at most. One unit is a microsecond of the reference machine."""

from __future__ import annotations

from typing import Final

__all__ = ["DUE_WORK", "LEAST_BLOCK_WORK"]

DUE_WORK: Final = 200
"""The work of one unit of ``due_per_block``."""
LEAST_BLOCK_WORK: Final = 250_000
"""The least that a vote may allow a block: every operation fits."""
