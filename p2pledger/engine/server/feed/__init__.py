"""Hands final blocks and their history to the node's index."""
