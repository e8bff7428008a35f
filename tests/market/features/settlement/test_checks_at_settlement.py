"""What a lock, a settlement and a part check again after the match, and what follows them.

Alice sells to Bob without a calendar, so a participant can settle at once.
"""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.market.features.settlement.queue.rows import queued_trade
from p2pledger.market.features.settlement.rows import legs_of
from p2pledger.market.features.settlement.settling.validation import validate_instruction
from p2pledger.market.rule import Refused
from p2pledger.primitives.market.credit import CommitUnits, ReserveUnits
from p2pledger.primitives.market.fails import AllowPartial, SetPriority, SettlePart
from p2pledger.primitives.market.instructions import Affirm, Cancel, Instruct, Origin, SetHold
from p2pledger.primitives.market.instruments import SetHolderRules, SetVenue
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.reasons import Reason
from tests.market.authority import by_authority
from tests.market.features.corporate_actions import open_trades
from tests.market.features.corporate_actions.open_trades import DUE, SALE
from tests.market.features.corporate_actions.reorganising import MANDATORY, NEW_SHARE, reorganise
from tests.market.features.settlement import fails
from tests.market.features.settlement.denials import deny
from tests.market.features.settlement.fails import ALICE, BOB, CSDC, SSE, run
from tests.market.features.settlement.queued import opened, settled, trade
from tests.market.features.settlement.sides import purchase, sale, venue_trade, with_venue
from tests.market.market_world import BOND, CASH, SHARE, founded
from tests.market.trading import TODAY, affirm, at, dvp, instruct, leg, lock, marked, matched, settle, state

ALLOWED = AllowPartial(ALICE, True), AllowPartial(BOB, True)


def locking(world, identifier, name="alice"):
    return world.judged(lock(identifier, name), name)[0]


# Status


@pytest.mark.parametrize("ending", ["cancelled", "locked and settled"])
@pytest.mark.parametrize("request_for", [lock, settle])
def test_a_trade_that_has_ended_is_closed(request_for, ending):
    identifier = matched(world := founded())
    cancellations = [Cancel(identifier, ALICE), Cancel(identifier, BOB)]
    world.do(cancellations if ending == "cancelled" else lock(identifier, "alice"), "alice", "bob")
    run(world, at(TODAY + 2, 1))
    world.refuse("instruction_closed", request_for(identifier, "alice"), "alice")


def test_a_report_in_doubt_cannot_be_locked_although_all_have_authorised_it():
    world, report = with_venue(), venue_trade()
    world.do([sale(), purchase(), report], "alice", "bob", "sse")
    assert locking(world, report.id, "sse") == "not_matched"


def test_a_trade_is_not_valid_before_its_settlement_date():
    identifier = matched(world := founded(), settle_day=TODAY + 1)
    with pytest.raises(Refused) as caught:
        validate_instruction(world.books, world.place, state(world, identifier), legs_of(world.books, identifier))
    assert caught.value.reason is Reason.TOO_EARLY


def test_a_locked_trade_cannot_be_held():
    world = founded()
    world.do(lock(identifier := matched(world, settle_day=DUE), "alice"), "alice")
    world.refuse("irrevocable", SetHold(identifier, BOB, True), "bob")


def test_a_venue_is_told_that_an_unknown_trade_is_unknown():
    assert founded().refuse("unknown_instruction", settle(bytes(32), "sse"), "sse") == ""


# The leg that a refusal names


@pytest.mark.parametrize(("amounts", "number"), [((1_001, 1, 1), 0), ((1_000, 1, 1), 1), ((999, 1, 1), 2)])
def test_a_shortfall_names_the_first_leg_that_the_free_units_do_not_cover(amounts, number):
    identifier = matched(world := founded(), [leg("alice", "bob", BOND, each) for each in amounts])
    world.refuse("insufficient_free", lock(identifier, "bob"), "bob", rule=f"leg {number}")


def test_a_freeze_names_the_first_leg_of_its_holding():
    identifier = matched(world := founded(), [leg("alice", "bob", BOND, 1)] * 2, settle_day=DUE)
    world.do(by_authority(power=Power.FREEZE, account=ALICE, asset=BOND), "regulator", "court")
    assert world.refuse("order_stops", lock(identifier, "bob"), "bob").startswith("leg 0")


