"""Who may announce an action or a bond's terms, and what these must satisfy (docs/market/corporate-actions.md).

Alice and Carol have 1,000 shares each, and Alice and Bob 1,000 bonds. All three have 500.00.
"""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.bonus_issues import pending_bonus
from p2pledger.market.conditions.corporate_actions import open_actions_of, require_action
from p2pledger.market.features.corporate_actions import reorganisation_rules
from p2pledger.primitives.chain.transactions import Define, Issue, Redeem, Transfer
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.actions import (
    ActionKind,
    AnnounceAction,
    FundAction,
    Rounding,
    ServiceBond,
    WithdrawAction,
)
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.parties import AccountKind, RegisterAccount, Tier
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, Elect
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.text.dates import day_text
from tests.market.features.corporate_actions.bonds import bond
from tests.market.features.corporate_actions.open_trades import ALICE, CAROL, CSDC, DAVE, run_to
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    announce,
    carry_out,
    dated,
    outturn,
    reorganise,
    terms_of,
    with_outturns,
)
from tests.market.features.corporate_actions.servicing import AT_PAR, ISSUER, announced, coupon
from tests.market.features.settlement.denials import deny
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.trading import TODAY, at, calendar, salt

SPLIT, TENDER = MANDATORY["split"], terms_of(Kind.TENDER, outturn(CASH, "0.01"))


# Serviced bonds


@pytest.mark.parametrize(
    ("terms", "reason"),
    [
        pytest.param(replace(bond(), by=ALICE), "not_permitted", id="not the issuer"),
        pytest.param(replace(bond(), publishers=(bytes(range(32)),)), "unknown_account", id="an unknown publisher"),
        pytest.param(bond(delinquencyRate="0.1"), "bad_contract", id="a penalty rate"),
    ],
)
def test_unsound_terms_of_a_bond_are_refused(terms, reason):
    founded().refuse(reason, terms, "issuer", "alice", "csdc")


def test_a_bond_with_too_many_events_is_refused_by_the_span_of_its_dates():
    rule = "1,827 events are more than 1,000"
    founded().refuse("bad_contract", bond(cycleOfInterestPayment="P1D"), "issuer", "csdc", rule=rule)


@pytest.mark.parametrize("kind", [ServiceBond, AnnounceAction, AnnounceReorganisation])
def test_a_permission_can_deny_an_issuer_its_announcements(kind):
    world = founded()
    deny(world, "issuer", kind)
    operations = {ServiceBond: bond(), AnnounceAction: coupon(), AnnounceReorganisation: dated(world, SPLIT)}
    world.refuse("not_permitted", operations[kind], "issuer", "csdc")


def test_a_bonds_rounding_applies_to_its_coupons_but_not_to_its_redemption():
    world = founded()
    world.do(replace(bond(maturityDate="2026-09-03"), rounding=Rounding.HALF_UP), "issuer", "csdc")
    run_to(world, at(TODAY, 1))
    actions = (require_action(world.books, each).terms for each in open_actions_of(world.books, BOND))
    roundings = {each.kind.name: each.rounding for each in actions}
    assert roundings == {"INTEREST": Rounding.HALF_UP, "REDEMPTION": Rounding.DOWN}


def test_a_bond_announces_no_redemption_beside_its_call():
    """The task runs exactly at the settlement time of each day."""
    world = founded()
    call = announced(world, **AT_PAR, record_day=TODAY + 9, payment_day=TODAY + 10)
    dates = {"cycleAnchorDateOfInterestPayment": day_text(TODAY + 7), "maturityDate": day_text(TODAY + 7)}
    world.do(bond(**dates, dayCountConvention="A365"), "issuer", "csdc")
    run_to(world, at(TODAY + 2, 1))
    actions = (require_action(world.books, each).terms for each in open_actions_of(world.books, BOND))
    assert [each for each in actions if each.kind is call.kind] == [call]


# Payments


@pytest.mark.parametrize(("day", "expected"), [(4, "ok"), (5, "bad_action")], ids=["Friday", "Saturday"])
def test_a_payment_date_is_a_business_day(day, expected):
    operations = [calendar(), coupon(payment_day=TODAY + day, calendar="TARGET")]
    assert founded().judged(operations, "operator", "issuer", "csdc")[0] == expected


def test_funding_of_nothing_is_refused():
    world = founded()
    world.refuse("zero_amount", FundAction(announced(world).id, CASH, 0), "issuer")


def test_rights_that_a_correction_replaces_no_longer_delay_a_split():
    world, dates = with_outturns(founded()), {"record_day": TODAY + 5, "payment_day": TODAY + 6}
    rights = announced(world, kind=ActionKind.RIGHTS, asset=SHARE, money=NEW_SHARE, **dates)
    world.do(replace(rights, money=BOND), "issuer", "csdc")
    announce(world, terms_of(Kind.SPLIT, outturn(NEW_SHARE, 2), asset=NEW_SHARE))


# Reorganisations


def test_the_issuer_signs_the_withdrawal_of_a_merger_that_another_party_has_announced():
    world = founded()
    merger = announce(world, replace(MANDATORY["cash_merger"], by=DAVE), signers=("dave", "issuer", "csdc"))
    assert world.judged(WithdrawAction(merger.id), "dave", "csdc")[0] != "ok"
    world.do(WithdrawAction(merger.id), "dave", "issuer", "csdc")


