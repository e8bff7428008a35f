"""Reads, simulations and composed calls on a closed network, through the library, the commands and HTTP."""

import asyncio
import json
from contextlib import closing
from http.client import HTTPConnection
from itertools import islice
from urllib.parse import quote, urlsplit

import pytest

from p2pledger import InvalidInput, Keypair, Refused, aio, sync
from p2pledger.application import Call, Rejected
from p2pledger.primitives.market.applications import KEPT_EVENTS
from tests.cli.conftest import p2pledger as p2pledger
from tests.market.features.applications.registry import CASH, Registry
from tests.services.web.conftest import bearer, keypair
from tests.services.web.conftest import web as web

pytestmark = pytest.mark.slow
BURST = 1_500


@pytest.fixture(scope="module")
def cluster():
    options = {"members": ["alice", "bob", "carol", "dora"], "holdings": {CASH: 100}, "overrides": {"starts_closed": 1}}
    with sync.Cluster(1, application=Registry, **options) as running:
        yield running


@pytest.fixture
def run(cluster, p2pledger):
    def run(*words):
        return json.loads(p2pledger(*words, "--json", "-d", cluster.directory).data)

    return run


def code_of(call, *arguments, **named):
    with pytest.raises((InvalidInput, Refused)) as raised:
        call(*arguments, **named)
    return raised.value.code


def test_a_member_pages_through_its_own_rows_at_one_height(cluster, web, run):
    alice, bob = cluster.ledger("alice"), cluster.ledger("bob")
    a, b, c = alice.call_all([Call("note", text=text) for text in "abc"], by="alice").value
    bob.call("note", by="bob", text="of bob")
    first = alice.query("mine", limit=2)
    web.reach(alice.call("note", by="alice", text="later").outcome.height)
    assert first.value == [[c, "c"], [b, "b"]]
    assert alice.query("mine", limit=2, _at=first.height) == first
    assert alice.app(Registry, by="alice", at=first.height).mine(after=b) == [[a, "a"]]
    assert run("application", "query", "mine", "limit=2", "--as", "alice", "--at", first.height)["value"] == first.value
    assert run("application", "query", "mine", "--by", "bob")["value"] == bob.query("mine").value
    token = bearer(web, keypair(cluster, "alice"), "alice")
    path = f"application/queries/mine?at={first.height}&arguments=" + quote('{"limit": 2}')
    assert web.get(path, **token)["value"] == first.value

    assert code_of(alice.query, "mine", _at=10**9) == "unknown_height"
    for at in "", first.height:
        assert code_of(alice.query, "mine", by="bob", _at=at) == "not_entitled"
        assert code_of(alice.query, "notes_of", owner="alice", _at=at) == "not_entitled"
    assert code_of(next, alice.follow_application_events()) == "not_entitled"
    for path in "queries/mine?by=bob", "events?start=1", "live":
        assert web.get(f"application/{path}", 403, **token)["code"] == "not_entitled"
    for stranger in {}, bearer(web, keypair(cluster, "bob"), "alice"):
        assert web.ask("/api/v1/application/queries/mine?by=alice", **stranger)[0].status in (401, 403)


def test_a_simulation_is_alike_in_each_interface(cluster, web, run):
    alice = cluster.ledger("alice")
    found = alice.simulate_call("note", by="alice", text="x", pay={CASH: 1})
    printed = run("application", "call", "note", "text=x", "--pay", f"{CASH}=1", "--by", "alice", "--simulate")
    token, call = bearer(web, keypair(cluster, "alice"), "alice"), {"method": "note", "arguments": {"text": "x"}}

    def post(status=200, **body):
        return web.post("application/simulations", json.dumps({"by": "alice", **body}).encode(), status, **token)

    for each in printed, post(**call, pay={CASH: "1"}):
        assert (each["value"], each["steps"], each["events"][0]["fields"]["text"]) == (found.value, found.steps, "x")
    refused = post(calls=[call, {"method": "note", "arguments": {"text": ""}}])
    assert (refused["refused_call"], refused["rejection"]["reason"], refused["values"]) == (2, "empty", [])
    assert post(403, method="reveal")["code"] == post(403, **call, by="bob")["code"] == "not_entitled"
    assert post(400, **call, once="k")["code"] == post(400, calls=[])["code"] == "malformed"
    assert code_of(alice.simulate_call, "reveal", by="alice", pay={CASH: 10}) == "not_entitled"
    assert code_of(alice.simulate_call, "note", by="bob", text="x") == "not_entitled"
    assert alice.call("note", by="alice", text="x").value == found.value


def test_several_calls_have_their_values_in_each_interface(cluster, web, run):
    bob, key, calls = cluster.ledger("bob"), keypair(cluster, "bob"), [Call("spin", rounds=1), Call("roles")]
    results = [bob.call_all(calls, by="bob", once="pair") for _ in range(2)]
    assert [(each.value, each.outcome.is_repeat) for each in results] == [
        ([None, ["broker"]], x) for x in (False, True)
    ]
    with pytest.raises(Rejected, match="call 2, note"):
        bob.call_all([Call("roles"), Call("note", text="")], by="bob")
    printed = run("application", "call", "roles", "+", "reveal", f"pay={CASH}=10", "--by", "bob")
    assert printed["values"] == [["broker"], "the paid secret"]
    assert run("application", "result", printed["id"], "--height", printed["height"])["values"] == printed["values"]
    token, body = bearer(web, key, "bob"), {"by": "bob", "calls": [{"method": "roles"}] * 2}
    draft = web.post("application/calls", json.dumps(body).encode(), **token)
    signature = key.sign(bytes.fromhex(draft["message"]))
    web.post(f"drafts/{draft['id']}/signatures?key={key.public_key.hex()}&signature={signature.hex()}", **token)
    outcome = web.post(f"drafts/{draft['id']}/submission", **token)
    assert web.get(f"application/results/{outcome['id']}", **token)["values"] == [["broker"]] * 2


