"""The result of a node's newest final block, which no header has certified yet.

An application can give validators different results, for example in two versions of Python. If no quorum agrees, the
network pauses after that block, until enough operators have restarted their nodes in one environment. So a start must
execute the block again, even if the node has stored the state after it.
"""

from __future__ import annotations

from contextlib import closing, suppress
from dataclasses import replace
from typing import Any

from p2pledger import core
from p2pledger.engine.application import Application
from p2pledger.engine.node.archive import Archive
from p2pledger.engine.node.replay import replay
from p2pledger.engine.server.observability.journal import Journal
from p2pledger.engine.server.state_store import StateStore
from p2pledger.engine.server.store.anchor import final_block, max_start_height
from p2pledger.engine.server.store.archive import load_recovery
from p2pledger.engine.server.store.snapshots import load_newest_snapshot
from p2pledger.engine.storage.errors import DamagedStore
from p2pledger.engine.storage.files import remove_durably
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.engine.storage.store import Store
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.errors import P2PLedgerError


def recheck_newest_state(
    genesis: Genesis,
    application: Application[Any],
    archive: Archive,
    store: Store,
    snapshots: Snapshots,
    states: StateStore,
    journal: Journal,
) -> None:
    """Delete the snapshot and the checkpoint of the newest final block, if the block gives another result here.

    The replay uses temporary files. If it fails, the stored state stays: it may be the only one that the node can use.
    """
    if (root := _find_uncertified_root(store, snapshots, states)) is None:
        return
    height = store.final_height
    try:
        with closing(StateStore.temporary(store.directory)) as scratch:
            below = replace(load_recovery(store), final_height=height - 1)
            earlier = load_newest_snapshot(store, snapshots, below, journal, scratch)
            state = scratch.adopt(application.genesis_state(genesis)) if earlier.state is None else earlier.state
            chain, _ = replay(genesis, archive, replace(earlier, state=state, final_height=height), application)
        assert chain.root.outcome is not None
        if (chain.root.outcome.state_root, chain.root.outcome.codes) == (root, archive.receipts(height)):
            return
        remove_durably(snapshots.path_of(height))
    except (P2PLedgerError, OSError) as error:
        sentence = f"This node cannot execute block {height:,} again, and keeps its stored result: {error}"
        journal.write("warning", "result_kept", (("height", height), ("sentence", sentence)))
        return
    states.discard_checkpoint()
    sentence = f"Block {height:,} gives another result here than the stored one, which this node discards"
    journal.write("warning", "result_discarded", (("height", height), ("sentence", sentence)))


def _find_uncertified_root(store: Store, snapshots: Snapshots, states: StateStore) -> bytes | None:
    """Return the root of the stored state after the newest final block, unless that block's header has this root."""
    height, root = store.final_height, None
    if not store.anchor_height < height <= max_start_height(store):  # An anchor has been proved.
        return None
    with suppress(core.StateUnreadable):  # The start reports and repairs all damage.
        if (checkpoint := states.read_checkpoint()) is not None and checkpoint.height == height:
            root = checkpoint.state_root
    with suppress(P2PLedgerError):
        if root is None and height in snapshots.heights():
            root = snapshots.check(snapshots.path_of(height)).state_root
        if root is not None and root != final_block(store, height).header.parent_state_root:
            return root
    return None


def update_newest_receipts(store: Store, codes: bytes) -> None:
    """Store the newest final block's receipts, if its execution at this start has changed them.

    ``codes`` is empty if the start has not executed the block.
    """
    with suppress(DamagedStore):  # The scrub repairs it.
        if codes and (stored := store.receipts(store.final_height)) is not None and stored.codes != codes:
            store.replace(replace(stored, codes=codes), stored.height)
