"""Sequences that the story tests of a release lack. They run under that release, with its test helpers.

They are written as tests only so that ``block_log.py`` logs them. Chains of ``test_quick_*`` and ``test_long_*`` are
kept whole, because they pin arithmetic, which branch coverage does not measure.
"""

# These are the module paths of the release: do not update them when modules move.
# isort: skip_file

import random
from dataclasses import replace
from itertools import product
from unittest.mock import patch

import pytest
from block_log import log
from deposit_box import DepositBox, Unmigratable, Upgraded

from p2pledger import core
from p2pledger.engine.directory.applications import allow_applications, genesis_entry, read_applications
from p2pledger.market.contracts.day_counts import CONVENTIONS
from p2pledger.market.contracts.terms import KINDS, Terms
from p2pledger.market import agenda
from p2pledger.market.catalogue import HANDLERS
from p2pledger.market.features.obligations.rows import Obligation, obligation_id
from p2pledger.market.features.orders.sums import ENCUMBRANCE_PAGE
from p2pledger.market.features.settlement.legacy.unmatched_review import PAGE_TASKS
from p2pledger.engine.ledger.attestations import PERIOD_MS
from p2pledger.engine.ledger.attestations import current_period
from p2pledger.market.holdings.due import DueKind, next_due_ms
from p2pledger.engine.ledger.queries import rows
from p2pledger.market.history.report import changed_rows
from p2pledger.engine.ledger.rules_in_force import rules_version_after
from p2pledger.engine.ledger.tables import Table
from p2pledger.lab.load.trades import isin_of
from p2pledger.primitives.applications.values import Account, encode_value
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.chain.activation import ActivateRules
from p2pledger.primitives.chain.capacity import AttestLatency
from p2pledger.primitives.chain.genesis import Member, Money
from p2pledger.primitives.chain.idempotency import Once
from p2pledger.primitives.chain.transactions import OPERATIONS, Define, Issue, Transaction, Transfer, sign_bundle
from p2pledger.primitives.chain.work import COSTS, MIN_BLOCK_WORK
from p2pledger.primitives.market import changes
from p2pledger.primitives.market.actions import ServiceBond
from p2pledger.primitives.market.applications import APPLICATION_ACCOUNT, CallApplication, CallPayment
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.channels import AppendEntry, OpenChannel
from p2pledger.primitives.market.confidential import pool_account
from p2pledger.primitives.market.contracts import ExerciseContract, PublishValue, SecureContract
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.drafts import SignDraft
from p2pledger.primitives.market.escrow import OpenEscrow
from p2pledger.primitives.market.faults import CancelTask, RetryTask
from p2pledger.primitives.market.governance import PortHolding
from p2pledger.primitives.market.instructions import Affirm, Instruct, Leg, Origin
from p2pledger.primitives.market.instruments import (
    Accredit,
    Describe,
    InstrumentStatus,
    Nature,
    SetHolderRules,
    SetStatus,
)
from p2pledger.primitives.market.money import Quarantine
from p2pledger.primitives.market.netting import DeclareDefault, NettingMode, SetNetting
from p2pledger.primitives.market.obligations import SetOffObligations
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import (
    AccountKind,
    Allocate,
    DropPermission,
    Effect,
    RegisterAccount,
    RoleNumber,
    SetPermission,
    Tier,
)
from p2pledger.primitives.market.rscoin import EndRscoin, IssueRscoin
from p2pledger.primitives.names import AssetKind, account_of_key, asset_id, asset_text
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema.schemas import operation_name
from tests.core import form_values
from tests.engine.ledger.elections import staking
from tests.market.authority import by_authority, release
from tests.market.features.confidential.notes import pooled
from tests.market.features.governance.council import VOTERS, accept, council, enact, propose
from tests.market.features.parties.customers import BROKER, CAROL, open_sub, with_customer
from tests.market.features.settlement import test_real_time as real_time
from tests.market.features.settlement.sides import venue_trade, with_venue
from tests.market.market_world import (
    BASE_CASH,
    BOND,
    CASH,
    DAY_MS,
    LIMITS,
    SHARE,
    World,
    account,
    founded,
    genesis,
    with_money,
)
from tests.market.features.netting import house
from tests.market.execution.metering import with_pool
from tests.market.features.contracts.contracts import agreed, forward, loan, option
from tests.market.features.drafts.drafts import posting
from tests.market.features.faults.test_parked_tasks import parked
from tests.market.features.rscoin.periods import issued
from tests.market.features.settlement.test_match_index import side, upload
from tests.market.features.faults.broken_tasks import escrow
from tests.market.features.corporate_actions.servicing import announced, called, fund, market
from tests.market.trading import TODAY, at, calendar, dvp, instruct, matched, offer, settle, state
from tests.market.walk import stage
from tests.market.walk.room import SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker
from tests.market.small_market import key

ALICE, BOB, ISSUER, AUDITOR = map(account, ("alice", "bob", "issuer", "auditor"))
REGULATORS = "regulator", "court"
PAYMENT = Transfer(ALICE, BOB, BOND, 1)
TYPES = ("PAM", "LAM", "NAM", "ANN", "LAX", "CLM", "SWPPV", "SWAPS", "CAPFL", "FXOUT", "OPTNS", "FUTUR")
DATES = ("2026-03-31", "2026-04-30", "2026-05-15", "2026-05-30", "2026-08-30", "2026-08-31", "2026-10-03")
MATURITIES = ("2027-02-28", "2027-05-31", "2027-08-30", "2027-11-15", "2028-02-28", "2028-02-29", "2028-03-31")
LAST_DAY = TODAY + 800


# Contracts and bonds


