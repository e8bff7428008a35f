"""An asset with a crowd of plain holders, and between them every kind of holder that the core leaves to the rules."""

import random
from dataclasses import replace

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Account, Holding
from p2pledger.market.holdings.bulk_tasks import MovedForHolders
from p2pledger.primitives.chain.transactions import Issue, Lock, Transfer
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import AccountKind, Allocate, RegisterAccount, Tier
from p2pledger.primitives.policies import Policy
from tests.market.authority import by_authority
from tests.market.market_world import BOND, CASH, account, founded
from tests.market.small_market import key

ISSUER = account("issuer")


def crowded(count, *, most_units=1_000, asset=BOND, **founding):
    """Return the world, and the crowd's units by account. Every third of them already has some money."""
    world, rng = founded(**founding), random.Random(count)
    crowd = {rng.randbytes(32): rng.randint(1, most_units) for _ in range(count)}
    with world.version.branch() as branch:
        books = Books(branch)
        for number, (holder, units) in enumerate(crowd.items()):
            books.put_account(holder, Account(Policy.of(key("alice").public_key)))
            for held, amount in ((asset, units), (CASH, 0 if number % 3 else 7)):
                books.put_holding(held, holder, Holding(amount))
                books.put_asset(held, replace(books.asset(held), issued=books.asset(held).issued + amount))
        books.post(branch)
        world.version = branch.commit()
    pool, alice = world.open("alice", "pool"), account("alice")
    entry = RegisterAccount(pool, account("broker"), account("csdc"), Tier.BROKER, AccountKind.OMNIBUS)
    world.do(entry, "broker", "pool", "csdc")
    world.do([Transfer(alice, pool, asset, 500), Lock(alice, asset, 101, account("broker"))], "alice")
    customers = {"bob": 199, "carol": 101, "dave": 33}
    world.do([Allocate(pool, b"", account(name), asset, units) for name, units in customers.items()], "broker")
    world.do([Issue(asset, ISSUER, 77), Issue(asset, account("dave"), 55)], "issuer")
    world.do(by_authority(power=Power.FREEZE, account=account("dave")), "regulator", "court")
    return world, crowd


def moved_by_core(outcomes):
    """Return the accounts whose units the core moved in these blocks."""
    runs = [item for outcome in outcomes for item in outcome.due.told if isinstance(item, MovedForHolders)]
    return {side for run in runs for movement in run for side in (movement.source, movement.target)}
