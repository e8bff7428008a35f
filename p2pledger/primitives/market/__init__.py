"""The operations of the securities market, one module for each subject. ``operations.py`` lists them all."""

from typing import TYPE_CHECKING

from p2pledger._compat.imports import moved_names

__all__: list[str] = []  # ``moved_names`` adds the released name.

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)