def test_the_calls_of_two_members_settle_once_as_a_posted_draft(cluster):
    alice, bob = cluster.ledger("alice"), cluster.ledger("bob")
    draft = alice.draft_calls([Call("note", text="ours", pay={CASH: 2}), Call("roles", by="bob")], by="alice")
    assert 'note(text="ours")' in draft.text()
    posted = alice.post(draft, by="alice")
    assert (posted.missing, posted.outcome) == (("bob",), None)
    number, roles = bob.call_values(bob.sign_posted(posted.id, by="bob").outcome)
    assert roles == ["broker"]
    assert alice.submit(bob.sign(alice.sign(draft))).reason.title == "already_done"
    assert [line for line in alice.query("mine").value if line[1] == "ours"] == [[number, "ours"]]


def test_a_call_goes_through_four_eyes_approval_once(cluster, run):
    first, second = keypair(cluster, "carol"), Keypair.generate()
    host, port = cluster.address("node-1")
    place = {"host": host, "port": port, "genesis": cluster.genesis, "member": "carol"}
    with sync.connect(keys=[first, second], **place) as both:
        policy = f"2 of {first.checked_public_key},{second.checked_public_key}"
        both.do("set_policy", account="carol", policy=policy).check()
    with sync.connect(keys=[first], **place) as maker, sync.connect(keys=[second], **place) as checker:
        draft = maker.draft_calls([Call("note", text="checked", pay={CASH: 7})], by="carol")
        request = maker.request_approval([draft])
        assert 'note(text="checked")' in request.text()
        assert f"carol delivers 7 {CASH} to the application" in request.text()
        assert [total.amount for total in request.totals] == [7]
        assert maker.query("mine").value == []
        [number] = checker.call_values(checker.approve(checker.approval(request.id)).outcomes[1])
        assert maker.request_approval([draft]).status == "executed"
        assert maker.submit(checker.sign(maker.sign(draft))).reason.title == "already_done"
        assert (maker.query("mine").value, maker.holdings("carol")[CASH]) == ([[number, "checked"]], 93)
    asked = run("application", "call", "note", "text=typed", "--by", "dora", "--for-approval")
    assert 'note(text="typed")' in asked["steps"][0]["text"]
    [step] = run("account", "approval", "approve", asked["id"])["transactions"]
    assert run("application", "result", step["id"], "--height", step["height"], "--as", "dora")["value"] == number + 1


def read_stream(web, path, count, **headers):
    place = urlsplit(web.address)
    connection = HTTPConnection(place.hostname, place.port, timeout=60)
    try:
        connection.request("GET", f"/api/v1/{path}", headers=headers)
        lines = (line for line in connection.getresponse() if line.startswith(b"data: "))
        return [json.loads(line.removeprefix(b"data: "))["number"] for line in islice(lines, count)]
    finally:
        connection.close()


def test_a_resumed_stream_repeats_its_identifier_even_without_news(cluster, web):
    web.reach(cluster.ledger("alice").call("burst", by="alice", count=1).outcome.height)
    with sync.connect(cluster.directory) as operator:
        last = operator.application().last_event
    headers = {**bearer(web, cluster.consortium.node_keys["node-1"]), "Last-Event-ID": str(last)}
    with closing(HTTPConnection(urlsplit(web.address).netloc, timeout=60)) as connection:
        connection.request("GET", "/api/v1/application/live", headers=headers)
        assert list(islice(connection.getresponse(), 3))[2] == b"id: %d\n" % last


def test_a_consumer_beyond_the_window_misses_no_event(cluster, web, run):
    alice, operator = cluster.ledger("alice"), sync.connect(cluster.directory)
    with operator:
        start = operator.application().last_event
        for _ in range(KEPT_EVENTS // BURST + 2):
            height = alice.call("burst", by="alice", count=BURST).outcome.height
        last = operator.application().last_event
        assert code_of(operator.application_events, after=1) == "events_pruned"
        tocks = list(range(start + 1, last + 1, 10))
        followed = operator.follow_application_events(names=["tock"], until="now")
        assert [each.number for each in followed if each.number > start] == tocks  # Other tests share the cluster.
        web.reach(height)
        token = bearer(web, cluster.consortium.node_keys["node-1"])
        page = web.get(f"application/events?start={start + 1}&names=tock&limit=3", **token)
        assert ([each["number"] for each in page["lines"]], page["next_start"]) == (tocks[:3], tocks[2] + 1)
        resumed = {**token, "Last-Event-ID": str(tocks[0])}
        assert read_stream(web, "application/live?names=tock", len(tocks) - 1, **resumed) == tocks[1:]
        listed = run("application", "events", "--after", start, "--name", "tock", "--limit", 3)["events"]
        assert [each["number"] for each in listed] == tocks[:3]

        stream = operator.follow_application_events(after=0, until=last + 7)
        numbers = [each.number for each in islice(stream, 600)]
        cluster.kill("node-1")
        cluster.restart("node-1")
        numbers += [each.number for each in islice(stream, last - 600)]
        alice.call("burst", by="alice", count=9)
        assert numbers + [each.number for each in stream] == list(range(1, last + 8))
        assert code_of(next, operator.follow_application_events(after=10**9)) == "foreign_cursor"

    async def follow():
        async with aio.connect(cluster.directory) as ledger:
            return [each.number async for each in ledger.follow_application_events(after=last + 6, until="now")]

    assert asyncio.run(follow()) == [last + 7, last + 8, last + 9]
