"""Derives movements, events by account and search keys from a block's outcome. The package does no I/O."""
