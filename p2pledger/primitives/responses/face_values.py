"""The response of the view of face values."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class FaceValueLine:
    """The face amount of one whole unit, as a decimal text. It is "0" if it must be set again after a split."""

    asset: bytes
    face_value: str


@dataclass(frozen=True, slots=True)
class FaceValueList:
    """A page of face values, by asset."""

    lines: tuple[FaceValueLine, ...]
    next: bytes
    """The cursor of the next page; empty on the last page."""
