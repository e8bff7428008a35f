"""State rows and checks that several features share, and the guards on movements. Nothing here moves units."""

from typing import TYPE_CHECKING

from p2pledger._compat.imports import moved_names

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)
