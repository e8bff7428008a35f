"""Campaigns: milestones and votes, and all that a founder might try to get at the unreleased money."""

from dataclasses import replace
from decimal import Decimal

import pytest

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Holding, Party
from p2pledger.market.features.obligations.rows import DebtCause, owe
from p2pledger.market.reading.access import Reading
from p2pledger.oversight.reports.exposure import exposures
from p2pledger.primitives.chain.transactions import Issue, Lock, Redeem, Release, Transfer
from p2pledger.primitives.market.cap_table import SetShareClass
from p2pledger.primitives.market.offerings import (
    CancelOffering,
    LeaveCampaign,
    Milestone,
    ReportMilestone,
    Subscribe,
    VoteInCampaign,
    WithdrawSubscription,
)
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import AccountKind, Effect, RegisterAccount, RoleNumber, SetPermission, Tier
from tests.market.authority import by_authority, release
from tests.market.features.corporate_actions import reorganising
from tests.market.features.offerings.campaigns import (
    DAVE,
    REJECT,
    RELEASE,
    STOP,
    cash,
    funded,
    report,
    shares,
    shown,
    vote,
)
from tests.market.features.offerings.raising import (
    ALICE,
    BOB,
    CAROL,
    ISSUER,
    advance,
    allotted,
    campaign,
    crowd,
    line,
    opened,
    results,
    send,
    tasks,
)
from tests.market.features.restrictions import company
from tests.market.market_world import CASH, DAY_MS, SHARE, account, founded


@pytest.fixture
def world():
    return founded()


def owe_to_dave(world, debtor, amount):
    with world.version.branch() as branch:
        books = Books(branch)
        owe(books, world.place, debtor, DAVE, CASH, amount, DebtCause.MARKET_CLAIM, bytes(32))
        books.post(branch)
        world.version = branch.commit()


def test_the_investors_release_the_money_milestone_by_milestone(world):
    made = funded(world, lead=BOB, lead_quantity=30)
    assert (world.holding("issuer", CASH), world.holding("bob", SHARE)) == (Holding(2_000, 8_000), Holding(0, 30))
    assert tasks(world, "issuer") == [("report_milestone", made.milestones[0].due_ms)]
    document = report(world, made)
    assert tasks(world, "carol") == [("vote_in_campaign", world.now_ms + 7 * DAY_MS)]
    vote(world, made, document, alice=RELEASE)
    assert (cash(world, "issuer"), tasks(world, "alice")[0][0]) == ([2_000], "wait")
    advance(world, made)
    assert world.holding("issuer", CASH) == Holding(5_000, 5_000)
    world.refuse("insufficient_free", Transfer(BOB, ALICE, SHARE, 1), "bob")
    vote(world, made, report(world, made, 2), alice=RELEASE, bob=RELEASE, carol=RELEASE)  # Unanimous: at once.
    assert world.holding("issuer", CASH) == Holding(10_000)
    advance(world, made)
    found = shown(world, made)
    assert (found.offering.status, found.released, world.holding("bob", SHARE)) == ("completed", "100.00", Holding(30))
    assert [(each.payout, each.status) for each in found.milestones] == [("30.00", "released"), ("50.00", "released")]
    assert tasks(world, "issuer") == tasks(world, "bob") == []


@pytest.mark.parametrize(
    ("terms", "reason"),
    [({"target": 5_001}, "target missed"), ({"lead": CAROL, "lead_quantity": 5}, "no lead investor")],
)
def test_a_campaign_without_its_target_or_its_lead_investor_refunds_everybody(world, terms, reason):
    made = opened(world, campaign(world, **terms), alice=30, bob=20)
    advance(world, made)
    assert (line(world, made).status, line(world, made).reason) == ("failed", reason)
    assert (cash(world, "alice", "bob", "issuer"), world.free("issuer", SHARE)) == ([50_000, 50_000, 0], 100)


