"""Limits and committed positions: cases at, just before and just after each bound (docs/market/credit-limits.md)."""

from dataclasses import replace

import pytest

from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.credit import CommitUnits, EndLimit, LimitKind, ReleaseUnits, ReserveUnits, SetLimit
from p2pledger.primitives.market.instructions import AuthoriseVenue, Cancel, Origin
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.names import asset_id
from tests.market.authority import by_authority
from tests.market.features.settlement.denials import deny
from tests.market.features.settlement.sides import ALICE, BOB, SSE, with_venue
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import TODAY, at, dvp, instruct

CREDIT, VENUE, COUNTERPARTY, TRUST = LimitKind
BROKER, DEALER, BANK, CAROL = map(account, ("broker", "dealer", "icbc", "carol"))
SIGNERS = "alice", "bob", "carol", "sse", "broker", "dealer", "icbc"
NOBODY, NOTHING = bytes(32), asset_id("EUR@ICBC")
LINE = SetLimit(BROKER, ALICE, CREDIT, BOND, 100)
COMMITMENT = CommitUnits(ALICE, SSE, BOND, 100)


def verdict(world, *operations, at_ms=None):
    return world.judged(operations, *SIGNERS, at_ms=at_ms)[0]


def trade(quantity):
    return instruct("sse", dvp(quantity=quantity, price=1), origin=Origin.VENUE, settle_day=TODAY + 2)


def reservation(amount):
    return ReserveUnits(SSE, ALICE, BOND, amount)


def release(by, amount=0):
    return ReleaseUnits(by, ALICE, SSE, BOND, amount)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"grantor": BANK}, "ok"),
        ({"grantor": CAROL}, "not_permitted"),
        ({"account": BROKER}, "same_account"),
        ({"kind": VENUE}, "not_permitted"),
        ({"kind": VENUE, "grantor": SSE}, "ok"),
        ({"kind": COUNTERPARTY, "grantor": CAROL}, "ok"),
        ({"kind": TRUST}, "not_permitted"),
        ({"kind": TRUST, "grantor": ALICE}, "ok"),
        ({"kind": COUNTERPARTY, "account": NOBODY}, "unknown_account"),
        ({"asset": NOTHING}, "unknown_asset"),
    ],
)
def test_who_sets_which_limit(changes, expected):
    assert verdict(with_venue(), replace(LINE, **changes)) == expected


@pytest.mark.parametrize(
    ("before", "grantor", "expected"),
    [
        ([], "broker", "ok"),
        ([EndLimit(BROKER, ALICE, CREDIT, BOND)], "broker", "unauthorised"),
        ([], "dealer", "unauthorised"),
    ],
    ids=["active", "ended", "another grantor"],
)
def test_only_an_active_credit_line_changes_without_its_customer(before, grantor, expected):
    world = with_venue()
    world.do([LINE, *before], *SIGNERS)
    assert world.judged(replace(LINE, grantor=account(grantor), limit=5), grantor)[0] == expected


@pytest.mark.parametrize(
    ("is_used", "is_ended", "expected"),
    [(False, False, "already_registered"), (True, True, "already_registered"), (False, True, "ok")],
)
def test_another_grantor_waits_until_a_credit_line_is_ended_and_unused(is_used, is_ended, expected):
    before = [LINE, *[trade(1)] * is_used, *[EndLimit(BROKER, ALICE, CREDIT, BOND)] * is_ended]
    assert verdict(with_venue(), *before, replace(LINE, grantor=DEALER)) == expected


@pytest.mark.parametrize(
    ("by", "before", "expected"),
    [
        (BROKER, [LINE, trade(1)], "ok"),
        (ALICE, [LINE], "ok"),
        (ALICE, [LINE, trade(1)], "not_permitted"),
        (DEALER, [LINE], "unknown_limit"),
        (BROKER, [], "unknown_limit"),
        (BROKER, [LINE, EndLimit(BROKER, ALICE, CREDIT, BOND)], "unknown_limit"),
    ],
    ids=["grantor", "customer", "customer, in use", "stranger", "none", "ended"],
)
def test_who_ends_a_credit_line(by, before, expected):
    assert verdict(with_venue(), *before, EndLimit(by, ALICE, CREDIT, BOND)) == expected


@pytest.mark.parametrize(("second", "expected"), [(40, "ok"), (41, "over_limit")])
@pytest.mark.parametrize(
    "limit",
    [
        LINE,
        SetLimit(SSE, ALICE, VENUE, BOND, 100),
        SetLimit(BOB, ALICE, COUNTERPARTY, BOND, 100),
        SetLimit(BOB, BOB, TRUST, BOND, 1_100),
        COMMITMENT,
    ],
    ids=["credit", "venue", "counterparty", "trust", "commitment"],
)
def test_open_trades_add_up_to_a_limit_and_a_cancelled_one_frees_its_part(limit, second, expected):
    world, cancelled = with_venue(), trade(30)
    world.do([limit, trade(60), cancelled, *(Cancel(cancelled.id, each) for each in (ALICE, BOB, SSE))], *SIGNERS)
    assert verdict(world, trade(second)) == expected