def loan_terms(kind, day_count, draw, extras):
    """A loan over month ends and a leap day, with ``extras`` groups of optional terms."""
    pick = draw.choice
    floating = {
        "cycleAnchorDateOfRateReset": pick(DATES),
        "cycleOfRateReset": pick(("P6ML0", "P1YL1")),
        "marketObjectCodeOfRateReset": "RATE",
        "rateSpread": "0.0035",
    }
    terms = loan(
        contractType=kind,
        contractRole=pick(("RPA", "RPL")),
        notionalPrincipal=f"{draw.randrange(10**5, 10**6)}.37",
        nominalInterestRate="0.0425",
        dayCountConvention=day_count,
        maturityDate=pick(MATURITIES),
        cycleAnchorDateOfInterestPayment=pick((*DATES, None)),
        cycleOfInterestPayment=pick(("P6ML0", "P6ML1", "P1Y")),
        endOfMonthConvention=pick(("SD", "EOM")),
        calendar=pick(("NC", "MF", "TARGET", "TARGET")),
        businessDayConvention=pick(KINDS["businessDayConvention"].choices),
    )
    if kind in ("LAM", "NAM", "ANN"):
        terms |= {"cycleOfPrincipalRedemption": "P6ML0", "cycleAnchorDateOfPrincipalRedemption": pick((*DATES, None))}
    if kind == "NAM":
        terms["nextPrincipalRedemptionPayment"] = pick(("900", "30000"))
    if kind == "LAX":
        terms |= {
            "arrayCycleAnchorDateOfPrincipalRedemption": [pick(DATES), "2027-01-31"],
            "arrayCycleOfPrincipalRedemption": ["P6M", "P6M"],
            "arrayNextPrincipalRedemptionPayment": ["10000", "25000"],
            "arrayIncreaseDecrease": [pick(("INC", "DEC")), "DEC"],
        }
    if kind == "CLM":
        terms["xDayNotice"] = "P10D"
    optional = [
        floating,
        floating | {"lifeCap": "0.03", "lifeFloor": "0.02", "rateMultiplier": "1.5"},
        floating | {"periodCap": "0.002", "periodFloor": "0.003", "fixingPeriod": "P2D"},
        floating | {"nextResetRate": "0.051"},
        {"premiumDiscountAtIED": "-120.5"},
        {"accruedInterest": "77.7"},
        {"capitalizationEndDate": "2026-11-30"},
        {"purchaseDate": "2026-06-10", "priceAtPurchaseDate": "99000"},
        {"terminationDate": "2027-01-20", "priceAtTerminationDate": "98000"},
        {"feeBasis": "A", "feeRate": "25", "cycleOfFee": "P1Y", "cycleAnchorDateOfFee": pick(DATES)},
        {"feeBasis": "N", "feeRate": "0.002", "cycleOfFee": "P6M", "feeAccrued": "3"},
        {"interestCalculationBase": "NTIED", "interestCalculationBaseAmount": "80000"},
        {
            "interestCalculationBase": "NTL",
            "interestCalculationBaseAmount": "80000",
            "cycleOfInterestCalculationBase": "P1Y",
        },
        {
            "scalingEffect": pick(("I00", "0N0", "IN0")),
            "marketObjectCodeOfScalingIndex": "ACME",
            "scalingIndexAtContractDealDate": "50",
            "cycleOfScalingIndex": "P1Y",
        },
        {"nextPrincipalRedemptionPayment": "41000"},
        {"amortizationDate": "2030-06-30"},
        {"cycleOfInterestPayment": pick(("P26W", "P200D", "P3M", None))},
        {"initialExchangeDate": "2025-12-31", "cycleAnchorDateOfInterestPayment": "2026-06-30"},
        {"quantity": "10", "prepaymentEffect": "M", "settlementCurrency": asset_text(CASH)},
        {"arrayCycleAnchorDateOfInterestPayment": [pick(DATES), "2027-01-31"], "arrayCycleOfInterestPayment": "P6M"},
        {
            "arrayCycleAnchorDateOfRateReset": [pick(DATES), "2027-01-31"],
            "arrayRate": ["0.02", "0.01"],
            "arrayFixedVariable": ["F", "V"],
            "marketObjectCodeOfRateReset": "RATE",
        },
    ]
    for group in draw.sample(optional, extras):
        terms |= group
    return {name: value for name, value in terms.items() if value is not None}, floating


def contract_terms(kind, day_count, draw, extras):
    pick = draw.choice
    terms, floating = loan_terms(kind if kind in TYPES[:7] else pick(TYPES[:5]), day_count, draw, extras)
    outer = {name: terms[name] for name in ("statusDate", "currency", "gracePeriod")} | {"contractType": kind}
    dated = {name: terms[name] for name in ("calendar", "businessDayConvention")} | {"maturityDate": pick(DATES)}
    dated |= pick(({}, {"settlementPeriod": "P2D"}, {"quantity": "10"}))
    netted = {"contractRole": pick(("RFL", "PFL")), "deliverySettlement": pick("DS")}
    side = {"contractRole": pick(("BUY", "SEL"))}
    if kind == "SWPPV":
        return floating | terms | netted | {"nominalInterestRate2": "0.031"}
    if kind == "SWAPS":
        legs = {"FIL": terms, "SEL": floating | loan_terms("PAM", day_count, draw, 0)[0]}
        ends = pick(({}, {"terminationDate": "2027-01-20", "priceAtTerminationDate": "12"}))
        return outer | netted | ends | {"contractStructure": [{"referenceRole": r, "object": legs[r]} for r in legs]}
    if kind == "CAPFL":
        bounds = pick(({"lifeCap": "0.02"}, {"lifeFloor": "0.045"}, {"lifeCap": "0.03", "lifeFloor": "0.025"}))
        return outer | side | bounds | {"contractStructure": [{"referenceRole": "UDL", "object": floating | terms}]}
    if kind == "FXOUT":
        return forward(**dated, contractRole=pick(("RPA", "RPL")), deliverySettlement=pick("DDS"))
    if kind == "OPTNS":
        rights = {"optionType": pick(("C", "P", "CP")), "optionStrike2": "70", "optionExerciseType": pick("EAB")}
        return option(**dated | side | rights)
    if kind == "FUTUR":
        return option(**dated | side, contractType=kind, optionType=None, optionStrike1=None, futuresPrice="55.5")
    return terms


