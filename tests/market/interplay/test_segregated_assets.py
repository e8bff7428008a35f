"""Assets that are held for others never pay the holder's debts, and what cannot be paid out is owed."""

from dataclasses import replace

import pytest

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.features.obligations.rows import DebtCause, Obligation
from p2pledger.market.features.restrictions import terms
from p2pledger.primitives.chain.transactions import Define, Issue, Transfer
from p2pledger.primitives.market import rscoin
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction
from p2pledger.primitives.market.confidential import ClosePool, EnterPool, PayPoolIncome, pool_account, pool_income_id
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.money import Quarantine
from p2pledger.primitives.market.obligations import PayObligation, SetOffObligations, WriteOffObligation
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.restrictions import LiftRestrictions, RestrictTransfers
from p2pledger.primitives.market.rscoin import EndRscoin
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.responses.rscoin import RscoinRedemption
from tests.client.confidential.cheap import cheap_leg
from tests.market.authority import by_authority, release
from tests.market.features.confidential import notes
from tests.market.features.confidential.notes import announced, pool, tasks
from tests.market.features.corporate_actions.reorganising import NEW_SHARE
from tests.market.features.obligations.indebting import indebt
from tests.market.features.programs.assembly import call, deploy, deployment, functions, pay
from tests.market.features.programs.sample_programs import PURSE, allow, purse
from tests.market.features.rscoin import periods
from tests.market.market_world import BASE_CASH, BOND, CASH, DAY_MS, SHARE, account, founded, with_money

ALICE, BOB, DAVE, BROKER, CSDC = map(account, ("alice", "bob", "dave", "broker", "csdc"))
BANK, CMBC, ICBC, ISSUER = map(account, ("pboc", "cmbc", "icbc", "issuer"))
AUTHORITY, POOL, COLLECTED = ("regulator", "court"), pool_account(BOND), pool_income_id(CASH)


def debts(world, cause=DebtCause.HELD):
    assert check_invariants(world.version) == []
    return {key[1:33]: row for key, row in world.books.rows(Obligation) if row.cause is cause}


def income(world):
    assert check_invariants(world.version) == []
    return {line.action: line.left for line in pool(world).income}


def with_coupon(rules_version=6):
    """Return a world in which the bond's pool has a coupon of 100, and the keeper's operation that collects it."""
    world = notes.pooled(with_money(founded(rules_version=rules_version)))
    action = announced(world, ActionKind.INTEREST, 1, 2_000)
    world.pass_days(2)
    return world, PayPoolIncome(CSDC, BOND, action, CASH, 100, POOL)


def entry_of_income(world, *amounts):
    outputs = [(replace(notes.ticket("csdc"), account=POOL), amount) for amount in amounts]
    return EnterPool(POOL, CASH, sum(amounts), cheap_leg({}, outputs, notes.first_keys())[0])


# Pools


@pytest.mark.slow
def test_income_is_distributed_past_the_keepers_debts_and_the_orders_against_it():
    world, collection = with_coupon()
    indebt(world, CSDC, BOB, CASH, 1_000)
    world.do(by_authority(power=Power.CLAWBACK, party=CSDC, target=BOB, catches_later=True), *AUTHORITY)
    before = world.free("bob", CASH)
    world.refuse("unauthorised", entry_of_income(world, 50, 10), "csdc", "icbc")
    world.do(collection, "csdc")
    world.refuse("same_account", replace(collection, action=COLLECTED), "csdc")
    world.refuse("unauthorised", entry_of_income(world, 50, 10), "icbc")
    world.refuse("insufficient_free", entry_of_income(world, 100, 1), "csdc", "icbc")
    world.do(entry_of_income(world, 50, 10), "csdc", "icbc")
    assert income(world) == {COLLECTED: 40}

    note, contents = notes.note_of(world, CASH, 50)
    world.refuse("not_permitted", notes.withdrawal(CASH, note, contents, DAVE), "dave")
    world.do(notes.withdrawal(CASH, note, contents, CSDC), "csdc")
    world.do(ClosePool(ICBC, CASH), "icbc")
    world.do(notes.withdrawal(CASH, *notes.note_of(world, CASH, 10), ICBC), "icbc")
    assert income(world) == {COLLECTED: 100}
    world.do(replace(collection, action=COLLECTED, target=DAVE), "csdc")
    world.pass_days(1)
    assert (world.free("dave", CASH), world.free("bob", CASH), income(world)) == (100, before, {})


