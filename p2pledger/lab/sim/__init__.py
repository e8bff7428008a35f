"""A seeded simulation that drives the server's peers, with clocks, links, disks, Byzantine nodes and checkers."""

from typing import TYPE_CHECKING

from p2pledger._compat.imports import moved_names

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)