def market_with_prices(draw):
    world = founded(rules_version=NEWEST_RULES)
    world.do(calendar(holidays=(TODAY + 60, TODAY + 182, TODAY + 298)), "operator")
    world.do([Issue(CASH, who, 10**11) for who in (ALICE, BOB, ISSUER)], "icbc")
    published = []
    for day in range(TODAY - 90, LAST_DAY, 100):
        published.append(PublishValue(AUDITOR, "RATE", day, f"0.0{draw.randrange(10, 60)}1"))
        published.append(PublishValue(AUDITOR, "ACME", day, f"{draw.randrange(40, 75)}.25"))
        published.append(PublishValue(AUDITOR, f"{asset_text(CASH)}/{asset_text(BOND)}", day, "0.21"))
    world.do(published, "auditor")
    return world


def run(world, until_day, step_days):
    """Make a block when the next task is due, but at most one in ``step_days``."""
    while (due_ms := next_due_ms(world.version)) is not None and max(due_ms, world.now_ms) < at(until_day):
        world.wait_until(max(due_ms, world.now_ms + step_days * DAY_MS))


def run_contracts(seed, pairs, extras, step_days):
    """Alice and Bob can pay. Carol soon cannot, and has pledged a few shares."""
    draw = random.Random(seed)
    world, contracts = market_with_prices(draw), []
    for kind, day_count in pairs:
        terms = contract_terms(kind, day_count, draw, extras)
        other = "carol" if extras and draw.random() < 0.12 else "bob"
        if other == "carol":
            terms |= draw.choice(({}, {"delinquencyPeriod": "P30D", "delinquencyRate": "0.18"}))
        contracts.append((agreed("alice", other, ("auditor",), 200, **terms), other))
    world.block(*(world.signed(contract, "alice", other) for contract, other in contracts))
    pledges = [SecureContract(each.id, each.other, SHARE, 5) for each, other in contracts if other == "carol"]
    world.block(*(world.signed(pledge, "carol") for pledge in pledges))
    run(world, TODAY + 20, 0 if not extras else 1)
    world.block(world.signed(CloseDay(account("operator"), "TARGET", TODAY + 59, "storm"), "operator"))
    rights = [each for each, _ in contracts if b"CLM" in each.terms or b"OPTNS" in each.terms][::2]
    world.block(*(world.signed(ExerciseContract(each.id, ALICE), "alice") for each in rights))
    run(world, LAST_DAY, step_days)


def run_bonds(seed, extras, step_days):
    draw = random.Random(seed)
    world = market_with_prices(draw)
    for number, day_count in enumerate(CONVENTIONS):
        bond = asset_id(isin_of(f"DE00000000{number}") + "@CSDC")
        terms = Terms.read(loan_terms("PAM", day_count, draw, extras)[0])
        issue = [Define(bond, AssetKind.SECURITY, 0, ISSUER, "Bond"), Issue(bond, ALICE, 700), Issue(bond, BOB, 333)]
        steps = (*issue, ServiceBond(ISSUER, bond, 1_000, terms.encode(), publishers=(AUDITOR,), greatest_age=200))
        world.block(*(world.signed(step, "issuer", "csdc") for step in steps))
    run(world, LAST_DAY, step_days)


def test_quick_each_day_count_and_each_contract_type():
    run_contracts(1, [*product(("PAM", "ANN"), CONVENTIONS), *zip(TYPES, CONVENTIONS * 2, strict=False)], 0, 45)


def test_quick_optional_terms():
    run_contracts(2, zip(TYPES[:7] * 3, CONVENTIONS[1:] * 4, strict=False), 4, 60)


def test_quick_bonds():
    run_bonds(3, 0, 20)


@pytest.mark.parametrize("seed", range(4))
def test_long_contracts(seed):
    run_contracts(10 + seed, product(TYPES, CONVENTIONS), 1 + seed, 25)


@pytest.mark.parametrize("seed", range(4))
def test_long_bonds(seed):
    run_bonds(20 + seed, seed % 2, 0 if seed < 2 else 10)


# Voted parameters, work and activations


def governed(rules_version=NEWEST_RULES):
    """A market whose only validator, csdc, decides each vote."""
    money = (Money(account("csdc"), 10**6), Money(ALICE, 10**6))
    world = World(replace(genesis(epoch_blocks=4), money=money), rules_version=rules_version)
    world.do(Define(BOND, AssetKind.SECURITY, 0, ISSUER, "Bond"), "csdc", "issuer")
    world.do(Issue(BOND, ALICE, 100_000), "issuer")
    return world


def vote(world, **parameters):
    enact(world, *(changes.SetParameter(name, value) for name, value in parameters.items()))


def titles(world, *transactions):
    return [receipt.reason.title for receipt in world.block(*transactions)]


def work(world, transactions):
    return sum(core.scan_transactions(transactions, world.spec.network_id, LIMITS)[0].work(COSTS))


def test_quick_the_work_of_each_operation():
    """A batch runs when ``block_work`` equals its work, and not with one unit less. So no charge can change."""
    world, draw, batch = governed(), random.Random(1), []

    def small(kind):
        samples = (world.signed(form_values.operation(kind, draw), "alice") for _ in range(30))
        return min(samples, key=len)

    kinds = sorted(OPERATIONS.values(), key=lambda kind: operation_name(kind) == "order")
    for kind in kinds:
        batch.append(small(kind))
        if work(world, batch) >= MIN_BLOCK_WORK or kind is kinds[-1]:
            batch += [world.signed([PAYMENT] * 16, "alice")]
            vote(world, block_work=work(world, batch) - 1)
            assert set(titles(world, *batch)) == {"block_full"}
            vote(world, block_work=work(world, batch))
            assert "block_full" not in titles(world, *batch)
            batch = []


