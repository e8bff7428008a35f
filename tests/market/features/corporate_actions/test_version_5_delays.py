"""How a reorganisation waits under rules version 5, which stored chains replay (protocol/corporate-actions.md)."""

from dataclasses import replace
from itertools import pairwise

import pytest

from p2pledger.market.conditions.corporate_actions import ActionStatus, require_action
from p2pledger.market.features.corporate_actions import register_closure
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step, require_reorganisation
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from tests.market.features.cap_table.company import GRANT, company
from tests.market.features.corporate_actions.open_trades import run_to
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    announce,
    carry_out,
    outturn,
    terms_of,
    with_outturns,
)
from tests.market.features.corporate_actions.servicing import announced, fund, market, row_of
from tests.market.features.orders.stops import stopped
from tests.market.features.settlement.schedule import scheduled
from tests.market.market_world import BOND, SHARE, founded
from tests.market.trading import TODAY, at

BOND_SPLIT = terms_of(Kind.SPLIT, outturn(BOND, 3), asset=BOND)


def test_a_split_of_unpaid_rights_doubles_its_pauses_up_to_a_minute_and_then_lapses(monkeypatch):
    monkeypatch.setattr(register_closure, "_MAX_WAITS", 18)
    world = with_outturns(founded(rules_version=5))
    announced(world, kind=ActionKind.RIGHTS, asset=SHARE, money=NEW_SHARE, per=1, amount=1)
    split = announce(world, terms_of(Kind.SPLIT, outturn(NEW_SHARE, 2), asset=NEW_SHARE), 1)
    run_to(world, at(TODAY + 1, 23))
    attempts = []
    while require_reorganisation(world.books, split.id).step is Step.WAIT and len(attempts) < 20:
        attempts += scheduled(world, DueKind.REORGANISE)
        world.wait_until(attempts[-1])
    assert [later - earlier for earlier, later in pairwise(attempts)] == [2**n for n in range(16)] + [60_000] * 2
    assert carry_out(world, split).lapsed == "earlier work on the asset did not end"


@pytest.mark.parametrize(("version", "waits"), [(5, 0), (6, 1)])
def test_only_from_version_6_the_wait_for_another_conversion_is_recorded(version, waits):
    world = founded(rules_version=version, due_per_block=1)
    splits = [announce(world, each) for each in (MANDATORY["split"], BOND_SPLIT)]
    assert sorted(carry_out(world, each).waits for each in splits) == [0, waits]


@pytest.mark.parametrize(
    ("has_options", "resumed_ms", "record_day"),
    [(False, at(TODAY + 1, 9), 0), (True, at(TODAY + 1, 22, 59), 1), (True, at(TODAY + 1, 23, 1), 2)],
)
def test_a_stop_moves_the_record_date_of_a_split_only_if_options_could_be_exercised(
    has_options, resumed_ms, record_day
):
    world = company(rules_version=5)
    if has_options:
        world.do(GRANT, "issuer")
    split = announce(world, MANDATORY["split"])
    stopped(world, resumed_ms)
    row = carry_out(world, split)
    assert (row.terms.record_day, row.lapsed) == (TODAY + record_day, "")


def test_a_record_date_that_has_waited_for_a_split_ends_when_the_register_reopens():
    """Each dividend is 0.03. The first is paid before the split, and the last ends with the outage."""
    world = market(rules_version=5)
    split = announce(world, MANDATORY["split"], 1)
    terms = {"kind": ActionKind.DIVIDEND, "asset": SHARE, "per": 1, "amount": 3}
    dividends = [announced(world, **terms, record_day=TODAY + day, payment_day=TODAY + day + 1) for day in range(3)]
    for each in dividends:
        fund(world, each, 12_000)
    run_to(world, at(TODAY + 1, 1))
    world.wait_until(at(TODAY + 3))
    carry_out(world, split)
    run_to(world, at(TODAY + 3, 1))
    assert [row_of(world, each).paid for each in dividends] == [6_000, 6_000, 12_000]
    assert row_of(world, dividends[0]).ended_ms < at(TODAY + 2)
    assert require_action(world.books, split.id).status is ActionStatus.PAID


@pytest.mark.parametrize(("version", "is_counted"), [(5, False), (6, True)])
def test_only_from_version_6_the_outturns_are_counted_before_business_is_cancelled(version, is_counted):
    world = with_outturns(founded(rules_version=version, due_per_block=1))
    merger = announce(world, MANDATORY["cash_merger"])
    while (row := require_reorganisation(world.books, merger.id)).step is not Step.CANCEL:
        world.wait_until(max(at(TODAY + 1), world.now_ms + 1))
    assert (row.is_counted, bool(row.needs)) == (is_counted, is_counted)
    assert replace(row, step=Step.FUND).is_counted


@pytest.mark.parametrize(("per", "restated"), [(U64_MAX // 3, U64_MAX), (U64_MAX // 3 + 1, U64_MAX // 3 + 1)])
def test_a_split_that_began_before_the_upgrade_restates_only_a_coupon_that_fits(per, restated):
    world = market(rules_version=5, due_per_block=1)
    coupon = announced(world, per=per, record_day=TODAY + 2, payment_day=TODAY + 3)
    split = announce(world, BOND_SPLIT)
    carry_out(world, split, Step.CONVERT_POSITIONS)
    world.rules_version = 6
    assert (carry_out(world, split).lapsed, row_of(world, coupon).terms.per) == ("", restated)