def test_another_account_of_the_issuers_party_announces_without_the_issuers_signature():
    world = founded()
    second = world.open("issuer", "treasury")
    registration = RegisterAccount(second, ISSUER, CSDC, Tier.INVESTOR, AccountKind.SEGREGATED)
    world.do(registration, "issuer", "treasury", "csdc")
    world.do(dated(world, replace(SPLIT, by=second)), "csdc", "treasury")


def test_a_matured_security_is_not_reorganised():
    world = founded()
    announced(world, **AT_PAR, asset=SHARE)
    run_to(world, at(TODAY + 1, 1))
    world.refuse("bad_action", dated(world, SPLIT), "issuer", "csdc", rule="it has matured")


def test_a_split_is_not_announced_before_a_pending_tender():
    world = founded()
    tender = announce(world, TENDER, 2)
    world.refuse(
        "bad_action", dated(world, SPLIT), "issuer", "csdc", rule=f"action {tender.id.hex()[:8]} must end first"
    )


@pytest.mark.parametrize(("others", "expected"), [(15, "ok"), (16, "bad_action")])
def test_at_most_16_reorganisations_of_a_security_are_unfinished(others, expected):
    world = founded()
    world.do([replace(dated(world, TENDER), salt=salt()) for _ in range(others)], "issuer", "csdc")
    assert world.judged(dated(world, TENDER), "issuer", "csdc")[0] == expected


@pytest.mark.parametrize(("withdrawn", "expected"), [(1, "ok"), (2, "bad_action")])
def test_withdrawn_reorganisations_count_towards_a_second_limit_until_they_have_ended(withdrawn, expected, monkeypatch):
    monkeypatch.setattr(reorganisation_rules, "_MAX_LISTED", 2)
    world = founded()
    tenders = [replace(dated(world, TENDER), salt=salt()) for _ in range(withdrawn)]
    world.do(tenders, "issuer", "csdc")
    operations = [*(WithdrawAction(each.id) for each in tenders), dated(world, TENDER)]
    assert world.judged(operations, "issuer", "csdc")[0] == expected


@pytest.mark.parametrize(
    ("action", "asset", "expected"),
    [("split", SHARE, "wrong_money"), ("lapse_of_rights", CASH, "wrong_money"), ("reverse_split", CASH, "ok")],
)
def test_a_reorganisation_is_funded_only_in_the_other_assets_that_it_pays(action, asset, expected):
    world = with_outturns(founded())
    terms = announce(world, MANDATORY[action])
    assert world.judged([Issue(SHARE, ISSUER, 1), FundAction(terms.id, asset, 1)], "issuer")[0] == expected


def tender_under_a_holder_limit(units):
    """No holder may acquire more than a quarter of the 2,000 shares. Dave is the offeror."""
    world = founded()
    world.do([SetHolderRules(CSDC, SHARE, most_share_ppm=250_000), Issue(CASH, DAVE, 10_000)], "csdc", "icbc")
    return world, dated(world, replace(TENDER, by=DAVE, units=units))


@pytest.mark.parametrize(("units", "expected"), [(400, "ok"), (900, "holder_limit")])
def test_a_tender_seeks_no_more_than_its_offeror_may_hold(units, expected):
    world, tender = tender_under_a_holder_limit(units)
    assert world.judged(tender, "dave", "csdc")[0] == expected


@pytest.mark.parametrize(("tendered", "bought_meanwhile", "held"), [(1_000, 0, 400), (100, 400, 500), (101, 400, 400)])
def test_a_tender_lapses_only_if_the_accepted_units_exceed_the_holder_limit(tendered, bought_meanwhile, held):
    world, tender = tender_under_a_holder_limit(400)
    purchase = [Transfer(CAROL, DAVE, SHARE, bought_meanwhile)] * bool(bought_meanwhile)
    world.do([tender, Elect(ALICE, tender.id, SHARE, tendered), *purchase], "dave", "csdc", "alice", "carol")
    carry_out(world, tender)
    assert world.free("dave", SHARE) == held


@pytest.mark.parametrize(("spare", "shares"), [(0, 2_000), (1, 1_000)])
def test_redeemed_units_count_towards_the_64_bits_that_a_split_may_issue(spare, shares):
    world, units = founded(), U64_MAX - 4_000 + spare
    world.do([Issue(SHARE, DAVE, units), Redeem(SHARE, DAVE, units)], "issuer", "dave")
    carry_out(world, announce(world, SPLIT))
    assert world.free("alice", SHARE) == shares


def test_a_security_without_units_can_be_issued_after_its_split():
    world = founded()
    world.do(Define(NEW_SHARE, AssetKind.SECURITY, 0, account("issuer"), "Share"), "csdc", "issuer")
    reorganise(world, terms_of(Kind.SPLIT, outturn(NEW_SHARE, 2), asset=NEW_SHARE))
    world.do(Issue(NEW_SHARE, ALICE, 1), "issuer")


def test_the_ex_date_of_a_bonus_issue_ends_with_it():
    world = founded()
    bonus = announce(world, terms_of(Kind.STOCK_DIVIDEND, outturn(SHARE, 1, 10), ex_day=TODAY + 1), 1)
    assert pending_bonus(world.books, SHARE) is not None
    carry_out(world, bonus)
    assert pending_bonus(world.books, SHARE) is None
