"""Whether a transaction is valid in a block (``primitives/chain/validity.py``)."""

from __future__ import annotations

from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.validity import check_validity
from p2pledger.primitives.reasons import Reason


def validity_in(block: BlockContext, valid_until: int) -> Reason:
    """Return ``EXPIRED``, ``TOO_FAR_AHEAD`` or ``OK``."""
    window = block.spec.parameters.replay_window
    return check_validity(valid_until, block.height, block.time_ms, window, block.rules_version)
