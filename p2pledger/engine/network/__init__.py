"""Sessions, gossip, fetch and sync around a node, without I/O; ``transport/`` alone moves bytes."""

from typing import TYPE_CHECKING

from p2pledger._compat.imports import moved_names

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)
