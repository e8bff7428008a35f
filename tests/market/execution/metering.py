"""Counts the rows that each step of a block touches, and builds large states."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.parties import AccountKind, Allocate, RegisterAccount, Tier
from tests.market.market_world import BOND, World, account

ALICE, BOB, CAROL, DAVE, CSDC, BROKER = map(account, ("alice", "bob", "carol", "dave", "csdc", "broker"))


@contextmanager
def editing(world) -> Iterator[Books]:
    with world.version.branch() as branch:
        books = Books(branch)
        yield books
        books.post(branch)
        world.version = branch.commit()


class Metered:
    """A state that counts the rows that one transaction or task reads and writes."""

    def __init__(self, state) -> None:
        self.state, self.rows = state, 0

    def get(self, *arguments):
        self.rows += 1
        return self.state.get(*arguments)

    def scan(self, *arguments, **options):
        page = self.state.scan(*arguments, **options)
        self.rows += 1 + len(page)
        return page

    def savepoint(self):
        """For ``keys_changed``, which reads only the block's own changes."""
        return self.state.savepoint()


@pytest.fixture
def steps(monkeypatch: pytest.MonkeyPatch) -> list[Metered]:
    """The meters of all books that are opened on a branch."""
    meters, own, begin, put = [], {}, Books.__init__, Books.put

    def metered(books, state):
        own[id(books)] = meter = Metered(state)
        if isinstance(state, core.Branch):
            meters.append(meter)
        begin(books, meter)

    def counted(books, *arguments):
        own[id(books)].rows += 1
        put(books, *arguments)

    monkeypatch.setattr(Books, "__init__", metered)
    monkeypatch.setattr(Books, "put", counted)
    return meters


def with_pool(world: World) -> bytes:
    pool = world.open("alice", "pool")
    world.do(RegisterAccount(pool, BROKER, CSDC, Tier.BROKER, AccountKind.OMNIBUS), "broker", "pool", "csdc")
    world.do(Transfer(ALICE, pool, BOND, 500), "alice")
    world.do([Allocate(pool, b"", each, BOND, 100) for each in (BOB, CAROL, DAVE)], "broker")
    return pool
