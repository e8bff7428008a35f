"""What is thrown at a network: trades, when they fall due, and the open-loop generator that follows each to its end."""

from typing import TYPE_CHECKING

from p2pledger._moved import moved_names

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)