def test_the_lead_investor_cannot_withdraw(world):
    made = opened(world, campaign(world, lead=BOB, lead_quantity=30))
    world.refuse("bad_subscription", Subscribe(BOB, made.id, 29), "bob")
    world.do(Subscribe(BOB, made.id, 30), "bob")
    world.refuse(
        "subscription_binding", WithdrawSubscription(BOB, made.id), "bob", rule="the lead investor's stake is locked"
    )


@pytest.mark.quick_cases("stopped by the investors")
@pytest.mark.parametrize(
    "ending", ["milestone 1 missed", "milestone 1 not approved", "stopped by the investors", "given up by the issuer"]
)
def test_a_campaign_that_stops_shares_the_rest_by_stake(world, ending):
    made = funded(world, lead=BOB, lead_quantity=30)
    if "approved" in ending:
        for _ in range(3):
            vote(world, made, report(world, made), bob=RELEASE)  # No quorum.
            advance(world, made)
    elif "investors" in ending:
        vote(world, made, b"", bob=STOP, carol=STOP)
        report(world, made)  # A new report does not clear the votes to stop.
        assert shown(world, made).stake_to_stop == "40.00"
        vote(world, made, b"", alice=STOP)
    elif "issuer" in ending:
        world.do(CancelOffering(ISSUER, made.id), "issuer")
    if "approved" not in ending:
        advance(world, made)
    found = shown(world, made)
    assert (found.offering.status, found.offering.reason, found.repaid, found.unreleased) == (
        "stopped",
        ending,
        "80.00",
        "0.00",
    )
    assert cash(world, "alice", "bob", "carol", "issuer") == [48_800, 49_400, 49_800, 2_000]
    kept = [12, 6, 2, 80] if "approved" in ending or "investors" in ending else [60, 30, 10, 0]
    assert shares(world, "alice", "bob", "carol", "issuer") == kept
    world.refuse("offering_closed", ReportMilestone(ISSUER, made.id, 1, bytes(32)), "issuer")


def test_investors_who_reject_a_report_and_wait_for_the_deadline_return_their_securities_too(world):
    made = funded(world)
    vote(world, made, report(world, made), alice=RELEASE, bob=RELEASE, carol=RELEASE)
    vote(world, made, report(world, made, 2), alice=REJECT)
    advance(world, made)
    advance(world, made)
    assert (line(world, made).reason, shares(world, "alice", "bob", "issuer")) == ("milestone 2 missed", [30, 15, 50])


@pytest.mark.parametrize("obstacle", ["lock", "freeze", "sale"])
def test_a_repayment_waits_for_the_securities(world, obstacle):
    made, freeze = funded(world), by_authority(power=Power.FREEZE, account=BOB, asset=SHARE)
    start, end, signers = {
        "lock": (Lock(BOB, SHARE, 30, DAVE), Release(BOB, SHARE, 30, DAVE), ("bob", "dave")),
        "freeze": (freeze, release(freeze), ("regulator", "court")),
        "sale": (Transfer(BOB, DAVE, SHARE, 30), Transfer(DAVE, BOB, SHARE, 30), ("bob", "dave")),
    }[obstacle]
    world.do(start, *signers)
    vote(world, made, b"", alice=STOP)
    advance(world, made)
    world.pass_days(400)
    assert (line(world, made).status, cash(world, "bob", "issuer")) == ("returning", [47_000, 2_000])
    appeals = [("appeal_order", 0)] if obstacle == "freeze" else []
    assert (sorted(tasks(world, "bob")), tasks(world, "carol")) == ([*appeals, ("leave_campaign", 0)], [])
    assert [str(each.secured) for each in exposures(Reading(world.version, world.place, b""))] == ["24.00"]
    world.refuse("insufficient_free", LeaveCampaign(BOB, made.id), "bob")
    world.refuse("not_subscribed", LeaveCampaign(CAROL, made.id), "carol", rule="no repayment is withheld")
    if obstacle == "freeze":
        world.refuse("not_permitted", LeaveCampaign(BOB, made.id, keep=True), "bob")
    world.do(end, *signers)
    world.do(LeaveCampaign(BOB, made.id), "bob")
    assert (line(world, made).status, cash(world, "bob"), shares(world, "bob", "issuer")) == (
        "stopped",
        [49_400],
        [6, 80],
    )


