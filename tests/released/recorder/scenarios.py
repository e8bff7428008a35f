"""Sequences that the story tests of a release lack. They run under that release, with its test helpers.

They are written as tests only so that ``block_log.py`` logs them. Chains of ``test_quick_*`` and ``test_long_*`` are
kept whole, because they pin arithmetic, which branch coverage does not measure.
"""

# These are the module paths of the release: do not update them when modules move.
# isort: skip_file

import random
from dataclasses import replace
from itertools import product

import pytest

from p2pledger import core
from p2pledger.contracts.day_counts import CONVENTIONS
from p2pledger.contracts.terms import KINDS, Terms
from p2pledger.ledger.elastic import PERIOD_MS, period_of
from p2pledger.ledger.market.holdings.due import next_due_ms
from p2pledger.ledger.rules_in_force import rules_after
from p2pledger.load.trades import isin_of
from p2pledger.primitives import changes
from p2pledger.primitives.capacity import AttestLatency
from p2pledger.primitives.forms import operation_name
from p2pledger.primitives.genesis import Money
from p2pledger.primitives.market.actions import ServiceBond
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.contracts import ExerciseContract, PublishValue, SecureContract
from p2pledger.primitives.market.credit import LimitKind, SetLimit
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
from p2pledger.primitives.market.netting import DeclareDefault, NettingMode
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
from p2pledger.primitives.names import AssetKind, account_of_key, asset_id, asset_text
from p2pledger.primitives.rules import NEWEST_RULES, RULES_VERSIONS, ActivateRules
from p2pledger.primitives.transactions import OPERATIONS, Define, Issue, Transaction, Transfer
from p2pledger.primitives.work import COSTS, LEAST_BLOCK_WORK
from tests.core import form_values
from tests.ledger.market.authority import by_authority, release
from tests.ledger.market.governance.council import enact
from tests.ledger.market.market_world import (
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
from tests.ledger.market.netting import house
from tests.ledger.market.test_contracts import agreed, forward, loan, option
from tests.ledger.market.test_redemption import called
from tests.ledger.market.test_servicing import market
from tests.ledger.market.trading import TODAY, at, calendar, dvp, matched
from tests.ledger.market.walk import stage
from tests.ledger.market.walk.room import KINDS as ALL_OPERATIONS
from tests.ledger.market.walk.room import SeededDice
from tests.ledger.market.walk.tally import Tally
from tests.ledger.market.walk.walker import Walker
from tests.ledger.small_market import key

ALICE, BOB, ISSUER, AUDITOR = map(account, ("alice", "bob", "issuer", "auditor"))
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


def test_quick_the_work_of_each_operation():
    """A batch runs when ``block_work`` equals its work, and not with one unit less. So no charge can change."""
    world, draw, batch = governed(), random.Random(1), []

    def work(transactions):
        return sum(core.scan_transactions(transactions, world.spec.network_id, LIMITS)[0].work(COSTS))

    def small(kind):
        samples = (world.signed(form_values.operation(kind, draw), "alice") for _ in range(30))
        return min(samples, key=len)

    kinds = sorted(OPERATIONS.values(), key=lambda kind: operation_name(kind) == "order")
    for kind in kinds:
        batch.append(small(kind))
        if work(batch) >= LEAST_BLOCK_WORK or kind is kinds[-1]:
            batch += [world.signed([PAYMENT] * 16, "alice")]
            vote(world, block_work=work(batch) - 1)
            assert set(titles(world, *batch)) == {"block_full"}
            vote(world, block_work=work(batch))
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


@pytest.mark.parametrize("rules_version", RULES_VERSIONS)
def test_quick_a_backlog_of_settlements(rules_version):
    world = founded(rules_version=rules_version, due_per_block=4)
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
        period = period_of(world.books)
        if latency_ms:
            attestation = AttestLatency(node, period.height, latency_ms)
            assert titles(world, offering(0, account_of_key(node), "csdc", attestation)) == ["ok"]
        for left_ms in range(5 if payments > 1 else 0, -1, -1):
            full = offering(10_000, ALICE, "alice", *[PAYMENT] * payments)
            world.block(full, at_ms=period.time_ms + PERIOD_MS - left_ms)


def test_quick_trades_stay_open_across_both_activations():
    world = founded(epoch_blocks=4)
    world.do(calendar(), "operator")

    def trade_until(condition):
        while not condition():
            matched(world, calendar="TARGET")

    matched(world, dvp(quantity=5_000), calendar="TARGET")
    trade_until(lambda: world.height % 4 == 0)
    world.rules_version = 3  # Version 1 ends by a signed file, which leaves no trace in the state.
    epoch = world.spec.epoch_of(world.height + 1) + 2
    world.do(ActivateRules.approved(world.spec.network_id, 4, epoch, [key("csdc")]), "alice")
    trade_until(lambda: rules_after(world._header(), world.version, world.spec) == 4)
    world.rules_version = 4
    world.do(agreed(**loan(maturityDate="2026-09-03")), "alice", "bob")
    run(world, TODAY + 3, 0)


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


@pytest.mark.parametrize("rules_version", [RULES_VERSIONS[0], NEWEST_RULES])
def test_quick_the_first_guard_names_the_refusal(rules_version):
    """All guards stand in the way of a transfer. They are lifted one by one, in their order."""
    world = with_money(founded(rules_version=rules_version))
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
        *(SetLimit(BOB, BOB, LimitKind.TRUST, asset, 1) for asset in (BOND, CASH) if rules_version == NEWEST_RULES),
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


# Seeded walks


def walk(monkeypatch, engine, rules_version, seed, steps, kinds=ALL_OPERATIONS):
    monkeypatch.setitem(stage.RULES_VERSIONS, engine, rules_version)
    stage.founded.cache_clear()
    walker = Walker.on(engine, SeededDice.of(seed), Tally())
    walker.stage.checked = False
    kinds = [kind for kind in kinds if kind.rules_version <= rules_version]
    for step in range(steps):
        if step % 15 == 14:
            walker.be_careless()
        elif step % 15 == 7:
            walker.wait()
        else:
            drawn = [walker.room.transaction(walker.draw(kinds)) for _ in range(1 + step % 3)]
            usable = [each for each in drawn if all(one.needed_rules() <= rules_version for one in each[1])]
            walker.send(usable, walker.room.moment_of_next_block())


@pytest.mark.parametrize("seed", range(6))
def test_a_walk(monkeypatch, seed):
    walk(monkeypatch, stage.ENGINES[seed % 2], NEWEST_RULES, seed, 200)


@pytest.mark.parametrize("seed", range(100, 102))
def test_long_walk(monkeypatch, seed):
    walk(monkeypatch, stage.ENGINES[seed % 2], NEWEST_RULES, seed, 200)
