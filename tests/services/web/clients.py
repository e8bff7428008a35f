"""Event streams, signed submissions and closed networks for the clients of the HTTP interface."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPConnection, HTTPResponse
from typing import Any
from urllib.parse import urlsplit

import pytest

from p2pledger.sync import Cluster
from tests.polling import wait_until
from tests.services.web.conftest import CNY, Web, keypair


@contextmanager
def reading(web: Web, query: str, **headers: str) -> Iterator[Iterator[dict[str, Any]]]:
    """The events of a stream; ends it."""
    place = urlsplit(web.address)
    connection = HTTPConnection(place.hostname or "", place.port, timeout=60)
    connection.request(
        "GET", f"/api/v1/live{query}", headers={name.replace("_", "-"): headers[name] for name in headers}
    )
    response = connection.getresponse()
    assert response.status == 200, response.read()
    try:
        yield _events(response)
    finally:
        response.close()
        connection.close()


def _events(response: HTTPResponse) -> Iterator[dict[str, Any]]:
    fields: dict[str, Any] = {}
    for line in response:
        name, _, value = line.decode().rstrip("\n").partition(": ")
        if name:
            fields[name] = value
        elif "event" in fields:
            yield {**json.loads(fields["data"]), "event": fields["event"], "id": fields.get("id")}
            fields = {}


def signed(cluster: Cluster, amount: str) -> bytes:
    draft = cluster.ledger("broker-1").draft("transfer", source="broker-1", target="broker-2", asset=CNY, amount=amount)
    return draft.sign(keypair(cluster, "broker-1")).signed


@pytest.fixture
def closed(cluster: Cluster, web: Web) -> Iterator[None]:
    """The network while each reads what concerns him."""
    ledger, keepers = cluster.ledger("CCDC"), ("CCDC", "CSDC", "ICBC")
    said = [{"issuer": keeper, "subject": keeper, "topic": "readers"} for keeper in keepers]
    trusted = [("trust_issuer", {"by": "CCDC", "topic": "readers", "issuer": keeper, "on": True}) for keeper in keepers]
    ledger.all_of([*trusted, *(("issue_claim", {**each, "value": "entitled"}) for each in said)]).check()
    wait_for(web, is_closed=True)
    yield
    ledger.all_of([("revoke_claim", each) for each in said]).check()
    wait_for(web, is_closed=False)


def wait_for(web: Web, *, is_closed: bool) -> None:
    wait_until(lambda: web.get("status"), lambda status: status["is_closed"] is is_closed, interval_s=0.01)
