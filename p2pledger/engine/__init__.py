"""The peer-to-peer engine: consensus, gossip, storage and the node. It imports no market."""