def test_a_short_principal_leg_is_named_before_a_short_charge():
    world = founded()
    legs = leg("bob", "court", CASH, 49_001), leg("bob", "alice", CASH, 1_000), leg("alice", "bob", BOND, 1_001)
    made = marked(instruct("alice", legs, "bob"), 0)
    world.do([made, affirm(made, "bob")], "alice", "bob")
    world.refuse("insufficient_free", lock(made.id, "bob"), "bob", rule="leg 2")


# Permissions and guards


@pytest.mark.parametrize("request_for", [lock, settle])
def test_a_request_needs_its_permission(request_for):
    request = request_for(matched(world := founded(), settle_day=DUE), "bob")
    deny(world, "bob", type(request))
    world.refuse("not_permitted", request, "bob", rule="denied")


@pytest.mark.parametrize(("limit", "expected"), [(12, "ok"), (11, "not_permitted")])
@pytest.mark.parametrize(
    ("senders", "limited", "kind"),
    [(["alice"], "alice", Instruct), (["bob"], "alice", Affirm), (["alice", "bob"], "bob", Instruct)],
    ids=["the sender", "a deliverer", "the second sender of a pair"],
)
def test_a_limit_on_amounts_applies_to_the_sum_of_the_legs(senders, limited, kind, limit, expected):
    world, legs, other = founded(), [leg("alice", "bob", BOND, 6)] * 2, {"alice": "bob", "bob": "alice"}
    made = [instruct(by, legs, other[by], settle_day=DUE) for by in senders]
    world.do([*made, *[affirm(made[0], other[senders[0]])] * (len(made) == 1)], "alice", "bob")
    deny(world, limited, kind, above=limit)
    assert locking(world, made[0].id) == expected


def test_a_receiver_that_delivers_nothing_needs_its_permission_too():
    identifier = matched(world := founded(), dvp()[:1], settle_day=DUE)
    deny(world, "bob", Affirm)
    assert locking(world, identifier) == "not_permitted"


def test_a_lock_checks_the_receivers_eligibility():
    identifier = matched(world := founded(), settle_day=DUE)
    world.do(SetHolderRules(CSDC, BOND, required=("kyc",)), "csdc")
    assert locking(world, identifier) == "ineligible"


@pytest.mark.parametrize(("catches_later", "expected"), [(False, "ok"), (True, "order_stops")])
def test_a_lock_checks_that_the_proceeds_can_pay_the_sellers_charge(catches_later, expected):
    world = founded()
    made = marked(instruct("alice", [*dvp(), leg("alice", "court", CASH, 5)], "bob", settle_day=DUE), 2)
    freeze = by_authority(power=Power.FREEZE, account=ALICE, asset=CASH, catches_later=catches_later)
    world.do([made, affirm(made, "bob"), freeze], "alice", "bob", "regulator", "court")
    assert locking(world, made.id) == expected


def test_a_venues_trade_needs_the_venue_to_be_on():
    world, report = with_venue(), venue_trade()
    world.do([report, SetVenue(CSDC, BOND, SSE, False)], "sse", "csdc")
    assert locking(world, report.id) == "venue_off"


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        pytest.param(SetVenue(CSDC, SHARE, SSE, False), "ok", id="the venue is off for the old share"),
        pytest.param(SetHolderRules(CSDC, SHARE, required=("kyc",)), "ineligible", id="the buyer may not hold it"),
    ],
)
def test_a_merged_trade_is_checked_for_the_old_shares_eligibility_and_not_for_its_venue(change, expected):
    world, report = open_trades.market(), instruct("sse", SALE, origin=Origin.VENUE, settle_day=DUE)
    world.do([report, change], "sse", "csdc")
    reorganise(world, MANDATORY["merger"])
    assert (legs_of(world.books, report.id)[0].asset, locking(world, report.id)) == (NEW_SHARE, expected)


@pytest.mark.parametrize(("limit", "expected"), [(100, "ok"), (99, "not_permitted")])
def test_a_limit_applies_to_the_quantity_before_a_split(limit, expected):
    identifier = matched(world := founded(), SALE[:1], settle_day=DUE)
    reorganise(world, MANDATORY["split"])
    deny(world, "alice", Instruct, above=limit)
    assert locking(world, identifier) == expected


# Parts


