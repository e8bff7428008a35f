"""The buckets of a holding: free, locked, pledged and so on. ``market/holdings/buckets.py`` explains each."""

from __future__ import annotations

from enum import IntEnum


class Bucket(IntEnum):
    """The part of a holding in which units are kept. The numbers are stored, and never change their meaning."""

    FREE = 0
    LOCKED = 1
    SETTLING = 2
    ESCROWED = 3
    PENDING = 4
    PAID_IN = 5
    PLEDGED = 6
    COMMITTED = 7
