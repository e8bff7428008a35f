"""The tasks that tell a named taker of its standing offers."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from itertools import chain, islice, zip_longest
from typing import Final

from p2pledger.engine.ledger import queries
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.conditions.trades import require_current_price
from p2pledger.market.features.offers.rules import OfferRow
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.terms import units_text
from p2pledger.market.rule import Refused
from p2pledger.primitives.responses.views import TaskLine

MAX_TASKS: Final = 20
"""Anybody can name a taker, so offers must not crowd out its other tasks."""
MAX_SCANNED: Final = 20_000
"""No index lists offers by taker."""


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the offers that only these accounts may take.

    Makers take turns, each with the offer that expires first. All accounts without a known party share one turn.
    """
    stored, maker_of = queries.rows(read.version, OfferRow.table), cache(read.owner_name)
    offers = ((key, OfferRow.decode(data)) for key, data in islice(stored, MAX_SCANNED))
    named = [(key, row) for key, row in offers if row.taker in accounts and not row.is_quote]  # The board lists quotes.
    by_maker: defaultdict[str, list[tuple[bytes, OfferRow]]] = defaultdict(list)
    for key, row in sorted(named, key=lambda each: each[1].expires_ms):
        by_maker[maker_of(row.by)].append((key, row))
    in_turns = filter(None, chain.from_iterable(zip_longest(*by_maker.values())))
    for key, row in islice(in_turns, MAX_TASKS):
        if not _is_open(read, row):
            continue
        lot = f"{units_text(read, row.gives_amount, row.gives)} for {units_text(read, row.takes_amount, row.takes)}"
        terms = lot if row.lots == 1 else f"{row.lots:,} lots, each {lot}"
        yield TaskLine("take_offer", key, row.taker, row.expires_ms, f"{read.called(row.by)} offers you {terms}")
    if len(named) > MAX_TASKS or any(stored):
        party = min(accounts, key=lambda each: (not read.name(each), each))
        yield TaskLine("wait", b"", party, 0, "further standing offers may name you: ask their makers")


def _is_open(read: Reading, row: OfferRow) -> bool:
    if row.expires_ms < read.block.time_ms:
        return False
    try:
        require_unexpelled(read.books, [row.by, row.taker])
        require_current_price(read.books, read.block, row.takes, row.placed_ms)
    except Refused:
        return False
    return True