@pytest.mark.parametrize(("waiver", "money"), [("investor", [48_000, 3_400]), ("issuer", [49_400, 2_000])])
def test_investors_who_pass_their_securities_on_are_repaid_only_for_the_others(world, waiver, money):
    made = funded(world)
    world.do(Transfer(BOB, DAVE, SHARE, 20), "bob")
    vote(world, made, b"", alice=STOP)
    advance(world, made)
    assert (cash(world, "bob", "issuer"), results(world, made)[BOB].withheld) == ([48_000, 2_000], "14.00")
    if waiver == "investor":
        world.do(LeaveCampaign(BOB, made.id, keep=True), "bob")
    else:
        world.do(CancelOffering(ISSUER, made.id), "issuer")
    advance(world, made)
    assert (line(world, made).status, cash(world, "bob", "issuer")) == ("stopped", money)
    assert (shares(world, "bob", "dave", "issuer"), cash(world, "alice")) == ([0, 20, 66], [48_800])
    assert Decimal(shown(world, made).released) * 100 == money[1]


@pytest.mark.parametrize(("price", "bob", "issuer"), [("0.25", 49_550, 2_000), ("3", 56_000, 8_000)])
def test_the_cash_of_a_takeover_is_set_off_against_the_repayment(world, price, bob, issuer):
    made = funded(reorganising.with_outturns(world))
    merger = replace(reorganising.MANDATORY["merger"], outturns=(reorganising.outturn(CASH, price),), money=b"")
    reorganising.reorganise(world, merger)
    [before] = cash(world, "issuer")
    vote(world, made, b"", alice=STOP)
    advance(world, made)
    assert cash(world, "issuer") == [before], "a founder might have bought the shares, and paid itself"
    world.do([LeaveCampaign(each, made.id) for each in (ALICE, BOB, CAROL)], "alice", "bob", "carol")
    assert (line(world, made).status, cash(world, "bob", "issuer")) == ("stopped", [bob, before + issuer])


def test_an_investor_leaves_before_the_allies_of_the_founder_release_its_money(world):
    made = funded(world)
    world.refuse("bad_milestone", LeaveCampaign(BOB, made.id), "bob", rule="no report is under vote")
    document = report(world, made)
    vote(world, made, document, alice=RELEASE, carol=RELEASE, bob=REJECT)
    assert cash(world, "issuer") == [2_000]
    world.refuse("insufficient_free", [Transfer(BOB, DAVE, SHARE, 7), LeaveCampaign(BOB, made.id)], "bob")
    world.refuse("not_subscribed", LeaveCampaign(BOB, made.id, keep=True), "bob")
    world.do(LeaveCampaign(BOB, made.id), "bob")  # The others are unanimous now.
    assert (cash(world, "bob", "issuer"), shares(world, "bob", "issuer")) == ([49_400, 4_100], [6, 24])
    assert ([each.payout for each in shown(world, made).milestones], tasks(world, "bob")) == (["21.00", "35.00"], [])
    document = report(world, made, 2)
    for operation in (LeaveCampaign(BOB, made.id), VoteInCampaign(BOB, made.id, STOP)):
        world.refuse("not_subscribed", operation, "bob", rule="the investor has left")
    world.do(LeaveCampaign(CAROL, made.id), "carol")
    vote(world, made, document, alice=RELEASE)
    advance(world, made)
    found = shown(world, made)
    assert (found.offering.status, found.released, found.repaid) == ("completed", "71.00", "29.00")
    assert [each.payout for each in found.milestones] == ["21.00", "30.00"]


@pytest.mark.parametrize("lead", [b"", BOB])
def test_the_lead_investor_cannot_leave_and_a_campaign_without_investors_stops(world, lead):
    made = funded(world, lead=lead, lead_quantity=30 * bool(lead))
    report(world, made)
    world.do([LeaveCampaign(ALICE, made.id), LeaveCampaign(CAROL, made.id)], "alice", "carol")
    if lead:
        world.refuse("subscription_binding", LeaveCampaign(BOB, made.id), "bob")
        vote(world, made, b"", bob=STOP)
    else:
        world.do(LeaveCampaign(BOB, made.id), "bob")
    advance(world, made)
    assert (line(world, made).status, shares(world, "issuer")) == ("stopped", [80])
    assert cash(world, "alice", "bob", "carol", "issuer") == [48_800, 49_400, 49_800, 2_000]


