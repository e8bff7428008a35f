"""Opens and reads escrows and hash locks."""

import hashlib

from p2pledger.market.features.escrow.rules import EscrowRow
from p2pledger.primitives.market.escrow import OpenEscrow
from p2pledger.primitives.market.orders import Order, Power
from tests.market.authority import by_authority
from tests.market.market_world import BOND, DAY_MS, START_MS, World, account

ALICE, BOB, CAROL, DAVE = (account(name) for name in ("alice", "bob", "carol", "dave"))
SECRET = b"what the other ledger has shown"


def opening(amount: int = 300, salt: int = 0, **terms: object) -> OpenEscrow:
    fields: dict[str, object] = {"expires_ms": START_MS + DAY_MS, **terms}
    return OpenEscrow(ALICE, salt.to_bytes(16, "big"), BOND, amount, BOB, **fields)  # type: ignore[arg-type]


def hashed(salt: int = 0, **terms: object) -> OpenEscrow:
    return opening(salt=salt, preimage_hash=hashlib.sha256(SECRET).digest(), **terms)


def row_of(world: World, opened: OpenEscrow) -> EscrowRow:
    row = world.row(EscrowRow, opened.id)
    assert row is not None
    assert EscrowRow.decode(row.encode()) == row
    return row


def frozen(world: World, **terms: object) -> Order:
    order = by_authority(**{"power": Power.FREEZE, "account": ALICE, "catches_later": True, **terms})
    world.do(order, "regulator", "court")
    return order
