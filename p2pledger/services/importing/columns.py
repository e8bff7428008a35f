"""The four tables of an import, and their columns."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final, Literal

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class Column:
    """A ``code`` is a text in which letter case does not matter. ``max_bytes`` counts UTF-8."""

    name: str
    kind: Literal["text", "code", "number", "date"] = "text"
    is_required: bool = True
    max_bytes: int = 200


TABLES: Final[Mapping[str, tuple[Column, ...]]] = MappingProxyType(
    {
        "parties": (
            Column("name"),
            Column("roles", "code"),
            Column("country", "code"),
            Column("lei", "code", is_required=False),
            Column("sponsor", is_required=False),
            Column("public_key", "code", is_required=False),
        ),
        "instruments": (
            Column("instrument", "code"),
            Column("register", "code"),
            Column("name"),
            Column("issuer", is_required=False),
            Column("decimals", "number", is_required=False),
        ),
        "holdings": (Column("party"), Column("instrument", "code"), Column("quantity", "number")),
        "trades": (
            Column("reference", max_bytes=35),
            Column("trade_date", "date"),
            Column("settlement_date", "date"),
            Column("seller"),
            Column("buyer"),
            Column("instrument", "code"),
            Column("quantity", "number"),
            Column("amount", "number"),
            Column("currency", "code"),
            Column("calendar", is_required=False, max_bytes=16),
        ),
    }
)
"""In the order in which they are entered."""
