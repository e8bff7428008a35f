"""The state as the engine knows it: tables, validators, parameters, receipts, proofs and snapshots."""

from typing import TYPE_CHECKING

from p2pledger._compat.imports import moved_names

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)
