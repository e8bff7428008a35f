"""A market with units in each kind of bucket, on which regulatory powers are tried."""

import hashlib
from collections.abc import Callable
from dataclasses import dataclass

from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.settlement.credit.commitments import Position
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot, amount_in
from p2pledger.primitives.chain.transactions import Define, Issue, Lock, Release, Transfer
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction, WithdrawAction
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.contracts import AgreeContract, EndContract, SecureContract
from p2pledger.primitives.market.credit import CommitUnits, ReleaseUnits
from p2pledger.primitives.market.escrow import FulfilEscrow, OpenEscrow, ReturnEscrow
from p2pledger.primitives.market.money import CancelPayment, PayAcross
from p2pledger.primitives.market.orders import Order, Power
from p2pledger.primitives.names import AssetKind, asset_id, asset_text
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import day_text
from tests.market.authority import by_authority
from tests.market.credit_world import SSE, sale, two_venues
from tests.market.market_world import BASE_CASH, BOND, CASH, DAY_MS, OTHER_CASH, World, account, founded, with_money
from tests.market.trading import dvp, lock, matched, settle

ALICE, BOB, CSDC = account("alice"), account("bob"), account("csdc")
UNITS, PRICE = 400, 4_000


@dataclass
class Scene:
    """Alice's 400 units in one spot; how the right upon them is used, and how they come back to her."""

    world: World
    asset: bytes
    spot: Spot
    use: Callable[[], bool]
    """Tries to bring the units to whom they are promised; whether they got there."""
    end: tuple[Operation, *tuple[str, ...]] | None
    """Ends the encumbrance, without orders in alice's favour; and who sign."""

    def total(self, name: str) -> int:
        return self.world.holding(name, self.asset).total

    def in_spot(self, name: str = "alice") -> int:
        return amount_in(self.world.books, self.asset, account(name), self.spot)

    def can_transfer(self) -> bool:
        """Whether all of the units are at alice's disposal."""
        return self.world.judged(Transfer(ALICE, BOB, self.asset, UNITS), "alice")[0] == "ok"

    def order(self, power: Power, **terms: object) -> Order:
        named = {"account": ALICE, "asset": self.asset, **terms}
        if power in (Power.CLAWBACK, Power.FORCED_TRANSFER):
            named["target"] = CSDC
        return by_authority(power=power, **named)


def scene_of(bucket: Bucket) -> Scene:
    """A fresh world in which alice's units lie in this bucket, and nowhere else."""
    return {
        Bucket.FREE: _free,
        Bucket.LOCKED: _locked,
        Bucket.SETTLING: _settling,
        Bucket.ESCROWED: _escrowed,
        Bucket.PENDING: _pending,
        Bucket.PAID_IN: _paid_in,
        Bucket.PLEDGED: _pledged,
        Bucket.COMMITTED: _committed,
    }[bucket]()


def _with_units(world: World, asset: bytes = BOND) -> World:
    spare = world.free("alice", asset) - UNITS
    world.do(Transfer(ALICE, account("carol"), asset, spare), "alice")
    return world


def _free() -> Scene:
    world = _with_units(founded())
    use = lambda: world.judged(Transfer(ALICE, BOB, BOND, UNITS), "alice")[0] == "ok"  # noqa: E731
    return Scene(world, BOND, FREE_SPOT, use, None)


def _locked() -> Scene:
    world = _with_units(founded())
    world.do(Lock(ALICE, BOND, UNITS, BOB), "alice")
    return Scene(world, BOND, Spot(Bucket.LOCKED, BOB), lambda: False, (Release(ALICE, BOND, UNITS, BOB), "bob"))


def _settling() -> Scene:
    world = _with_units(founded())
    identifier = matched(world, dvp(quantity=UNITS, price=PRICE))
    world.do(lock(identifier, "alice"), "alice")
    use = lambda: world.judged(settle(identifier, "bob"), "bob")[0] == "ok"  # noqa: E731
    return Scene(world, BOND, Spot(Bucket.SETTLING, identifier), use, None)


