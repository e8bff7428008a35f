"""Announces, funds and runs the coupons and redemption of a bond."""

from typing import Any

from p2pledger.market.conditions.corporate_actions import ActionRow
from p2pledger.market.overview.views import view
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.responses.packing import unpack
from tests.market.authority import by_authority
from tests.market.market_world import BOND, CASH, World, account, founded
from tests.market.small_market import key
from tests.market.trading import TODAY, salt

ISSUER = account("issuer")
PEOPLE = ("alice", "bob", "carol", "dave")
AT_PAR: dict[str, Any] = {"kind": ActionKind.REDEMPTION, "per": 1, "amount": 10}


def coupon(**terms: Any) -> AnnounceAction:
    """1.50 CNY for each 10 bonds, to the holders of today, paid tomorrow."""
    given: dict[str, Any] = {
        "kind": ActionKind.INTEREST,
        "asset": BOND,
        "per": 10,
        "money": CASH,
        "amount": 150,
        "record_day": TODAY,
        "payment_day": TODAY + 1,
        **terms,
    }
    return AnnounceAction(ISSUER, given.pop("salt", None) or salt(), **given)


def market(**parameters: int) -> World:
    """The issuer has 1,000.00 CNY."""
    world = founded(**parameters)
    world.do(Issue(CASH, ISSUER, 100_000), "icbc")
    return world


def announced(world: World, **terms: Any) -> AnnounceAction:
    made = coupon(**terms)
    world.do(made, "issuer", "csdc")
    return made


def fund(world: World, action: AnnounceAction, amount: int = 40_000) -> None:
    world.do(FundAction(action.id, action.money, amount), "issuer")


def row_of(world: World, action: AnnounceAction) -> ActionRow:
    row = world.row(ActionRow, ActionRow.key(action.id))
    assert row is not None
    return row


def money_of(world: World) -> dict[str, int]:
    return {name: world.holding(name, CASH).total for name in PEOPLE}


def gains(world: World, before: dict[str, int]) -> dict[str, int]:
    return {name: held - before[name] for name, held in money_of(world).items() if held != before[name]}


def told[T](world: World, kind: type[T], name: str, *about: bytes | int) -> T:
    """What a view says to alice."""
    block = BlockContext(world.height, world.now_ms, world.spec, world.rules_version)
    return unpack(kind, view(world.version, block, key("alice").public_key, name, about))


def run_to(world: World, time_ms: int) -> None:
    """Blocks from that time on until nothing is due any more."""
    world.wait_until(time_ms)
    while world.outcome(()).due.cost:
        pass


def called(world: World, **terms: Any) -> AnnounceAction:
    """0.10 CNY for each bond, tomorrow."""
    action = announced(world, **AT_PAR | terms)
    fund(world, action, 25_000)
    return action


def funded(world, **terms):
    world.do(Issue(CASH, ISSUER, 10**18), "icbc")
    freeze = by_authority(power=Power.FREEZE, account=account("dave"), asset=CASH, catches_later=True)
    world.do(freeze, "regulator", "court")
    action = announced(world, **terms)
    fund(world, action, 10**18)
    return action
