"""Whatever encumbers units stands in one table, which fits that of powers, and says of each spot what keeps it."""

from __future__ import annotations

import pytest

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.catalogue import CATALOGUE, encumbrancer_of
from p2pledger.market.conditions.powers import TABLE, Outcome
from p2pledger.market.features.escrow.invariants import check_encumbrances
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.orders import Power
from tests.market.conditions.bucket_scenes import scene_of
from tests.market.market_world import founded
from tests.market.small_market import altered
from tests.market.trading import offer

ENCUMBERED = [bucket for bucket in Bucket if bucket is not Bucket.FREE]


def test_each_bucket_has_somebody_who_keeps_it_and_nobody_stands_there_twice() -> None:
    assert {each.bucket for each in CATALOGUE.encumbrancers} == set(ENCUMBERED)
    assert len({each.name for each in CATALOGUE.encumbrancers}) == len(CATALOGUE.encumbrancers)
    assert len({(each.table, each.bucket, each.key(bytes(32))) for each in CATALOGUE.encumbrancers}) == len(
        CATALOGUE.encumbrancers
    )


@pytest.mark.parametrize("power", [Power.CLAWBACK, Power.FORCED_TRANSFER])
def test_each_can_do_what_the_table_of_powers_says_of_its_bucket(power: Power) -> None:
    for each in CATALOGUE.encumbrancers:
        outcome = TABLE[each.bucket, power]
        assert outcome is not Outcome.EFFECTIVE_NOW or each.withdraw is not None, each.name
        assert outcome is not Outcome.ATTACHES_TO_PROCEEDS or each.takers is not None, each.name


@pytest.mark.parametrize(
    ("bucket", "name"),
    [
        (Bucket.LOCKED, "controller"),
        (Bucket.SETTLING, "instruction"),
        (Bucket.ESCROWED, "escrow"),
        (Bucket.PENDING, "payment"),
        (Bucket.PAID_IN, "corporate action"),
        (Bucket.PLEDGED, "contract"),
        (Bucket.COMMITTED, "venue"),
    ],
)
def test_what_keeps_a_spot_is_known_by_its_rows(bucket: Bucket, name: str) -> None:
    scene = scene_of(bucket)
    keeper = encumbrancer_of(scene.world.books, scene.spot)
    assert keeper is not None
    assert keeper.name == name
    assert encumbrancer_of(scene.world.books, Spot(bucket, bytes(32))) is None


def test_offers_are_told_from_escrows_and_units_that_nothing_keeps_are_found() -> None:
    world = founded()
    placed = offer()
    world.do(placed, "alice")
    spot = Spot(Bucket.ESCROWED, placed.id)
    keeper = encumbrancer_of(world.books, spot)
    assert keeper is not None
    assert keeper.name == "offer"
    assert encumbrancer_of(world.books, FREE_SPOT) is None
    assert check_encumbrances(CATALOGUE, world.version) == []
    [finding] = check_encumbrances(CATALOGUE, altered(world.version, Table.OFFERS, placed.id, None))
    assert "nothing keeps them" in finding
