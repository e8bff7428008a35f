"""The state that decides who may produce the next block, in one module for each engine.

Every file has the same two writers and its own readers. ``found`` writes the engine's first rows into the genesis
state; ``open_block`` updates them, before the transactions of a block are executed. The readers are pure functions of a
version: the node converts their results for its engine. Simplex and poa need no rows, since their validators simply
rotate.
"""

from __future__ import annotations

from p2pledger import core
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.elections import dpos, pos, pow
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.genesis import Genesis

__all__ = ["found", "open_block"]

_KEPT = {"pow": pow, "pos": pos, "dpos": dpos}


def found(branch: core.Branch, genesis: Genesis) -> None:
    """Write the engine's initial rows. The genesis stakes must already be in the state."""
    if genesis.engine in _KEPT:
        _KEPT[genesis.engine].found(branch, genesis)


def open_block(branch: core.Branch, header: Header, spec: Chainspec) -> None:
    """Update the engine's rows for the block of ``header``, on the state after its parent.

    Raises PeerFault for an invalid header, which an engine would have rejected before execution.
    """
    if spec.engine in _KEPT:
        _KEPT[spec.engine].open_block(branch, header, spec)
