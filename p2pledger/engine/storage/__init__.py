"""Durable storage: the block log, vote log, snapshots and query index."""

from typing import TYPE_CHECKING

from p2pledger._compat.imports import moved_names

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)
