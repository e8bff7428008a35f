"""Grace periods, the order of events and serviced bonds at each limit (docs/market/corporate-actions.md).

Alice and Carol have 1,000 shares each, and Alice and Bob 1,000 bonds. All three have 500.00.
"""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.corporate_actions import ActionStatus, open_actions_of, require_action
from p2pledger.market.features.corporate_actions.reorganisation_rows import require_reorganisation
from p2pledger.market.features.settlement.timing import outages
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.actions import ActionKind, FundAction, WithdrawAction
from p2pledger.primitives.market.fails import SetFailRules
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.reorganisations import Elect
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from p2pledger.primitives.text.dates import day_text
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.bonds import bond
from tests.market.features.corporate_actions.open_trades import ALICE, BOB, DAVE, run_to
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    VOLUNTARY,
    announce,
    carry_out,
    outturn,
    price,
    terms_of,
    with_outturns,
)
from tests.market.features.corporate_actions.servicing import AT_PAR, ISSUER, announced, coupon, fund, market, row_of
from tests.market.features.settlement.schedule import scheduled
from tests.market.market_world import BOND, CASH, HOUR_MS, SHARE, account, founded
from tests.market.trading import MINUTE_MS, TODAY, at, calendar

RECORD_MS = at(TODAY + 1)
"""The end of today."""
TENDER = terms_of(Kind.TENDER, outturn(CASH, "2.5"))
EXERCISE = terms_of(Kind.EXERCISE, outturn(NEW_SHARE, 1, 2), price=price("0.10"))
"""Two rights buy one new share for 0.10."""
SPLIT, CASH_MERGER = MANDATORY["split"], MANDATORY["cash_merger"]


def held(world, name="alice"):
    """Return the free shares and new shares, and the gain in free money."""
    return world.free(name, SHARE), world.free(name, NEW_SHARE), world.free(name, CASH) - 50_000


def late(terms, back_ms, *elections, world=None):
    """Announce for today. After Alice's elections of so many units, the next block comes at this time."""
    world = world or with_outturns(founded())
    terms = announce(world, terms)
    for units in elections:
        world.do(Elect(ALICE, terms.id, SHARE, units), "alice")
    world.wait_until(back_ms)
    return world, terms


def order(world, power, asset, quantity):
    target = DAVE if power is Power.FORCED_TRANSFER else b""
    world.do(
        by_authority(power=power, account=ALICE, asset=asset, quantity=quantity, target=target), "regulator", "court"
    )


# Grace periods


@pytest.mark.parametrize(
    ("terms", "back_ms", "end_ms"),
    [
        pytest.param(TENDER, RECORD_MS + MINUTE_MS + 1, RECORD_MS + MINUTE_MS + 1 + HOUR_MS, id="tender"),
        pytest.param(VOLUNTARY["conversion"], at(TODAY + 2, 9), at(TODAY + 2, 10), id="conversion"),
        pytest.param(EXERCISE, RECORD_MS + MINUTE_MS + 1, at(TODAY + 2), id="exercise"),
        pytest.param(EXERCISE, at(TODAY + 1, 23, ms=-1), at(TODAY + 2), id="exercise with an hour left"),
        pytest.param(EXERCISE, at(TODAY + 1, 23), at(TODAY + 3), id="exercise with less left"),
        pytest.param(replace(EXERCISE, price=0, money=b""), at(TODAY + 1, 9), at(TODAY + 1, 10), id="free exercise"),
    ],
)
@pytest.mark.parametrize("ms", [-1, 0])
def test_holders_elect_until_the_grace_period_ends(terms, back_ms, end_ms, ms):
    world, terms = late(terms, back_ms)
    assert scheduled(world, DueKind.REORGANISE) == [end_ms]
    title = world.judged(Elect(ALICE, terms.id, SHARE, 60), "alice", at_ms=end_ms + ms)[0]
    assert title == ("ok" if ms else "action_closed")
    carry_out(world, terms)
    assert (held(world)[1:] != (0, 0)) == bool(ms)


