"""Every corporate action against every kind of encumbrance (``encumbered.py``). Trades: ``test_actions_by_trade.py``.

One world for each action runs all objects to their ends, and each cell then checks the two accounts of its object.
"""

from copy import copy
from dataclasses import replace
from functools import cache

import pytest

from p2pledger.market.catalogue import CATALOGUE
from p2pledger.market.conditions.corporate_actions import ActionStatus, require_action
from p2pledger.market.conditions.held import disposable
from p2pledger.market.conditions.orders import OrderRow, OrderStatus
from p2pledger.market.conditions.reorganisations import converting_assets
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step, require_reorganisation
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.features.repo.feature import REPO
from p2pledger.market.features.repo.rows import RepoRow
from p2pledger.market.reading.access import Reading
from p2pledger.oversight.reports.exposure import exposures
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market import repos
from p2pledger.primitives.market.contracts import Eligible, ReleaseCollateral, SecureContract
from p2pledger.primitives.market.escrow import FulfilEscrow, ReturnEscrow
from p2pledger.primitives.market.obligations import PayObligation, WriteOffObligation
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.market.reorganisations import Elect
from p2pledger.primitives.text.rates import NO_RATE
from tests.market.features.corporate_actions import open_trades
from tests.market.features.corporate_actions.actions import (
    ACTIONS,
    DAVE,
    NOTHING,
    PAYMENTS,
    SAME,
    announced,
    units,
    until,
)
from tests.market.features.corporate_actions.encumbered import (
    ASSETS,
    BUILDERS,
    LOAN,
    MONEY,
    SIDES,
    UNITS,
    balances,
    encumbered,
    endings,
    loan,
    price,
    shares,
)
from tests.market.features.corporate_actions.reorganising import MANDATORY, NEW_SHARE, VOLUNTARY, announce, carry_out
from tests.market.market_world import CASH, DAY_MS, SHARE, account
from tests.market.small_market import key
from tests.market.trading import TODAY, salt

OWNER, OTHER, BOTH = (1, 0), (0, 1), (1, 1)
FATES = {
    # Who has the outturns in the end, who has the income, and the cash that ``other`` has paid to the owner.
    "escrow_fulfilled": (OTHER, OWNER, 0),
    "escrow_of_two_owners": (BOTH, BOTH, 0),
    "pledge_with_income_to_buyer": (OWNER, OTHER, 0),
    "forward_starting_repo": (OTHER, OWNER, LOAN),
    "contract_collateral_released": (OWNER, OWNER, LOAN),
    "forward_contract": (OTHER, OWNER, LOAN),
    "obligation": (OTHER, OTHER, 0),
    "clawback_of_locked_units": (OTHER, OWNER, 0),
    "clawback_of_later_credits": ((0, 0), OTHER, 0),
}
FREEZES = ("freeze", "freeze_of_present_units", "partial_freeze", "lasting_partial_freeze", "freeze_of_a_party")
DEFAULTS = ("pledge_enforced", "contract_collateral_forfeited")


def begin(action):
    """Return the world with an action announced for day 1, its cases, and the action's terms."""
    world, cases = encumbered()
    # A tender that will lapse. It outlasts the action, unless that changes the units.
    tender = announce(world, replace(VOLUNTARY["tender"], min_units=500), 0 if action in MANDATORY else 2)
    world.do(Elect(cases["election"].owner, tender.id, SHARE, UNITS), *SIDES)
    return world, cases, announced(world, action)


def end_all(world, cases, action):
    outturn = SAME if action == "redemption" else ACTIONS[action][0]  # A bond is repaid as its units come free.
    for case in cases.values():
        if action == "redemption" and case.name == "clawback_of_later_credits":
            continue
        if operations := endings(case, outturn):
            judged = world.judged(operations, *case.signers)
            has_ended = action == "lapse_of_rights" and judged[0] in ("escrow_ended", "order_ended")
            assert judged == ("ok", 0, "") or has_ended, (case.name, judged)
    enforce(world, cases)


def enforce(world, cases):
    until(world, 5)
    world.do([price(5, "0.01"), price(5, "0.01", NEW_SHARE)], "auditor")
    case = cases["pledge_enforced"]
    world.do(repos.CloseOutRepos(case.other, case.owner, CASH), *SIDES)
    until(world, 6)


@cache
def played(action):
    """Return the cases, the world after the action, and the world after all objects have ended."""
    world, cases, terms = begin(action)
    world.checks_causes = action in ("reverse_split", "merger", "rights")
    until(world, 2)
    assert require_action(world.books, terms.id).status in (ActionStatus.PAID, ActionStatus.PAYING)
    during = copy(world)
    until(world, 3)
    end_all(world, cases, action)
    return cases, during, world


def movable(world, owner):
    return units(*(disposable(world.books, world.place, asset, owner) for asset in ASSETS))


