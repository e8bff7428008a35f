"""Calls, queries and events of an application over HTTP."""

import json
from dataclasses import asdict
from urllib.parse import quote

import pytest

from p2pledger.application import Account
from p2pledger.sync import Cluster
from tests.cli.conftest import p2pledger as p2pledger
from tests.market.features.applications.files import write
from tests.market.features.applications.probe import CASH, Probe
from tests.services.web.application_calls import call

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def cluster():
    with Cluster(1, application=Probe, holdings={CASH: 100}, processes=False, index=True) as running:
        yield running


def test_a_call_its_result_and_its_event_are_decoded(cluster, web):
    paid = call(cluster, web, method="take", arguments={"units": 5}, pay={CASH: 5})
    given = call(cluster, web, method="give", arguments={"target": "bob", "units": 1})
    web.reach(call(cluster, web, method="put", arguments={"key": "é"})["height"])
    assert web.get(f"application/results/{paid['id']}")["value"] == 5
    [operation] = web.get(f"transactions/{given['id']}")["transaction"]["operations"]
    assert operation["fields"]["call"] == 'give(target="bob", units=1)'
    assert web.get("application/queries/get?arguments=" + quote('{"key": "row"}'))["value"] == {"items": [1]}
    [event] = web.get("application/events")["lines"]
    assert event["fields"] == {"key": "é", "sender": Account.of_member("alice").hex()}
    assert event["text"] == 'key="é", sender="alice"'
    assert web.get("application")["versions"][0]["name"] == "Probe"


def test_a_call_with_an_idempotency_key_takes_effect_once(cluster, web):
    codes = [call(cluster, web, method="put", arguments={"key": key}, once="k")["code"] for key in ("x", "x", "y")]
    assert codes == ["ok", "already_done", "key_reused"]
    assert cluster.ledger("alice").call("put", by="alice", key="x", once="k").outcome.is_repeat


def test_refusals_carry_their_reasons(cluster, web):
    refused = call(cluster, web, method="put", arguments={"key": "b", "after": "z"})
    assert (refused["code"], refused["rule"]) == ("application_rejected", "too_early: z is missing")
    assert refused["rejection"] == {"reason": "too_early", "detail": "z is missing"}
    assert call(cluster, web, 400, method="put", arguments={"key": 1})["code"] == "bad_call"
    assert call(cluster, web, 400, method="put", payment={})["code"] == "malformed"
    assert web.get("application/queries/write", 400)["code"] == "application_failed"
    assert web.get("application/queries/get?arguments=[", 400)["code"] == "malformed"


def test_a_wake_up_is_shown_alike_by_http_the_library_and_the_command(cluster, web, p2pledger):
    web.reach(call(cluster, web, method="plan", arguments={"first": 7, "count": 1})["height"])
    [waiting] = cluster.ledger("alice").application_wake_ups()
    assert (waiting.number, waiting.method, waiting.arguments) == (1, "ring", {"number": 7})
    [line] = web.get("application/wake-ups")["lines"]
    assert (line["number"], line["method"], line["arguments"], line["text"]) == (1, "ring", {"number": 7}, "number=7")
    listed = json.loads(p2pledger("application", "wake-ups", "--json", "-d", cluster.directory).data)
    assert listed["wake_ups"] == [asdict(waiting)]
    assert "number=7" in p2pledger("application", "wake-ups", "-d", cluster.directory).data


REMINDERS = """
class App(Application):
    @transaction
    def plan(self, ctx: Context) -> None:
        ctx.wake_at(ctx.time_ms + 3_600_000, "remind", who=ctx.sender)

    @scheduled
    def remind(self, ctx: Context, who: Account) -> None:
        ctx.emit("reminded")
"""


def test_the_commands_show_a_wake_up_that_names_an_account(tmp_path, p2pledger):
    with Cluster(1, application=write(tmp_path / "a.py", REMINDERS), processes=False) as own:
        own.ledger("alice").call("plan", by="alice")
        assert "who=alice" in p2pledger("application", "wake-ups", "-d", own.directory).data.replace('"', "")
        assert "waiting  1 wake-up, the first due at" in p2pledger("application", "show", "-d", own.directory).data
