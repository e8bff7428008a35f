"""A market with two venues, sse and szse, for the tests of limits and committed positions."""

from __future__ import annotations

import struct
from copy import copy
from dataclasses import replace
from functools import cache
from typing import Any

from p2pledger import _reference
from p2pledger.market.overview.views import view
from p2pledger.primitives.chain.genesis import Member
from p2pledger.primitives.chain.transactions import Define, Issue
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.instructions import AuthoriseVenue, Instruct, Origin
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.credit import ChecksAnswer, CheckVerdict, LimitLine, Limits
from p2pledger.primitives.responses.packing import unpack
from tests.market.market_world import BOND, CASH, SHARE, World, account, genesis
from tests.market.small_market import copy_into, key
from tests.market.trading import dvp, instruct
from tests.market.walk.credit import recount_credit

ALICE, BOB, CAROL, BROKER, SSE, SZSE = map(account, ("alice", "bob", "carol", "broker", "sse", "szse"))


@cache
def _founded() -> World:
    venue = Member("szse", Policy.of(key("szse").public_key), ("venue",))
    world = World(replace(genesis(), members=(*genesis().members, venue)))
    securities = [Define(asset, AssetKind.SECURITY, 0, account("issuer"), "Security") for asset in (BOND, SHARE)]
    world.do([*securities, Define(CASH, AssetKind.MONEY, 2, account("icbc"), "Yuan")], "csdc", "issuer", "icbc")
    for holder in (ALICE, BOB, CAROL):
        world.do([Issue(BOND, holder, 1_000), Issue(CASH, holder, 50_000)], "issuer", "icbc")
    world.do([SetVenue(account("csdc"), BOND, each, True) for each in (SSE, SZSE)], "csdc")
    authorise(world, "bob")
    return world


def two_venues() -> World:
    """Alice, Bob and Carol have 1,000 bonds and 500.00 yuan each. Only Bob has authorised the venues."""
    return copy(_founded())


def authorise(world: World, name: str) -> None:
    world.do([AuthoriseVenue(account(name), venue, True) for venue in (SSE, SZSE)], name)


def grant(world: World, kind: LimitKind, grantor: str, name: str, asset: bytes, limit: int) -> None:
    world.do(SetLimit(account(grantor), account(name), kind, asset, limit), *dict.fromkeys((grantor, name)))


def sale(quantity: int = 10, price: int = 1_000, venue: str = "sse", **terms: Any) -> Instruct:
    """Alice sells bonds to Bob at a venue."""
    return instruct(venue, dvp(quantity=quantity, price=price), origin=Origin.VENUE, **terms)


def lines_of(world: World, party: bytes = b"", reader: str = "csdc") -> tuple[LimitLine, ...]:
    recount_credit(world.books)
    return unpack(Limits, view(world.version, world.place, key(reader).public_key, "limits", (party, b""))).lines


def figures(world: World, kind: str) -> tuple[int, int, int, int]:
    """(limit, used, peak, freed) of the only line of a kind."""
    [line] = [line for line in lines_of(world) if line.kind == kind]
    return line.limit, line.used, line.peak, line.freed


def checked(world: World, holder: bytes, asset: bytes, amount: int, venue: bytes = SSE) -> tuple[str, int]:
    """(verdict, available) of one pre-trade check, on which both cores agree."""
    asked = world.now_ms + 1, venue, holder, asset, struct.pack(">Q", amount), world.rules_version >= 8
    columns = world.version.check_trades(*asked)
    assert columns == copy_into(_reference, world.version).check_trades(*asked)
    answer = ChecksAnswer(world.height, *columns)
    return CheckVerdict(answer.verdicts[0]).name.lower(), answer.available[0]
