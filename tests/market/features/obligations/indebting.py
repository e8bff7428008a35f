"""Gives an account a debt."""

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.obligations.rows import DebtCause, owe


def indebt(world, debtor, creditor, asset, amount):
    with world.version.branch() as branch:
        books = Books(branch)
        owe(books, world.place, debtor, creditor, asset, amount, DebtCause.CONTRACT, bytes(32))
        books.post(branch)
        world.version = branch.commit()