def test_quick_large_operations_share_the_budget_of_a_backlog():
    world = governed()
    vote(world, block_work=500_000, due_per_block=17)
    day, affirmations = TODAY + 1, []
    for count in (17, 18, 16):
        legs = (Leg(ALICE, BOB, BOND, 1),) * count
        made = Instruct(BOB, bytes([count]) * 16, Origin.PARTY, b"", "", day, day, "", 0, count, legs)
        world.do(made, "bob")
        affirmations.append(Affirm(made.id, ALICE, made.digest))
    signed = [world.signed(each, "alice") for each in affirmations]
    rules = world.signed(SetHolderRules(account("csdc"), BOND, most_holders=9), "csdc")
    assert titles(world, *signed, rules) == ["ok", "block_full", "ok", "block_full"]
    assert titles(world, rules, signed[1]) == ["ok", "ok"]
    world.refuse("not_permitted", affirmations[:1] * 121, "alice")
    world.wait_until(at(day, 23))
    for _ in range(3):
        world.block(world.signed(SetHolderRules(account("csdc"), BOND, most_holders=8), "csdc"))


def test_quick_a_backlog_of_settlements():
    world = founded(due_per_block=4)
    world.do(calendar(), "operator")
    for quantity in (10, 2_000, 30, 40, 900, 60, 70):
        matched(world, dvp(quantity=quantity), calendar="TARGET")
    world.wait_until(at(TODAY, 14))
    for _ in range(3):
        world.block(world.signed(PAYMENT, "alice"), world.signed(Transfer(BOB, ALICE, CASH, 7), "bob"))
    run(world, TODAY + 3, 0)


def test_quick_a_voted_fee_and_elastic_capacity():
    world, node, mib = governed(), key("csdc").public_key, 2**20

    def offering(fee, payer, signer, *operations):
        body = Transaction(world.spec.network_id, world.height + 9, bytes(16), payer, operations, fee)
        return body.sign([key(signer)])

    bounds = {"elastic_min_bytes": mib, "elastic_max_bytes": 16 * mib, "elastic_step_bytes": mib}
    vote(world, least_fee=10, elastic=1, block_work=250_000, latency_objective_ms=500, latency_band_ms=100, **bounds)
    assert titles(world, offering(9, ALICE, "alice", PAYMENT), offering(99, ALICE, "alice", PAYMENT))[1] == "ok"
    for latency_ms, payments in ((5, 80), (500, 100), (601, 1), (5, 1), (0, 1)):
        period = current_period(world.books)
        if latency_ms:
            attestation = AttestLatency(node, period.height, latency_ms)
            assert titles(world, offering(0, account_of_key(node), "csdc", attestation)) == ["ok"]
        for left_ms in range(5 if payments > 1 else 0, -1, -1):
            full = offering(10_000, ALICE, "alice", *[PAYMENT] * payments)
            world.block(full, at_ms=period.time_ms + PERIOD_MS - left_ms)


def test_quick_trades_stay_open_across_all_activations():
    world = founded(rules_version=1, epoch_blocks=4)
    world.do(calendar(), "operator")

    def next_rules():
        return rules_version_after(world._header(), world.version, world.spec)

    def trade_until(condition):
        while not condition():
            matched(world, calendar="TARGET")

    matched(world, dvp(quantity=5_000), calendar="TARGET")
    trade_until(lambda: world.height % 4 == 0)
    world.rules_version = 3  # Version 1 ends by a signed file, which leaves no trace in the state.
    epoch = world.spec.epoch_of(world.height + 1) + 2
    world.do(ActivateRules.approved(world.spec.network_id, 4, epoch, [key("csdc")]), "alice")
    trade_until(lambda: next_rules() == 4)
    world.rules_version = 4
    world.do(agreed(**loan(maturityDate="2026-09-03")), "alice", "bob")
    for version in range(5, NEWEST_RULES + 1):
        enact(world, changes.ActivateRules(version))
        trade_until(lambda: next_rules() > world.rules_version)
        world.rules_version = version
    run(world, TODAY + 3, 0)
    run(world, TODAY + 200, 30)


# Netting


@pytest.mark.parametrize("price", ["0.37", "0.97"])
@pytest.mark.parametrize(
    ("mode", "central"), [(NettingMode.CASH, ""), (NettingMode.BOTH, ""), (NettingMode.BOTH, "dealer")]
)
def test_quick_cover_pays_two_creditors_at_an_uneven_price(mode, central, price):
    world = house.house(
        mode, central=central, alice={BOND: 10}, carol={BOND: 10}, bob={SHARE: 100}, dealer={CASH: 10**4}
    )
    house.publish(world, SHARE, "1")
    house.join(world, "alice", "carol")
    house.join(world, "bob", cap=8_000, cover={SHARE: 100})
    house.run(world, at(TODAY, 15))
    house.trade(world, "alice", "bob", 7, 4_001)
    house.trade(world, "carol", "bob", 3, 1_999)
    for day in (TODAY + 1, TODAY + 2):
        house.publish(world, SHARE, price, day)
        house.publish(world, BOND, "1.13", day)
    run(world, TODAY + 2, 0)
    world.block(world.signed(DeclareDefault(BOB, house.NET), "sse", "dealer"), at_ms=at(TODAY + 2, 9))
    run(world, TODAY + 4, 0)


# The order of guards


