"""The limits of margin: cases at, just before and just after each (docs/market/contracts.md#margin).

Alice has bought an option from Bob, and each has 500.00. The ledger values it at each midnight.
"""

from dataclasses import replace

import pytest

from p2pledger.market.features.contracts.rows import ContractStatus, MarginRow
from p2pledger.primitives.chain.transactions import Define, Issue, Transfer
from p2pledger.primitives.market.contracts import (
    AgreeMargin,
    CorrectValue,
    Eligible,
    EndContract,
    ExerciseContract,
    PublishValue,
    ReleaseCollateral,
    SecureContract,
)
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.names import AssetKind, asset_id, asset_text
from p2pledger.primitives.text.rates import read_rate
from tests.market.features.contracts.contracts import agreed, begun, forward, loan, row_of
from tests.market.features.contracts.margin import BONDS, margined, publish
from tests.market.features.corporate_actions.bonds import live
from tests.market.features.settlement.denials import deny
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.trading import TODAY, at

ALICE, BOB, DAVE, AUDITOR = map(account, ("alice", "bob", "dave", "auditor"))
SIGNERS = "alice", "bob", "carol", "auditor"


def verdict(world, *operations):
    return world.judged(operations, *SIGNERS)[0]


def marked(world, day, mark):
    publish(world, day, mark)
    live(world, TODAY + day)


def pledged(world):
    return world.holding("bob", CASH).locked


def calls(world, identifier):
    return [call.amount for call in world.row(MarginRow, MarginRow.key(identifier)).calls]


def penniless(world):
    world.do(Transfer(BOB, DAVE, CASH, 50_000), "bob")


@pytest.mark.parametrize(
    ("mark", "cover"), [("10", 0), ("10.99", 0), ("11", 100), ("510", 50_000), ("510.01", 0), ("-10.99", 0)]
)
def test_the_exposure_above_the_threshold_is_pledged_from_the_minimum_transfer_on_and_in_full(mark, cover):
    world, _ = margined(threshold=1_000, minimum_transfer=100)
    marked(world, 1, mark)
    assert (pledged(world), world.holding("alice", CASH).locked) == (cover, 0)


@pytest.mark.parametrize(("mark", "cover"), [("29.01", 2_000), ("29", 1_900), ("5", 0), ("0", 0)])
def test_an_excess_returns_from_the_minimum_transfer_on(mark, cover):
    world, _ = margined(threshold=1_000, minimum_transfer=100)
    marked(world, 1, "30")
    marked(world, 2, mark)
    assert pledged(world) == cover


@pytest.mark.parametrize(
    ("by", "asset", "units", "cover"),
    [(BOB, BOND, 10, 200), (BOB, BOND, 12, 0), (BOB, SHARE, 10, 2_000), (ALICE, BOND, 10, 2_000)],
    ids=["too few", "enough", "not eligible", "the creditor's"],
)
def test_only_the_debtors_eligible_securities_count_less_their_haircut(by, asset, units, cover):
    """A bond covers 1.80."""
    world, identifier = margined()
    world.do([Issue(SHARE, BOB, 10), SecureContract(identifier, by, asset, units)], "issuer", *SIGNERS)
    marked(world, 1, "20")
    assert (pledged(world), world.holding("bob", asset).locked) == (cover, units * (by == BOB))


@pytest.mark.parametrize(("age", "cover"), [(0, 2_000), (1, 200)])
def test_a_security_with_a_stale_price_counts_as_nothing(age, cover):
    world, identifier = margined(age=age)
    world.do(SecureContract(identifier, BOB, BOND, 10), "bob")
    marked(world, 1, "20")
    assert pledged(world) == cover


@pytest.mark.parametrize(
    ("by", "asset", "units", "left"),
    [(BOB, BOND, 9, [180]), (BOB, BOND, 10, []), (BOB, SHARE, 10, [1_800]), (ALICE, BOND, 10, [1_800])],
    ids=["part", "all", "not eligible", "the creditor's"],
)
def test_a_pledge_meets_a_call_at_once(by, asset, units, left):
    world, identifier = margined()
    penniless(world)
    marked(world, 1, "18")
    world.do([Issue(SHARE, BOB, 10), SecureContract(identifier, by, asset, units)], "issuer", *SIGNERS)
    assert calls(world, identifier) == left


@pytest.mark.parametrize(("ms", "status"), [(-2, ContractStatus.RUNNING), (-1, ContractStatus.DEFAULTED)])
def test_an_unmet_call_is_a_default_at_the_cut_off_after_the_grace_period(ms, status):
    """Tuesday's call has two days of grace, and the day's last millisecond is its cut-off."""
    world, identifier = margined()
    penniless(world)
    marked(world, 1, "18")
    run(world, at(TODAY + 4, ms=ms))
    assert row_of(world, identifier).status is status


@pytest.mark.parametrize(
    ("free", "status", "cover"),
    [
        (1_799, ContractStatus.DEFAULTED, 0),
        (1_800, ContractStatus.RUNNING, 1_800),
        pytest.param(3_000, ContractStatus.RUNNING, 3_000, marks=pytest.mark.slow),
    ],
)
def test_at_its_deadline_the_older_call_is_met_without_the_newer(free, status, cover):
    world, identifier = margined()
    penniless(world)
    marked(world, 1, "18")
    marked(world, 2, "30")
    run(world, at(TODAY + 3, 23, 30))
    world.do(Issue(CASH, BOB, free), "icbc")
    run(world, at(TODAY + 4, ms=-1))
    assert (row_of(world, identifier).status, pledged(world)) == (status, cover)


