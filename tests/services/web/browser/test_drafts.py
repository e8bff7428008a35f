"""Signing in, and signing drafts, in a browser and by keyboard."""

import json
from pathlib import Path

import pytest

from p2pledger.sync import Cluster
from tests.services.web.browser.conftest import Page
from tests.services.web.conftest import NAME, Web, key_file, keypair
from tests.services.web.market import BOND, CASH, FUND

pytestmark = pytest.mark.slow


def test_a_draft_is_uploaded_signed_and_sent(page: Page, market: Cluster, explorer: Web, tmp_path: Path) -> None:
    ledger = market.ledger("broker-5")
    draft = ledger.draft(
        "trade", seller="broker-5", buyer="broker-6", security=BOND, quantity=7, price=f"708.75 {CASH}"
    )
    draft.sign(keypair(market, "broker-5")).save(tmp_path / "trade.draft")
    page.open("?drafts")
    page.choose("main input[name=draft]", tmp_path / "trade.draft")
    page.sees("708.75")
    page.choose("main input[name=key]", tmp_path / "trade.draft")
    page.sees("This is not a key file")
    page.choose("main input[name=key]", key_file(market, FUND))
    page.sees(f"The key {FUND} belongs to none of this draft's signers")
    page.choose("main input[name=key]", key_file(market, "broker-5"))
    page.sees("This draft needs no further signature from broker-5")
    encrypted = {"name": "broker-6", "public_key": keypair(market, "broker-6").public_key.hex(), "encrypted": {}}
    (tmp_path / "encrypted.json").write_text(json.dumps(encrypted))
    page.choose("main input[name=key]", tmp_path / "encrypted.json")
    page.sees("This key is encrypted")
    from_windows = tmp_path / "key.json"
    from_windows.write_text(key_file(market, "broker-6").read_text(), encoding="utf-16", newline="\r\n")
    page.choose("main input[name=key]", from_windows)
    page.sees("Waiting for your signature")
    page.picture("signing")
    page.use("Sign as broker-6")
    page.sees("Ready to submit")
    page.use("Submit to the ledger")
    page.sees("Signing keys")
    assert explorer.get(f"transactions/{draft.id.hex()}")["code"] == "ok"
    sent_and_stored = str(page.logged("performance")) + page.run(
        "return JSON.stringify([localStorage, sessionStorage])"
    )
    assert keypair(market, "broker-6").public_key.hex() in sent_and_stored
    assert keypair(market, "broker-6").seed.hex() not in sent_and_stored
    page.open("?drafts")
    assert draft.id.hex()[:12] not in page.text()
    assert "broker-6" in page.text(".switches"), "the token outlives the key"


def test_a_page_that_came_over_plain_http_takes_no_key(page: Page, objects: dict[str, str]) -> None:
    page.driver.get(f"{page.address.replace('127.0.0.1', NAME)}/?draft={objects['draft']}")
    page.sees("Use the command line instead")
    assert not page.run("return document.querySelector('input[name=key]')")


def test_posted_drafts_and_approval_requests_are_listed(page: Page, market: Cluster, explorer: Web) -> None:
    ledger = market.ledger("broker-5")
    draft = ledger.draft(
        "trade", seller="broker-5", buyer="broker-6", security=BOND, quantity=3, price=f"301.25 {CASH}"
    )
    request, posted = ledger.request_approval([draft]), ledger.post(draft, by="broker-5")
    ledger.holdings("broker-5", at=ledger.read_barrier())  # Awaits the index.
    page.open("?drafts")
    page.sees(f"broker-6 delivers 301.25 {CASH} to broker-5")
    page.picture("posted-drafts")
    assert [x["draft"]["id"] for x in explorer.get("posted-drafts?who=broker-6")["lines"]] == [posted.id.hex()]
    assert [x["id"] for x in explorer.get("approvals")["lines"]] == [request.id.hex()]
    assert explorer.get("approvals?who=broker-6")["lines"] == []
    assert [x["amount"] for x in explorer.get(f"approvals/{request.id.hex()}")["totals"]] == ["3", "301.25"]
    ledger.reject(request)
    ledger.decline(posted.id, by="broker-5")
