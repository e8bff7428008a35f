"""Sessions, gossip, fetch and sync around a node, without I/O; ``transport/`` alone moves bytes."""