@pytest.mark.parametrize(("ms", "expected"), [(0, "action_closed"), (1, "ok")])
def test_a_pause_of_over_a_minute_at_the_record_date_is_an_outage(ms, expected):
    world, terms = late(TENDER, RECORD_MS + MINUTE_MS + ms)
    assert world.judged(Elect(ALICE, terms.id, SHARE, 60), "alice")[0] == expected


@pytest.mark.parametrize(("ms", "expected"), [(0, "action_closed"), (1, "ok")])
def test_a_pause_of_over_a_minute_at_the_end_of_a_grace_period_renews_it(ms, expected):
    world, terms = late(TENDER, at(TODAY + 1, 9))
    world.wait_until(at(TODAY + 1, 10, 1, ms=ms))
    assert world.judged(Elect(ALICE, terms.id, SHARE, 60), "alice")[0] == expected


@pytest.mark.parametrize(
    ("free", "paid_in", "waits"), [(500_000, 0, False), (499_999, 0, True), (1, 499_999, False), (1, 499_998, True)]
)
def test_a_late_merger_waits_an_hour_only_for_missing_funding(free, paid_in, waits):
    world = founded()
    world.do(Issue(CASH, ISSUER, free + paid_in), "icbc")
    terms = announce(world, CASH_MERGER)
    if paid_in:
        world.do(FundAction(terms.id, CASH, paid_in), "issuer")
    world.wait_until(at(TODAY + 1, 9))
    assert (scheduled(world, DueKind.REORGANISE) == [at(TODAY + 1, 10)]) == waits
    world.do(Issue(CASH, ISSUER, 1), "icbc")
    assert (carry_out(world, terms).lapsed, held(world)) == ("", (0, 0, 250_000))


def test_a_grace_period_is_not_another_actions():
    world = with_outturns(founded())
    tenders = [announce(world, TENDER) for _ in range(2)]
    world.wait_until(at(TODAY + 1, 9))
    first, second = sorted(tenders, key=lambda each: each.id)
    world.do(Elect(ALICE, first.id, SHARE, 60), "alice")
    world.refuse("action_closed", Elect(ALICE, second.id, SHARE, 60), "alice")


@pytest.mark.parametrize(
    ("terms", "waits"), [(SPLIT, True), (MANDATORY["stock_dividend"], True), (MANDATORY["spin_off"], False)]
)
def test_a_split_or_stock_dividend_keeps_its_register_closed_for_five_minutes(terms, waits):
    world, terms = late(terms, RECORD_MS)
    run_to(world, RECORD_MS + 5 * MINUTE_MS - 1)
    title = world.judged(Transfer(ALICE, BOB, SHARE, 1), "alice", at_ms=RECORD_MS + 5 * MINUTE_MS)[0]
    assert title == ("register_closed" if waits else "ok")
    assert scheduled(world, DueKind.REORGANISE) == [RECORD_MS + 5 * MINUTE_MS + 1] * waits


# Regulatory orders over elections


@pytest.mark.parametrize(
    ("asset", "quantity", "before", "after"),
    [
        pytest.param(SHARE, 900, (0, 50, -500), (0, 50, -500), id="only free rights"),
        pytest.param(SHARE, 901, (0, 0, 0), (0, 49, -490), id="one elected right"),
        pytest.param(SHARE, 998, (0, 0, 0), (0, 1, -10), id="two rights are left"),
        pytest.param(SHARE, 999, (0, 0, 0), (0, 0, 0), id="one right is left"),
        pytest.param(CASH, 49_501, (0, 0, -49_501), (0, 49, -49_991), id="a cent of the price"),
        pytest.param(CASH, 49_510, (0, 0, -49_510), (0, 49, -50_000), id="the price of one share"),
        pytest.param(CASH, 49_511, (0, 0, -49_511), (0, 48, -49_991), id="a cent more"),
    ],
)
@pytest.mark.parametrize("is_after", [False, True], ids=["before the record date", "in the grace period"])
def test_a_seizure_ends_an_election_before_its_record_date_and_reduces_it_after(
    asset, quantity, before, after, is_after
):
    """Alice has elected 100 of her 1,000 rights, for 5.00."""
    world, terms = late(EXERCISE, at(TODAY + is_after, 9), 100)
    order(world, Power.FORCED_TRANSFER, asset, quantity)
    row = carry_out(world, terms)
    assert (row.lapsed, held(world)) == ("", after if is_after else before)