def test_a_stop_goes_ahead_while_the_issuer_and_all_money_are_frozen(world):
    made = funded(world)
    orders = [by_authority(power=Power.FREEZE, account=ISSUER, catches_later=True)]
    orders.append(by_authority(power=Power.FREEZE, asset=CASH, catches_later=True))
    vote(world, made, b"", bob=STOP)
    world.do([*orders, VoteInCampaign(ALICE, made.id, STOP)], "regulator", "court", "alice")
    advance(world, made)
    assert (cash(world, "bob"), shares(world, "bob", "issuer")) == ([49_400], [6, 80])


def test_many_small_allies_cannot_outvote_the_money(world):
    made, allies = opened(world, campaign(world), alice=51), crowd(world, 7, 700)
    send(world, [Subscribe(each, made.id, 7) for each in allies])
    advance(world, made)
    document = report(world, made)
    send(world, [VoteInCampaign(each, made.id, RELEASE, document) for each in allies])
    advance(world, made)  # No quorum.
    document = report(world, made)
    send(world, [VoteInCampaign(each, made.id, RELEASE, document) for each in allies])
    vote(world, made, document, alice=REJECT)
    advance(world, made)
    assert [each.status for each in shown(world, made).reports] == ["rejected"] * 2


def test_an_outage_over_a_deadline_leaves_a_day_to_report_or_to_vote(world):
    made = funded(world)
    world.wait_until(made.milestones[0].due_ms + DAY_MS)
    document = report(world, made)
    world.wait_until(made.milestones[1].due_ms + DAY_MS)
    vote(world, made, document, alice=RELEASE, bob=RELEASE, carol=RELEASE)
    assert (shown(world, made).released, tasks(world, "issuer")[0][1]) == ("50.00", world.now_ms + DAY_MS)
    for status in ("funded", "stopped"):  # Each deadline moves once.
        world.wait_until(world.now_ms + 2 * DAY_MS)
        world.pass_days(0.1)
        assert line(world, made).status == status


def test_a_campaign_that_falls_below_its_target_during_delivery_refunds_everybody():
    world = founded(due_per_block=1)
    made = opened(world, campaign(world), alice=60, bob=30)
    world.wait_until(made.closes_ms)
    while line(world, made).status != "ranking":
        world.block()
    world.do(by_authority(power=Power.FREEZE, account=ALICE, asset=CASH), "regulator", "court")
    world.pass_days(1)
    assert (line(world, made).status, line(world, made).reason) == ("stopped", "target missed at delivery")
    assert (cash(world, "bob", "issuer"), shares(world, "bob", "issuer")) == ([50_000, 0], [0, 100])


def test_a_report_on_the_last_day_gets_its_whole_vote(world):
    made = funded(world)
    world.wait_until(made.milestones[0].due_ms - 2_000)
    vote(world, made, report(world, made), alice=REJECT)
    vote(world, made, shown(world, made).reports[0].document, alice=RELEASE)
    advance(world, made)
    assert (shown(world, made).released, world.now_ms > made.milestones[0].due_ms) == ("50.00", True)


@pytest.mark.slow
def test_the_rest_is_shared_exactly_among_many_investors():
    world = founded(due_per_block=50)
    made = opened(world, campaign(world, quantity=500, price=33_333_333))
    investors = crowd(world, 70, 1_000)
    send(world, [Subscribe(who, made.id, 1 + at % 11) for at, who in enumerate(investors)])
    advance(world, made)
    raised = world.holding("issuer", CASH).total
    assert advance(world, made) > 2
    assert sum(1_000 - world.books.holding(CASH, who).free for who in investors) == raised // 5
    assert world.holding("issuer", CASH) == Holding(raised // 5)


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"upfront_percent": 21}, "bad_offering"),
        ({"target": 0}, "bad_offering"),
        ({"voting_days": 30}, "wrong_time"),
        ({"milestones": (Milestone("too early", 80, 1),)}, "wrong_time"),
        ({"lead": BOB}, "bad_offering"),
        ({"lead": ISSUER, "lead_quantity": 1}, "related_party"),
    ],
)
def test_wrong_terms_are_refused_by_name(world, change, reason):
    world.refuse(reason, [Issue(SHARE, ISSUER, 100), campaign(world, **change)], "issuer")


