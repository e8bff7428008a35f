"""The scenario ``multi_venue_equity``, played once: its report, and its day in the explorer."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from selenium.webdriver import Chrome
from typer.testing import CliRunner

from p2pledger.cli.app import app
from p2pledger.lab.demo.venues import plan
from p2pledger.services.web.launcher import address_in
from tests.services.web.browser.conftest import Page
from tests.services.web.browser.screenshot import DEMO, played
from tests.services.web.conftest import Web

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("venues")


@pytest.fixture(scope="module")
def report(directory: Path) -> Iterator[Any]:
    with played(directory) as found:
        yield found


def test_waiting_saves_funding_and_costs_credit_and_losses(report: Any) -> None:
    assert report.get("passed"), report
    gross, net, one, two = report["ways"].values()
    assert gross["cash_funding"] > net["cash_funding"] > one["cash_funding"] == two["cash_funding"]
    assert gross["credit"]["peak"] < net["credit"]["peak"] < one["credit"]["peak"]
    assert 0 < gross["finality_p50_ms"] < net["finality_p50_ms"] < one["finality_p50_ms"] < two["finality_p50_ms"]
    assert 0 == gross["closed_out"] < net["closed_out"] < one["closed_out"]
    late = plan.WAYS[0].trades(1)[-1]
    for planned, way, failures in zip(plan.WAYS, report["ways"].values(), report["failures"].values(), strict=True):
        assert way["settled"] + way["closed_out"] + failures["stopped"] == report["trades"]
        assert failures["losses"] == max(0, failures["claims"] - plan.COVER - sum(planned.gains(1).values()))
        assert failures["penalties_paid"] == round(late.quantity * 46_40 / 10_000)


def test_the_explorer_shows_cycles_credit_and_the_default(report: Any, directory: Path, driver: Chrome) -> None:
    page = Page(driver, address_in(directory).rstrip("/"))
    Web(page.address).reach(report["height"])
    page.resize(1280)
    page.open("?clearing")
    assert "NET Net cash and securities 5 net-broker-6" in page.text()
    assert "net-fund-1 net-broker-1 Credit line CNY@ICBC 25,000,000.00 0.00" in page.text()
    page.picture("clearing")
    page.go("?clearing=NET")
    for words in (
        "Closed 95 94 1",
        "Net positions of cycle 5",
        "3,800 0 -3,800",
        "Losses from the default of net-broker-6",
    ):
        assert words in page.text().replace("\N{MINUS SIGN}", "-")
    page.picture("clearing-market")
    page.go("")
    assert "Members in default ✕ 4" in page.text(".alerts")
    assert "Uncovered losses ✕ 3" in page.text(".alerts")
    page.go("?member=t2-broker-1")
    assert "20,000.00 pledged as collateral in market T2" in page.text()
    assert [entry for entry in page.logged("browser") if entry["level"] == "SEVERE"] == []


@pytest.mark.usefixtures("report")
def test_wrong_uses_say_what_to_do(directory: Path) -> None:
    for arguments, words in (
        ([*DEMO, "-d", str(directory)], "holds a ledger already"),
        (["demo", "--scenario", "multi_venue"], "Did you mean multi_venue_equity"),
        (["demo", "--stay"], "--stay needs --scenario"),
    ):
        assert words in CliRunner().invoke(app, arguments).stderr
