"""The scenario ``crowdfunded_company``, played once: its report, and its company in the explorer."""

import csv
import json
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from selenium.webdriver import Chrome
from typer.testing import CliRunner

from p2pledger.cli.app import app
from p2pledger.lab.demo.scenario import find_scenario
from p2pledger.services.web.launcher import address_in
from tests.services.iso20022.official import validated
from tests.services.web.browser.conftest import Page
from tests.services.web.conftest import Web

pytestmark = pytest.mark.slow

SHARE, MARKUP = "CNE100000007@CSDC", "<img src=x>"


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("company") / "cluster"


@pytest.fixture(scope="module")
def report(directory: Path) -> Iterator[Any]:
    file = directory.with_name("company.toml")
    text = find_scenario("crowdfunded_company").read_text().replace("validators = 4", "validators = 1")
    file.write_text(re.sub('"(Working prototype|Employee plan|Split the shares)', rf'"\1 {MARKUP}', text))
    command = [sys.executable, "-m", "p2pledger", "demo", "--scenario", file, "-d", directory]
    command += ["--json", "--explorer", "--stay"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            yield json.loads(process.stdout.readline())
        finally:
            process.terminate()
            assert "Traceback" not in process.communicate()[1]


@pytest.fixture(scope="module")
def web(report: Any, directory: Path) -> Web:
    found = Web(address_in(directory).rstrip("/"))
    found.reach(report["height"])
    return found


def after(report: Any, title: str) -> int:
    return next(step["height"] for step in report["steps"] if title in step["step"])


def test_every_step_ends_as_expected_and_the_books_add_up(report: Any) -> None:
    assert [step for step in report["steps"] if not step["ok"]] == []
    assert (report["passed"], report["findings"]) == (True, [])
    refused = {step["outcome"].partition(":")[0] for step in report["steps"] if step["code"]}
    assert refused >= {"insufficient_free", "related_party", "transfer_restricted", "consent_missing", "below_floor"}


def test_the_cap_table_of_an_earlier_day_is_the_one_that_the_ledger_had_then(report: Any, web: Web) -> None:
    for title in ("Dev exercises 20,000", "Ada and Ben have each sold", "everybody gets half"):
        for path in ("companies/Lumen", "companies/Lumen/grants"):
            then = web.get(f"{path}?at={after(report, title)}")
            if title.startswith("everybody"):  # Dev exercises again on that day.
                then = web.get(f"{path}?at={after(report, 'the last vested options')}")
            replayed = web.get(f"{path}?day={then['day']}")
            for name in then.keys() & {"outstanding", "fully_diluted", "classes", "pools", "lines"}:
                assert replayed[name] == then[name]
            assert [{**each, "name": ""} for each in then.get("stakes", [])] == replayed.get("stakes", [])


def test_events_sql_and_iso_statements_name_the_business(web: Web, directory: Path) -> None:
    def run(*words: str) -> str:
        done = CliRunner().invoke(app, [*words, "--directory", str(directory)])
        assert done.exit_code == 0, done.output
        return done.stdout

    events = web.get(f"parties/Ben/events?asset={SHARE}")["lines"]
    causes = [each["business_cause"] for each in events if each["change"] != "0"]
    assert causes == ["allotment", "trade_sale", "split", "allotment", "merger"]
    repaid = (
        "select party, change::int as amount from postings where business_cause = 'campaign_repayment' and change > 0"
    )
    assert dict(list(csv.reader(run("report", "sql", repaid, "--csv").splitlines()))[1:]) == {
        "Fund": "300000",
        "Ben": "200000",
        "Chloe": "100000",
    }
    for who, expected in (
        ("Ben", [("PLAC", 500_000), ("TRAD", 80_000), ("SPLF", 0), ("PLAC", 200_000), ("MRGR", 1_540_000)]),
        ("Dev", [("ISSU", 20_000), ("SPLF", 0), ("ISSU", 4_000), ("MRGR", 336_000)]),
    ):
        statement = validated(run("message", "out", "transactions", who, "--from", "2020-01-01").encode())
        kind, amount = "{*}SttlmTxOrCorpActnEvtTp/*/{*}Cd", "{*}PstngAmt/{*}Amt"
        postings = [each.TxDtls for each in statement.FinInstrmDtls.Tx]
        assert [(each.findtext(kind), float(each.findtext(amount) or 0)) for each in postings] == expected


def test_the_pages_show_the_company_and_fit(report: Any, web: Web, driver: Chrome, directory: Path) -> None:
    warrant = ["--company=Lumen", "--label=W-1", "--kind=warrant", "--holder=Eve", "--quantity=4800", "--months=48"]
    warrant += ["--exercise-price", "1.25 USD", "--terms", MARKUP, "--json", "--directory", str(directory)]
    web.reach(json.loads(CliRunner().invoke(app, ["captable", "record", *warrant]).stdout)["height"])
    offerings = {each["registration"]: each for each in web.get(f"views/offerings?security={SHARE}")["lines"]}
    [vote] = web.get(f"views/votes?asset={SHARE}")["lines"]
    split = next(each for each in web.get(f"views/actions?asset={SHARE}")["lines"] if each["kind"] == "split")
    selling, bidding = after(report, "the company approves"), after(report, "Fund consents")
    [sale] = web.get(f"instruments/{SHARE}/share-terms?at={selling}")["sales"]
    sold = web.get(f"companies/Lumen?at={after(report, 'each sold a tenth')}")
    label = next(each for each in sold["stakes"] if each["name"] == "Eve")["certificates"][0]["label"]
    expected = {
        "?company=Lumen": ["Titan 2,008,000 100.00 %", "W-1 Warrant Eve", "4,800 0 1.25 USD", "Vests until"],
        f"?company=Lumen&day={sold['day']}": ["Ada 540,000 58.70 % 0 540,000 54.00 %", "48,000 24,000 20,000 4,000"],
        f"?company=Lumen&certificate={label}": ["Chain of title", "Ada 600,000 Issue", "Eve"],
        f"?company=Lumen&grant=ESOP-1&at={bidding}": ["Granted 96,000 Vested 48,000 Exercised 40,000"],
        f"?instrument={SHARE}&at={bidding}": ["Cap table", "Floor price 3.00", "CF-0417", "PO-2231", "Passed", "Split"],
        f"?offering={offerings['CF-0417']['offering']}": ["Repaid 600,000.00", "First production run", "Forfeited"],
        f"?offering={offerings['PO-2231']['offering']}": ["Allotted", "Sold 160,000 Subscribed 320,000"],
        f"?vote={vote['vote']}": ["Passed", "For 690,000 Against 90,000", "780,000 of 920,000"],
        f"?sale={sale['sale']}": ["Completed", "Seller Ada Buyer Eve", "Tag-along"],
        f"?reorganisation={split['action']}": [f"2 {SHARE} for 1", "Done"],
        f"?decisions=Ben&at={after(report, 'Ben subscribes for 100,000')}": ["company offering withdraw Ben"],
        f"?decisions=Ben&at={after(report, 'Fund votes to release')}": [f"prototype {MARKUP}", "For 750,000.00"],
        f"?decisions=Ben&at={selling}": ["company sale buy --by Ben", "company sale tag --by Ben", "Price 8.00"],
        f"?decisions=Ben&at={after(report, 'voting opens')}": ["at least 2/3", "company ballot cast Ben"],
        f"?decisions=Ben&at={bidding}": ["1,420,000 of the 1,500,000", "company sale consent --by Ben"],
        f"?decisions=Dev&at={after(report, 'binds everybody')}": ["--quantity 8000 --price 0.5"],
        f"?member=Ben&at={selling}": ["Open decisions", "Decide on a tag-along"],
    }
    too_wide = "return [...document.querySelectorAll('html, section')].some((one) => one.scrollWidth > one.clientWidth)"
    page = Page(driver, web.address)
    for width, language in ((1280, "en"), (360, "zh")):
        page.resize(width, 700)
        page.open(f"?members&lang={language}")
        for number, (query, words) in enumerate(expected.items()):
            page.go(query)
            page.picture(f"company-{width}-{number:02}")
            assert not page.run("return document.querySelector('.failure')?.innerText"), query
            assert not re.search(r"undefined|NaN|null|\[object|/api/", page.text("body")), query
            assert not page.run(too_wide), query
            assert not page.run("return document.querySelector('main img')"), query
            assert language == "zh" or [each for each in words if each not in page.text()] == [], page.text()
    page.go("?company=Lumen&lang=en")
    choose = "const form = document.querySelector('.filter'); form.day.value = arguments[0]; form.requestSubmit()"
    page.run(choose, sold["day"])
    page.sees("540,000")
    assert [entry for entry in page.logged("browser") if entry["level"] == "SEVERE"] == []
