"""A seeded world that drives the same peers as the server does: clock, links, disks, villains, checkers."""

from typing import TYPE_CHECKING

from p2pledger._moved import moved_names

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)
