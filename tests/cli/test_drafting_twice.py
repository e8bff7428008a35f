"""A draft that is prepared twice, or a signature that waits, repeats nothing."""

import json

import pytest

from p2pledger import P2PLedgerError, sync
from p2pledger.market.contracts.terms import Terms
from tests.client.api.market_calls import BOND, CASH
from tests.cluster.loans import after, loan

A, B = "broker-1", "broker-2"


@pytest.fixture(scope="module", params=[10, pytest.param(9, marks=pytest.mark.slow)])
def cluster(request):
    with sync.Cluster(1, seed=7, processes=False, index=False, rules=request.param) as running:
        yield running


@pytest.fixture
def run(cluster, p2pledger):
    return lambda *words: p2pledger(*words, "--json", "-d", cluster.directory)


def code_of(call, *arguments, **options):
    with pytest.raises(P2PLedgerError) as refusal:
        call(*arguments, **options)
    return refusal.value.code


def test_a_draft_is_not_posted_beside_an_equal_open_one(cluster):
    ledger = cluster.ledger()
    first, second, third = (
        ledger.draft("trade", seller=A, buyer=B, security=BOND, quantity=2, price=f"9 {CASH}") for _ in range(3)
    )
    posted = ledger.post(first, by=A)
    assert code_of(ledger.post, second, by=A) == "already_booked"
    ledger.sign_posted(posted.id, by=B)
    ledger.post(second, by=A)
    assert ledger.post(third, by=A, separate=True).status == "open"


@pytest.mark.parametrize("route", ["file", "posting"])
def test_a_drafted_announcement_is_compared_again_before_it_settles(cluster, run, tmp_path, route):
    ledger, share = cluster.ledger(), {"file": "DE0007164600", "posting": "US0378331005"}[route]
    ledger.market.define(asset=f"{share}@CSDC", kind="security", decimals=0, issuer=A, name=share).check()
    terms = {"by": A, "kind": "dividend", "asset": f"{share}@CSDC", "per": 1, "money": CASH}
    days = {"record_day": after(20), "payment_day": after(21)}
    first, second = (ledger.draft("announce_action", **terms, **days, amount=amount) for amount in (2, 3))
    if route == "file":
        ledger.sign(second).save(tmp_path / "second")
        words = "draft", "send", tmp_path / "second"
    else:
        words = "draft", "sign", ledger.post(second, by=B).id.hex(), A
    ledger.submit(ledger.sign(first)).check()
    assert run(*words).values["code"] == "risk_not_accepted"
    assert run(*words, "--accept-risk").code == 0


def test_a_contract_is_not_agreed_again_from_its_other_side(cluster, run, tmp_path):
    ledger, terms = cluster.ledger(), loan(principal="100") | {"contractID": "L-7"}
    mirrored = terms | {"contractRole": "RPL"}
    draft = ledger.draft("agree_contract", by=B, other=A, terms=Terms.read(mirrored).encode())
    ledger.market.agree_contract(by=A, other=B, terms=Terms.read(terms).encode()).check()
    (file := tmp_path / "loan.json").write_text(json.dumps(mirrored))
    ledger.sign(draft).save(tmp_path / "draft")
    for words in (
        ("contract", "agree", file, "--by", B, "--with", A),
        ("draft", "send", tmp_path / "draft", "--separate"),
    ):
        assert "identifier_used" in run(*words).data
    assert len(ledger.client.contracts(ledger.names().accounts[A]).statement.lines) == 1
