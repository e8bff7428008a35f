"""A draft that is prepared twice, or a signature that waits, repeats nothing."""

import json
from contextlib import suppress
from dataclasses import replace

import pytest

from p2pledger import P2PLedgerError, sync
from p2pledger.market.contracts.terms import Terms
from tests.client.api.market_calls import BOND, CASH, transfer_call
from tests.cluster.loans import after, loan
from tests.services.venues.files import directory_of

pytestmark = pytest.mark.slow
A, B = "broker-1", "broker-2"


@pytest.fixture(scope="module", params=[10, 9])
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
    assert run(*words, "--accept-risk=repeated-action").code == 0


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


@pytest.mark.parametrize(("how", "paid"), [((), 2), (("--once", "D-1"), 1), (("--reference", "INV-1"), 1)])
def test_two_drafts_with_a_key_or_a_reference_pay_once(cluster, run, tmp_path, how, paid):
    ledger, files = cluster.ledger(), [tmp_path / name for name in "ab"]
    before, pay = ledger.holdings(B)[CASH], ("tx", "transfer", A, B, CASH, 1, *how)
    if ledger.client.genesis.rules < 10:
        assert run(*pay, "--draft", files[0]).values.get("code") == ("not_in_force" if "--once" in how else None)
        return
    for step in (*pay, "--draft"), ("draft", "sign", "--key", cluster.directory / f"keys/{A}.json"):
        assert [run(*step, file).code for file in files] == [0, 0]
    assert [run("draft", "send", file).values["reason"] for file in files] == [
        "ok",
        "ok" if paid == 2 else "key_reused",
    ]
    assert ledger.holdings(B)[CASH] == before + paid


def test_a_generated_command_gives_its_draft_the_key(cluster, p2pledger, tmp_path):
    words = "tx", "raw", "transfer", "--source", A, "--target", B, "--asset", CASH, "--amount", 1, "--once", "D-3"
    done = p2pledger(*words, "--draft", tmp_path / "draft", "-d", cluster.directory)
    assert ("uses up the idempotency key" in done.data) == (cluster.ledger().client.genesis.rules >= 10)


def test_a_request_executes_a_draft_that_has_its_key(cluster):
    ledger = cluster.ledger()
    if ledger.client.genesis.rules < 10:
        pytest.skip("these rules have no stamps")
    request = ledger.request_approval([ledger.draft_of([transfer_call()], once="D-2")], once="D-2")
    assert ledger.approve(request).status == "executed"
    assert code_of(ledger.all_of, [transfer_call()], once="D-2") == "name_reused"


def test_the_lookup_of_a_key_finds_a_draft_and_a_request(cluster, run):
    ledger = cluster.ledger()
    if ledger.client.genesis.rules < 10:
        pytest.skip("these rules have no held keys")
    paid = ledger.submit(ledger.sign(ledger.draft_of([transfer_call()], once="F-1"))).check()
    found = run("tx", "find", A, "F-1")
    assert (found.code, found.values["held_by_draft"]) == (0, paid.id.hex())
    request = ledger.request_approval([transfer_call()], once="F-2")
    found = run("tx", "find", A, "F-2")
    assert (found.code, found.values["held_by_request"]) == (1, request.id.hex())
    ledger.approve(request)
    assert run("tx", "find", A, "F-2").code == 0
    assert [code_of(ledger.find_outcome, A, key) for key in ("F-1", "F-2")] == ["other_route"] * 2


def test_no_draft_settles_with_the_key_of_a_direct_call(cluster):
    ledger = cluster.ledger()
    if ledger.client.genesis.rules < 10:
        pytest.skip("these rules have no stamps")
    assert "settle before" in ledger.draft_of([transfer_call()], once="F-3").text()
    ledger.all_of([transfer_call()], once="F-3").check()
    assert ledger.submit(ledger.sign(ledger.draft_of([transfer_call()], once="F-3"))).reason.title == "key_reused"


def test_a_request_beside_an_equal_open_one_needs_a_key(cluster, run):
    ledger, pay = cluster.ledger(), ("tx", "transfer", A, B, CASH)
    call = "transfer", {"source": A, "target": B, "asset": CASH, "amount": 41}
    first = ledger.request_approval([call])
    assert code_of(ledger.request_approval, [call]) == "already_booked"
    assert run(*pay, "41.00", "--for-approval").values["code"] == "already_booked"
    assert run(*pay, 42, "--for-approval").code == 0
    ledger.approve(first)
    assert run(*pay, 41, "--for-approval").code == 0
    assert run(*pay, 41, "--for-approval", "--once", "F-4").code == 0


