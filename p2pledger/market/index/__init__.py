"""The index of a node: a separate process next to the node.

The node hands over the history of each final block (``engine/server/feed/index_feed.py``). This process stores it by
account, by row and by transaction (``market/index/store.py``). Where processors are scarce it gives way to the node,
falls behind, and catches up later.

    follower.py    from the node's feed into the index; execution.py executes the blocks that the feed lacks
    store.py       writes the file, with run_writer.py; upgrade.py and migration.py bring an older one up to date
    reader.py      reads it, through packed_layer.py and runs.py, or legacy_layer.py
    unsettled.py   the lists of hindered and failed trades
    mentions.py    the instructions that name an account without an event for it
    past.py        the views of the market at any height
    retired.py     finds retired records; record_proofs.py proves them
    pruning.py     forgets old history
    service.py     answers clients, on a port of its own, with the rights of newest_state.py
    __main__.py    the process
    launcher.py    starts and restarts the process for a node
"""
