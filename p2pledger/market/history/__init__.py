"""Derives what a block did from its outcome: movements, events by account, and search keys. No I/O."""
