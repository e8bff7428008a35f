"""Tests of the service, with the fixture ``p2pledger_cluster``. Run ``pytest`` in this folder."""

import runpy
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from decimal import Decimal

import pytest
import receipts
from flask.testing import FlaskClient

from p2pledger import sync


@pytest.fixture(scope="session")
def p2pledger_options() -> dict[str, object]:
    return {"validators": 1, "processes": False, "index": True}  # Events need an index.


@pytest.fixture
def service(p2pledger_cluster: sync.Cluster, monkeypatch: pytest.MonkeyPatch) -> Iterator[FlaskClient]:
    """Start the service for each test, since a connection takes a restored ledger for a stale one."""
    monkeypatch.setenv("P2PLEDGER_DIRECTORY", str(p2pledger_cluster.directory))
    module = runpy.run_module("payments_flask")
    with module["ledger"]:
        yield module["app"].test_client()


def pay(service: FlaskClient, invoice: str, amount: str) -> int:
    return service.put(f"/payments/{invoice}", json={"payee": receipts.PAYEE, "amount": amount}).status_code


def test_an_invoice_is_paid_and_received_once(service: FlaskClient, p2pledger_cluster: sync.Cluster) -> None:
    with closing(sqlite3.connect(":memory:")) as books:
        for invoice in "INV-1", "INV-2":
            assert [pay(service, invoice, "12.50") for _ in range(2)] == [201, 200]
            receipts.record_payments(p2pledger_cluster.ledger(receipts.PAYEE), books, until="now")
        assert receipts.amount_paid(books, "INV-1") == receipts.amount_paid(books, "INV-2") == Decimal("12.50")


def test_another_amount_is_refused_until_the_key_expires(service: FlaskClient, p2pledger_cluster: sync.Cluster) -> None:
    assert pay(service, "INV-1", "7.00") == 201
    assert pay(service, "INV-1", "8.00") == 422
    p2pledger_cluster.advance("6d")
    assert pay(service, "INV-1", "8.00") == 201


def test_a_number_that_fits_no_reference_is_refused(service: FlaskClient) -> None:
    assert pay(service, "9" * 65, "7.00") == 422
