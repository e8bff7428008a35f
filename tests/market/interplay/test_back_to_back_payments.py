"""Payments that are due together and covered together cause no default, whatever the contracts' identifiers."""

from dataclasses import replace
from itertools import count, pairwise, permutations

import pytest

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.features.contracts.rows import ContractStatus, LateReceipt
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.contracts import AgreeMargin, Eligible, PublishValue, SecureContract
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.repos import AgreeRepoTerms, OpenRepo, RepoKind
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.rates import NO_RATE
from tests.market.authority import by_authority
from tests.market.features.contracts.contracts import agreed, loan, row_of
from tests.market.market_world import BOND, CASH, account, founded
from tests.market.trading import TODAY, calendar, salt

BULLET = {"cycleAnchorDateOfInterestPayment": None, "cycleOfInterestPayment": None, "dayCountConvention": "A365"}
PEOPLE = "alice", "bob", "carol", "dave"
ENDED, RUNNING, DEFAULTED = ContractStatus.ENDED, ContractStatus.RUNNING, ContractStatus.DEFAULTED


def lent(lender, borrower, start, end, **terms):
    days = {"initialExchangeDate": day_text(TODAY + start), "maturityDate": day_text(TODAY + end)}
    terms = loan(nominalInterestRate="0", gracePeriod="P0D", calendar="TARGET", **days, **BULLET) | terms
    return agreed(lender, borrower, ("sse",), 30, **terms)


def ranked(contract, rank):
    """Return the contract with an identifier that gives its task this place among four."""
    salted = (replace(contract, salt=number.to_bytes(16, "little")) for number in count())
    return next(each for each in salted if each.id[0] // 64 == rank)


def on_the_morning(contracts, rules_version=7, **cash):
    """Return the world before the payments of the second day, in which these people have only so much."""
    world = founded(rules_version=rules_version)
    world.do([calendar(), PublishValue(account("sse"), asset_text(BOND), TODAY, "1")], "operator", "sse")
    for each in contracts:
        world.do(each, *(name for name in PEOPLE if account(name) in (each.by, each.other)))
    world.pass_days(2)
    for name, left in cash.items():
        world.do(Transfer(account(name), account("broker"), CASH, world.free(name, CASH) - left), name)
    return world


def statuses(world, contracts):
    world.pass_days(2)
    assert check_invariants(world.version) == []
    assert not any(world.books.rows(LateReceipt))
    return [row_of(world, each.id).status for each in contracts]


@pytest.mark.parametrize(
    ("rules_version", "rank", "expected"), [(7, 0, (ENDED, 1_000)), (7, 2, (ENDED, 1_000)), (6, 2, (DEFAULTED, 900))]
)
def test_a_refinanced_loan_does_not_default(rules_version, rank, expected):
    old, new = ranked(lent("alice", "bob", 1, 2), 1), ranked(lent("carol", "bob", 2, 30), rank)
    world = on_the_morning([old, new], rules_version, bob=0)
    world.do(SecureContract(old.id, account("bob"), BOND, 200), "bob")
    assert (*statuses(world, [old]), world.free("bob", BOND)) == expected


@pytest.mark.parametrize("is_margin", [False, True], ids=["repayment", "margin call"])
def test_a_repo_funds_a_loan(is_margin):
    old = lent("alice", "bob", 2, 30, premiumDiscountAtIED="-50") if is_margin else lent("alice", "bob", 1, 2)
    world, sides = on_the_morning([old], bob=0), (account("bob"), account("carol"))
    if is_margin:
        world.do(AgreeMargin(old.id, CASH, 0, 0, ""), "alice", "bob")
    master = AgreeRepoTerms(*sides, CASH, (Eligible(BOND, NO_RATE),), (account("sse"),), 30, calendar="TARGET")
    world.do([master, OpenRepo(*sides, salt(), RepoKind.TITLE_TRANSFER, BOND, 100, CASH)], "bob", "carol")
    assert statuses(world, [old]) == [RUNNING if is_margin else ENDED]


@pytest.mark.parametrize("ranks", list(permutations(range(3))))
def test_a_chain_of_loans_is_paid_in_any_order(ranks):
    chain = [ranked(lent(*sides, 2, 30), rank) for sides, rank in zip(pairwise(PEOPLE), ranks, strict=True)]
    world = on_the_morning(chain, alice=10_000, bob=0, carol=0)
    assert statuses(world, chain) == [RUNNING] * 3
    assert [world.free(name, CASH) for name in PEOPLE] == [0, 0, 0, 10_000]


@pytest.mark.parametrize(("own", "expected"), [(2_000, [ENDED, RUNNING]), (1_999, [DEFAULTED, DEFAULTED])])
def test_a_rollover_needs_only_the_difference(own, expected):
    loans = ranked(lent("alice", "bob", 1, 2), 0), ranked(lent("alice", "bob", 2, 30, notionalPrincipal="80"), 1)
    world = on_the_morning(loans, alice=0, bob=own)
    assert statuses(world, loans) == expected
    assert (world.free("alice", CASH), world.free("bob", CASH)) == (own, 0)


def circle(**terms):
    return [lent(*sides, 2, 30, **terms) for sides in pairwise(("alice", "bob", "carol", "alice"))]


def test_an_uncovered_payment_does_not_hold_up_a_circle():
    loans = [*circle(), lent("dave", "bob", 2, 30)]
    assert statuses(on_the_morning(loans, alice=0, bob=0, carol=0), loans) == [*[RUNNING] * 3, DEFAULTED]


def test_a_set_off_does_not_get_past_a_freeze():
    world = on_the_morning(loans := circle(), alice=0, bob=0, carol=0)
    world.do(by_authority(power=Power.FREEZE, party=account("bob"), catches_later=True), "regulator", "court")
    assert statuses(world, loans) == [DEFAULTED] * 3


def test_a_circle_that_is_stuck_under_version_6_settles_after_the_upgrade():
    world = on_the_morning(loans := circle(gracePeriod="P3D"), 6, alice=0, bob=0, carol=0)
    world.pass_days(0.7)
    assert {row_of(world, each.id).status for each in loans} == {ContractStatus.LATE}
    world.rules_version = 7
    assert statuses(world, loans) == [RUNNING] * 3
