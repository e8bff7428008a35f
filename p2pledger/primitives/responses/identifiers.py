"""The response of the view that completes identifiers."""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.deferred import dataclass

MIN_DIGITS: Final = 4
"""The minimum number of hexadecimal digits in an abbreviated identifier."""
MIN_ACCOUNT_DIGITS: Final = 12
"""The minimum number of hexadecimal digits in an abbreviated account, so that a typo never matches one by chance."""
UNGUESSABLE_DIGITS: Final = 16
"""A prefix of this many digits cannot be guessed, so its sender must have been given the identifier."""
MAX_MATCHES: Final = 10
MAX_REFERENCE_BYTES: Final = 256
"""The longest ``contractID`` that can be looked up."""


@dataclass(frozen=True, slots=True)
class IdentifierLine:
    """A record whose identifier matches a prefix.

    ``detail`` tells a person which record it is. ``number`` is a proposal's number, a block's height, or the last
    valid height of a transaction that is in the state; else 0.
    """

    id: bytes
    kind: str
    detail: str
    number: int = 0


@dataclass(frozen=True, slots=True)
class Identifiers:
    """The records whose identifiers begin with the requested prefix, at most ``MAX_MATCHES``."""

    lines: tuple[IdentifierLine, ...]
