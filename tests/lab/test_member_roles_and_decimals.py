"""A sandbox and a cluster give their members roles, and their assets decimals."""

from contextlib import closing
from decimal import Decimal

import pytest

import p2pledger
from p2pledger import InvalidInput, MemberPlan
from p2pledger.application import Application, Context, Rejected, query, transaction
from p2pledger.cli.options import parse_holdings
from p2pledger.validation import Sandbox

pytestmark = pytest.mark.slow
CASH = "EUR@BANK"
MEMBERS = {"Farm": ["issuer", "broker"], "Silo": ["depository"]}


class Till(Application):
    @transaction
    def charge(self, ctx: Context, units: int) -> int:
        ctx.accept(CASH, units)
        return ctx.balance(CASH)

    @query(access="caller")
    def roles(self, ctx: Context) -> list[str]:
        return list(ctx.roles)


def open_sandbox(members=MEMBERS, holding="100.00", **options):
    return closing(Sandbox(members, {CASH: holding}, application=Till, check_determinism=False, **options))


@pytest.mark.parametrize("members", [MEMBERS, [MemberPlan("Farm", ("issuer", "broker")), "Silo"]])
def test_members_have_their_roles(members):
    with open_sandbox(members) as sandbox:
        assert sandbox.query("roles", by="Farm").value == ["broker", "issuer"]


@pytest.mark.parametrize(("holding", "units"), [("100.00", 10_000), (Decimal("1.500"), 1_500), ("8", 8), (7, 7)])
def test_a_holding_gives_the_asset_its_decimals(holding, units):
    with open_sandbox(holding=holding) as sandbox:
        assert sandbox.balance("Silo", CASH) == units
        assert sandbox.call("charge", by="Silo", units=units, pay={CASH: holding}).value == units


@pytest.mark.parametrize("holding", [1.5, True, "-1.00", "1,5", "ten", "0." + "1" * 19, "9" * 19 + ".00"])
def test_a_wrong_holding_is_refused(holding):
    with pytest.raises(InvalidInput) as raised:
        open_sandbox(holding=holding)
    assert raised.value.code == "bad_amount"


def test_a_refusal_names_the_member():
    with open_sandbox(overrides={"starts_closed": 1}) as sandbox, pytest.raises(InvalidInput, match=r"^Farm may not"):
        sandbox.simulate_call("charge", by="Farm", units=0)


def test_wrong_roles_are_refused():
    with pytest.raises(InvalidInput, match="must be a list"):
        open_sandbox({"Farm": "issuer"})
    with pytest.raises(p2pledger.P2PLedgerError, match="farmer"):
        open_sandbox({"Farm": ["farmer"]})


@pytest.mark.parametrize(("rules", "missing", "excess"), [(9, "10", "64350"), (10, "0.10", "643.50")])
def test_a_wrong_payment_is_stated_in_the_assets_decimals(rules, missing, excess):
    with open_sandbox(holding="1000.00", rules=rules) as sandbox:
        for amount, detail in ("6.40", f"{missing} more {CASH} needed"), ("650.00", f"{excess} {CASH} not accepted"):
            with pytest.raises(Rejected) as raised:
                sandbox.call("charge", by="Farm", units=650, pay={CASH: amount})
            assert raised.value.detail == detail


async def test_a_cluster_takes_the_same_members_and_holdings():
    holdings = parse_holdings([f"{CASH}=100.00", "USD@BANK=5"], "--holding")
    async with p2pledger.Cluster(1, application=Till, members=MEMBERS, holdings=holdings, processes=False) as cluster:
        ledger = await cluster.ledger("Silo")
        assert await ledger.app(Till, by="Silo", at=None).roles() == ["depository"]
        assert (await ledger.query("roles", _at=None)).value == ["depository"]
        assert await ledger.app(Till, by="Silo", pay={CASH: "6.50"}).charge(650) == 650
        assert await ledger.holdings("Silo") == {CASH: Decimal("93.50"), "USD@BANK": 5}
