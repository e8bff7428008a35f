"""Each business of the episodes leaves only standing data, and the walk finds planted faults of retention."""

from dataclasses import replace

import pytest

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import retired
from p2pledger.market.conditions.corporate_actions import ActionOf
from p2pledger.market.conditions.reorganisations import Closure
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from tests.market.features.corporate_actions.reorganising import outturn, terms_of
from tests.market.market_world import BOND, CASH, OTHER_CASH
from tests.market.trading import offer
from tests.market.walk.episodes import BUSINESSES, backlog, draw_episode, freeze, income, new_calendar
from tests.market.walk.retention import open_business
from tests.market.walk.room import SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker, walk_leg


def play(business, disturbances=()):
    walker = Walker.on("pos", SeededDice.of(2), Tally(), is_fast=True, retains="genesis")
    for _ in walker.play(draw_episode(walker.room, business, disturbances), kinds=()):
        pass
    walker.wind_up()
    walker.finish()
    return walker


@pytest.mark.slow
@pytest.mark.parametrize("business", dict.fromkeys(BUSINESSES))
def test_a_disturbed_business_leaves_only_standing_data(business):
    walker = play(business, [freeze, new_calendar, backlog])
    assert open_business(walker.stage.books) == (set(), set())
    assert walker.stage.retirements.twin is not None


@pytest.mark.slow
def test_a_row_that_stays_behind_its_record_is_found(monkeypatch):
    put = Books.put
    monkeypatch.setattr(
        Books, "put", lambda books, kind, key, row: (kind is ActionOf and row is None) or put(books, kind, key, row)
    )
    with pytest.raises(AssertionError, match=r"finished rows stay in the state: .'ActionOf': 1."):
        play(income)


@pytest.mark.slow
def test_a_retired_record_that_is_made_again_is_found(monkeypatch):
    monkeypatch.setattr(retired, "is_retired", lambda *_: False)
    with pytest.raises(AssertionError, match="a retired record was made again"):  # noqa: PT012
        for leg in range(1, 20, 2):
            walk_leg(2026, leg, 500, Tally(), is_fast=True)


@pytest.mark.slow
def test_the_wind_up_outlasts_a_grace_period_that_ends_in_a_full_block():
    walker = Walker.on("pos", SeededDice.of(2), Tally(), is_fast=True, retains="genesis")
    room, stage = walker.room, walker.stage
    conversion = replace(terms_of(Kind.CONVERSION, outturn(BOND, 1), default=1), record_day=room.today)
    walker.send([room.transaction([Issue(BOND, conversion.by, 30_000), conversion])], room.now_ms)
    walker.pause(2)
    [(_, closure)] = stage.books.rows(Closure)
    expiry = {"gives": CASH, "takes": OTHER_CASH, "expires_ms": closure.grace_end_ms - 2}
    walker.send([room.transaction([offer(**expiry) for _ in range(100)])], room.now_ms)
    assert walker.tally.refused == {"ok": 2}
    walker.end_grace_periods()
    assert walker.tally.others["grace periods that ended in a full block"]
    walker.pause(1)
    assert not list(stage.books.rows(Closure))
