"""A company's rows in memory, built from its journal by the ledger's own functions, and read by its own views."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Mapping
from dataclasses import replace
from itertools import takewhile
from typing import Final, cast

from p2pledger.client.api.reading.cap_table import ViewSource, fetch_cap_table, fetch_journal
from p2pledger.client.api.views.base import Viewed
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.tables import Asset
from p2pledger.market.conditions.certificates import Journal
from p2pledger.market.features.cap_table.feature import CAP_TABLE
from p2pledger.market.features.cap_table.history import apply_event
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.codec import Fields, Value
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.cap_table_events import Event, decode_event
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.responses.cap_table import CapTable
from p2pledger.primitives.text.dates import DAY_MS, day_of_text, day_text

_VIEWS: Final = {view.name: view.respond for view in CAP_TABLE.views}


class _Rows:
    """A small in-memory state."""

    def __init__(self, rows: Iterable[tuple[tuple[int, bytes], bytes | None]] = ()) -> None:
        self._rows = {place: row for place, row in rows if row is not None}
        self._places = sorted(self._rows)

    def get(self, table: int, key: bytes) -> bytes | None:
        return self._rows.get((table, key))

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 1_000
    ) -> list[tuple[bytes, bytes]]:
        start = bisect_left(self._places, (table, max(prefix, after + b"\0" if after else b"")))
        page = self._places[start : start + limit]
        return [
            (at[1], self._rows[at]) for at in takewhile(lambda at: at[0] == table and at[1].startswith(prefix), page)
        ]


class Replay:
    """A company's state, rebuilt from its journal.

    ``decimals``: those of each share class. ``day`` is the date of the next event, and of the views.
    """

    def __init__(self, company: bytes, decimals: Mapping[bytes, int]) -> None:
        self.company, self.day, self.books = company, 0, Books(_Rows())
        self._state: _Rows | None = None
        for asset, places in decimals.items():
            self.books.put_asset(asset, Asset(AssetKind.SECURITY, places, company, ""))

    @property
    def journal(self) -> Journal:
        return Journal(self.books, self.company, self.day, max(1, self.day * DAY_MS))

    def apply(self, event: Event) -> Event:
        """Apply an event, and return it as the ledger would store it. Raises ``Refused`` as the ledger would."""
        self._state, journal = None, self.journal
        event = apply_event(journal, event)
        journal.put(replace(journal.row, entries=journal.row.entries + 1, is_live=True))
        return event

    async def view[T](self, kind: type[T], name: str, *arguments: Value) -> Viewed[T]:
        """Answer a view as a client's ``view`` does. The height is 0, because no block has this state."""
        return Viewed(0, b"", self.respond(kind, name, *arguments))

    def respond[T](self, kind: type[T], name: str, *arguments: Value) -> T:
        """Compute the response of a cap-table view from the replayed state."""
        if self._state is None:
            self._state = _Rows((block, self.books.read(*block)) for block in self.books.written_keys())
        block = BlockContext(
            0, self.day * DAY_MS, cast("Chainspec", None), rules_version=NEWEST_RULES
        )  # These views read only the time.
        try:
            found = _VIEWS[name](
                Reading(self._state, block, bytes(32)), Fields(arguments, what=name, count=len(arguments))
            )
        except NoView as error:
            raise InvalidInput(f"on {day_text(self.day)}, {error.sentence}", code=error.code) from None
        return cast("T", found)


async def replayed(source: ViewSource, company: bytes, day: int) -> Replay:
    """Return a company as it was at the end of a UTC day. The reader must be entitled to its journal."""
    table = (await source.view(CapTable, "cap_table", company, b"")).statement
    replay = Replay(company, {each.asset: each.decimals for each in table.classes})
    lines = await fetch_journal(source, company, day)
    if not lines:
        raise InvalidInput(f"the cap table of {table.name} begins after {day_text(day)}", code="before_history")
    for line in lines:
        replay.day = line.day
        replay.apply(decode_event(line.event))
    replay.day = day
    return replay


async def cap_table_at(source: ViewSource, company: bytes, date: str) -> CapTable:
    """Return a cap table at the end of a UTC day such as ``2023-01-15``, which may lie in its imported history.

    Its stakes have accounts, but no names.
    """
    try:
        day = day_of_text(date)
    except ValueError as error:
        raise InvalidInput(str(error), hint="Write a date such as 2023-01-15", code="bad_time") from None
    return (await fetch_cap_table(await replayed(source, company, day), company)).statement
