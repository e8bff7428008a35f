"""The response of the view ``published_values``."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class SupersededLine:
    """A value that its publisher has corrected, and the reason that it gave."""

    value: str
    published_ms: int
    reason: str


@dataclass(frozen=True, slots=True)
class ValueLine:
    """A published price or rate. ``superseded`` lists its earlier values, the oldest first.

    ``currency`` is empty if the name is no asset's, or if it is ambiguous. ``published_ms`` is the time of the latest
    publication or correction, and 0 before rules version 7.
    """

    name: str
    day: int
    value: str
    currency: str
    published_ms: int
    superseded: tuple[SupersededLine, ...]


@dataclass(frozen=True, slots=True)
class PublishedValues:
    """A page of one publisher's values. ``next`` starts the next page."""

    lines: tuple[ValueLine, ...]
    next: bytes