def check_end(world, case, action):
    outturn, income = ACTIONS[action]
    found = [balances(world, each) for each in (case.owner, case.other)]
    if case.name in DEFAULTS:
        # The creditor has all collateral, and has collected any cash income. Rights are no collateral.
        assert found == [units(new=income[NEW_SHARE]), outturn + units(cash=MONEY - LOAN + income[CASH])]
        debts = [row for _, row in world.books.rows(Obligation) if (row.debtor, row.asset) == (case.owner, CASH)]
        is_priced = case.name == "pledge_enforced"
        assert [row.amount for row in debts] == [
            LOAN - (outturn + income)[CASH] - is_priced * (outturn[SHARE] + outturn[NEW_SHARE])
        ]
        return
    if (case.name, action) == ("title_transfer", "lapse_of_rights"):
        # The buyer owes the rights' value at the agreed publisher's price of 10.00, which is more than it has.
        repo = world.row(RepoRow, RepoRow.key(case.id))
        assert (repo.collateral, repo.delay.short) == ({CASH: UNITS * 1_000}, (case.other,))
        assert found == [units(cash=MONEY + LOAN), units(cash=MONEY - LOAN)]
        return
    if (case.name, action) == ("forward_contract", "lapse_of_rights"):
        # No publisher was agreed, so it waits until the depository says what the rights were worth.
        assert found == [units(cash=MONEY)] * 2
        world = copy(world)
        world.do(replace(price(1, "0.01"), by=account("csdc")), "csdc")
        until(world, 7)
        net = LOAN - UNITS
        assert [balances(world, each) for each in (case.owner, case.other)] == [
            units(cash=MONEY + x) for x in (net, -net)
        ]
        return
    gets_outturn, gets_income, paid = FATES.get(case.name, (OWNER, OWNER, 0))
    if case.name == "forward_starting_repo" and action in ("lapse_of_rights", "redemption"):
        gets_outturn, paid = OWNER, 0  # It is cancelled.
    elif (case.name, action) == ("clawback_of_later_credits", "redemption"):
        gets_outturn = OTHER  # The units are repaid before they reach the account.
    for side, sign in enumerate((1, -1)):
        expected = units(cash=MONEY + sign * paid)
        expected += outturn if gets_outturn[side] else NOTHING
        expected += income if gets_income[side] else NOTHING
        assert found[side] == expected
    assert not any(world.books.holding(asset, case.owner).locked for asset in ASSETS)


@pytest.mark.quick_cases("dividend-repo_margin")
@pytest.mark.parametrize("name", BUILDERS)
@pytest.mark.parametrize("action", ACTIONS)
def test_cell(action, name):
    (cases, during, after), (outturn, income) = played(action), ACTIONS[action]
    case = cases[name]
    if name in FREEZES:
        # The outturns are held; income and the holder's other money are not.
        assert movable(during, case.owner) == income + units(cash=MONEY)
        assert after.row(OrderRow, case.id).status is OrderStatus.LIFTED
        assert movable(after, case.owner) == balances(after, case.owner)
    elif name in ("omnibus_share", "freeze_of_a_customer"):
        customer = account("bob" if name == "omnibus_share" else "dave")
        assert shares(after, case.owner, customer) == outturn + income
        stopped = SAME if action == "redemption" else outturn
        for asset in +stopped if name == "freeze_of_a_customer" else ():
            to_house = Allocate(case.owner, customer, b"", asset, 1)
            copy(during).refuse("order_stops", to_house, *SIDES)
            copy(after).do(replace(to_house, asset=CASH) if action == "redemption" else to_house, *SIDES)
    elif name.startswith("clawback") and action != "redemption":
        assert after.row(OrderRow, case.id).status is OrderStatus.EXECUTED
        assert balances(after, account("court")) == outturn
    check_end(after, case, action)


def test_every_action_has_its_row():
    assert ACTIONS.keys() == MANDATORY.keys() | VOLUNTARY.keys() | PAYMENTS.keys()


COLUMNS = {
    "controller": "lock",
    "escrow": "escrow_fulfilled",
    "election": "election",
    "repo": "pledged_repo_repaid",
    "repo margin": "repo_margin",
    "contract": "contract_collateral_released",
}
TRADE_COLUMNS = {
    "instruction": "locked",
    "venue": "committed",
    "offer": "resting",
    "trading_order": "resting",
    "cycle": "netted",
    "market": "cover",
}
COMPANY_COLUMNS = {"offering", "campaign", "sale"}
"""``test_actions_by_company.py`` has a test for each."""
OUTSIDE_THE_TABLES = {
    "payment": "holds money only",
    "earmark": "needs two ledgers: cross_ledger/test_corporate_actions.py has every action",
    "rscoin": "holds money only",
    "obligation": "holds money only",
    "corporate action": "ends before a security that it pays is reorganised",
}


def test_every_encumbrancer_has_a_column():
    assert {each.name for each in CATALOGUE.encumbrancers} == {
        *COLUMNS,
        *TRADE_COLUMNS,
        *COMPANY_COLUMNS,
        *OUTSIDE_THE_TABLES,
    }
    assert set(COLUMNS.values()) <= BUILDERS.keys()
    assert set(TRADE_COLUMNS.values()) <= {story.__name__ for story in open_trades.OBJECTS}


