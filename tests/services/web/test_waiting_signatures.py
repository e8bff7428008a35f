"""A signature that waits for approval is compared again with the deals that its firm has booked since."""

import json
import os

import pytest

from p2pledger import InvalidInput, accept_risk
from p2pledger.primitives.market.approvals import DecideApproval
from tests.cli.conftest import p2pledger as p2pledger
from tests.client.api.market_calls import BOND, CASH
from tests.cluster.loans import after
from tests.services.venues.files import directory_of

pytestmark = pytest.mark.slow

SELLER, BUYER, COLLEAGUE = "broker-5", "broker-6", "broker-7"


def trade(amount):
    legs = [f"{SELLER},{BUYER},{BOND},7", f"{BUYER},{SELLER},{CASH},{amount}"]
    return {"legs": legs, "trade_day": after(0), "settle_day": after(3)}


def test_an_approval_is_refused_beside_a_deal_that_came_after_its_request(cluster, web, p2pledger, tmp_path):
    ledger = cluster.ledger()
    with accept_risk("unchecked-key,lockout"):
        ledger.market.set_policy(account=BUYER, policy=f"2 of {BUYER}, {COLLEAGUE} version 2").check()
    side = {"by": SELLER, "counterparty": BUYER, "salt": os.urandom(16), **trade(70)}
    sale = ledger.operation("instruct", **side)
    affirmation = {"instruction": sale.id, "account": BUYER, "legs": sale.digest}
    posted = ledger.post(ledger.draft_of([("instruct", side), ("affirm", affirmation)]), by=SELLER).id.hex()
    clerk = directory_of(cluster, tmp_path / "clerk", BUYER)
    plain, separate = (
        p2pledger("draft", "sign", posted, BUYER, "--for-approval", *more, "--json", "-d", clerk).values["id"]
        for more in ((), ["--separate"])
    )
    web.reach(ledger.market.instruct(by=BUYER, counterparty=SELLER, own_reference="B-1", **trade(99)).check().height)

    with pytest.raises(InvalidInput, match="may repeat a deal"):
        ledger.approve(ledger.approval(plain))
    account, key = ledger.names().accounts[BUYER], cluster.consortium.member_keys[COLLEAGUE]
    decision = ledger.client.draft([DecideApproval(bytes.fromhex(plain), account, True, b"\x01")], account).sign([key])
    assert json.loads(web.ask("/api/v1/transactions", "POST", decision)[1])["code"] == "risk_not_accepted"
    assert ledger.approve(ledger.approval(separate)).line.weight == 2


def test_an_approval_is_refused_beside_the_firms_own_later_posting(cluster, web, p2pledger, tmp_path):
    ledger, buyer = cluster.ledger(), "broker-4"
    sale = {"seller": SELLER, "buyer": buyer, "security": BOND, "quantity": 3, "price": f"30 {CASH}"}
    theirs = ledger.post(ledger.draft("trade", **sale), by=SELLER).id.hex()
    with accept_risk("unchecked-key,lockout"):
        ledger.market.set_policy(account=buyer, policy=f"2 of {buyer}, {COLLEAGUE} version 2").check()
    clerk = directory_of(cluster, tmp_path / "clerk", buyer)
    request = p2pledger("draft", "sign", theirs, buyer, "--for-approval", "--json", "-d", clerk).values["id"]
    own = ledger.post(ledger.draft("trade", **sale), by=buyer, separate=True)
    web.reach(ledger.read_barrier())

    with pytest.raises(InvalidInput, match="may repeat a deal"):
        ledger.approve(ledger.approval(request))
    account, key = ledger.names().accounts[buyer], cluster.consortium.member_keys[COLLEAGUE]
    approval = DecideApproval(bytes.fromhex(request), account, True, b"\x01")
    decision = ledger.client.draft([approval], account).sign([key])
    refusal = json.loads(web.ask("/api/v1/transactions", "POST", decision)[1])
    assert (refusal["code"], own.id.hex() in str(refusal)) == ("risk_not_accepted", True)
    web.reach(ledger.decline(own.id, by=buyer).line.ended_height)
    assert json.loads(web.ask("/api/v1/transactions", "POST", decision)[1])["code"] == "ok"
