"""Responses that tell a signer what keys and identifiers stand for."""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.deferred import dataclass

MAX_RECORDS: Final = 50
"""The limit on records in one query for summaries."""


@dataclass(frozen=True, slots=True)
class KeyNameLine:
    key: bytes
    name: str


@dataclass(frozen=True, slots=True)
class KeyNames:
    """The names that an account has given to its keys."""

    lines: tuple[KeyNameLine, ...]


@dataclass(frozen=True, slots=True)
class RecordSummary:
    """A record's main terms in words, such as the question of a vote."""

    id: bytes
    summary: str


@dataclass(frozen=True, slots=True)
class RecordSummaries:
    """The records that exist, and that the reader may read."""

    lines: tuple[RecordSummary, ...]