def test_quick_the_first_guard_names_the_refusal():
    """All guards stand in the way of a transfer. They are lifted one by one, in their order."""
    world = with_money(founded())
    csdc, broker, operator = map(account, ("csdc", "broker", "operator"))
    pool, everybody = world.open("broker", "pool"), ("csdc", "broker", "pool", "issuer", "operator", "pboc", "bob")

    def do(*operations):
        world.block(*(world.signed(each, *everybody, "icbc", "regulator", "court", "alice") for each in operations))

    def attempt(amount):
        do(
            *(
                each
                for asset in (BOND, CASH)
                for each in (Transfer(pool, BOB, asset, amount), Issue(asset, BOB, amount))
            )
        )

    freezes = [by_authority(power=Power.FREEZE, account=pool, asset=asset) for asset in (BOND, CASH)]
    do(
        RegisterAccount(pool, broker, csdc, Tier.BROKER, AccountKind.OMNIBUS),
        *(Transfer(ALICE, pool, asset, 500) for asset in (BOND, CASH)),
        *(Allocate(pool, b"", ALICE, asset, 450) for asset in (BOND, CASH)),
        *(SetLimit(BOB, BOB, LimitKind.TRUST, asset, 1) for asset in (BOND, CASH)),
        SetHolderRules(csdc, BOND, ("qualified",)),
        SetHolderRules(account("icbc"), CASH, ("qualified",)),
        *freezes,
        Quarantine(account("pboc"), CASH, True, bytes(32)),
        SetPermission(operator, "stop", Effect.DENY, RoleNumber.ANYBODY, b"", (Transfer.code, Issue.code)),
        Accredit(csdc, ISSUER, 0),
        Describe(csdc, BOND, Nature.NATIVE, "DBFTFB", "", "BOND", "CNY", 0, 1, 0, "CN"),
    )
    attempt(60)
    for lifted in (SetStatus(csdc, BOND, InstrumentStatus.ACTIVE), DropPermission(operator, "stop")):
        do(lifted)
        attempt(60)
    attempt(40)  # The house's own units suffice.
    for lifted in (
        [Quarantine(account("pboc"), CASH, False, bytes(32))],
        map(release, freezes),
        [SetHolderRules(csdc, BOND, most_holders=9), SetHolderRules(account("icbc"), CASH)],
    ):
        do(*lifted)
        attempt(40)
    do(by_authority(power=Power.CLAWBACK, account=pool, asset=BOND, target=csdc))


def test_quick_an_inactive_bond_has_matured():
    world = market()
    world.do(
        Describe(account("csdc"), BOND, Nature.NATIVE, "DBFTFB", "", "BOND", "CNY", 0, 1, 0, "CN"), "csdc", "issuer"
    )
    world.do(Accredit(account("csdc"), ISSUER, 0), "csdc")
    called(world)
    run(world, TODAY + 2, 0)
    world.refuse("inactive", Issue(BOND, BOB, 1), "issuer")


# Parked tasks


def fault(world, kind, time_ms):
    """Park the tasks of a kind that are due then, by a block whose handler fails. The chain gets only its rows."""

    def fail(*_):
        raise KeyError

    before, world.may_fault = world.version, True
    with (
        patch.object(agenda, "HANDLERS", {**HANDLERS, kind: fail}),
        patch.object(agenda, "end_record_dates", fail),
    ):
        world.wait_until(time_ms)
    world.height -= 1
    changed = [(int(row.table), row.key, row.after) for row in changed_rows(before, world.version)]
    log(before.root(), changed, world.version.root())
    return [line.task for line in parked(world)]


def test_quick_parked_tasks_are_retried_and_cancelled():
    world = founded()
    for _ in range(2):
        escrow(world)
    first, second = fault(world, DueKind.ESCROW_EXPIRY, at(TODAY, 2))
    world.refuse("not_permitted", RetryTask(account("carol"), first), "carol")
    world.refuse("unauthorised", CancelTask(BOB, second), "bob")
    world.do(CancelTask(BOB, second), "bob", "alice")
    world.do(RetryTask(account("operator"), first), "operator")
    world.refuse("unknown_task", RetryTask(BOB, first), "bob")
    assert world.holding("alice", BOND).locked == 10


def test_quick_a_parked_record_date_is_retried():
    world = market()
    fund(world, announced(world))
    [task] = fault(world, DueKind.RECORD_DATE, at(TODAY + 1))
    world.do(RetryTask(ISSUER, task), "issuer")
    run(world, TODAY + 5, 0)
    assert world.free("alice", CASH) > 50_000


# Obligations and drafts, whose own tests write rows or heights by hand


def test_quick_mutual_debts_are_set_off():
    world = founded()
    for lender, borrower, principal in (("alice", "bob", "400"), ("bob", "alice", "300")):
        terms = loan(notionalPrincipal=principal, maturityDate="2026-04-03", cycleAnchorDateOfInterestPayment=None)
        world.do(agreed(lender, borrower, **terms), lender, borrower)
    run(world, TODAY + 10, 0)
    world.do(
        [Transfer(account(name), ISSUER, CASH, world.free(name, CASH)) for name in ("alice", "bob")], "alice", "bob"
    )
    run(world, TODAY + 40, 0)
    debts = {
        row.debtor: obligation_id(row.debtor, row.creditor, CASH, row.cause, row.reference)
        for _, row in world.books.rows(Obligation)
    }
    world.refuse("unknown_obligation", SetOffObligations(ISSUER, debts[ALICE], debts[BOB]), "issuer")
    world.refuse("bad_obligation", SetOffObligations(ALICE, debts[ALICE], debts[ALICE]), "alice")
    world.do(SetOffObligations(ALICE, debts[ALICE], debts[BOB]), "alice")
    assert len(list(world.books.rows(Obligation))) == 1


def test_quick_the_last_signature_of_a_draft_executes_it():
    world = founded()
    post = posting(world, PAYMENT, Transfer(BOB, ALICE, CASH, 500))
    world.do([post, SignDraft(post.id, ALICE)], "alice")
    world.refuse("last_signature", SignDraft(post.id, BOB), "bob")