def test_new_terms_apply_in_the_next_block_and_leave_one_valuation_a_day():
    world, identifier = margined()
    marked(world, 1, "20")
    world.do(AgreeMargin(identifier, CASH, 500, mark="MARK"), *SIGNERS)
    world.block()
    assert pledged(world) == 1_500
    world.do(EndContract(identifier), *SIGNERS)
    assert (pledged(world), world.pass_days(2)) == (0, [])


@pytest.mark.parametrize(
    ("publishers", "terms", "expected"),
    [
        ((), {}, "ok"),
        ((), {"mark": "MARK"}, "bad_contract"),
        ((), {"eligible": BONDS}, "bad_contract"),
        (("auditor",), {"eligible": (Eligible(BOND, read_rate("0%")),)}, "ok"),
        (("auditor",), {"eligible": (Eligible(BOND, read_rate("-0.01%")),)}, "bad_contract"),
        (("auditor",), {"eligible": (Eligible(CASH, read_rate("0%")),)}, "bad_contract"),
        (("auditor",), {"eligible": (Eligible(asset_id("EUR@ICBC"), read_rate("0%")),)}, "unknown_asset"),
    ],
)
def test_the_margin_terms_of_a_loan(publishers, terms, expected):
    world = founded()
    contract = begun(world, agreed(publishers=publishers, **loan()))
    assert verdict(world, AgreeMargin(contract, CASH, **terms)) == expected


@pytest.mark.parametrize(("money", "expected"), [(CASH, "ok"), (BOND, "wrong_money")], ids=["money", "security"])
def test_a_forward_is_margined_in_its_money_and_not_in_its_security(money, expected):
    world = founded()
    contract = begun(world, agreed(publishers=("auditor",), **forward()))
    assert verdict(world, AgreeMargin(contract, money, mark="MARK")) == expected


def test_margin_terms_with_a_text_are_replaced_only_with_a_text():
    world, identifier = margined(text_hash=b"t" * 32)
    plain = AgreeMargin(identifier, CASH, mark="MARK")
    assert [verdict(world, each) for each in (plain, replace(plain, text_hash=b"u" * 32))] == ["bad_contract", "ok"]


OPERATIONS = {
    "agree": lambda contract: agreed(**loan()),
    "agree margin": lambda contract: AgreeMargin(contract, CASH),
    "secure": lambda contract: SecureContract(contract, BOB, BOND, 1),
    "release": lambda contract: ReleaseCollateral(contract, BOB, BOND, 1),
    "exercise": lambda contract: ExerciseContract(contract, BOB),
    "end": EndContract,
    "publish": lambda contract: PublishValue(BOB, "MARK", TODAY, "1"),
    "correct": lambda contract: CorrectValue(BOB, "MARK", TODAY, "2", "typo"),
}


@pytest.mark.parametrize("name", OPERATIONS)
def test_the_second_side_needs_the_permission_too(name):
    world = founded()
    operation = OPERATIONS[name](begun(world, agreed(**loan())))
    deny(world, "bob", type(operation))
    world.refuse("not_permitted", operation, *SIGNERS, rule="denied")


@pytest.mark.parametrize(
    ("by", "amount", "expected"),
    [
        ("alice", 0, "zero_amount"),
        ("alice", 10, "ok"),
        ("alice", 11, "insufficient_encumbered"),
        ("bob", 1, "insufficient_encumbered"),
        ("carol", 1, "not_permitted"),
    ],
)
def test_the_secured_side_releases_up_to_the_pledge(by, amount, expected):
    contract = agreed(**loan())
    pledge, release = (
        SecureContract(contract.id, BOB, BOND, 10),
        ReleaseCollateral(contract.id, account(by), BOND, amount),
    )
    assert verdict(founded(), contract, pledge, release) == expected


def test_the_secured_side_must_be_able_to_hold_a_pledge():
    """Only Alice and Carol hold shares."""
    world, contract = founded(), agreed(**loan())
    world.do(SetHolderRules(account("csdc"), SHARE, most_holders=2), "csdc")
    assert verdict(world, contract, SecureContract(contract.id, ALICE, SHARE, 1)) == "holder_limit"


def test_both_sides_pledge_at_most_16_assets_together():
    world, contract, issuer = founded(), agreed(**loan()), account("icbc")
    monies = [asset_id(f"A{first}{second}@ICBC") for first in "AB" for second in "ABCDEFGH"]
    world.do([Define(money, AssetKind.MONEY, 2, issuer, asset_text(money)) for money in monies], "icbc")
    world.do([Issue(money, BOB, 2) for money in monies], "icbc")
    world.do([contract, *(SecureContract(contract.id, BOB, money, 1) for money in monies)], *SIGNERS)
    further = SecureContract(contract.id, BOB, monies[0], 1), SecureContract(contract.id, ALICE, BOND, 1)
    assert [verdict(world, each) for each in further] == ["ok", "bad_contract"]


@pytest.mark.parametrize(
    ("values", "expected"), [(range(1, 9), "ok"), (range(1, 10), "bad_contract"), ([0], "bad_contract")]
)
def test_a_mark_takes_eight_corrections_that_change_it(values, expected):
    corrections = [CorrectValue(AUDITOR, "MARK", TODAY, str(value), "typo") for value in values]
    assert verdict(founded(), PublishValue(AUDITOR, "MARK", TODAY, "0"), *corrections) == expected
