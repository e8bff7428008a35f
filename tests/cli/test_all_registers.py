"""One command announces a payment or a split in every register of a security, without an accepted risk."""

import pytest

from p2pledger import sync
from p2pledger.primitives.names import asset_id

pytestmark = pytest.mark.slow
HERE, THERE, CASH = "DE0007164600@CSDC", "DE0007164600@CCDC", "CNY@ICBC"
DIVIDEND = (
    f"asset action announce --by broker-8 --kind dividend --asset {HERE} --per 1 --money {CASH} "
    "--record-date 2031-03-05 --payment-date 2031-03-06 --all-registers"
)


@pytest.fixture
def cluster():
    with sync.Cluster(1, seed=7, processes=False, index=False, start="2031-03-04") as running:
        market = running.ledger().market
        for asset, decimals, issuer, holder in (HERE, 0, "broker-8", "broker-1"), (THERE, 2, "broker-7", "broker-2"):
            market.define(asset=asset, kind="security", decimals=decimals, issuer=issuer, name="Share").check()
            market.issue(asset=asset, target=holder, amount=100).check()
        yield running


@pytest.fixture
def run(cluster, p2pledger):
    return lambda line: p2pledger(*line.split(), "--json", "-d", cluster.directory)


def actions_of(ledger, asset):
    return ledger.client.actions(asset_id(asset)).statement.lines


def test_the_holders_of_both_registers_get_one_dividend_and_the_split(cluster, run, tmp_path):
    ledger, holders = cluster.ledger(), {HERE: "broker-1", THERE: "broker-2"}
    assert run(f"{DIVIDEND} --amount 2").code == 0
    assert run(f"{DIVIDEND} --amount 2").values["code"] == "identifier_used"
    assert run(f"{DIVIDEND} --amount 3").values["code"] == "risk_not_accepted"
    for asset in holders:
        [action] = actions_of(ledger, asset)
        ledger.market.fund_action(action=action.action.hex(), money=CASH, amount=200).check()

    split = f"--kind split --asset {HERE} --outturns {HERE},3,1 --record-date 2031-03-10 --all-registers"
    assert run(f"asset action reorganise --by broker-8 {split} --draft {tmp_path}/split").code == 0
    assert run(f"draft sign {tmp_path}/split broker-8 CSDC").values["missing"] == ["broker-7", "CCDC"]
    assert run(f"draft sign {tmp_path}/split broker-7 CCDC").code == run(f"draft send {tmp_path}/split").code == 0

    before = {holder: ledger.holdings(holder)[CASH] for holder in holders.values()}
    cluster.fast_forward("8d")
    for asset, holder in holders.items():
        held = ledger.holdings(holder)
        assert (held[asset], held[CASH] - before[holder]) == (300, 200)


def test_every_action_is_printed_also_by_a_repeat(cluster, run, p2pledger):
    line = f"{DIVIDEND} --amount 2 --once D-1"
    printed = run(line).values["objects"]
    assert printed == [each.action.hex() for asset in (HERE, THERE) for each in actions_of(cluster.ledger(), asset)]
    again = p2pledger(*line.split(), "-d", cluster.directory)
    assert again.data.splitlines()[1:] == [f"made  {each}" for each in printed]


def test_one_command_withdraws_the_payment_in_every_register(cluster, run):
    withdrawal = f"asset action withdraw --action {run(f'{DIVIDEND} --amount 2').values['object']}"
    assert run(withdrawal).values["code"] == "risk_not_accepted"
    assert run(f"{withdrawal} --all-registers").code == 0
    assert [each.status for x in (HERE, THERE) for each in actions_of(cluster.ledger(), x)] == ["withdrawn"] * 2


def test_a_salt_corrects_the_payment_in_every_register(cluster, run):
    assert [run(f"{DIVIDEND} --amount {amount} --salt {'5' * 32}").code for amount in (2, 3)] == [0, 0]
    assert [[each.amount for each in actions_of(cluster.ledger(), x)] for x in (HERE, THERE)] == [[300], [300]]
    tender = f"--kind tender --asset {HERE} --outturns {CASH},5,1 --units all --record-date 2031-03-10 --all-registers"
    assert run(f"asset action reorganise --by broker-3 {tender}").values["code"] == "usage"
