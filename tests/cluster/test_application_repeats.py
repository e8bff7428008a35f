"""A paying call with an idempotency key takes effect once, whichever routes it takes."""

from contextlib import suppress

import pytest

from p2pledger import InvalidInput, Refused, sync
from p2pledger.application import Call
from tests.cli.conftest import p2pledger as p2pledger
from tests.market.features.applications.registry import CASH, Registry
from tests.services.web.application_calls import call as call_over_http
from tests.services.web.conftest import web as web

pytestmark = pytest.mark.slow
ROUTES = "library", "command", "http", "file", "posting", "request"


@pytest.fixture(scope="module")
def cluster():
    with sync.Cluster(1, application=Registry, holdings={CASH: 1_000}, processes=False) as running:
        yield running


def send(route, key, count, cluster, web, p2pledger):
    alice, calls = cluster.ledger("alice"), [Call("note", text=key, pay={CASH: 1})] * count
    if route == "library":
        alice.call_all(calls, by="alice", once=key)
    elif route == "command":
        words = " + ".join([f"note text={key} pay={CASH}=1"] * count).split()
        p2pledger("application", "call", *words, "--by", "alice", "--once", key, "-d", cluster.directory)
    elif route == "http":
        listed = [{"method": "note", "arguments": {"text": key}, "pay": {CASH: "1"}}] * count
        call_over_http(cluster, web, calls=listed, once=key)
    elif route == "file":
        alice.submit(alice.sign(alice.draft_calls(calls, by="alice", once=key)))
    elif route == "posting":
        alice.sign_posted(alice.post(alice.draft_calls(calls, by="alice", once=key), by="alice").id, by="alice")
    else:
        alice.approve(alice.request_approval([alice.draft_calls(calls, by="alice", once=key)]))


@pytest.mark.parametrize("first", ROUTES)
def test_a_repeat_by_any_route_pays_nothing(cluster, web, p2pledger, first):
    alice, count = cluster.ledger("alice"), 1 + ROUTES.index(first) % 2
    before = alice.holdings("alice")[CASH]
    send(first, first, count, cluster, web, p2pledger)
    assert alice.holdings("alice")[CASH] == before - count
    for route in ROUTES:
        with suppress(InvalidInput, Refused):
            send(route, first, count, cluster, web, p2pledger)
        assert alice.holdings("alice")[CASH] == before - count, route
