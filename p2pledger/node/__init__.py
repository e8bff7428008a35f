"""Ledger, engine, mempool, batches and chain behind one door."""

from typing import TYPE_CHECKING

from p2pledger._moved import moved_names

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)
