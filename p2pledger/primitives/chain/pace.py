"""The limits of the rate of blocks under Simplex. Leaders keep them (``engine/node/pace.py``); no rule checks them."""

from __future__ import annotations

from math import ceil
from typing import Final

from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.versions import Gate

SUSTAINED_INTERVAL_MS: Final = 5
"""The least mean time between blocks. It bounds their disk space, and the rate of everything that counts them."""
BURST_MS: Final = 10_000
"""How far a burst of blocks may run ahead of that mean."""
NEW_NETWORK_INTERVAL_MS: Final = 1
"""The ``block_interval_ms`` of a new network, local or founded. Block times differ by that much anyway."""


def default_parameters(engine: str, rules_version: int) -> Parameters:
    """Return the parameters of a genesis that names none. Without deadlines, fast blocks expire transactions."""
    if engine == "simplex" and Gate.DEADLINES.applies(rules_version):
        return Parameters(block_interval_ms=NEW_NETWORK_INTERVAL_MS)
    return Parameters()


def max_blocks_within(duration_ms: float, interval_ms: int) -> int:
    """Return the most blocks that honest leaders make in a period."""
    return ceil(min(duration_ms / interval_ms, (duration_ms + BURST_MS) / SUSTAINED_INTERVAL_MS))


def min_duration_ms(blocks: int, interval_ms: int) -> int:
    """Return the least time in which honest leaders make so many blocks."""
    return max(blocks * interval_ms, blocks * SUSTAINED_INTERVAL_MS - BURST_MS)
