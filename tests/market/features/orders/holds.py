"""Seizures and partial freezes, and markets with many of them."""

import random

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY, Holding, Lock
from p2pledger.market.conditions.order_effects import EVERY_ASSET, EVERYTHING, OrderOver
from p2pledger.market.conditions.orders import OrderRow, over_key
from p2pledger.market.conditions.parties import Owner, PartyAccount
from p2pledger.market.holdings.buckets import Encumbrance, encumbrance_key
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import AccountKind, Tier
from tests.market.authority import by_authority
from tests.market.market_world import BOND, World, account

ALICE = account("alice")
ACCOUNTS = (ALICE, b"\x01" * 32, b"\x02" * 32)
BOB, CAROL, DAVE, CSDC, AUDITOR = map(account, ("bob", "carol", "dave", "csdc", "auditor"))
REGULATORS = ("regulator", "court")


def with_holdings(world: World, dice: random.Random) -> Books:
    """Alice and two accounts of hers, each with units in some spots of some buckets."""
    books = world.books
    for each in ACCOUNTS:
        if each != ALICE:
            books.put(Owner, each, Owner(ALICE, account("csdc"), Tier.INVESTOR, AccountKind.OWN))
            books.put(PartyAccount, ALICE + each, PartyAccount())
        encumbered = 0
        for number in range(dice.randrange(6)):
            amount, reference, bucket = dice.randint(1, 9), bytes([1 + number]) * 32, dice.choice(list(Bucket)[1:])
            encumbered += amount
            if bucket is Bucket.LOCKED:
                books.put_lock(BOND, each, reference, Lock(amount))
            else:
                books.put(Encumbrance, encumbrance_key(BOND, each, reference), Encumbrance(bucket, amount))
        books.put_holding(BOND, each, Holding(dice.randrange(20), encumbered))
    return books


def with_orders(books: Books, dice: random.Random) -> None:
    for number in range(dice.randint(1, 4)):
        identifier = bytes([0xA0 + number]) * 32
        power = dice.choice([Power.FREEZE, Power.PARTIAL_FREEZE, Power.CLAWBACK])
        consumes = tuple(dice.sample(list(Bucket), dice.randrange(len(Bucket) + 1)))
        rest = (consumes, True, b"", b"")
        order = OrderRow(power, ALICE, ALICE, ALICE, b"", BOND, 0, bytes(32), number // 2, 0, 0, 0, *rest)
        books.put(OrderRow, identifier, order)
        subject, quantity = dice.choice([*ACCOUNTS, NOBODY]), dice.choice([EVERYTHING, EVERYTHING, 1, 5, 15, 60])
        if subject == NOBODY:
            row = OrderOver(all_hold=EVERYTHING)
        elif subject == ALICE and dice.random() < 0.5:
            row = OrderOver(all_hold=quantity)
        else:
            row = OrderOver(holds=quantity, base=dice.choice([EVERYTHING, 3, 12, 30]))
        books.put(OrderOver, over_key(subject, dice.choice([BOND, EVERY_ASSET]), identifier), row)


def seizure(scope, quantity, **terms):
    return by_authority(power=Power.FORCED_TRANSFER, account=scope, asset=BOND, quantity=quantity, target=CSDC, **terms)


def partial(quantity, **terms):
    return by_authority(power=Power.PARTIAL_FREEZE, account=ALICE, asset=BOND, quantity=quantity, **terms)
