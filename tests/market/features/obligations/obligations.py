"""Creates, reads and retries debts."""

from p2pledger.engine.ledger.books import Books
from p2pledger.market.catalogue import check_invariants
from p2pledger.market.features.obligations.rows import DebtCause, Obligation, obligation_id, owe
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.parties import AccountKind, RegisterAccount, Tier
from tests.market.features.corporate_actions.servicing import ISSUER, run_to
from tests.market.market_world import CASH, DAY_MS, World, account, founded

ALICE, BOB, CAROL, DAVE = map(account, ("alice", "bob", "carol", "dave"))


def owed(world: World, *debts: tuple[bytes, bytes, int], asset: bytes = CASH, customer: bytes = b"") -> list[bytes]:
    """Record debts as a rule would, and return their identifiers."""
    identifiers = []
    with world.version.branch() as branch:
        books = Books(branch)
        for number, (debtor, creditor, amount) in enumerate(debts):
            reference = number.to_bytes(32, "big")
            owe(books, world.place, debtor, creditor, asset, amount, DebtCause.CONTRACT, reference, customer)
            identifiers.append(obligation_id(debtor, creditor, asset, DebtCause.CONTRACT, reference))
        books.post(branch)
        world.keep(branch)
    return identifiers


def debts(world: World) -> list[tuple[bytes, bytes, int]]:
    """The open obligations, each debtor's oldest first."""
    assert check_invariants(world.version) == []
    rows = sorted((row for _, row in world.books.rows(Obligation)), key=lambda row: row.queue_key)
    return [(row.debtor, row.creditor, row.amount) for row in rows]


def retry(world: World) -> None:
    run_to(world, world.now_ms + DAY_MS // 4)


def omnibus(world: World) -> bytes:
    pool = world.open("alice", "pool")
    entry = RegisterAccount(pool, account("broker"), account("csdc"), Tier.BROKER, AccountKind.OMNIBUS)
    world.do(entry, "broker", "pool", "csdc")
    return pool


def issuer_with(amount: int, **parameters: int) -> World:
    world = founded(**parameters)
    world.do(Issue(CASH, ISSUER, amount), "icbc")
    return world


def owed_by_issuer(world: World) -> dict[bytes, int]:
    found = debts(world)
    assert {debtor for debtor, _, _ in found} <= {ISSUER}
    return {creditor: amount for _, creditor, amount in found}
