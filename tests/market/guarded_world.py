"""A market that counts work, with an account or asset for each kind of guarding. bench_work.py uses it too."""

from collections.abc import Sequence
from dataclasses import replace

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.governance.parameters import change_parameters
from p2pledger.primitives.chain.blocks import sign_batch
from p2pledger.primitives.chain.transactions import Define, Issue
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.orders import Order, Power
from p2pledger.primitives.market.parties import Effect, RoleNumber, SetPermission
from p2pledger.primitives.names import AssetKind
from tests.market.market_world import BOND, BOND_ACROSS, CASH, SHARE, World, account
from tests.market.small_market import header, key

ALICE, BOB, CAROL, FROZEN = map(account, ("alice", "bob", "carol", "dave"))
RULED, PERMISSIONED = SHARE, BOND_ACROSS
"""Carol may not come to hold the first, nor transfer the second. BOND and CASH have no flags."""


def guarded_world(**parameters: int) -> World:
    world, issuer = World(checked=False, witnessed=False), account("issuer")
    for asset in (BOND, RULED, PERMISSIONED, CASH):
        kind, decimals = (AssetKind.MONEY, 2) if asset == CASH else (AssetKind.SECURITY, 0)
        world.do(Define(asset, kind, decimals, issuer, "An asset"), "csdc", "ccdc", "icbc", "issuer")
        holders = (ALICE, BOB, FROZEN) if asset == RULED else (ALICE, BOB, CAROL, FROZEN)
        world.do([Issue(asset, holder, 1_000_000) for holder in holders], "issuer")
    world.do(SetHolderRules(account("csdc"), RULED, most_holders=3), "csdc")
    world.do(SetPermission(account("ccdc"), "no", Effect.DENY, RoleNumber.ANYBODY, CAROL, (1,), "", b"CCDC"), "ccdc")
    world.do(Order(account("regulator"), account("court"), bytes(16), Power.FREEZE, FROZEN), "regulator", "court")
    with world.version.branch() as branch:
        books = Books(branch)
        change_parameters(books, world.place, parameters)
        books.post(branch)
        world.version = branch.commit()
    return world


def batch(world: World, maker: str, transactions: Sequence[bytes]) -> bytes:
    return sign_batch(core.encode_batch(world.spec.network_id, key(maker).public_key, 0, 0, transactions), key(maker))


def next_header(world: World):
    made = header(world.height + 1, world.now_ms + 1_000, network_id=world.spec.network_id)
    return replace(made, protocol_version=world.rules_version)