# Work of several pages. The release's tests shorten the pages instead.


def do_all(world, operations, *signers):
    for start in range(0, len(operations), 100):
        world.do(operations[start : start + 100], *signers)


def test_quick_holders_are_counted_and_their_shares_seized_in_pages():
    crowd = [Member(f"customer-{number}", Policy.of(key("alice").public_key), ("investor",)) for number in range(260)]
    world = World(replace(genesis(due_per_block=4), members=(*genesis().members, *crowd)))
    for asset in (BOND, SHARE):
        world.do(Define(asset, AssetKind.SECURITY, 0, ISSUER, "B"), "csdc", "issuer")
        world.do(Issue(asset, ALICE, 1_000), "issuer")
    customers, pool = [account(each.name) for each in crowd], with_pool(world)
    do_all(world, [Transfer(ALICE, each, SHARE, 1) for each in customers[:130]], "alice")
    world.do(SetHolderRules(account("csdc"), SHARE, most_holders=131), "csdc")
    house.run(world, 0)
    world.refuse("holder_limit", Transfer(ALICE, BOB, SHARE, 1), "alice")
    world.do(Issue(BOND, pool, 1_000), "issuer")
    do_all(world, [Allocate(pool, b"", each, BOND, 3 + number % 2) for number, each in enumerate(customers)], "broker")
    world.do(by_authority(power=Power.CLAWBACK, account=pool, asset=BOND, target=ISSUER, quantity=999), *REGULATORS)
    house.run(world, 0)
    assert world.free("issuer", BOND) == 999


def test_quick_assets_are_flagged_and_sums_merged_in_pages():
    world, csdc = founded(due_per_block=4), account("csdc")
    other, assets = (
        world.open("alice", "other"),
        [asset_id(isin_of(f"DE{number:09}") + "@CSDC") for number in range(130)],
    )
    do_all(world, [Define(each, AssetKind.SECURITY, 0, ISSUER, "B") for each in assets], "csdc", "issuer")
    do_all(world, [SetHolderRules(csdc, each, most_holders=9) for each in assets], "csdc")
    do_all(world, [Issue(each, other, 1) for each in assets], "issuer")
    world.do(RegisterAccount(other, BOB, csdc, Tier.INVESTOR, AccountKind.OWN), "bob", "other", "csdc")
    house.run(world, 0)
    world.do(SetPermission(account("operator"), "rule", Effect.DENY, RoleNumber.ANYBODY, ALICE, (1,)), "operator")
    world.refuse("not_permitted", PAYMENT, "alice")
    house.run(world, 0)


def test_quick_encumbrances_are_summed_in_pages_after_the_upgrade():
    """Some escrows expire first, so that the second page waits in the queue."""
    world = founded(rules_version=4, due_per_block=4)
    expiries = [at(TODAY, 1)] * 12 + [at(TODAY + 9)] * ENCUMBRANCE_PAGE
    escrows = [
        OpenEscrow(ALICE, number.to_bytes(16), CASH, 1, BOB, after_height=10**6, expires_ms=expiry_ms)
        for number, expiry_ms in enumerate(expiries)
    ]
    do_all(world, escrows, "alice")
    world.do(by_authority(power=Power.FREEZE, account=BOB), *REGULATORS)
    world.rules_version = NEWEST_RULES
    world.wait_until(at(TODAY, 2))
    assert DueKind.SUM_BUCKETS in {key[8] for key, _ in rows(world.version, Table.DUE)}
    house.run(world, 0)
    seizure = by_authority(power=Power.CLAWBACK, account=ALICE, asset=CASH, target=ISSUER)
    world.refuse("order_too_wide", seizure, *REGULATORS)


def test_quick_a_cycle_gathers_its_trades_in_steps():
    world = house.house(due_per_block=12, alice={BOND: 200}, bob={CASH: 20_000})
    world.do([house.traded(dvp("alice", "bob", 10, 1_000)) for _ in range(20)], "sse")
    house.run(world)
    assert world.free("bob", BOND) == 200


def test_quick_costly_proposals_are_enacted_in_turn():
    world = founded()
    height = world.height + 8
    for name in ("carol", "dave"):
        accept(world, propose(world, changes.ExpelMember(account(name)), height=height))
    while world.height < height + 3:
        world.block()


def test_long_the_number_of_markets_is_limited():
    world = house.house()
    markets = [
        (calendar(f"M{number}", by="sse"), SetNetting(house.SSE, f"M{number}", NettingMode.BOTH, (600,)))
        for number in range(256)
    ]
    do_all(world, [each for pair in markets[1:] for each in pair], "sse")
    world.refuse("bad_netting", markets[0], "sse")


# Rules for which the release's quick tests give no chain


def test_quick_waiting_instructions_are_reindexed_after_the_upgrade():
    world = founded(rules_version=4, due_per_block=2)
    upload(world, "alice", [side("alice", 900 + number) for number in range(12)])
    world.rules_version = NEWEST_RULES
    upload(world, "bob", [side("bob", 900 + number) for number in range(4)])
    for _ in range(12):
        world.block()


def test_quick_enough_stake_stays_and_a_withdrawal_is_remembered():
    chain, (first, second, _) = staking.founded(9_000, 900, 100, rules_version=NEWEST_RULES)
    assert staking.send(chain, first, second) == ["ok", "stake_needed"]
    chain.slot += 10**6
    staking.send(chain)


def test_quick_a_freeze_adds_no_surcharge_in_other_assets():
    world = founded()
    vote(world, block_work=250_000)
    world.do(by_authority(power=Power.FREEZE, account=ALICE, asset=SHARE), *REGULATORS)
    assert titles(world, *(world.signed([PAYMENT] * 64, "alice") for _ in range(9))) == ["ok"] * 9