@pytest.mark.parametrize("action", ["merger", "rights"])
def test_reports_count_the_collateral_and_its_income(action):
    (cases, world, _), (outturn, _) = played(action), ACTIONS[action]
    read, case = Reading(world.version, world.place, key("broker").public_key), cases["title_transfer"]
    lent = [each for each in REPO.exposure(read) if (each.creditor, each.debtor) == (case.owner, case.other)]
    assert {each.asset: each.amount for each in lent} == +outturn
    assert exposures(read)
    flows = [each.amount for each in REPO.cash_ladder(read, {case.owner}) if each.asset == CASH]
    assert flows == [outturn[CASH] - LOAN]


# While the conversion is half done


def slowly(action):
    world, cases, terms = begin(action)
    until(world, 1)
    world.set_parameters(due_per_block=4)
    return world, cases, terms


@pytest.mark.quick_cases("merger")
@pytest.mark.parametrize("action", ["reverse_split", "merger"])
def test_no_operation_relies_on_old_units_while_they_convert(action):
    world, cases, terms = slowly(action)
    repo, escrow, debt = cases["title_transfer"], cases["escrow_fulfilled"], cases["obligation"]
    secured, margined, pool = cases["contract_collateral_released"], cases["repo_margin"], cases["omnibus_share"]
    agreement = repos.AgreeRepoTerms(repo.owner, repo.other, CASH, (Eligible(NEW_SHARE, NO_RATE),), (DAVE,))
    operations = [
        *(kind(repo.id) for kind in (repos.RepriceRepo, repos.EndRepo)),
        repos.SubstituteRepo(repo.id, SHARE),
        repos.ChangeRepoRate(repo.id, NO_RATE, TODAY + 2),
        repos.RollRepo(repo.id, TODAY + 9),
        repos.DeliverRepoPart(repo.id, salt(), SHARE, 1),
        repos.PairOffRepos(repo.id, repo.id),
        repos.NovateRepo(repo.id, account("broker")),
        repos.CloseOutRepos(repo.owner, repo.other, CASH, agreed=True),
        repos.OpenRepo(repo.owner, repo.other, salt(), repos.RepoKind.PLEDGE, SHARE, 1, CASH),
        repos.MoveRepoMargin(margined.owner, margined.other, CASH, SHARE, 1, withdraw=True),
        agreement,
        FulfilEscrow(escrow.id),
        ReturnEscrow(escrow.id, escrow.other),
        SecureContract(secured.id, secured.owner, SHARE, 1),
        ReleaseCollateral(secured.id, secured.other, SHARE, 1),
        loan(repo.owner, repo.other, 9, marketObjectCode="US0378331005@CSDC", initialExchangeDate="2026-03-06"),
        Allocate(pool.owner, account("bob"), b"", SHARE, 1),
    ]
    if action == "reverse_split":  # In a merger the debt has become one of the outturns by now.
        operations += [PayObligation(debt.owner, debt.id, SHARE, 1), WriteOffObligation(debt.other, debt.id, SHARE, 1)]
    for step in (Step.CONVERT_POSITIONS, Step.RESTATE):
        carry_out(world, terms, step)
        attempts = [world.signed(each, *SIDES) for each in operations]
        reasons = [receipt.reason.title for receipt in world.block(*attempts)]
        assert reasons == ["register_closed"] * len(attempts)


@pytest.mark.slow
@pytest.mark.parametrize("action", ["reverse_split", "spin_off", "merger"])
def test_objects_end_alike_if_everybody_tries_in_every_block_of_the_conversion(action):
    """Blocks are so far apart that the repos, contracts and the escrow fall due meanwhile."""
    world, cases, terms = slowly(action)
    world.witnessed, (outturn, _) = action == "merger", ACTIONS[action]
    waiting = {name: endings(case, outturn) for name, case in cases.items() if case.ending and case.signers == SIDES}
    later = waiting.pop("clawback_of_later_credits")
    frozen = [cases[name].owner for name in FREEZES]
    carry_out(world, terms, Step.COUNT_POSITIONS)
    has_jumped = False
    while (row := require_reorganisation(world.books, terms.id)).step < Step.ENDED:
        escapes = [Transfer(each, DAVE, asset, MONEY * (asset == CASH) + 1) for each in frozen for asset in ASSETS]
        signed = [world.signed(each, *SIDES) for each in (*waiting.values(), *escapes)]
        at_ms = None
        if row.positions >= 12 and not has_jumped:
            at_ms, has_jumped = (TODAY + 3) * DAY_MS + 1, True
        receipts = world.block(*signed, at_ms=at_ms)
        assert not any(receipt.succeeded for receipt in receipts[len(waiting) :])
        waiting = {
            name: each for (name, each), got in zip(waiting.items(), receipts, strict=False) if not got.succeeded
        }
    assert has_jumped
    assert not waiting
    assert not converting_assets(world.books)
    world.set_parameters(due_per_block=1_000)
    world.do(later, *SIDES)
    enforce(world, cases)
    for case in cases.values():
        check_end(world, case, action)