@pytest.mark.parametrize(("ms", "bought"), [(-1, 0), (0, 100)])
def test_a_freeze_voids_an_election_only_if_it_comes_before_the_record_date_ends(ms, bought):
    """Each block runs one task, so the tender has not looked at its elections in the block of its record time."""
    world = with_outturns(founded(due_per_block=1))
    terms = announce(world, TENDER)
    world.do(Elect(ALICE, terms.id, SHARE, 100), "alice")
    freeze = by_authority(power=Power.FREEZE, account=ALICE, asset=SHARE)
    world.do(freeze, "regulator", "court", at_ms=RECORD_MS + ms)
    carry_out(world, terms)
    assert (world.free("issuer", SHARE), world.holding("alice", CASH).total) == (bought, 50_000 + 250 * bought)


# The order of events


def dividend(world, day):
    """Announce and fund 0.03 for each share."""
    terms = {"kind": ActionKind.DIVIDEND, "asset": SHARE, "per": 1, "amount": 3}
    fund(world, announced(world, **terms, record_day=TODAY + day, payment_day=TODAY + day + 1), 12_000)


def live_until(world, day, is_down):
    if is_down:
        world.wait_until(at(TODAY + day))
    run_to(world, at(TODAY + day, 3))
    assert not any(time_ms <= world.now_ms for time_ms in scheduled(world))


@pytest.mark.parametrize("is_down", [False, True], ids=["on time", "after an outage"])
class TestOrderOfEvents:
    @pytest.mark.parametrize(("day", "income"), [(0, 3_000), (1, 3_000), (2, 6_000)])
    def test_a_dividend_counts_old_units_up_to_the_record_date_of_a_split(self, day, income, is_down):
        world = with_outturns(founded())
        announce(world, SPLIT, 1)
        dividend(world, day)
        live_until(world, 4, is_down)
        assert held(world) == (2_000, 0, income)

    @pytest.mark.parametrize(
        ("day", "expected", "lapsed"),
        [(0, (0, 0, 10_000), "the asset has matured"), (1, (0, 0, 10_000), "the asset has matured"),
         (2, (0, 0, 10_000), "")],
    )  # fmt: skip
    def test_a_redemption_goes_before_a_split_of_its_date(self, day, expected, lapsed, is_down):
        """A later redemption follows the split, so each holder is paid the same."""
        world = with_outturns(founded())
        split = announce(world, SPLIT, 1)
        fund(world, announced(world, **AT_PAR, asset=SHARE, record_day=TODAY + day, payment_day=TODAY + 3), 20_000)
        live_until(world, 4, is_down)
        assert (held(world), require_reorganisation(world.books, split.id).lapsed) == (expected, lapsed)

    @pytest.mark.parametrize(("day", "expected"), [(0, (0, 0, 10_000)), (1, (0, 100, 7_000))])
    def test_a_conversion_goes_before_a_redemption_of_its_date(self, day, expected, is_down):
        world = with_outturns(founded())
        conversion = announce(world, VOLUNTARY["conversion"], 1)
        world.do(Elect(ALICE, conversion.id, SHARE, 300), "alice")
        fund(world, announced(world, **AT_PAR, asset=SHARE, record_day=TODAY + day, payment_day=TODAY + 3), 20_000)
        live_until(world, 4, is_down)
        world.pass_days(1)
        assert held(world) == expected

    @pytest.mark.parametrize(
        ("funded", "terms", "rights", "lapsed"),
        [
            (2_000, terms_of(Kind.SPLIT, outturn(NEW_SHARE, 2), asset=NEW_SHARE), 2_000, ""),
            (1_999, terms_of(Kind.SPLIT, outturn(NEW_SHARE, 2), asset=NEW_SHARE), 0,
             "a distribution of the asset as rights has not been paid"),
            (1_999, replace(TENDER, asset=NEW_SHARE), 0, ""),
        ],
        ids=["funded", "unfunded", "voluntary"],
    )  # fmt: skip
    def test_rights_are_distributed_before_a_later_reorganisation_of_them(self, funded, terms, rights, lapsed, is_down):
        world = with_outturns(founded())
        fund(world, announced(world, kind=ActionKind.RIGHTS, asset=SHARE, money=NEW_SHARE, per=1, amount=1), funded)
        terms = announce(world, terms, 2)
        live_until(world, 4, is_down)
        assert (world.free("alice", NEW_SHARE), carry_out(world, terms).lapsed) == (rights, lapsed)

    def test_a_dividend_on_an_outturn_waits_for_the_spin_off_that_pays_it(self, is_down):
        world = with_outturns(founded())
        announce(world, terms_of(Kind.SPIN_OFF, outturn(NEW_SHARE, 1)))
        terms = {"kind": ActionKind.DIVIDEND, "asset": NEW_SHARE, "per": 1, "amount": 3}
        fund(world, announced(world, **terms, record_day=TODAY + 1, payment_day=TODAY + 2), 6_000)
        live_until(world, 3, is_down)
        assert held(world) == (1_000, 1_000, 3_000)
        world.do([Transfer(ALICE, BOB, asset, 1) for asset in (SHARE, NEW_SHARE)], "alice")


