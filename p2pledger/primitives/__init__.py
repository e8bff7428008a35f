"""Shared by all layers: errors, the canonical codec, keys, types, messages, parameters and genesis."""

from typing import TYPE_CHECKING

from p2pledger._compat.imports import moved_names

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)