def _escrowed() -> Scene:
    world = _with_units(founded())
    secret = b"the ship has come in"
    opened = OpenEscrow(
        ALICE,
        bytes(16),
        BOND,
        UNITS,
        BOB,
        preimage_hash=hashlib.sha256(secret).digest(),
        expires_ms=world.now_ms + DAY_MS,
    )
    world.do(opened, "alice")

    def use() -> bool:
        """Under an order the secret only claims the units."""
        before = world.free("bob", BOND)
        world.judged(FulfilEscrow(opened.id, (), secret), "carol")
        return world.free("bob", BOND) == before + UNITS

    return Scene(world, BOND, Spot(Bucket.ESCROWED, opened.id), use, (ReturnEscrow(opened.id, BOB), "bob"))


def _pending() -> Scene:
    """ICBC has no reserves; they come in when the payment is to be made, and the ledger tries it by itself."""
    world = _with_units(with_money(founded()), CASH)
    world.do(Transfer(account("icbc"), account("pboc"), BASE_CASH, 100_000), "icbc")
    paid = PayAcross(ALICE, account("dave"), CASH, OTHER_CASH, UNITS, bytes(16), world.now_ms + DAY_MS)
    world.do(paid, "alice")

    def use() -> bool:
        before = world.free("dave", OTHER_CASH)
        world.do(Transfer(account("pboc"), account("icbc"), BASE_CASH, 100_000), "pboc")
        world.wait_until(world.now_ms + 61_000)
        return world.free("dave", OTHER_CASH) == before + UNITS

    return Scene(world, CASH, Spot(Bucket.PENDING, paid.id), use, (CancelPayment(ALICE, paid.id), "alice"))


def _paid_in() -> Scene:
    """Alice has issued a bond that bob holds, and pays in what he is to get tomorrow."""
    world = _with_units(founded(), CASH)
    bond = asset_id("US5949181045@CSDC")
    world.do(Define(bond, int(AssetKind.SECURITY), 0, ALICE, "Bond of alice"), "csdc", "alice")
    world.do(Issue(bond, BOB, 1), "alice")
    today = world.now_ms // DAY_MS
    action = AnnounceAction(ALICE, bytes(16), ActionKind.INTEREST, bond, 1, CASH, UNITS, today, today + 1)
    world.do(action, "alice", "csdc")
    world.do(FundAction(action.id, CASH, UNITS), "alice")

    def use() -> bool:
        before = world.free("bob", CASH)
        world.wait_until((today + 1) * DAY_MS)
        return world.free("bob", CASH) == before + UNITS

    return Scene(world, CASH, Spot(Bucket.PAID_IN, action.id), use, (WithdrawAction(action.id), "alice", "csdc"))


def _pledged() -> Scene:
    """Alice has borrowed from bob until tomorrow, without any time of grace, and has no money to pay it back."""
    world = _with_units(founded(), BOND)
    today = world.now_ms // DAY_MS
    terms = {
        "contractType": "PAM", "contractRole": "RPL", "statusDate": day_text(today), "currency": asset_text(CASH),
        "initialExchangeDate": day_text(today), "maturityDate": day_text(today + 1), "notionalPrincipal": "400",
        "gracePeriod": "P0D",
    }  # fmt: skip
    contract = AgreeContract(ALICE, BOB, bytes(16), Terms.read(terms).encode())
    world.do(contract, "alice", "bob")
    world.do(SecureContract(contract.id, ALICE, BOND, UNITS), "alice")
    world.do(Transfer(ALICE, CSDC, CASH, world.free("alice", CASH)), "alice")

    def use() -> bool:
        before = world.free("bob", BOND)
        world.wait_until((today + 1) * DAY_MS)
        world.wait_until(world.now_ms + 3_600_000)  # A default needs a second failed attempt.
        return world.free("bob", BOND) == before + UNITS

    return Scene(world, BOND, Spot(Bucket.PLEDGED, contract.id), use, (EndContract(contract.id), "alice", "bob"))


def _committed() -> Scene:
    world = _with_units(two_venues())
    world.do(CommitUnits(ALICE, SSE, BOND, UNITS), "alice")

    def use() -> bool:
        trade = sale(UNITS)
        return world.judged([trade, settle(trade.id, "sse")], "sse")[0] == "ok"

    spot = Spot(Bucket.COMMITTED, Position(ALICE, BOND, SSE).reference)
    return Scene(world, BOND, spot, use, (ReleaseUnits(ALICE, ALICE, SSE, BOND), "alice"))