def test_quick_an_instruction_has_no_leg_of_a_pool():
    pooled().refuse("pool_account", instruct("issuer", [Leg(ISSUER, pool_account(BOND), BOND, 1)], "bob"), "issuer")


@pytest.mark.parametrize("rules_version", [6, 7])
def test_quick_a_late_trade_is_settled_twice_before_the_cut_off(rules_version):
    world = founded(rules_version=rules_version)
    world.do(calendar(), "operator", at_ms=at(TODAY, 15, 50))
    for by, other in (("alice", "bob"), ("bob", "alice")):
        world.do(entered := instruct(by, dvp(), other, calendar="TARGET"), by)
    for _ in range(2):
        world.block(world.signed(settle(entered.id, "bob"), "bob"))


def test_quick_older_unmatched_instructions_time_out_after_the_upgrade():
    world = founded(rules_version=6)
    distant = [replace(side("alice", 900 + number), settle_day=TODAY + 200) for number in range(PAGE_TASKS + 1)]
    upload(world, "alice", distant)
    world.rules_version = NEWEST_RULES
    world.block()
    assert DueKind.REVIEW_UNMATCHED in {key[8] for key, _ in rows(world.version, Table.DUE)}
    run(world, TODAY + 95, 0)


def test_quick_an_unaffirmed_trade_of_a_venue_times_out():
    world, trade = with_venue("bob"), venue_trade(settle_day=TODAY + 200)
    world.do(trade, "sse")
    world.wait_until(world.now_ms + 90 * DAY_MS)
    assert state(world, trade.id).rule == "not affirmed in time"


def test_quick_a_review_of_fails_runs_after_the_upgrade():
    """Only rules version 7 schedules it."""
    world = real_time.opened(rules_version=7)
    lifting = real_time.freeze(world)
    trade = matched(world, calendar="TARGET")
    real_time.idle(world)
    world.do(lifting, *REGULATORS)
    assert DueKind.REVIEW_FAILS in {key[8] for key, _ in rows(world.version, Table.DUE)}
    world.rules_version = NEWEST_RULES
    for _ in range(3):
        world.block()
    assert real_time.is_settled(world, trade)


def test_quick_a_retry_of_version_7_runs_after_the_upgrade():
    world = real_time.opened(rules_version=7)
    trade = matched(world, dvp(quantity=5_000), calendar="TARGET")
    real_time.idle(world)
    world.do(Issue(BOND, ALICE, 4_000), "issuer")
    assert DueKind.RETRY_FUNDED in {key[8] for key, _ in rows(world.version, Table.DUE)}
    world.rules_version = NEWEST_RULES
    for _ in range(3):
        world.block()
    assert real_time.is_settled(world, trade)


def test_quick_an_asset_is_defined_once():
    founded().refuse("asset_exists", Define(BOND, AssetKind.SECURITY, 0, ISSUER, "Bond"), "csdc", "issuer")


def test_quick_a_customer_ports_units_that_her_expelled_broker_has_offered():
    world = with_customer(council(VOTERS[:4]))
    sub_account = open_sub(world)
    world.do(replace(offer(lots=10, expires_ms=at(TODAY + 365)), by=sub_account), "broker")
    enact(world, changes.ExpelMember(BROKER))
    world.do(PortHolding(BROKER, CAROL, BOND, CAROL), "carol")
    assert world.free("carol", BOND) == 400


def test_quick_a_genesis_closes_the_network_and_admits_parties():
    world = World(replace(genesis(starts_closed=1, party_access=1, idempotency_days=7), rules=NEWEST_RULES))
    world.do(Define(BOND, AssetKind.SECURITY, 0, ISSUER, "Bond"), "csdc", "issuer")


def test_quick_an_ending_scheme_issues_no_notes():
    world, end = issued(), EndRscoin(account("pboc"), BASE_CASH)
    world.do(end, "pboc")
    world.refuse("rscoin_ending", IssueRscoin(account("icbc"), BASE_CASH, 1, key("alice").public_key), "icbc")
    for days in (364, 2):
        world.block(world.signed(end, "pboc"), at_ms=world.now_ms + days * DAY_MS)


def test_quick_the_work_and_the_surcharge_of_channel_entries():
    world, entry = governed(), AppendEntry(ALICE, ALICE, "notes", b"text", b"")
    world.do(OpenChannel(ALICE, "notes", (), ()), "alice")
    batch = [world.signed(entry, "alice"), world.signed([entry, PAYMENT], "alice")]
    while work(world, batch) <= MIN_BLOCK_WORK:
        batch.append(world.signed([entry, *[PAYMENT] * 64], "alice"))
    vote(world, block_work=work(world, batch) - 1)
    assert set(titles(world, *batch)) == {"block_full"}
    vote(world, block_work=work(world, batch))
    assert set(titles(world, *batch)) == {"ok"}
    refused = [world.signed([replace(entry, channel="other"), *[PAYMENT] * 40], "alice") for _ in range(40)]
    assert set(titles(world, *refused)) == {"unknown_channel", "block_full"}


def test_quick_the_transactions_of_a_bundle_are_independent():
    world = founded()
    steps = (PAYMENT, Transfer(ALICE, BOB, BOND, 10**6), instruct("alice", dvp(), "bob"), PAYMENT)
    bodies = [Transaction(world.spec.network_id, 99, bytes([at]) * 16, ALICE, (each,)) for at, each in enumerate(steps)]
    *first, last = (signed for _, signed in sign_bundle(bodies, [key("alice")]))
    assert titles(world, *first) == ["ok", "insufficient_free", "ok"]
    assert titles(world, last, first[0]) == ["ok", "duplicate"]


def test_quick_sides_that_are_entered_again_settle_again():
    world = founded()
    world.do(calendar(), "operator")
    for by, other in (("alice", "bob"), ("bob", "alice")) * 2:
        world.do(instruct(by, dvp(quantity=10), other, reference="T-1", calendar="TARGET"), by)
    run(world, TODAY + 2, 0)
    assert world.free("bob", BOND) == 1_020


