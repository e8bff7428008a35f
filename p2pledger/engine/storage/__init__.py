"""What survives a crash: block log, vote log, snapshots and the query index."""

from typing import TYPE_CHECKING

from p2pledger._moved import moved_names

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)
