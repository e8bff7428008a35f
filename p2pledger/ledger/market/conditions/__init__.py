"""Who may, and what stands: parties, permissions, instruments, money, orders. Nothing here moves a unit."""

from typing import TYPE_CHECKING

from p2pledger._moved import moved_names

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)
