"""Orders on holdings with unread locks and encumbrances, together with other features."""

import random

import pytest

from p2pledger.engine.ledger.tables import NOBODY
from p2pledger.market.conditions import held, orders
from p2pledger.market.features.orders import sums
from p2pledger.market.holdings import prior_rights
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.primitives.chain.transactions import Issue, Lock
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.escrow import FulfilEscrow, OpenEscrow
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import AccountKind, RegisterAccount, Tier
from p2pledger.primitives.responses.views import OrderRecords
from tests.market.authority import by_authority
from tests.market.conditions import bucket_scenes
from tests.market.conditions.bucket_scenes import UNITS, scene_of
from tests.market.features.escrow.escrows import opening
from tests.market.features.orders.holds import (
    ACCOUNTS,
    ALICE,
    BOB,
    CSDC,
    REGULATORS,
    partial,
    seizure,
    with_holdings,
    with_orders,
)
from tests.market.market_world import BOND, DAY_MS, founded
from tests.market.reading.queries import seen


@pytest.fixture(autouse=True)
def one_spot(monkeypatch):
    monkeypatch.setattr(held, "MAX_SPOTS", 1)


def with_pledge():
    """Alice has a lock of one bond, which is read first, and 400 pledged ones."""
    world = scene_of(Bucket.PLEDGED).world
    world.do([Issue(BOND, ALICE, 1), Lock(ALICE, BOND, 1, BOB)], "issuer", "alice")
    return world


@pytest.mark.parametrize("is_long", [False, True])
def test_the_first_freeze_of_a_party_does_not_rest_on_unread_pledged_units(monkeypatch, is_long):
    monkeypatch.setattr(sums, "ENCUMBRANCE_PAGE", 2 if is_long else 3)
    world = with_pledge()
    second = world.open("alice", "second")
    world.do(RegisterAccount(second, ALICE, CSDC, Tier.INVESTOR, AccountKind.OWN), "alice", "second", "csdc")
    escrow = OpenEscrow(second, bytes(16), BOND, 100, BOB, after_height=1, expires_ms=world.now_ms + DAY_MS)
    world.do([Issue(BOND, second, 100), escrow], "issuer", "second")
    order = by_authority(power=Power.PARTIAL_FREEZE, party=ALICE, asset=BOND, quantity=101)
    if is_long:
        world.refuse("order_too_wide", order, *REGULATORS)
        world.do(partial(1), *REGULATORS)
    world.do(order, *REGULATORS)
    world.refuse("order_stops", FulfilEscrow(escrow.id), "bob")


@pytest.mark.slow
def test_the_list_of_holds_hides_no_stop_under_several_orders(monkeypatch):
    world = founded()
    for seed in range(400):
        chance = random.Random(seed)
        books = with_holdings(world, chance)
        with_orders(books, chance)
        if seed % 4:
            books.put(prior_rights.Summed, prior_rights.Summed.key(), prior_rights.Summed())
            sums.sum_buckets(books, world.place, bytes(32))
        monkeypatch.setattr(held, "MAX_SPOTS", chance.randint(1, 3))
        for owner in ACCOUNTS:
            listed = held.holds_on(books, world.place, BOND, owner)
            for each in listed:
                if each.spot.bucket in prior_rights.SUMMED_BUCKETS:
                    assert each.spot.bucket in books.row(orders.OrderRow, each.order).buckets, seed
            for spot, _ in orders.spots_of(books, BOND, owner):
                enforced = sum(each.amount for each in held.holds_on(books, world.place, BOND, owner, spot))
                shown = sum(each.amount for each in listed if each.spot == spot)
                if shown or spot == FREE_SPOT:
                    assert shown == enforced, seed
                elif enforced:
                    assert any(each.spot.reference == NOBODY for each in listed), seed


def test_a_seizure_of_named_encumbrances_is_not_listed_as_one_of_everything():
    world = founded()
    world.do(escrow := opening(70, after_height=1), "alice")
    world.do(seizure(ALICE, 0, only=(escrow.id,)), *REGULATORS)
    assert [each.line.quantity for each in seen(world, OrderRecords, "order_records", b"").lines] == [70]


def test_an_upgrade_sums_the_pledges_under_a_standing_freeze(monkeypatch):
    monkeypatch.setattr(sums, "ENCUMBRANCE_PAGE", 1)
    monkeypatch.setattr(bucket_scenes, "founded", lambda: founded(rules_version=4))
    world = with_pledge()
    world.do([Issue(BOND, ALICE, 100), escrow := opening(100, after_height=1)], "issuer", "alice")
    world.do(partial(101), *REGULATORS)
    assert not [*world.books.rows(prior_rights.Summed)]
    world.rules_version = 5
    world.refuse("order_stops", FulfilEscrow(escrow.id), "bob")
    assert prior_rights.bucket_sum(world.books, BOND, ALICE, Bucket.PLEDGED) == UNITS