def test_income_of_rules_version_5_is_collected_after_the_upgrade():
    world, collection = with_coupon(5)
    world.refuse("pool_account", collection, "csdc")
    world.refuse("unauthorised", entry_of_income(world, 50, 50), "csdc", "icbc")
    world.rules_version = 6
    world.do(collection, "csdc")
    assert income(world) == {COLLECTED: 100}


def test_a_pool_takes_no_income_in_its_own_asset():
    world, collection = with_coupon()
    world.refuse("pool_account", replace(collection, target=pool_account(CASH)), "csdc")
    world.refuse("unknown_account", replace(collection, target=pool_account(SHARE)), "csdc")
    notes.open_pool(world, SHARE)
    world.do(replace(collection, target=pool_account(SHARE)), "csdc")
    assert (income(world), [line.left for line in pool(world, SHARE).income]) == ({}, [100])


FREEZE = by_authority(power=Power.FREEZE, asset=CASH, catches_later=True)
OBSTACLES = {
    "holder rule": (SetHolderRules(ICBC, CASH, required=("kyc",)), SetHolderRules(ICBC, CASH), ("icbc",)),
    "quarantine": (Quarantine(BANK, CASH, True, bytes(32)), Quarantine(BANK, CASH, False, bytes(32)), ("pboc",)),
    "freeze": (FREEZE, release(FREEZE), AUTHORITY),
}


@pytest.mark.quick_cases("freeze")
@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_income_that_a_holder_cannot_receive_is_owed_until_it_can(obstacle):
    (world, collection), (begin, end, signers) = with_coupon(), OBSTACLES[obstacle]
    world.do(begin, *signers)
    for amount in (60, 10):
        world.do(replace(collection, amount=amount, target=DAVE), "csdc")
    world.pass_days(1)
    assert [(row.debtor, row.creditor, row.amount) for row in debts(world).values()] == [(POOL, DAVE, 70)]
    assert (world.free("dave", CASH), income(world), tasks(world, "dave")[-1]) == (0, {collection.action: 30}, "wait")
    world.do(end, *signers)
    world.pass_days(1)
    assert (world.free("dave", CASH), income(world), debts(world)) == (70, {collection.action: 30}, {})


def test_held_money_is_not_set_off_and_returns_to_the_pool_if_it_is_written_off():
    world, collection = with_coupon()
    world.do(OBSTACLES["holder rule"][0], "icbc")
    world.do(replace(collection, target=DAVE), "csdc")
    indebt(world, DAVE, POOL, CASH, 100)
    [held], [arrears] = debts(world), debts(world, DebtCause.CONTRACT)
    world.refuse("bad_obligation", SetOffObligations(DAVE, arrears, held), "dave")
    world.do(WriteOffObligation(DAVE, held, CASH, 40), "dave")
    assert (debts(world)[held].amount, income(world)) == (60, {COLLECTED: 40})


@pytest.mark.parametrize("terms", [{"power": Power.FREEZE}, {"power": Power.CLAWBACK, "target": BOB}])
def test_a_note_of_an_owner_under_an_order_is_seized_only_whole(terms):
    world = notes.pooled()
    order, (note, _) = by_authority(party=ALICE, catches_later=True, **terms), notes.note_of(world, BOND, 70)
    world.do(order, *AUTHORITY)
    world.refuse("order_stops", notes.seizure(world.books, BOND, note, DAVE, spared=20), *AUTHORITY)
    world.do(notes.seizure(world.books, BOND, note, DAVE), *AUTHORITY)
    assert world.free("dave", BOND) == 70


def rights_on_money(world):
    today = world.now_ms // DAY_MS
    world.do(Define(NEW_SHARE, int(AssetKind.SECURITY), 0, ICBC, "Rights of depositors"), "csdc", "icbc")
    return AnnounceAction(ICBC, bytes(16), ActionKind.RIGHTS, CASH, 1, NEW_SHARE, 1, today + 1, today + 2)


@pytest.mark.parametrize("announced_under", [5, 6])
def test_no_pool_opens_before_the_record_date_of_rights_on_money(announced_under):
    """Its income would earn rights, which would go to the keeper's own account."""
    world = founded(rules_version=announced_under)
    world.do(rights_on_money(world), "icbc")
    world.rules_version = 6
    world.refuse("bad_pool", notes.opening(BOND), "csdc", "issuer", "regulator", rule="rights on CNY@ICBC are pending")
    world.pass_days(2)
    notes.open_pool(world, BOND)


