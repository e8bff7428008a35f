"""The response of the view ``present_terms``, from which a client fills in the terms that an amendment omits."""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.deferred import dataclass

MAX_OPERATION_BYTES: Final = 65_536


@dataclass(frozen=True, slots=True)
class PresentTerms:
    """The current terms that an amendment would replace, as an encoded operation; empty if there are none."""

    operation: bytes
