"""Trades around a record date, and their market claims."""

from typing import Any

from p2pledger.market.conditions.corporate_actions import MarketClaim
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction
from tests.market.features.corporate_actions.servicing import announced
from tests.market.market_world import BOND, CASH, SHARE, World
from tests.market.trading import affirm, instruct, leg


def sold(
    world: World, seller: str, buyer: str, units: int, asset: bytes = BOND, *, price: int = 0, **days: int
) -> bytes:
    """A trade that both have agreed to; its identifier."""
    legs = [leg(seller, buyer, asset, units)] + ([leg(buyer, seller, CASH, price)] if price else [])
    entered = instruct(seller, legs, buyer, **days)
    world.do([entered, affirm(entered, buyer)], seller, buyer)
    return entered.id


def dividend(world: World, **terms: Any) -> AnnounceAction:
    """15 for each share."""
    return announced(world, kind=ActionKind.DIVIDEND, asset=SHARE, **terms)


def claims(world: World) -> int:
    return len(list(world.books.rows(MarketClaim)))