def test_a_request_signs_a_posting_that_has_its_key(cluster):
    ledger = cluster.ledger()
    if ledger.client.genesis.rules < 10:
        pytest.skip("these rules have no stamps")
    draft = ledger.draft("trade", seller=A, buyer=B, security=BOND, quantity=3, price=f"9 {CASH}", once="T-9")
    posted = ledger.post(draft, by=A, sign=False)
    ledger.approve(ledger.request_approval([("sign_draft", {"draft": posted.id, "by": A})], once="T-9"))
    assert ledger.sign_posted(posted.id, by=B).status == "executed"


def test_a_drafts_key_is_its_authors(cluster):
    ledger, genesis = cluster.ledger(), cluster.consortium.genesis
    if genesis.rules < 10:
        pytest.skip("these rules have no stamps")
    host, port = cluster.address(cluster.nodes[0])
    sale = {"seller": A, "buyer": B, "security": BOND, "quantity": 4, "price": f"9 {CASH}"}
    with sync.connect(host=host, port=port, genesis=genesis, keys=[cluster.consortium.keypair(B)]) as buyer:
        ledger.submit(ledger.sign(buyer.draft("trade", **sale, once="No. 1"))).check()
        ledger.transfer(A, B, CASH, 1, once="No. 1").check()
        assert code_of(buyer.transfer, B, A, CASH, 1, once="No. 1") == "name_reused"


def test_a_job_settles_once_whichever_key_files_its_machines_have(cluster):
    ledger, genesis = cluster.ledger(), cluster.consortium.genesis
    if genesis.rules < 10:
        pytest.skip("these rules have no stamps")
    host, port = cluster.address(cluster.nodes[0])
    sale = {"seller": A, "buyer": B, "security": BOND, "quantity": 5, "price": f"9 {CASH}", "once": "No. 2"}
    with sync.connect(host=host, port=port, genesis=genesis, keys=[cluster.consortium.keypair(B)]) as buyer:
        drafts = buyer.draft("trade", **sale), ledger.draft("trade", **sale)
    assert [ledger.submit(ledger.sign(each)).reason.title for each in drafts] == ["ok", "key_reused"]


def test_nobody_can_guess_a_draft_with_a_key(cluster):
    ledger = cluster.ledger()
    if ledger.client.genesis.rules < 10:
        pytest.skip("these rules have no stamps")
    paid, again = (ledger.draft_of([transfer_call()], once="G-1") for _ in range(2))
    ledger.submit(ledger.sign(paid)).check()
    *operations, stamp = again.transaction.operations
    guess = *operations, replace(stamp, made_ms=paid.transaction.operations[-1].made_ms)
    again.transaction = replace(again.transaction, operations=guess)
    assert ledger.post(again, by="broker-3").status == "open"


def test_requests_of_several_steps_or_parties_are_compared_too(cluster):
    ledger = cluster.ledger()
    calls = [("transfer", {"source": A, "target": B, "asset": CASH, "amount": amount}) for amount in (51, 52, 53, 53)]
    ledger.request_approval(calls[:2])
    assert code_of(ledger.request_approval, calls[1:]) == "already_booked"
    ledger.request_approval(calls[2:])
    sale = {"seller": A, "buyer": B, "security": BOND, "quantity": 6, "price": f"9 {CASH}"}
    first, second = (ledger.draft("trade", **sale) for _ in range(2))
    assert ledger.request_approval([first]).id == ledger.request_approval([first]).id
    assert code_of(ledger.request_approval, [second]) == "already_booked"
    if cluster.genesis.rules >= 10:  # The key of a deal with another firm belongs in its draft.
        second = ledger.draft("trade", **sale, once="S-2")
    assert ledger.request_approval([second], once="S-2").status == "approved"


