"""A bond is described in CNY, and its price of 7.00 is published. So is the rate: a dollar costs 7 yuan.

It secures business in dollars. It is worth 1.00 there, as the exposure report knows.
"""

import pytest

from p2pledger.primitives.chain.transactions import Define, Issue, Transfer
from p2pledger.primitives.market.contracts import Eligible, PublishValue, SecureContract
from p2pledger.primitives.market.instruments import Accredit, Describe, InstrumentStatus, Nature, SetStatus
from p2pledger.primitives.market.repos import AgreeRepoTerms, OpenRepo, RepoKind
from p2pledger.primitives.names import AssetKind, asset_id, asset_text
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.rates import read_rate
from tests.market.features.contracts.contracts import agreed, loan
from tests.market.market_world import BOND, CASH, account, founded
from tests.market.trading import TODAY, salt

ALICE, BOB, CSDC, AUDITOR = map(account, ("alice", "bob", "csdc", "auditor"))
USD = asset_id("USD@ICBC")
MONIES = pytest.mark.parametrize(("money", "price"), [(CASH, 700), (USD, 100)], ids=["control in yuan", "in dollars"])


def priced():
    world = founded()
    world.do(Define(USD, AssetKind.MONEY, 2, account("icbc"), "Dollars at ICBC"), "icbc")
    world.do([Issue(USD, BOB, 1_000_000), Issue(CASH, BOB, 950_000)], "icbc")
    world.do(Describe(CSDC, BOND, Nature.NATIVE, "DBFTFB", "", "B", "CNY", 0, 0, 0, "CN"), "csdc", "issuer")
    world.do(
        [Accredit(account("regulator"), account("issuer"), 0), SetStatus(CSDC, BOND, InstrumentStatus.ACTIVE)],
        "csdc",
        "regulator",
    )
    values = {asset_text(BOND): "7", "USD@ICBC/CNY@ICBC": "7", f"{asset_text(BOND)}/USD@ICBC": "1"}
    world.do([PublishValue(AUDITOR, name, TODAY, value) for name, value in values.items()], "auditor")
    return world


@MONIES
def test_a_repo_pays_no_more_than_its_collateral_is_worth(money, price):
    world = priced()
    world.judged(AgreeRepoTerms(ALICE, BOB, money, (Eligible(BOND, read_rate("0%")),), (AUDITOR,)), "alice", "bob")
    answer = world.judged(OpenRepo(ALICE, BOB, salt(), RepoKind.TITLE_TRANSFER, BOND, 1_000, money), "alice", "bob")
    world.pass_days(1.5)
    assert answer[0] == "ok"
    assert 1_000_000 - world.free("bob", money) == 1_000 * price


@pytest.mark.slow
@MONIES
def test_a_default_gives_the_lender_collateral_worth_its_loan(money, price):
    world = priced()
    bullet = {"cycleAnchorDateOfInterestPayment": None, "cycleOfInterestPayment": None, "dayCountConvention": "A365"}
    terms = loan(currency=asset_text(money), notionalPrincipal="700", nominalInterestRate="0", **bullet)
    lent = agreed("bob", "alice", ("auditor",), 30, **terms | {"maturityDate": day_text(TODAY + 3)})
    world.do(lent, "alice", "bob")
    world.do(SecureContract(lent.id, ALICE, BOND, 1_000), "alice")
    world.pass_days(2)
    world.do(Transfer(ALICE, account("dave"), money, world.free("alice", money)), "alice")
    world.pass_days(6)
    assert (world.free("bob", BOND) - 1_000) * price >= 70_000
