"""The responses with which a client completes and checks the terms of an operation before it is signed."""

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


@dataclass(frozen=True, slots=True)
class OpenActionLine:
    """An unfinished corporate action. ``record_ms`` is the end of its record date.

    ``terms`` is its encoded announcement, with zeros for the salt and for the account that makes a payment.
    """

    action: bytes
    status: str
    record_ms: int
    terms: bytes


@dataclass(frozen=True, slots=True)
class OpenActions:
    """The unfinished corporate actions of an asset, and the last reorganisation that has changed its units.

    ``status`` is that of the action in the query, even if it has finished; it is empty if the asset has no such action.
    Without a reorganisation, its kind is empty and its time 0.
    """

    lines: tuple[OpenActionLine, ...]
    status: str
    reorganisation: str
    reorganised_ms: int