@pytest.mark.parametrize(("ended", "expected"), [(CASH, "over_limit"), (BOND, "ok")])
def test_the_end_of_one_trust_limit_leaves_the_others(ended, expected):
    world, limits = with_venue(), [SetLimit(BOB, BOB, TRUST, asset, 1_000) for asset in (BOND, CASH)]
    world.do([*limits, EndLimit(BOB, BOB, TRUST, ended)], "bob")
    assert verdict(world, trade(1)) == expected


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"amount": 0}, "zero_amount"),
        ({"amount": 1_000}, "ok"),
        ({"amount": 1_001}, "insufficient_free"),
        ({"venue": ALICE}, "same_account"),
        ({"venue": NOBODY}, "unknown_account"),
        ({"venue": BOB}, "not_permitted"),
        ({"asset": SHARE}, "venue_off"),
        ({"asset": CASH}, "ok"),
        ({"calendar": "NONE"}, "unknown_calendar"),
    ],
)
@pytest.mark.parametrize("operation", [COMMITMENT, reservation(1)], ids=["commit", "reserve"])
def test_the_terms_of_a_position(operation, changes, expected):
    if isinstance(operation, ReserveUnits) and changes.get("venue") == NOBODY:
        changes = {"account": NOBODY}
    assert verdict(with_venue(), replace(operation, **changes)) == expected


@pytest.mark.parametrize(
    ("operation", "actor"),
    [
        (LINE, "broker"),
        (EndLimit(BROKER, ALICE, CREDIT, BOND), "broker"),
        (COMMITMENT, "alice"),
        (reservation(1), "sse"),
        (release(ALICE), "alice"),
    ],
    ids=lambda each: each if isinstance(each, str) else type(each).__name__,
)
def test_the_actor_needs_the_permission(operation, actor):
    world = with_venue()
    deny(world, actor, type(operation))
    world.refuse("not_permitted", operation, *SIGNERS, rule="denied")


@pytest.mark.parametrize(
    ("operation", "expected", "free"),
    [
        (reservation(50), "ok", 900),
        (reservation(51), "over_limit", 900),
        (release(ALICE, 50), "ok", 950),
        (release(ALICE, 51), "insufficient_encumbered", 900),
        (release(ALICE), "ok", 950),
        (release(SSE, 20), "ok", 900),
        (release(SSE, 21), "insufficient_encumbered", 900),
        (release(BOB), "not_permitted", 900),
    ],
)
def test_a_commitment_with_30_used_20_reserved_and_50_unused_units(operation, expected, free):
    world = with_venue()
    world.do([COMMITMENT, trade(30), reservation(20)], *SIGNERS)
    assert (verdict(world, operation), world.free("alice", BOND)) == (expected, free)


@pytest.mark.parametrize(
    ("operations", "free"),
    [
        ([reservation(5)], 975),
        ([trade(5), reservation(5)], 975),
        ([trade(25)], 980),
        ([release(SSE, 5)], 985),
        ([release(SSE)], 1_000),
        ([trade(5), release(SSE)], 995),
        ([release(ALICE)], 980),
        ([AuthoriseVenue(ALICE, SSE, False), release(ALICE)], 1_000),
    ],
)
def test_a_reservation_of_20_free_units_keeps_only_what_is_reserved_or_used(operations, free):
    world = with_venue()
    world.do([reservation(20), *operations], *SIGNERS)
    assert world.free("alice", BOND) == free


@pytest.mark.parametrize(("before", "expected"), [([], "not_permitted"), ([COMMITMENT], "ok")])
def test_a_venue_reserves_only_with_an_authority_or_a_commitment(before, expected):
    assert verdict(with_venue("bob"), *before, reservation(1)) == expected


def test_a_venue_cannot_reserve_committed_units_that_are_frozen():
    world = with_venue()
    world.do([COMMITMENT, by_authority(power=Power.FREEZE, account=ALICE)], "alice", "regulator", "court")
    assert verdict(world, reservation(1)) == "order_stops"


@pytest.mark.parametrize(("ms", "expected", "free"), [(-1, "ok", 901), (0, "unknown_limit", 1_000)])
def test_a_position_ends_at_midnight(ms, expected, free):
    world = with_venue()
    world.do(COMMITMENT, "alice")
    assert (verdict(world, release(ALICE, 1), at_ms=at(TODAY + 1, ms=ms)), world.free("alice", BOND)) == (
        expected,
        free,
    )


@pytest.mark.parametrize(("ms", "free"), [(-1, 800), (0, 900)])
def test_a_new_commitment_adds_only_to_the_same_days(ms, free):
    world = with_venue()
    world.do(COMMITMENT, "alice")
    world.do(COMMITMENT, "alice", at_ms=at(TODAY + 1, ms=ms))
    assert world.free("alice", BOND) == free


def test_a_full_release_ends_the_cap_on_the_venues_trades():
    world = with_venue()
    assert verdict(world, COMMITMENT, release(ALICE), trade(101), Transfer(ALICE, BOB, BOND, 1_000)) == "ok"
