"""Adds charges to trades, and reads what their payers owe."""

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.features.settlement.rows import LegRow
from p2pledger.market.features.settlement.trade.added_charges import add_charges
from tests.market.features.settlement.fails import BOB
from tests.market.market_world import CASH, account


def owed(world):
    return [(row.debtor, row.creditor, row.amount) for _, row in world.books.rows(Obligation)]


def add_duty(world, trade, amount, payer=BOB):
    with world.version.branch() as branch:
        books = Books(branch)
        add_charges(books, world.place, trade, [LegRow(payer, account("court"), CASH, amount)])
        books.post(branch)
        world.keep(branch)
