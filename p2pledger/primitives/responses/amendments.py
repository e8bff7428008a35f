"""The response by which a client completes an amendment."""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.deferred import dataclass

MAX_OPERATION_BYTES: Final = 65_536


@dataclass(frozen=True, slots=True)
class PresentTerms:
    """The present terms, as an encoded ``operation`` whose optional fields keep them; empty if there are none."""

    operation: bytes