@pytest.mark.parametrize("has_income", [False, True])
def test_no_rights_are_distributed_on_money_that_a_pool_can_hold(has_income):
    """They would go to the keeper's own account. A pool that closes after a record date is still paid."""
    world = founded()
    notes.open_pool(world, BOND)
    if has_income:
        notes.enter(world, BOND, "alice", ("alice", 70), ("alice", 30))
        today = world.now_ms // DAY_MS
        world.do(
            AnnounceAction(ISSUER, bytes(16), ActionKind.INTEREST, BOND, 1, CASH, 1, today, today + 7), "issuer", "csdc"
        )
        world.pass_days(2)
    rights = rights_on_money(world)
    world.refuse("asset_is_pooled", rights, "icbc")
    world.do(ClosePool(CSDC, BOND), "csdc")
    if has_income:
        world.do([notes.withdrawal(BOND, *notes.note_of(world, BOND, each), CSDC) for each in (70, 30)], "csdc")
        world.pass_days(1)
    world.block()
    assert (pool(world).status, pool(world).income) == ("closed", ())
    world.refuse("asset_is_pooled", rights, "icbc")


# RSCoin


def test_a_redemption_that_a_holder_rule_refuses_outlives_the_banks_debts_and_the_scheme():
    world = periods.issued()

    def refusal():
        return periods.asked(world, RscoinRedemption, "rscoin_redemption", BASE_CASH, CMBC, 700, by="cmbc").reason

    world.do(periods.period(2, entries=1, total=1_000), "pboc")
    assert refusal() == ""
    world.do(SetHolderRules(BANK, BASE_CASH, required=("reserves",)), "pboc")
    assert refusal() == "ineligible"
    indebt(world, BANK, ICBC, BASE_CASH, 5_000)  # It is older, and the bank has no free money.
    world.do(periods.redemption(), "cmbc")
    [held] = debts(world)
    world.refuse("note_redeemed", periods.redemption(), "cmbc")
    world.refuse("bad_obligation", PayObligation(BANK, held, BASE_CASH, 700), "pboc")
    world.do(EndRscoin(BANK, BASE_CASH), "pboc")
    world.do(by_authority(power=Power.CLAWBACK, party=BANK, target=ICBC, catches_later=True), *AUTHORITY)
    world.wait_until(world.now_ms + rscoin.NOTICE_MS)
    world.do(EndRscoin(BANK, BASE_CASH), "pboc")
    world.do(SetHolderRules(BANK, BASE_CASH), "pboc")
    world.pass_days(1)
    assert (world.free("cmbc", BASE_CASH), world.free("icbc", BASE_CASH), debts(world)) == (100_700, 99_300, {})


# Programs


def test_a_seizure_over_the_deployer_takes_nothing_from_its_programs():
    world = founded()
    program = purse(world)
    seizure = {"power": Power.CLAWBACK, "party": BROKER, "asset": CASH, "quantity": 500, "target": DAVE}
    world.refuse("order_short", by_authority(**seizure), *AUTHORITY)
    world.do(by_authority(**seizure, catches_later=True), *AUTHORITY)
    world.do(call(program, "deposit", 200, allowances=allow(200)), "alice")
    world.do(call(program, "send", ALICE, 1_100), "alice")
    assert world.free("dave", CASH) == 0
    world.do(call(program, "send", BROKER, 100), "alice")
    assert world.free("dave", CASH) == 100


@pytest.mark.parametrize(("heir", "taken"), [(BROKER, 1_200), (ALICE, 0)], ids=["deployer", "another party"])
def test_a_finished_program_shelters_nothing_that_it_has_left_to_its_deployer(heir, taken):
    world = founded()
    program = purse(world)
    world.do(call(program, "close", heir), "alice")
    world.do(by_authority(power=Power.CLAWBACK, party=BROKER, asset=CASH, target=DAVE, catches_later=True), *AUTHORITY)
    world.do(Transfer(ALICE, program, CASH, 200), "alice")
    assert (world.free("dave", CASH), world.books.holding(CASH, program).free) == (taken, 1_200 - taken)


def test_a_party_whose_receipts_are_seized_deploys_no_program_to_receive_them():
    world = founded()
    order = by_authority(power=Power.CLAWBACK, party=BROKER, asset=CASH, quantity=500, target=DAVE, catches_later=True)
    world.do(order, *AUTHORITY)
    world.refuse("order_stops", deployment(world, PURSE), "broker")
    world.do(Transfer(ALICE, BROKER, CASH, 500), "alice")
    deploy(world, PURSE)


