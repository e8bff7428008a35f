"""The tickets that accounts have lodged, so that they can be paid while they are offline.

A payer who has seen a ticket recognises its note on the ledger. A ticket therefore stays with the first payer who asks
for it, and that payer gets the same one until it is used: asking again and again does not use up the receiver's.
The last few are kept for keepers, so that nobody can stop a holder's income by taking the others.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from typing import Final

from p2pledger.client.confidential.messages import MAX_TICKETS, KeeperRefused
from p2pledger.client.confidential.notes import SignedTicket

_MAX_TOTAL: Final = 1_000_000
_FOR_KEEPERS: Final = 4
_FRESH: Final = "SELECT count(*) FROM tickets WHERE account = ? AND version = ? AND taken_by IS NULL"


def wanted(db: sqlite3.Connection, account: bytes, version: int) -> int:
    """Return how many tickets an account should lodge. ``version`` is that of its policy."""
    fresh: int = db.execute(_FRESH, [account, version]).fetchone()[0]
    return MAX_TICKETS - fresh if 2 * fresh <= MAX_TICKETS else 0


def lodge(db: sqlite3.Connection, account: bytes, version: int, tickets: Sequence[SignedTicket]) -> None:
    """Store an account's validated tickets. Beyond the limits, the oldest tickets are deleted."""
    with db:
        db.execute("DELETE FROM tickets WHERE account = ? AND version != ?", [account, version])
        if db.execute("SELECT count(*) FROM tickets").fetchone()[0] >= _MAX_TOTAL:
            db.execute("DELETE FROM tickets WHERE rowid IN (SELECT rowid FROM tickets LIMIT ?)", [len(tickets)])
        db.executemany(
            "INSERT OR IGNORE INTO tickets (digest, account, version, data)"
            " SELECT ?1, ?2, ?3, ?4 WHERE NOT EXISTS (SELECT 1 FROM notes WHERE ticket = ?1)",
            [(ticket.digest, account, version, ticket.encode()) for ticket in tickets],
        )
        db.execute(
            "DELETE FROM tickets WHERE rowid IN"
            " (SELECT rowid FROM tickets WHERE account = ? ORDER BY rowid DESC LIMIT -1 OFFSET ?)",
            [account, 2 * MAX_TICKETS],
        )


def take(db: sqlite3.Connection, account: bytes, version: int, payer: bytes, *, is_keeper: bool) -> bytes:
    """Reserve one of an account's tickets for a payer. Raises KeeperRefused ``no_ticket``."""
    fresh = db.execute(_FRESH, [account, version]).fetchone()[0]
    row = db.execute(
        "SELECT digest, data FROM tickets WHERE account = ? AND version = ? AND digest NOT IN"
        " (SELECT ticket FROM attempts) AND (taken_by = ? OR (taken_by IS NULL AND ?)) ORDER BY taken_by DESC LIMIT 1",
        [account, version, payer, is_keeper or fresh > _FOR_KEEPERS],
    ).fetchone()
    if row is None:
        why = "the receiver lodges tickets with 'p2pledger confidential lodge', and with each payment that it makes"
        raise KeeperRefused(
            "the receiver has no ticket available to this payer, and a confidential payment needs one",
            why=why,
            code="no_ticket",
        )
    with db:
        db.execute("UPDATE tickets SET taken_by = ? WHERE digest = ?", [payer, row[0]])
    return bytes(row[1])