def test_a_record_date_that_waits_for_a_grace_period_keeps_its_register_closed():
    """The dividend is on the outturn of a conversion, whose holders may still elect."""
    world = with_outturns(founded())
    terms = {"kind": ActionKind.DIVIDEND, "asset": NEW_SHARE, "per": 1, "amount": 3}
    action = announced(world, **terms, record_day=TODAY + 1, payment_day=TODAY + 2)
    late(VOLUNTARY["conversion"], at(TODAY + 2, 9), world=world)
    assert row_of(world, action).status is ActionStatus.ANNOUNCED
    world.refuse("register_closed", Transfer(ISSUER, BOB, NEW_SHARE, 1), "issuer")
    world.refuse("action_closed", WithdrawAction(action.id), "issuer", "csdc", rule="its record date has ended")
    run_to(world, at(TODAY + 2, 10, 1))
    world.do(Transfer(ISSUER, BOB, NEW_SHARE, 1), "issuer")


# Sizes


@pytest.mark.parametrize(("spare", "lapsed"), [(0, ""), (1, "the supply would exceed 64 bits")])
def test_a_split_lapses_if_the_supply_would_exceed_64_bits(spare, lapsed):
    world = founded()
    world.do(Issue(SHARE, DAVE, U64_MAX // 3 - 2_000 + spare), "issuer")
    terms = announce(world, terms_of(Kind.SPLIT, outturn(SHARE, 3)))
    assert (carry_out(world, terms).lapsed, world.free("alice", SHARE)) == (lapsed, 1_000 if lapsed else 3_000)


@pytest.mark.parametrize(("spare", "is_lapsed"), [(0, False), (1, True)])
@pytest.mark.parametrize("subject", ["payment", "bond"])
def test_a_split_lapses_if_a_debts_terms_would_exceed_64_bits(subject, spare, is_lapsed):
    world, per = market(), U64_MAX // 3 + spare
    debt = coupon(per=per, record_day=TODAY + 2, payment_day=TODAY + 3) if subject == "payment" else None
    world.do(debt or replace(bond(), per=per), "issuer", "csdc")
    terms = announce(world, terms_of(Kind.SPLIT, outturn(BOND, 3), asset=BOND))
    assert ("would exceed 64 bits" in carry_out(world, terms).lapsed) == is_lapsed
    assert world.free("alice", BOND) == (1_000 if is_lapsed else 3_000)


@pytest.mark.parametrize(
    ("terms", "day", "per"),
    [
        pytest.param({}, 1, 20, id="interest"),
        pytest.param({"kind": ActionKind.AMORTISATION}, 1, 20, id="amortisation"),
        pytest.param({"kind": ActionKind.DIVIDEND}, 1, 10, id="a dividend"),
        pytest.param({}, 0, 10, id="interest that is recorded"),
        pytest.param({"asset": SHARE}, 1, 10, id="another security"),
    ],
)
def test_a_split_restates_only_the_announced_debts_of_its_security(terms, day, per):
    world = market()
    action = announced(world, record_day=TODAY + day, payment_day=TODAY + 3, **terms)
    carry_out(world, announce(world, terms_of(Kind.SPLIT, outturn(BOND, 2), asset=BOND)))
    assert (row_of(world, action).terms.per, row_of(world, action).terms.amount) == (per, 150)


# Serviced bonds


def short_bond(first=7, **terms):
    """For 1,000 bonds, the loan is 100.00 at 0.10 a day from tomorrow. It pays a coupon, and matures two days later."""
    dates = {"cycleAnchorDateOfInterestPayment": day_text(TODAY + first), "maturityDate": day_text(TODAY + first + 2)}
    rate = {"cycleOfInterestPayment": "P2D", "dayCountConvention": "A365", "nominalInterestRate": "0.365"}
    return bond(**dates | rate | terms)


def drawn(world):
    """Return the kind, record date and payment date of the bond's open automatic payments."""
    rows = (require_action(world.books, each) for each in open_actions_of(world.books, BOND))
    return sorted((x.terms.record_day - TODAY, x.terms.payment_day - TODAY, x.terms.kind) for x in rows if x.is_drawn)


@pytest.mark.parametrize(("record_days", "expected"), [(2, "ok"), (3, "ok"), (4, "bad_contract")])
def test_the_first_record_date_of_a_bond_has_not_ended(record_days, expected):
    world = market()
    assert world.judged(replace(short_bond(3), record_days=record_days), "issuer", "csdc")[0] == expected
    world.block()
    assert drawn(world) == ([(3 - record_days, 3, ActionKind.INTEREST)] if expected == "ok" else [])


@pytest.mark.parametrize(("first", "expected"), [(7, "bad_contract"), (8, "ok")])
def test_new_terms_start_after_the_last_coupon_that_is_recorded(first, expected):
    """The old coupon of day 7 was recorded on day 2."""
    world = market()
    world.do(replace(short_bond(), record_days=5), "issuer", "csdc")
    run_to(world, at(TODAY + 3, 1))
    assert world.judged(short_bond(first), "issuer", "csdc")[0] == expected


def test_a_recorded_dividend_does_not_stop_new_terms():
    world = market()
    announced(world, kind=ActionKind.DIVIDEND, payment_day=TODAY + 9)
    run_to(world, at(TODAY + 1, 1))
    world.do(short_bond(), "issuer", "csdc")


@pytest.mark.parametrize(("others", "expected"), [(63, [(6, 7, ActionKind.INTEREST)]), (64, [])])
def test_a_bond_with_64_open_actions_tries_again_in_an_hour(others, expected):
    world = market()
    payments = [coupon(record_day=TODAY + 20, payment_day=TODAY + 21) for _ in range(others)]
    world.do([*payments, short_bond()], "issuer", "csdc")
    world.block()
    assert drawn(world) == expected
    assert expected or scheduled(world, DueKind.BOND) == [world.now_ms + HOUR_MS]


def test_a_payment_whose_record_date_has_passed_meanwhile_goes_to_the_holders_of_its_announcement():
    """The bond has no room for its coupon of day 3 until day 4."""
    world = market()
    payments = [coupon(record_day=TODAY + 20, payment_day=TODAY + 21) for _ in range(64)]
    world.do([*payments, short_bond(3, maturityDate=day_text(TODAY + 9))], "issuer", "csdc")
    world.do(WithdrawAction(payments[0].id), "issuer", "csdc", at_ms=at(TODAY + 4, 9))
    run_to(world, at(TODAY + 4, 10, 1))
    assert drawn(world) == [(4, 5, ActionKind.INTEREST)]


def test_each_payment_is_announced_when_the_previous_record_date_ends():
    world = market()
    world.do(short_bond(), "issuer", "csdc")
    run_to(world, at(TODAY + 7, ms=-1))
    assert (drawn(world), scheduled(world, DueKind.BOND)) == ([(6, 7, ActionKind.INTEREST)], [at(TODAY + 7)])
    run_to(world, at(TODAY + 7, 0, 1))
    assert drawn(world)[1:] == [(8, 9, ActionKind.INTEREST), (8, 9, ActionKind.REDEMPTION)]
    assert scheduled(world, DueKind.BOND) == []


@pytest.mark.parametrize(("cash", "paid"), [(119, 0), (120, 60)])
def test_a_bond_draws_its_coupon_again_each_hour(cash, paid):
    world = founded()
    world.do(short_bond(), "issuer", "csdc")
    run_to(world, at(TODAY + 7, 0, 30))
    world.do(Issue(CASH, ISSUER, cash), "icbc")
    assert min(scheduled(world, DueKind.PAY_HOLDERS)) == at(TODAY + 7, 1)
    run_to(world, at(TODAY + 7, 1, 1))
    assert (held(world)[2], world.free("issuer", CASH)) == (paid, cash - 2 * paid)


@pytest.mark.parametrize(("cash", "paid"), [(129, 0), (130, 60)])
def test_a_bond_leaves_the_money_that_an_earlier_coupon_of_the_issuer_still_lacks(cash, paid):
    """The earlier coupon lacks 0.10, and the bond's own needs 1.20."""
    world = founded()
    world.do([Issue(CASH, ISSUER, 29_990 + cash), short_bond()], "icbc", "issuer", "csdc")
    fund(world, announced(world, record_day=TODAY + 5, payment_day=TODAY + 6), 29_990)
    run_to(world, at(TODAY + 7, 0, 30))
    assert (held(world)[2], world.free("issuer", CASH)) == (paid, cash - 2 * paid)


@pytest.mark.parametrize(("own", "funding", "status"), [(500, 20_000, "paid"), (500, 19_999, "recorded")])
def test_an_issuers_own_bonds_are_cancelled_without_funding(own, funding, status):
    world = market()
    world.do(Issue(BOND, ISSUER, own), "issuer")
    fund(world, action := announced(world, **AT_PAR), funding)
    run_to(world, at(TODAY + 1, 1))
    assert (row_of(world, action).status.name.lower(), world.free("issuer", BOND)) == (status, 0)


@pytest.mark.parametrize(
    ("rules_version", "calendars", "days", "expected"),
    [(10, 2, 13, "ok"), (10, 3, 13, "bad_action"), (10, 3, 14, "ok"), (9, 3, 13, "ok")],
)
def test_rights_get_two_weeks_if_not_all_outages_are_read(rules_version, calendars, days, expected, monkeypatch):
    """Each calendar has lost the days up to Thursday. On Friday at 9:00, the rights get so many further days."""
    monkeypatch.setattr(outages, "_MAX_CALENDARS", 2)
    world, names = with_outturns(founded(rules_version=rules_version)), [f"M{number}" for number in range(calendars)]
    world.do([calendar(name) for name in names], "operator")
    world.do([SetFailRules(account("operator"), name, CASH, (ISSUER,)) for name in names], "operator")
    world.wait_until(at(TODAY + 4, 9))
    assert len(list(world.books.rows(outages.Outages))) == calendars
    terms = replace(EXERCISE, record_day=TODAY + 4 + days)
    assert world.judged(terms, "issuer", "csdc")[0] == expected