def test_a_founder_cannot_subscribe_through_related_accounts(world):
    made = opened(world, campaign(world, insiders=(DAVE, account("icbc"))[:: 1 if account("icbc") > DAVE else -1]))
    own, founders, kept, anonymous = (world.open("issuer", name) for name in ("own", "founders", "kept", "anonymous"))
    for name, each, owner, custodian in (
        ("own", own, "issuer", "csdc"),
        ("founders", founders, "dave", "csdc"),
        ("kept", kept, "bob", "icbc"),
    ):
        world.do(
            RegisterAccount(each, account(owner), account(custodian), Tier.INVESTOR, AccountKind(0)),
            owner,
            name,
            custodian,
        )
    [sponsored] = crowd(world, 1, 10_000)
    with world.version.branch() as branch:
        branch.put(Party.table, sponsored, replace(world.row(Party, sponsored), sponsor=account("icbc")).encode())
        world.version = branch.commit()
    for who, signer, reason in (
        (ISSUER, "issuer", "related_party"),
        (own, "own", "related_party"),
        (DAVE, "dave", "related_party"),
        (founders, "founders", "related_party"),
        (kept, "kept", "related_party"),
        (sponsored, "alice", "related_party"),
        (anonymous, "anonymous", "unknown_party"),
    ):
        world.refuse(reason, [Issue(CASH, who, 6_000), Subscribe(who, made.id, 60)], "icbc", signer)


def test_a_founder_with_all_shares_cannot_take_unreleased_money(world):
    made = funded(world)
    bought = [Transfer(account(name), DAVE, SHARE, world.free(name, SHARE)) for name in ("alice", "bob", "carol")]
    world.do([*bought, Issue(SHARE, ISSUER, 10**9)], "alice", "bob", "carol", "issuer")
    world.refuse(
        "bad_milestone", ReportMilestone(ISSUER, made.id, 2, bytes(32)), "issuer", rule="the next milestone is 1"
    )
    document = report(world, made)
    silence = SetPermission(
        account("operator"), "silence", Effect.DENY, RoleNumber.ANYBODY, b"", (VoteInCampaign.code,)
    )
    for reason, operation, *signers in (
        ("related_party", VoteInCampaign(ISSUER, made.id, RELEASE, document), "issuer"),
        ("not_subscribed", VoteInCampaign(DAVE, made.id, RELEASE, document), "dave"),
        ("unauthorised", VoteInCampaign(ALICE, made.id, RELEASE, document), "issuer"),
        ("bad_milestone", VoteInCampaign(ALICE, made.id, RELEASE, bytes(32)), "alice"),
        ("bad_milestone", ReportMilestone(ISSUER, made.id, 1, bytes(32)), "issuer"),
        ("offering_closed", Subscribe(DAVE, made.id, 100), "dave"),
        ("bad_permission", silence, "operator"),
        ("insufficient_free", Transfer(ISSUER, DAVE, CASH, 2_001), "issuer"),
        ("insufficient_free", Redeem(CASH, ISSUER, 2_001), "issuer", "icbc"),
        ("insufficient_locked", Release(ISSUER, CASH, 1, ISSUER), "issuer"),
    ):
        world.refuse(reason, operation, *signers)
    advance(world, made)  # Silence releases nothing.
    assert world.holding("issuer", CASH) == Holding(2_000, 8_000)
    vote(world, made, b"", alice=STOP)  # The sellers have kept their votes, and their claims.
    advance(world, made)
    world.refuse("not_subscribed", LeaveCampaign(DAVE, made.id, keep=True), "dave")
    world.refuse("unauthorised", LeaveCampaign(ALICE, made.id, keep=True), "issuer")
    world.pass_days(400)
    assert (world.holding("issuer", CASH), cash(world, "dave")) == (Holding(2_000, 8_000), [0])


