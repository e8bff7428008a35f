"""Changes a ledger's parameters."""

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.governance.parameters import change_parameters
from tests.market.market_world import World


def change(world: World, **changes: int) -> None:
    with world.version.branch() as branch:
        books = Books(branch)
        change_parameters(books, world.place, changes)
        books.post(branch)
        world.version = branch.commit()
