"""How the world outside talks to a node: client and HTTP."""

from typing import TYPE_CHECKING

from p2pledger._moved import moved_names

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)
