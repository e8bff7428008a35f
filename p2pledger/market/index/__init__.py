"""The index of a node: a separate process next to the node.

The node writes final blocks, as always, and does nothing for the index. This process reads them from the block log,
executes them again with the same core, and stores their effects by account, by row and by transaction
(``market/index/store.py``). Where processors are scarce it gives way to the node, falls behind, and catches up later.

    follower.py    from the block log into the index
    store.py       writes the file, with run_writer.py; upgrade.py and migration.py bring an older one up to date
    reader.py      reads it, through packed_layer.py and runs.py, or legacy_layer.py
    past.py        the views of the market at any height
    retired.py     finds retired records; record_proofs.py proves them
    pruning.py     forgets old history
    service.py     answers clients, on a port of its own
    __main__.py    the process
    launcher.py    starts and restarts the process for a node
"""

from typing import TYPE_CHECKING

from p2pledger._compat.imports import moved_names

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)
