"""An application's calls and store over HTTP: their pages, their bounds, and who may read them."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from p2pledger import Keypair
from p2pledger.application import Account, Call, Rejected
from p2pledger.cluster.index_folder import folder_of
from p2pledger.primitives.market.applications import APPLICATION_ACCOUNT
from p2pledger.services.web import application_history
from p2pledger.services.web.app import STATIC
from p2pledger.sync import Cluster, connect
from tests.services.web.conftest import bearer, keypair, served
from tests.services.web.shop import CASH, SACK, Shop

pytestmark = pytest.mark.slow


def all_lines(web, path, **headers):
    pages = [web.get(path, **headers)]
    while pages[-1]["next"]:
        pages.append(web.get(pages[-1]["next"].removeprefix("/api/v1/"), **headers))
    return [line for page in pages for line in page["lines"]], len(pages)


def payments_in(line):
    return [(each.get("source_name"), each.get("target_name"), each["amount"]) for each in line["payments"]]


@pytest.fixture(scope="module")
def cluster():
    """Its last block is so late that the earlier results have left the state."""
    with Cluster(1, application=Shop, holdings={CASH: 100}, processes=False, index=True) as running:
        ledger = running.ledger("alice")
        ledger.call("order", by="alice", sack=SACK, note="first", pay={CASH: 40})
        ledger.call("promise", by="bob")
        calls = [Call("order", sack=SACK, note="second"), Call("order", sack=SACK, note="third", pay={CASH: 7})]
        ledger.call_all(calls, by="bob")
        with pytest.raises(Rejected):
            ledger.call("refund", by="alice", to="bob", units=0)
        with pytest.raises(Rejected):
            ledger.call("refund", by="bob", to="bob", units=0, once="reaches a block")
        running.fast_forward("10m")
        running.last = ledger.call("refund", by="alice", to="bob", units=1, times=12).outcome
        yield running


@pytest.fixture(scope="module", autouse=True)
def _indexed(cluster, web):
    web.reach(cluster.last.height)


def test_calls_have_their_own_results_events_and_payments(web):
    refund, rejected, pair, promise, first = web.get("application/transactions")["lines"]
    sack = 'sack={"grade": "fine", "kilograms": "2.5", "milled": "2031-03-09"}'
    assert first["calls"][0]["text"] == f'order(note="first", {sack})'
    assert [[call["value"] for call in line["calls"]] for line in (first, promise, pair)] == [[1], [None], [2, 3]]
    assert [event["fields"]["note"] for event in pair["events"]] == ["second", "third"]
    assert [payments_in(line) for line in (first, promise, pair)] == [[("alice", None, "40")], [], [("bob", None, "7")]]
    assert (rejected["code"], rejected["calls"][0]["by_name"], rejected["events"]) == (
        "application_rejected",
        "bob",
        [],
    )
    assert (len(refund["events"]), len(refund["payments"]), refund["is_whole"]) == (10, 10, False)
    whole = web.get(f"application/transactions/{refund['id']}")
    assert [event["fields"]["time"] for event in whole["events"]] == list(range(12))
    assert (payments_in(whole), whole["is_whole"]) == ([(None, "bob", "1")] * 12, True)


def test_pages_are_bounded_and_miss_nothing(web, monkeypatch):
    whole, _ = all_lines(web, "application/transactions")
    assert all_lines(web, "application/transactions?limit=1")[0] == whole
    monkeypatch.setattr(application_history, "MAX_EXAMINED", 6)
    orders, pages = all_lines(web, "application/transactions?method=order")
    assert orders == [line for line in whole if line["calls"][0]["method"] == "order"]
    assert pages > 5


def test_the_calls_of_one_block_do_not_mix():
    with (
        Cluster(1, application=Shop, holdings={CASH: 1_000}, processes=False, index=True) as own,
        served(folder_of(own.directory)) as web,
    ):
        ledger = own.ledger("alice")

        def order(units):
            return ledger.call("order", by="alice", sack=SACK, note=str(units), pay={CASH: units})

        with ThreadPoolExecutor(30) as threads:
            results = list(threads.map(order, range(1, 31)))
        web.reach(max(each.outcome.height for each in results))
        lines, _ = all_lines(web, "application/transactions?limit=7")
    assert len({line["height"] for line in lines}) < len(lines) == 30
    assert [line["calls"][0]["value"] for line in lines] == list(range(30, 0, -1))
    for line in lines:
        [event], [payment] = line["events"], line["payments"]
        assert event["fields"] == {"number": line["calls"][0]["value"], "note": payment["amount"]}


def test_a_wake_up_s_payment_is_in_its_block(web):
    [kept] = [line for line in web.get("application/events")["lines"] if line["name"] == "kept"]
    [line] = web.get(f"blocks/{kept['height']}/application-payments")["lines"]
    assert (line["transaction"], line["target_name"], line["amount"]) == ("", "bob", "3")
    assert web.get("blocks/0/application-payments")["lines"] == []


def test_the_store_is_browsed_by_the_parts_of_its_keys(web):
    rows, pages = all_lines(web, "application/store?limit=1")
    assert (len(rows), pages, rows[-1]["key"], rows[-1]["value"]) == (4, 4, ["orders"], 3)
    orders = web.get("application/store?name=order")["lines"]
    [bobs] = {row["parts"][1]["prefix"] for row in orders if row["parts"][1]["text"] == '"bob"'}
    found = web.get(f"application/store?prefix={bobs}")["lines"]
    assert [row["key"] for row in found] == [["order", Account.of_member("bob").hex(), number] for number in (2, 3)]
    assert found[0]["value"]["grains"] == str(10**20 + 2)
    for query in "prefix=ff", "prefix=0261", f"name={'x' * 256}":
        assert web.get(f"application/store?{query}", 400)["code"] == "bad_field"


def test_a_member_of_a_closed_network_sees_only_its_own_calls():
    options = {"holdings": {CASH: 100}, "processes": False, "index": True, "overrides": {"starts_closed": 1}}
    with Cluster(1, application=Shop, **options) as own, served(folder_of(own.directory)) as web:
        other = own.ledger("bob").call("order", by="bob", sack=SACK, note="secret", pay={CASH: 9}).outcome
        last = own.ledger("alice").call("refund", by="alice", to="bob", units=2).outcome
        web.reach(last.height)
        alice, bob = (bearer(web, keypair(own, name)) for name in ("alice", "bob"))
        [line] = all_lines(web, "application/transactions", **alice)[0]
        assert (line["id"], line["events"], line["payments"]) == (last.id.hex(), None, [])
        for path in "application/store", f"application/transactions/{other.id.hex()}":
            assert web.get(path, 403, **alice)["code"] == "not_entitled"
        paid = f"blocks/{last.height}/application-payments"
        assert [len(web.get(paid, **token)["lines"]) for token in (alice, bob)] == [0, 1]
        response, body = web.ask("/api/v1/application/transactions")
        assert response.status != 200 or b"order(" not in body


def test_the_explorer_knows_the_application_s_account():
    assert f'APPLICATION = "{APPLICATION_ACCOUNT.hex()}"' in (STATIC / "links.js").read_text()


def test_an_approved_call_is_listed_once_with_its_result():
    with (
        Cluster(1, application=Shop, holdings={CASH: 100}, processes=False, index=True) as own,
        served(folder_of(own.directory)) as web,
    ):
        keys, (host, port) = [keypair(own, "alice"), Keypair.generate()], own.address("node-1")
        place = {"host": host, "port": port, "genesis": own.genesis, "member": "alice"}
        with connect(keys=keys, **place) as both:
            policy = f"2 of {','.join(key.checked_public_key for key in keys)}"
            both.do("set_policy", account="alice", policy=policy).check()
        with connect(keys=keys[:1], **place) as maker, connect(keys=keys[1:], **place) as checker:
            request = maker.request_approval([maker.draft_calls([Call("order", sack=SACK, pay={CASH: 6})], by="alice")])
            web.reach(checker.approve(checker.approval(request.id)).outcomes[1].height)
        [line] = web.get("application/transactions")["lines"]
    assert (line["calls"][0]["value"], len(line["events"]), payments_in(line)) == (1, 1, [("alice", None, "6")])
