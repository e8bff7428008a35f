"""The responses from which a client fills in the terms that an operation's author has omitted."""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.deferred import dataclass

AMENDED_TERMS_VIEW: Final = "amended_terms"
MAX_QUERY_BYTES: Final = 1_024


@dataclass(frozen=True, slots=True)
class AmendedTerms:
    """The versions of the terms that an amendment would replace, each with the encoded value of every term.

    There is none if the record does not exist, and usually one if it does (``schema/amendments.py``).
    """

    versions: tuple[tuple[bytes, ...], ...]


@dataclass(frozen=True, slots=True)
class ExpectedTerms:
    """An encoded operation, with the price that it would pay now in its fields for the expected terms."""

    operation: bytes
