"""Checks the rows of sides against each other."""

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.features.settlement.rows import AffirmationRow, InstructionRow
from p2pledger.market.features.settlement.search.match_index import keys_of
from p2pledger.market.features.settlement.search.statements import statement_of
from p2pledger.market.features.settlement.search.terms import Statement
from p2pledger.market.overview.views import view
from tests.market.features.parties.customers import BOB, BROKER
from tests.market.features.settlement.sides import (
    ALICE,
)
from tests.market.small_market import key
from tests.market.walk.credit import recount_credit


def audit(world):
    """Check that exactly the waiting instructions are indexed, and that the views answer."""
    books, rows = world.books, dict(world.books.rows(InstructionRow))
    assert check_invariants(world.version) == []
    recount_credit(books)
    waiting = {
        each: row
        for each, row in rows.items()
        if row.is_unmatched and row.counterparty and not (row.conflict or row.venue)
    }
    expected = {index for each, row in waiting.items() for index in keys_of(each, statement_of(books, each, row))}
    assert {index for index, _ in books.rows(Statement)} == expected
    for identifier, row in rows.items():
        if not row.is_principal:
            trade = rows[row.pair]
            assert identifier in trade.followers
            assert (row.processing, row.settlement, row.final) == (trade.processing, trade.settlement, trade.final)
        statuses = [each for _, each in books.rows(AffirmationRow, identifier)]
        counts = len(statuses), sum(each.affirmed for each in statuses), sum(each.held for each in statuses)
        assert (row.participants, row.affirmed, row.holds) == counts
    names = ("instruction_reasons", "instruction_terms", "side_status", "forecast")
    queries = [(name, identifier) for name in names for identifier in rows]
    for party in ALICE, BOB, BROKER:
        queries += [("tasks", party), ("trade_breaks", party, b"")]
    for name, *arguments in queries:
        view(world.version, world.place, key("regulator").public_key, name, tuple(arguments))
