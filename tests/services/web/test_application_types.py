"""An application with types of its own on a real node, through each kind of client."""

import asyncio
import json
from dataclasses import replace
from decimal import Decimal
from urllib.parse import quote

import jsonschema
import pytest
import trio

from p2pledger import aio, connect, sync
from tests.cli.conftest import p2pledger as p2pledger
from tests.market.features.applications.grain.silo import LOTS, MANDATES, Silo
from tests.market.features.applications.lots import ALICE, BOB, FULL_LOT, LOT
from tests.services.web.application_calls import call

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def cluster():
    with sync.Cluster(1, application=Silo, processes=False, index=True) as running:
        yield running


def test_methods_are_called_under_threads_trio_and_asyncio(cluster):
    async def lodge(connecting, lot):
        async with connecting(cluster.directory, member="alice") as ledger:
            silo = ledger.app(Silo, by="alice")
            return await silo.lodge(lot), await silo.lot(lot.serial)

    first, second, third = (replace(FULL_LOT, serial=name) for name in ("trio", "asyncio", "threads"))
    assert trio.run(lodge, connect, first) == (first, first)
    assert asyncio.run(lodge(aio.connect, second)) == (second, second)
    silo = cluster.ledger("alice").app(Silo, by="alice", once="third")
    assert silo.lodge(third) == silo.lodge(replace(third, tonnes=Decimal("2.500"))) == silo.lot("threads") == third
    named = {"serial": "named", "tonnes": 1, "harvested": "2026-01-01", "readers": ["alice", "bob"]}
    assert cluster.ledger("alice").call("lodge", by="alice", lot=named).value["readers"] == sorted([ALICE, BOB])


def test_rows_under_short_and_long_keys_are_proved(cluster):
    ledger, light = cluster.ledger("alice"), sync.LightClient(cluster.genesis)
    ledger.app(Silo, by="alice").authorise(BOB, BOB, "sell" * 20, 10**30)
    ledger.app(Silo, by="alice").lodge(LOT)
    key = MANDATES.key((ALICE, BOB, BOB, "sell" * 20))
    proved = [light.application_value(ledger.client, each).value for each in (key, key[:4], (*key[:4], "buy"))]
    assert proved == [10**30, None, None]
    assert LOTS.decode(light.application_value(ledger.client, LOTS.key("L1")).value) == LOT


def test_json_has_exact_values_and_fits_the_openapi_document(cluster, web):
    document = web.get("openapi.json")

    def check(value, schema):
        jsonschema.validate(value, schema | {"components": document["components"]}, jsonschema.Draft202012Validator)

    lot = {"serial": "web", "tonnes": "0.10", "harvested": "2026-08-01", "inspected": "2026-08-02T12:00:00+02:00"}
    lot |= {"shares": {"bob": str(10**30)}, "origin": {"farm": "Åby"}, "grade": 2}
    body = document["paths"]["/api/v1/application/calls"]["post"]["requestBody"]["content"]["application/json"]
    check({"method": "lodge", "by": "alice", "arguments": {"lot": lot}, "once": "k"}, body["schema"])
    for wrong in {"tonnes": 0.1}, {"grade": 3}, {"tons": "1"}, {"inspected": "2026-08-02T12:00:00"}:
        assert call(cluster, web, 400, method="lodge", arguments={"lot": lot | wrong})["code"] == "bad_call"
        with pytest.raises(jsonschema.ValidationError):
            check({"method": "lodge", "by": "alice", "arguments": {"lot": lot | wrong}}, body["schema"])
    web.reach(call(cluster, web, method="lodge", arguments={"lot": lot})["height"])
    value = web.get("application/queries/lot?arguments=" + quote('{"serial": "web"}'))["value"]
    assert (value["tonnes"], value["inspected"]) == ("0.1", "2026-08-02T10:00:00Z")
    assert value["shares"] == {BOB.hex(): str(10**30)}
    response = document["paths"]["/api/v1/application/queries/lot"]["get"]["responses"]["200"]
    result = response["content"]["application/json"]["schema"]["properties"]["value"]
    check(value, result)
    with pytest.raises(jsonschema.ValidationError):
        check(value | {"stage": "lost"}, result)
    assert "application.move.arguments" not in document["components"]["schemas"]


def test_the_commands_take_and_print_typed_values(cluster, p2pledger):
    def run(*words):
        return p2pledger("application", *words, "-d", cluster.directory).data

    lot = json.dumps({"serial": "cli", "tonnes": "9000.5", "harvested": "2026-08-01"})
    assert '"tonnes": "9000.5"' in run("call", "lodge", f"lot={lot}", "--by", "alice")
    assert json.loads(run("query", "lightest", "above=9000.25", "--json"))["value"] == [["9000.5", "stored"]]
    words = "agent=alice", "buyer=bob", "purpose=1", f"tokens={2**200}"
    assert json.loads(run("call", "authorise", *words, "--by", "alice", "--json"))["value"] == str(2**200)
    assert "lodge(lot: {serial: str, tonnes: Decimal" in run("show")
