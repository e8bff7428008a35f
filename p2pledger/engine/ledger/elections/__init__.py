"""The state that decides who may produce the next block, in one module for each engine.

Every file has the same two writers and its own readers. ``write_genesis_rows`` writes the engine's first rows into the
genesis state; ``open_block`` updates them, before the transactions of a block are executed. The readers are pure
functions of a version: the node converts their results for its engine. Simplex and poa need no rows, since their
validators simply rotate.
"""

from __future__ import annotations

from p2pledger import core
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.elections import dpos, pos, pow
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.genesis import Genesis

_MODULE_BY_ENGINE = {"pow": pow, "pos": pos, "dpos": dpos}


def write_genesis_rows(branch: core.Branch, genesis: Genesis) -> None:
    """Write the engine's initial rows. The genesis stakes must already be in the state."""
    if genesis.engine in _MODULE_BY_ENGINE:
        _MODULE_BY_ENGINE[genesis.engine].write_genesis_rows(branch, genesis)


def open_block(branch: core.Branch, header: Header, spec: Chainspec) -> None:
    """Update the engine's rows for the block of ``header``, on the state after its parent.

    Raises PeerFault for an invalid header, which an engine would have rejected before execution.
    """
    if spec.engine in _MODULE_BY_ENGINE:
        _MODULE_BY_ENGINE[spec.engine].open_block(branch, header, spec)