@pytest.mark.parametrize("is_draft_first", [False, True])
def test_a_direct_trade_and_its_buyers_draft_settle_once(cluster, is_draft_first):
    ledger, genesis = cluster.ledger(), cluster.consortium.genesis
    if genesis.rules < 10:
        pytest.skip("these rules have no stamps")
    host, port = cluster.address(cluster.nodes[0])
    sale = {"seller": A, "buyer": B, "security": BOND, "quantity": 7, "price": f"9 {CASH}", "once": f"{is_draft_first}"}
    with sync.connect(host=host, port=port, genesis=genesis, keys=[cluster.consortium.keypair(B)]) as buyer:
        draft = ledger.sign(buyer.draft("trade", **sale))
    if is_draft_first:
        ledger.submit(draft).check()
        assert code_of(ledger.trade, **sale) == "name_reused"
    else:
        ledger.trade(**sale).check()
        assert ledger.submit(draft).reason.title == "key_reused"


def test_a_request_from_before_the_upgrade_is_still_compared(p2pledger):
    with sync.Cluster(1, seed=7, processes=False, index=False, rules=9) as cluster:
        cluster.ledger().request_approval([transfer_call()])
        assert p2pledger("network", "rules", "upgrade", "--wait", "-d", cluster.directory).code == 0
        with sync.connect(cluster.directory) as ledger:
            assert code_of(ledger.request_approval, [transfer_call()]) == "already_booked"


def settle_request(ledger, request, other):
    """Approve a request, and have the other firm sign the drafts that it has posted."""
    ledger.approve(request)
    for posted in ledger.drafts(other):
        with suppress(P2PLedgerError):
            ledger.sign_posted(posted.id, by=other)


@pytest.mark.parametrize(("sellers_route", "count"), [("direct", 1), ("request", 1), ("request", 2)])
def test_two_firms_that_give_a_deal_one_key_settle_it_once(tmp_path, sellers_route, count):
    trade = {"seller": A, "buyer": B, "security": BOND, "quantity": 5, "price": f"9 {CASH}"}
    with sync.Cluster(1, seed=7, processes=False, index=False) as cluster:
        ledger, steps = cluster.ledger(), [("trade", trade)] * count
        before, requests = ledger.holdings(B)[BOND], []
        for firm, other in [(B, A)] + [(A, B)] * (sellers_route == "request"):
            with sync.connect(directory_of(cluster, tmp_path / firm, firm)) as own:
                requests.append((own.request_approval(steps, once="T-1"), other))
                assert own.request_approval(steps, once="T-1").id == requests[-1][0].id
        if sellers_route == "direct":
            ledger.trade(**trade, once="T-1").check()
        for request, other in requests:
            settle_request(ledger, request, other)
        assert ledger.holdings(B)[BOND] == before + 5 * count

        for posted in ledger.drafts(B):  # The buyer's posting of the settled deal would pass for a rival of the next.
            ledger.decline(posted.id, by=B)
        assert code_of(ledger.request_approval, steps[:1], once="T-2", deadline="6d") == "usage"
        settle_request(ledger, ledger.request_approval(steps, once="T-2"), B)
        assert ledger.holdings(B)[BOND] == before + 10 * count


@pytest.mark.parametrize("sellers_route", ["direct", "request"])
def test_a_step_among_several_does_not_repeat_the_other_firms_deal(tmp_path, sellers_route):
    trade = {"seller": A, "buyer": B, "security": BOND, "quantity": 5, "price": f"9 {CASH}"}
    steps = [("trade", trade), ("trade", trade | {"quantity": 1})]
    with sync.Cluster(1, seed=7, processes=False, index=False) as cluster:
        ledger = cluster.ledger()
        before = ledger.holdings(B)[BOND]
        with sync.connect(directory_of(cluster, tmp_path / B, B)) as own:
            request = own.request_approval(steps, once="T-1")
            assert code_of(own.request_approval, steps, once="T-2", deadline="6d") == "usage"
            assert code_of(own.transfer, B, A, CASH, 1, once="T-1") == "name_reused"
        if sellers_route == "direct":
            ledger.trade(**trade, once="T-1").check()
        else:
            settle_request(ledger, ledger.request_approval(steps[:1], once="T-1"), B)
        settle_request(ledger, request, A)
        assert ledger.holdings(B)[BOND] == before + 6