# Applications


def with_application(callers="members"):
    versions = read_applications([DepositBox, Unmigratable, Upgraded])
    made = replace(genesis(), rules=NEWEST_RULES, application=genesis_entry(versions[0], callers)).check()
    allow_applications(made, versions)
    world = World(made, may_fault=True)
    world.do(Define(CASH, AssetKind.MONEY, 2, account("icbc"), "Yuan"), "icbc")
    world.do([Issue(CASH, each, 1_000) for each in (ALICE, BOB)], "icbc")
    return world, versions


def call(method, by=ALICE, pay=0, **arguments):
    return CallApplication(by, method, encode_value(arguments), (CallPayment(CASH, pay),) if pay else ())


def test_quick_an_application_accepts_and_refuses_calls():
    founded().refuse("no_application", call("count", rows=1), "alice")
    world, _ = with_application()
    for reason, operations in (
        ("ok", call("deposit", pay=70, units=70)),
        ("application_rejected", call("deposit", pay=5, units=6)),
        ("application_rejected", call("deposit", pay=7, units=6)),
        ("insufficient_free", call("deposit", pay=931, units=931)),
        ("application_rejected", call("withdraw", target=Account(bytes(32)))),
        ("application_rejected", call("withdraw", target=Account(APPLICATION_ACCOUNT))),
        ("ok", call("withdraw", target=Account(BOB))),
        ("application_rejected", call("withdraw", target=Account(BOB))),
        *(("ok", call("label", rank=rank, tags=["é", ""], seal=None, sizes={"b": 2, "a": -1})) for rank in (300, -9)),
        ("ok", call("label", rank=-2, tags=[], seal=b"\0\xff", sizes={})),
        ("ok", call("count", rows=999)),
        ("application_failed", call("count", rows=1_000)),
        ("ok", call("count", rows=970, size_bytes=30_000)),
        ("application_failed", call("count", rows=971, size_bytes=30_000)),
        ("application_failed", call("count", rows=1, size_bytes=32_768)),
        ("application_failed", call("count", rows=0)),
        ("bad_call", call("count")),
        ("bad_call", call("count", rows="1")),
        ("bad_call", call("count", rows=1, columns=1)),
        ("bad_call", call("held", owner=Account(ALICE))),
        ("bad_call", CallApplication(ALICE, "count", b"\xc1")),
        ("bad_call", [call("count", rows=1), call("count", rows=2)]),
        ("bad_call", replace(call("deposit", units=2), payments=(CallPayment(CASH, 1),) * 2)),
        ("program_account", Transfer(ALICE, APPLICATION_ACCOUNT, CASH, 1)),
    ):
        assert titles(world, world.signed(operations, "alice")) == [reason], operations
    once = Once(bytes(16), bytes(16), bytes(16))
    for salt in (1, 2):
        operations = (call("deposit", pay=3, units=3),)
        body = Transaction(world.spec.network_id, 99, bytes([salt]) * 16, ALICE, operations, once=once)
        world.block(body.sign([key("alice")]))
    for days in (1, 5, 90):  # The results expire.
        world.wait_until(world.now_ms + days * DAY_MS)


def test_quick_an_application_wakes_up_and_is_upgraded():
    world, versions = with_application()
    world.do(call("deposit", pay=40, units=40, term_ms=DAY_MS), "alice")
    world.do(call("deposit", BOB, pay=9, units=9, term_ms=DAY_MS), "bob")
    world.do(by_authority(power=Power.FREEZE, account=BOB), *REGULATORS)
    for version in versions[1:]:
        enact(world, changes.UpgradeApplication(version.name, version.digest))
        world.block()
    world.do(call("withdraw", target=Account(ALICE)), "alice")
    world.do(call("deposit", pay=11, units=11, term_ms=2 * DAY_MS), "alice")
    run(world, TODAY + 4, 0)
    assert world.free("alice", CASH) == 1_000


@pytest.mark.parametrize(("callers", "reason"), [("anyone", "ok"), ("members", "unknown_account")])
def test_quick_a_new_key_calls_an_application(callers, reason):
    (world, _), stranger = with_application(callers), key("stranger")
    by = account_of_key(stranger.public_key)
    body = Transaction(world.spec.network_id, 99, bytes(16), by, (call("count", by, rows=1),))
    assert titles(world, body.sign([stranger])) == [reason]


# Seeded walks


def walk(monkeypatch, engine, seed, steps, earlier_rules=0, retains=""):
    """The stage lacks its hand-written debts and links, and its checks."""
    monkeypatch.setitem(stage.RULES_VERSIONS, engine, NEWEST_RULES)
    for name in ("with_debts", "with_links"):
        monkeypatch.setattr(stage, name, lambda version, place: version)
    stage.founded.cache_clear()
    walker = Walker.on(engine, SeededDice.of(seed), tally := Tally(), earlier_rules, retains=retains)
    walker.stage.checked = False
    for _ in walker.steps(steps):
        if tally.steps >= steps // 2:
            walker.upgrade()
        if tally.steps >= steps:
            break
    for days in (70, 30, 35) if retains else ():
        walker.pause(days)
        walker.fill()


@pytest.mark.parametrize("seed", range(6))
def test_a_walk(monkeypatch, seed):
    walk(monkeypatch, stage.ENGINES[seed % 2], seed, 400)


@pytest.mark.parametrize(("seed", "earlier_rules", "retains"), [(100, 4, "vote"), (101, 0, "genesis"), (102, 8, "")])
def test_long_walk(monkeypatch, seed, earlier_rules, retains):
    walk(monkeypatch, stage.ENGINES[seed % 2], seed, 400, earlier_rules, retains)
