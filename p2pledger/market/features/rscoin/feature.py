"""The declaration of the feature rscoin, with its invariant and its retention."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.feature import Encumbrancer, Feature, MovementCauses, NotApplicable, Retention, View
from p2pledger.market.features.rscoin import views
from p2pledger.market.features.rscoin.rows import MintetteRow, NoteEntry, RedeemedNote, Scheme, reserve_spot
from p2pledger.market.features.rscoin.rules import RULES
from p2pledger.market.holdings.buckets import amount_in
from p2pledger.market.reading.readers import Visibility
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.schema.fields import Account, AssetName, Number


def _number(key: bytes) -> int:
    return int.from_bytes(key[33:41], "big")


def check_reserves(version: Readable) -> Iterator[str]:
    """Check that the current period's notes, with the issues and redemptions since, equal the locked reserve."""
    books = Books(version)
    for key, row in books.rows(Scheme):
        scheme = key[1:33]
        waiting = [each for at, each in books.rows(NoteEntry, NoteEntry.prefix(scheme)) if _number(at) >= row.included]
        notes = row.total + sum(each.amount if each.is_issue else -each.amount for each in waiting)
        reserve = amount_in(books, row.asset, row.central_bank, reserve_spot(scheme))
        if not notes == reserve == row.notes_at(row.flow) or len(waiting) != row.entries - row.included:
            yield f"the notes of {asset_text(row.asset)} are {notes}, and their reserve is {reserve}"


def _finished_ms(books: Books, key: bytes, entry: NoteEntry) -> int | None:
    row = books.row(Scheme, Scheme.key(key[1:33]))
    return 0 if row is not None and _number(key) < row.included else None


def _retire(books: Books, block: BlockContext, key: bytes, entry: NoteEntry) -> int:
    books.put(NoteEntry, key, None)
    if not entry.is_issue:
        books.put(RedeemedNote, RedeemedNote.key(key[1:33], entry.note), None)
    return 2


def _dismissed_ms(books: Books, key: bytes, mintette: MintetteRow) -> int | None:
    """Return when a mintette's row is finished: 0 (at once) if its scheme has ended, else None."""
    row = books.row(Scheme, Scheme.key(key[1:33]))
    return 0 if row is not None and not row.mintettes else None


def _forget(books: Books, block: BlockContext, key: bytes, mintette: MintetteRow) -> int:
    books.put(MintetteRow, key, None)
    return 1


_BEARER: Final = NotApplicable("notes are fully reserved, and the ledger does not know who holds them")

RSCOIN: Final = Feature(
    name="rscoin",
    rows=(Scheme, NoteEntry, RedeemedNote, MintetteRow),
    rules=RULES,
    scheduled_tasks={},
    views=(
        View("rscoin", views.rscoin, (AssetName("asset"),), Visibility.PUBLIC),
        View("rscoin_monies", views.rscoin_monies, (), Visibility.PUBLIC),
        View("rscoin_entries", views.rscoin_entries, (AssetName("asset"), Number("first")), Visibility.OWN),
        View(
            "rscoin_redemption",
            views.rscoin_redemption,
            (AssetName("asset"), Account("account"), Number("amount")),
            Visibility.OWN,
        ),
    ),
    indexes=(),
    invariants=(check_reserves,),
    encumbrancers=(Encumbrancer("rscoin", Bucket.PAID_IN, Table.LEDGER_LINKS, key=Scheme.key),),
    tasks=views.tasks,
    statement=(MovementCauses(views.explain),),
    exposure=views.exposure,
    cash_ladder=_BEARER,
    retention=(Retention(NoteEntry, _finished_ms, _retire), Retention(MintetteRow, _dismissed_ms, _forget)),
    reorganisation=NotApplicable("its rows hold only money"),
)
