"""The shared data that guests may read. A *guest* is a client that is admitted as a registered party, not as a member.

A guest reads under the rules of a closed network (``readers.py``), also where members read everything. Of the data that
a closed network shares among all members, it gets only the entries of the lists below: the terms of instruments and
events, and what a client needs to sign and follow a transaction. So new shared data is denied until it is listed.

An *invited* guest is not registered yet (``serving/members.py``). It reads only what it needs to sign its registration.
"""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.parameters_in_force import KEYS
from p2pledger.engine.ledger.tables import ParameterRow, Table

GUEST_QUERIES: Final = frozenset(
    {
        *("status", "current", "clock", "read_index", "release", "contacts", "index"),
        *("head", "forks", "block", "block_ages", "turns"),
        *("assets", "party", "holdings", "holders", "rows", "row", "proofs", "view", "several", "priority_reads"),
        *("simulate", "check", "lookup", "transactions", "recent", "log"),
    }
)
GUEST_VIEWS: Final = frozenset(
    {
        *("directory", "nearest_party", "signers", "readers", "retirement"),
        *("default_calendar", "fail_rules", "cash_tolerances"),
        *("face_values", "restrictions", "actions", "actions_page", "open_actions", "reorganisation"),
        *("offerings", "offering", "campaign", "votes", "vote"),
        *("books", "book", "book_terms", "book_status"),
        *("pools", "pool", "rscoin_monies", "rscoin"),
    }
)
GUEST_TABLES: Final = frozenset(
    {
        *(Table.PARAMETERS, Table.RULES, Table.VALIDATORS, Table.EVIDENCE, Table.FINALITY),
        *(Table.ASSETS, Table.REGISTERS, Table.INSTRUMENTS, Table.MONIES, Table.CALENDARS, Table.VENUES),
    }
)
GUEST_IDENTIFIERS: Final = frozenset(
    {
        *("vote", "book", "action", "campaign", "offering"),
        *("account", "instruction", "order", "offer", "sale", "trading_order", "escrow", "draft", "payment"),
    }
)
"""The kinds of record that a guest finds by a prefix under the kind's own rule. Of others it must be a side."""

CALLER_VIEWS: Final = frozenset({"application", "application_result"})
"""The views that a call needs. Where anyone may call the application, every guest reads them."""

INVITED_QUERIES: Final = frozenset({"party", "rows", "view"})
"""The market's queries. Those of the engine are as for any guest."""
INVITED_VIEWS: Final = frozenset({"posted_draft"})
INVITED_TABLES: Final = frozenset({Table.PARAMETERS, Table.RULES, Table.VALIDATORS})


def admits_guests(books: Books) -> bool:
    """Return whether registered parties may connect now."""
    row = books.row(ParameterRow, KEYS["party_access"])
    return row is not None and bool(row.value)


def may_have_guests(books: Books) -> bool:
    """Return whether a guest may have a session. That stays true after a vote for 0, since sessions end a bit later."""
    return books.read(Table.PARAMETERS, KEYS["party_access"]) is not None