def test_an_undeclared_ally_with_most_of_the_money_cannot_outvote_another_investor(world):
    made = funded(world)
    vote(world, made, report(world, made), alice=RELEASE, carol=REJECT)
    advance(world, made)
    assert ([each.status for each in shown(world, made).reports], cash(world, "issuer")) == (["rejected"], [2_000])


@pytest.mark.parametrize("claimant", ["creditor", "clawback", "freeze"])
def test_claims_against_the_issuer_reach_only_released_money(world, claimant):
    made = funded(world)
    terms = {"account": ISSUER, "asset": CASH}
    seizure = by_authority(power=Power.FORCED_TRANSFER, target=DAVE, **terms)
    world.refuse("out_of_reach", seizure, "regulator", "court")
    if claimant == "creditor":
        owe_to_dave(world, ISSUER, 10_000)
    else:
        order = (
            replace(seizure, power=Power.CLAWBACK)
            if claimant == "clawback"
            else by_authority(power=Power.FREEZE, **terms)
        )
        world.do(order, "regulator", "court")
    vote(world, made, report(world, made), alice=RELEASE, bob=RELEASE, carol=RELEASE)
    vote(world, made, b"", alice=STOP)
    advance(world, made)
    assert cash(world, "alice", "bob", "carol") == [47_000, 48_500, 49_500]
    assert cash(world, "issuer", "dave") == ([5_000, 0] if claimant == "freeze" else [0, 5_000])


def test_a_debtor_cannot_withdraw_a_subscription_past_its_creditors(world):
    made = opened(world, campaign(world, price=500 * 10**6), bob=100)
    owe_to_dave(world, BOB, 100)
    world.refuse("insufficient_free", [WithdrawSubscription(BOB, made.id), Transfer(BOB, ALICE, CASH, 50_000)], "bob")


@pytest.mark.quick_cases("lapse_of_rights")
@pytest.mark.parametrize("kind", reorganising.MANDATORY)
def test_a_campaign_and_the_lock_of_its_lead_investor_survive_a_reorganisation(world, kind):
    made = funded(reorganising.with_outturns(world), lead=BOB, lead_quantity=30)
    reorganising.reorganise(world, reorganising.MANDATORY[kind])
    assets = SHARE, reorganising.NEW_SHARE, CASH
    assert [world.free("bob", each) for each in assets] == [0, 0, 47_000]
    totals = [world.holding("bob", each).total for each in assets]
    vote(world, made, report(world, made), alice=RELEASE, bob=RELEASE, carol=RELEASE)
    advance(world, made)
    assert (line(world, made).reason, shown(world, made).released) == ("milestone 2 missed", "50.00")
    totals[2] += 1_500
    assert [world.holding("bob", each) for each in assets] == [Holding(each) for each in totals]


def test_unreleased_money_is_a_secured_exposure(world):
    funded(world)
    read = Reading(world.version, world.place, b"")
    for party, loans in ((b"", ["48.00", "24.00", "8.00"]), (ISSUER, ["48.00", "24.00", "8.00"]), (BOB, ["24.00"])):
        assert [(str(each.loans), str(each.secured)) for each in exposures(read, party=party)] == [
            (x, x) for x in loans
        ]


def test_restricted_and_certificated_shares_are_delivered_and_stay_restricted():
    world = company.unrestricted()
    world.do(SetShareClass(SHARE, "Common", "CS"), "issuer", "csdc")
    company.restricted(world)
    made = funded(world, lead=BOB, lead_quantity=30)
    assert allotted(world, made) == [60, 30, 10]
    vote(world, made, b"", alice=STOP)
    advance(world, made)  # It checks the invariants of certificates and restrictions.
    assert (world.holding("bob", SHARE), world.holding("issuer", SHARE)) == (Holding(306), Holding(80))
    world.refuse("transfer_restricted", Transfer(BOB, DAVE, SHARE, 1), "bob")
