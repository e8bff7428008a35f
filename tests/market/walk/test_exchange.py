"""Trading sessions meet everything that the exchange does, and the walk's model of a book finds planted faults."""

from pkgutil import resolve_name

import pytest

from p2pledger import _reference
from p2pledger.market.features.exchange.rows import rank_of
from p2pledger.primitives.frozen_records import replace
from tests.market.walk import sessions, stage
from tests.market.walk.session_runs import play
from tests.market.walk.tally import Tally
from tests.market.walk.walker import walk_leg

ENDS = (
    "book_closed", "expelled", "expired", "expired at the close", "holder_limit", "ineligible", "not_filled",
    "not_permitted", "off_limits", "order_stops", "over_limit", "seizure", "self_trade",
)  # fmt: skip
WANTED = {
    *(f"orders ended, {each}" for each in ENDS),
    *(f"orders entered, {each}" for each in ("continuous", "call", "locked_call", "batch")),
    *(f"auctions whose price was checked, {each}" for each in ("shanghai", "xetra")),
    "continuous fills", "auction fills over several pages", "fills of a large order in later blocks",
    "halts by an obstacle", "phases set by book_timetable", "replacements that kept their priority",
}  # fmt: skip


@pytest.mark.slow
def test_sessions_meet_every_fill_auction_and_cancellation():
    tally, missing = Tally(), WANTED
    for seed in range(300):
        play(seed, tally)
        if not (missing := {each for each in missing if not tally.others[f"exchange: {each}"]}):
            break
    assert not missing


@pytest.mark.slow
def test_a_coupon_is_announced_and_paid_in_one_block():
    play(1168, Tally())


@pytest.mark.slow
def test_a_venues_order_takes_its_reserve_from_committed_cash():
    walk_leg(75, 1, 500, Tally(), is_fast=True)


def _newest_first(_):
    return lambda order: rank_of(order.side, order.price) + (2**64 - 1 - order.sequence).to_bytes(8, "big")


def _at_the_newer_price(match):
    return lambda book, one, other, price=0: match(book, one, other, price or one.order.price)


def _at_the_highest_price(_):
    return lambda search, book: search.high


def _keeping_its_place(replace_order):
    return lambda book, old, order: replace(replace_order(book, old, order), sequence=old.order.sequence)


def _giving(result):
    return lambda _: lambda *arguments, **named: result


PLANTED = [
    ("matching.position_of", _newest_first, "whose turn it is|was skipped|which is not true"),
    ("matching.OrderBook.match", _at_the_newer_price, "a payment is .* instead of"),
    ("uncrossing.price_of", _at_the_highest_price, "a payment is .* instead of"),
    ("order_rules._replace", _keeping_its_place, "whose turn it is|was skipped|instead of|which is not true"),
    ("matching.same_party", _giving(False), "traded with itself"),
    ("matching.same_party", _giving(True), "ended as self_trade, which is not true"),
    ("checks.require_unexpelled", _giving(None), "traded despite .'expelled"),
    ("order_rules._require_unlocked", _giving(None), "left a locked call"),
    ("matching.OrderBook.expire", _giving(False), "an expired order"),
    ("uncrossing._close", _giving(None), "outstays|wrong reference price"),
]
"""A function of the exchange, a fault that replaces it, and the finding."""


@pytest.mark.quick_cases("matching.OrderBook.match-_at_the_newer_price-a payment is .* instead of")
@pytest.mark.parametrize(("name", "fault", "finding"), PLANTED)
def test_a_planted_fault_is_found(monkeypatch, name, fault, finding):
    """The reference core leaves trading to the Python rules. Only the model may find the fault, not an invariant."""
    stage.founded("pos")
    name = f"p2pledger.market.features.exchange.{name}"
    monkeypatch.setattr(name, fault(resolve_name(name)))
    monkeypatch.setattr(stage, "core", _reference)
    monkeypatch.setattr(stage, "check_invariants", lambda _: [])
    with pytest.raises(AssertionError, match=finding):  # noqa: PT012
        for seed in range(100):
            play(seed, Tally(), sessions.own_security, in_python=True)
