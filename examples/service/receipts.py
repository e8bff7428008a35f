"""The payee's side: records each incoming payment once under its invoice number, also across restarts.

Run it with ``python receipts.py``.
"""

import os
import sqlite3
from contextlib import closing
from decimal import Decimal

from p2pledger import Moved, sync

DIRECTORY = os.environ.get("P2PLEDGER_DIRECTORY", "p2pledger-cluster")
PAYEE, MONEY = "broker-2", "CNY@ICBC"


def record_payments(ledger: sync.Ledger, books: sqlite3.Connection, until: str | None = None) -> None:
    """Follow the account from the last recorded payment. A row holds its cursor, so a crash loses or repeats none."""
    books.execute("CREATE TABLE IF NOT EXISTS receipts (cursor TEXT UNIQUE, invoice TEXT, payer TEXT, amount TEXT)")
    last = books.execute("SELECT cursor FROM receipts ORDER BY rowid DESC LIMIT 1").fetchone()
    for event in ledger.events(PAYEE, asset=MONEY, after=last[0] if last else "", until=until):
        if isinstance(event, Moved) and event.change > 0 and (invoice := event.payment_reference):
            row = event.cursor, invoice, event.source, str(event.amount)
            with books:
                books.execute("INSERT INTO receipts VALUES (?, ?, ?, ?)", row)
            print(f"{invoice!r}: received {event.amount}, in all {amount_paid(books, invoice)}", flush=True)


def amount_paid(books: sqlite3.Connection, invoice: str) -> Decimal:
    """Anybody can send any amount under any reference, so compare this sum with the invoice."""
    rows = books.execute("SELECT amount FROM receipts WHERE invoice = ?", [invoice])
    return sum((Decimal(amount) for (amount,) in rows), Decimal(0))


if __name__ == "__main__":
    with sync.connect(DIRECTORY, member=PAYEE) as ledger, closing(sqlite3.connect("receipts.db")) as books:
        record_payments(ledger, books)
