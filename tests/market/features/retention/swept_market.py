"""A market with instructions for the sweep to read."""

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.primitives.market.instructions import Cancel
from tests.market.market_world import DAY_MS, account, founded
from tests.market.trading import dvp, instruct, settle


def market(rules_version=7, **parameters):
    world = founded(rules_version=rules_version)
    if parameters:
        world.set_parameters(**parameters)
    world.pass_days(0)
    return world


def enter(world, kind, count=1):
    """Enter "settled", "cancelled" or "open" instructions in one block, and return the principals' identifiers."""
    transactions, identifiers, day = [], [], world.now_ms // DAY_MS
    for number in range(count):
        legs, terms = dvp(quantity=1, price=1), {"trade_day": day, "settle_day": day + 20 * (kind == "open")}
        terms["reference"] = f"{world.height}-{number}"
        sale, purchase = instruct("alice", legs, "bob", **terms), instruct("bob", legs, "alice", **terms)
        if kind == "cancelled":
            transactions.append(world.signed([sale, Cancel(sale.id, account("alice"))], "alice"))
        else:
            ending = [settle(sale.id, "alice")] * (kind == "settled")
            transactions.append(world.signed([sale, purchase, *ending], "alice", "bob"))
        identifiers.append(sale.id)
    assert all(receipt.succeeded for receipt in world.block(*transactions))
    return identifiers


def write(world, kind, rows):
    with world.version.branch() as branch:
        books = Books(branch)
        for key, row in rows.items():
            books.put(kind, key, row)
        books.post(branch)
        world.keep(branch)


def remaining(world):
    return {key for key, row in world.books.rows(InstructionRow) if row.is_principal}
