"""A taker signs the totals that it sees, and a holder the exercise price."""

from dataclasses import replace

import pytest
import trio

from p2pledger.client.api.preparing.expected_terms import with_expected_terms
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.cap_table import ExerciseOptions, GrantOptions, SetShareClass
from p2pledger.primitives.market.offers import PlaceOffer, TakeOffer, WithdrawOffer
from tests.client.api.amended_records import ALICE, BOB, LATER_MS, Client
from tests.market.closing import close
from tests.market.market_world import BOND, CASH, SHARE, founded

OFFER = PlaceOffer(ALICE, bytes(16), BOND, 2, CASH, 150, 10, LATER_MS, b"")
TAKE = TakeOffer(OFFER.id, BOB, 3)


def completed(world, operation, *, is_draft=True, reader="bob"):
    return trio.run(lambda: with_expected_terms(Client(world, reader), [operation], is_draft=is_draft))[0]


def test_a_drafted_take_is_refused_when_the_identifier_returns_with_another_price():
    world = founded()
    close(world)
    world.do(OFFER, "alice")
    drafted = completed(world, TAKE)
    assert drafted == replace(TAKE, pays=CASH, pays_amount=450, gets=BOND, gets_amount=6)
    world.do(drafted, "bob")
    world.do(WithdrawOffer(OFFER.id, ALICE), "alice")
    world.pass_days(3)
    world.do(replace(OFFER, takes_amount=1_500), "alice")
    world.refuse("terms_differ", drafted, "bob")
    assert completed(world, drafted) == drafted


def test_an_unknown_offer_is_not_drafted_without_totals():
    with pytest.raises(InvalidInput, match="no such offer"):
        completed(founded(), TAKE)
    assert completed(founded(), TAKE, is_draft=False) == TAKE


def test_rules_without_totals_get_none():
    world = founded(rules_version=4)
    world.do(OFFER, "alice")
    assert completed(world, TAKE) == TAKE


def test_an_exercise_states_the_price_of_its_grant():
    world, exercise = founded(), ExerciseOptions(SHARE, "G-7", 5)
    world.do([SetShareClass(SHARE, "Common", "C"), GrantOptions(SHARE, "G-7", BOB, 50, 3 * 10**8, CASH)], "issuer")
    close(world)
    assert completed(world, exercise) == replace(exercise, price=3 * 10**8)
    with pytest.raises(InvalidInput, match="no open grant G-7"):
        completed(world, exercise, reader="dave")
