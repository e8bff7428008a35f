"""The life of a node's store: reads, checkpoints, snapshots, pruning and state sync."""