@pytest.mark.parametrize(("limit", "expected"), [(10, "ok"), (9, "not_permitted")])
def test_a_limit_applies_to_the_whole_trade_and_not_to_its_part(limit, expected):
    world = opened(real_time=False)
    identifier = matched(world, dvp()[:1], calendar="TARGET")
    world.do(ALLOWED, "alice", "bob")
    deny(world, "alice", Instruct, above=limit)
    assert world.judged(SettlePart(identifier, BOB, BOND, 1), "bob")[0] == expected


def test_a_part_of_a_held_trade_is_refused_for_the_hold_before_any_consent_is_read():
    world = opened(real_time=False)
    world.do(SetHold(identifier := trade(world, "alice", "bob", 10), ALICE, True), "alice")
    world.refuse("on_hold", SettlePart(identifier, BOB, BOND, 1), "bob")


def test_a_chosen_part_reduces_the_pending_penalty_at_once():
    identifier = fails.sold(world := fails.market())
    run(world, at(TODAY, 15))
    world.do([*ALLOWED, SettlePart(identifier, BOB, SHARE, 400)], "alice", "bob")
    assert [(row.quantity, row.cause) for _, row in world.books.rows(Penalty)] == [(9_600, "fail")]


@pytest.mark.parametrize(
    ("units", "obstacle"),
    [
        pytest.param(1_001, SetHolderRules(CSDC, BOND, required=("kyc",)), id="short, and an ineligible buyer"),
        pytest.param(
            1_000, by_authority(power=Power.PARTIAL_FREEZE, account=ALICE, asset=BOND, quantity=1), id="frozen"
        ),
    ],
)
def test_an_attempt_that_a_rule_stops_leaves_the_trade_whole(units, obstacle):
    world = opened()
    world.do([*ALLOWED, obstacle], "alice", "bob", "csdc", "regulator", "court")
    identifier = trade(world, "alice", "bob", units, 2_000)
    assert (settled(world, identifier), legs_of(world.books, identifier)[0].amount) == ([False], units)


# Consequences


def test_a_lock_takes_the_committed_units_first():
    world, report = with_venue(), venue_trade()
    world.do([CommitUnits(ALICE, SSE, BOND, 7), report, lock(report.id, "alice")], "alice", "sse")
    assert world.free("alice", BOND) == 993


@pytest.mark.parametrize(("committed", "expected"), [(7, "ok"), (6, "not_permitted")])
def test_an_earlier_trade_needs_no_free_units_for_its_committed_ones(committed, expected):
    world = with_venue()
    world.do([ReserveUnits(SSE, ALICE, BOND, committed), venue_trade()], "sse")
    later = matched(world, dvp(quantity=1_000 - committed), settle_day=DUE + 1)
    assert locking(world, later, "bob") == expected


def test_a_lock_takes_a_trade_out_of_the_queue():
    world = opened(real_time=False)
    identifier = trade(world, "alice", "bob", 10)
    world.do([SetPriority(identifier, ALICE, True), lock(identifier, "alice")], "alice")
    assert queued_trade(world.books, identifier) is None


@pytest.mark.parametrize("rules_version", [7, 10])
def test_a_released_fail_settles_at_once(rules_version):
    world = opened(real_time=False, rules_version=rules_version)
    identifier = trade(world, "alice", "bob", 10)
    world.do([fails.RULES, SetHold(identifier, BOB, True)], "operator", "bob")
    run(world, at(TODAY, 15))
    world.do(SetHold(identifier, BOB, False), "bob")
    assert settled(world, identifier) == [True]


def test_a_locked_trade_in_real_time_settles_at_once():
    world, made = opened(), instruct("alice", dvp(), "bob", calendar="TARGET")
    world.do([made, affirm(made, "bob"), lock(made.id, "alice")], "alice", "bob")
    assert settled(world, made.id) == [True]


def test_a_settlement_pays_the_charge_that_a_side_has_added():
    world, report, side = with_venue(), venue_trade(), purchase(reference="T")
    side = marked(replace(side, legs=(*side.legs, leg("bob", "court", CASH, 5)), leg_count=3), 2)
    world.do([report, side], "sse", "bob")
    run(world, at(DUE, 1))
    assert world.free("court", CASH) == 5


def test_a_trade_that_settles_after_the_record_date_passes_on_its_dividend():
    world = open_trades.market()
    matched(world, SALE, settle_day=DUE)
    open_trades.pay(world, "dividend")
    run(world, at(DUE, 1))
    assert open_trades.gains(world) == {SHARE: 100, CASH: 300 - 3_000}
