"""The response by which a client completes an amendment."""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.deferred import dataclass

MAX_OPERATION_BYTES: Final = 65_536


@dataclass(frozen=True, slots=True)
class PresentTerms:
    """``operation`` is an encoded one whose optional fields leave the terms as they are; empty if there are none."""

    operation: bytes
