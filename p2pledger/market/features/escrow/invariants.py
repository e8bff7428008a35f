"""Invariants of escrows, and of all other encumbrances."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.reorganisations import converting_assets
from p2pledger.market.feature import Catalogue
from p2pledger.market.features.escrow.rules import EscrowRow, EscrowStatus
from p2pledger.market.holdings.buckets import Encumbrance, Spot


def check_encumbrances(catalogue: Catalogue, version: Readable) -> list[str]:
    """Return a sentence for each inconsistent encumbrance.

    Each encumbrance must belong to an existing object, and an escrow's parts must equal its escrowed units in each
    account.
    """
    books = Books(version)
    converting = converting_assets(books)
    findings: list[str] = []
    escrowed: dict[bytes, dict[tuple[bytes, bytes], int]] = {}
    for key, row in books.rows(Encumbrance):
        keeper = catalogue.encumbrancer_of(books, Spot(row.bucket, key[48:]))
        if keeper is None:
            findings.append(f"units are {row.bucket.name.lower()} for {key[48:].hex()}, and nothing keeps them")
        elif keeper.table is Table.ESCROWS:
            escrowed.setdefault(key[48:], {})[key[:16], key[16:48]] = row.amount
    for identifier, escrow in books.rows(EscrowRow):
        parts = escrow.contents
        if any(asset in converting for asset, _ in parts):
            continue
        if escrowed.get(identifier, {}) != parts or bool(parts) != (escrow.status is EscrowStatus.OPEN):
            findings.append(f"escrow {identifier.hex()} is not what is set aside for it")
        if parts and sum(amount for _, amount in escrow.parts) != escrow.amount:
            findings.append(f"the parts of escrow {identifier.hex()} do not make it up")
    return findings
