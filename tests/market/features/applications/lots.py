"""Values for the application in ``grain``."""

from dataclasses import replace
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from uuid import UUID

from p2pledger.application import Account
from tests.market.features.applications.grain.models import Grade, Lot, Place

ALICE, BOB = Account.of_member("alice"), Account.of_member("bob")
PLAIN = {"serial": "L1", "tonnes": Decimal("2.5"), "harvested": date(2026, 8, 1)}
LOT = Lot(**PLAIN)
FULL_LOT = replace(
    LOT,
    grade=Grade.FEED,
    crop="oats",
    place=Place("south", 3),
    origin={"farm": "Åby", "certificate": UUID(int=7)},
    inspected=datetime(2026, 8, 2, 12, 0, 0, 5, tzinfo=timezone(timedelta(hours=2))),
    readers=frozenset({ALICE, BOB}),
    shares={BOB: 10**30, ALICE: -1},
    samples=(Decimal("1e3"), Decimal("-0.010")),
    notes={"any": [1, {"day": date(2026, 1, 1)}]},
)
