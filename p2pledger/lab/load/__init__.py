"""Load generation: trades, their arrival times, and the open-loop generator that tracks each to its outcome."""

from typing import TYPE_CHECKING

from p2pledger._compat.imports import moved_names

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)
