"""Finds damage in a node's store, and repairs it from peers."""