def test_a_regulator_reaches_what_a_deployer_has_put_into_its_own_program():
    world = founded()
    program = deploy(world, PURSE)
    world.do([Issue(CASH, BROKER, 500), Transfer(BROKER, program, CASH, 500)], "icbc", "broker")
    seizure = {"power": Power.CLAWBACK, "asset": CASH, "quantity": 500, "target": DAVE}
    assert program[:8].hex() in world.refuse("order_short", by_authority(party=BROKER, **seizure), *AUTHORITY)
    world.do(by_authority(power=Power.FREEZE, party=BROKER, catches_later=True), *AUTHORITY)
    world.refuse("program_reverted", call(program, "send", BOB, 500, by="broker"), "broker")
    world.do(by_authority(account=program, **seizure), *AUTHORITY)
    assert world.free("dave", CASH) == 500


def test_a_debtor_moves_no_reserved_money_into_a_program_or_a_pool():
    world = notes.pooled(with_money(founded()))
    program = deploy(world, PURSE)
    indebt(world, BROKER, DAVE, CASH, 500)
    receipt, deposit = (
        Transfer(ALICE, BROKER, CASH, 500),
        call(program, "deposit", 500, by="broker", allowances=allow(500)),
    )
    assert "reserved" in world.refuse("program_reverted", [receipt, deposit], "alice", "broker")
    outputs = [(notes.ticket("broker"), amount) for amount in (499, 1)]
    entry = EnterPool(BROKER, CASH, 500, cheap_leg({}, outputs, notes.first_keys())[0])
    assert "reserved" in world.refuse("insufficient_free", [receipt, entry], "alice", "broker", "icbc")


@pytest.mark.parametrize("is_lifted", [False, True], ids=["forced transfer", "lifted restrictions"])
def test_restricted_shares_that_version_5_has_left_in_a_program_can_reach_their_owner(is_lifted):
    world, restriction = founded(rules_version=5), RestrictTransfers(ISSUER, SHARE, CASH)
    program = deploy(world, functions(give_back=pay(SHARE, ALICE, 100)))
    world.do(Transfer(ALICE, program, SHARE, 100), "alice")
    world.do(restriction, "issuer", "csdc")
    world.rules_version = 6
    world.refuse("program_reverted", call(program, "give_back"), "alice")
    if is_lifted:
        world.do([LiftRestrictions(ISSUER, SHARE, 1), call(program, "give_back")], "issuer", "csdc", "alice")
        world.do(restriction, "issuer", "csdc")
    else:
        terms = {"account": program, "asset": SHARE, "quantity": 100, "target": ALICE}
        world.do(by_authority(power=Power.FORCED_TRANSFER, **terms), *AUTHORITY)
    assert world.free("alice", SHARE) == 1_000
    world.refuse("transfer_restricted", Transfer(ALICE, BOB, SHARE, 1), "alice")


def test_a_standing_seizure_of_rules_version_5_spares_later_deposits_after_the_upgrade():
    world = founded(rules_version=5)
    program = purse(world)
    world.do(by_authority(power=Power.CLAWBACK, party=BROKER, target=DAVE, catches_later=True), *AUTHORITY)
    assert world.free("dave", CASH) == 1_000
    world.rules_version = 6
    world.do(call(program, "deposit", 200, allowances=allow(200)), "alice")
    assert (world.free("dave", CASH), world.books.holding(CASH, program).free) == (1_000, 200)


def test_restricted_shares_are_never_in_a_program_of_another_party(monkeypatch):
    world, restriction = founded(), RestrictTransfers(ISSUER, SHARE, CASH)
    program = deploy(world, functions(give_back=pay(SHARE, ALICE, 100)))
    world.do(Transfer(ALICE, program, SHARE, 100), "alice")
    assert "holds some shares" in world.refuse("bad_restriction", restriction, "issuer", "csdc")
    world.do(call(program, "give_back"), "alice")
    with monkeypatch.context() as patch:
        patch.setattr(terms, "MAX_HOLDINGS", 1)
        assert "holdings" in world.refuse("bad_restriction", restriction, "issuer", "csdc")
    world.do([restriction, Issue(SHARE, ISSUER, 1)], "issuer", "csdc")
    world.refuse("transfer_restricted", Issue(SHARE, program, 1), "issuer")
    world.refuse("transfer_restricted", Transfer(ISSUER, program, SHARE, 1), "issuer")
