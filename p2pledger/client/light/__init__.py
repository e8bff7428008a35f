"""The light client: trusts the genesis, and checks everything that a node sends (docs/operating/storage.md)."""

from typing import TYPE_CHECKING

from p2pledger._compat.imports import moved_names

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)
