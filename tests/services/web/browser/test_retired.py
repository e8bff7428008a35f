"""The explorer's pages of records that have retired, in a market of their own."""

from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest
from selenium.webdriver import Chrome
from typer.testing import CliRunner

from p2pledger.cli.app import app
from p2pledger.client.access.consortium import Consortium
from p2pledger.cluster.index_folder import folder_of
from p2pledger.engine.ledger.tables import Table
from p2pledger.sync import Cluster
from tests.oversight.reports.conftest import BOND, CASH, Market, at_noon
from tests.services.web.browser.conftest import Page
from tests.services.web.conftest import served

pytestmark = pytest.mark.slow


def test_a_retired_record_shows_and_its_reference_finds_it_after_its_identifier_was_used_again(
    driver: Chrome, tmp_path: Path
) -> None:
    parameters = replace(Consortium.make(1).genesis.parameters, retention_days=1, duplicate_window_days=1)
    with Cluster(1, seed=7, index=True, processes=False, parameters=parameters) as cluster:
        market, ledger, days = Market(cluster.directory, at_noon(cluster)), cluster.ledger("broker-1"), 0
        client = ledger.inner.client

        def trade(reference: str) -> int:
            """Both calls give the same identifiers."""
            legs = [f"broker-1,broker-2,{BOND},3", f"broker-2,broker-1,{CASH},300.00"]
            terms = {"trade_day": market.day(days), "settle_day": market.day(days), "leg_count": 2, "legs": legs}
            terms |= {"origin": "party", "tolerance": 0, "reference": reference, "salt": "00" * 16}
            ledger.market.instruct(by="broker-2", counterparty="broker-1", **terms).check()
            return ledger.market.instruct(by="broker-1", counterparty="broker-2", **terms).check().height

        trade("OLD")
        old = ledger.portal.call(client.rows, Table.INSTRUCTIONS).lines[0][0].hex()
        while days < 7:
            cluster.advance(timedelta(days=1))
            last, days = ledger.transfer("broker-8", "broker-7", CASH, 1).check().height, days + 1
        with served(folder_of(cluster.directory)) as web:
            page = Page(driver, web.address)
            web.reach(last)
            page.resize(360)
            page.open(f"?record={old}")
            page.sees("OLD")
            assert "300.00" in page.text()
            page.picture("record")
            assert page.run("return document.querySelector('main a[download]').download") == f"{old[:16]}.proof"
            assert page.run("return document.documentElement.scrollWidth <= document.documentElement.clientWidth")
            saved = page.download("main a[download]", tmp_path / "saved")
            assert CliRunner().invoke(app, ["proof", "verify", str(saved), "-d", str(cluster.directory)]).exit_code == 0
            page.go("?proofs")
            page.choose("main input[type=file]", saved)
            page.sees("the proof of a retired record")

            web.reach(trade("NEW"))
            assert web.get(f"instructions/{old}")["instruction"]["told"]["line"]["reference"] == "NEW"
            assert web.get("instructions/OLD", 400)["code"] == "identifier_used"
            page.open("?search=OLD")
            page.run("document.querySelector('.found a').click()")
            page.until(
                "return document.querySelector('.past') && document.querySelector('h1').innerText.includes('OLD')"
            )
            faults = [entry["message"] for entry in page.logged("browser") if entry["level"] == "SEVERE"]
            driver.get("about:blank")
    assert not faults