def test_a_request_with_a_key_refuses_a_deals_draft_without_one(tmp_path):
    trade = {"seller": A, "buyer": B, "security": BOND, "quantity": 5, "price": f"9 {CASH}"}
    with sync.Cluster(1, seed=7, processes=False, index=False) as cluster:
        ledger, requests = cluster.ledger(), []
        before = ledger.holdings(B)[BOND]
        for firm, other in (A, B), (B, A):
            with sync.connect(directory_of(cluster, tmp_path / firm, firm)) as own:
                assert code_of(own.request_approval, [own.draft("trade", **trade)], once="T-1") == "usage"
                requests.append((own.request_approval([own.draft("trade", **trade, once="T-1")], once="T-1"), other))
                own.request_approval([own.draft("transfer", source=firm, target=other, asset=CASH, amount=1)], once="P")
        for request, other in requests:
            settle_request(ledger, request, other)
        assert ledger.holdings(B)[BOND] == before + 5


def test_a_request_of_a_keyed_draft_and_a_payment_keeps_its_key(tmp_path):
    trade = {"seller": A, "buyer": B, "security": BOND, "quantity": 5, "price": f"9 {CASH}"}
    fee = {"source": B, "target": "broker-3", "asset": CASH, "amount": 7}
    with sync.Cluster(1, seed=7, processes=False, index=False) as cluster:
        before = cluster.ledger().holdings("broker-3")[CASH]
        with sync.connect(directory_of(cluster, tmp_path / B, B)) as own, suppress(P2PLedgerError):
            own.approve(own.request_approval([own.draft("trade", **trade, once="T-1"), ("transfer", fee)], once="T-1"))
            own.transfer(B, "broker-3", CASH, 7, once="T-1")
        assert cluster.ledger().holdings("broker-3")[CASH] - before <= 7


def test_a_requests_key_reaches_a_deals_draft_with_another_key(tmp_path):
    trade = {"seller": A, "buyer": B, "security": BOND, "quantity": 5, "price": f"9 {CASH}"}
    with sync.Cluster(1, seed=7, processes=False, index=False) as cluster:
        ledger = cluster.ledger()
        before = ledger.holdings(B)[BOND]
        ledger.trade(**trade, once="T-1").check()
        with sync.connect(directory_of(cluster, tmp_path / B, B)) as own, suppress(P2PLedgerError):
            settle_request(ledger, own.request_approval([own.draft("trade", **trade, once="D-1")], once="T-1"), A)
        assert ledger.holdings(B)[BOND] == before + 5


@pytest.mark.parametrize("keys", [(), ("A-1", "B-1")])
def test_a_plain_trade_that_both_firms_draft_settles_once(tmp_path, keys):
    trade = {"seller": A, "buyer": B, "security": BOND, "quantity": 5, "price": f"9 {CASH}"}
    with sync.Cluster(1, seed=7, processes=False, index=False) as cluster:
        ledger = cluster.ledger()
        before = ledger.holdings(B)[BOND]
        sellers, buyers = (ledger.draft("trade", **trade, **({"once": keys[at]} if keys else {})) for at in (0, 1))
        first = ledger.post(sellers, by=A)
        assert code_of(ledger.post, buyers, by=B) == "already_booked"
        second = ledger.post(buyers, by=B, separate=True)  # As when both post at the same moment.
        assert code_of(ledger.sign_posted, first.id, by=B) == "already_booked"
        assert code_of(ledger.sign_posted, second.id, by=A) == "already_booked"
        ledger.decline(second.id, by=B)
        assert ledger.sign_posted(first.id, by=B).status == "executed"
        assert ledger.holdings(B)[BOND] == before + 5


@pytest.mark.parametrize(("decliner", "reason"), [(A, "draft_ended"), ("broker-3", "ok")])
def test_a_signer_who_declines_a_posting_voids_its_files(cluster, tmp_path, decliner, reason):
    if cluster.genesis.rules < 10:
        pytest.skip("these rules have no stamps")
    ledger, price = cluster.ledger(), f"{70 + len(reason)} {CASH}"
    draft = ledger.draft("trade", seller=A, buyer=B, security=BOND, quantity=1, price=price)
    for _ in range(2):
        ledger.decline(ledger.post(draft, by=decliner).id, by=decliner)
    again = ledger.post(draft, by=A)
    assert ledger.submit(ledger.sign(draft)).reason.title == reason
    assert ledger.sign_posted(again.id, by=B).status == "executed"
