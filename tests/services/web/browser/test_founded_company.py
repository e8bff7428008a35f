"""A company raises money, pays a dividend and holds a vote on a founded network. The investor Ida uses Chromium."""

import re

import pytest
from selenium.webdriver.support.select import Select

from tests.cluster.institutions.issuance import OPENING_CASH, founded_network
from tests.cluster.institutions.market import CASH
from tests.polling import wait_until
from tests.services.web.browser.conftest import Page
from tests.services.web.conftest import served_apart

pytestmark = pytest.mark.slow

SHARE, QUESTION = "DE0005140008@CSD", "Open a second factory"
ALLOTTED = {"Ida": 600, "Jon": 300, "Kim": 100}
"""They ask for 1,500 shares and 1,000 are on offer, so each gets two thirds."""


class Investor(Page):
    def sign_in(self, key_file):
        self.run("try { sessionStorage.clear() } catch {}")  # The token of an earlier day has expired.
        self.open("")
        self.choose("main input[name=key]", key_file)
        self.until("return location.search === '?member=Ida'")
        self.wait()

    def element(self, selector):
        return self.until("return document.querySelector(arguments[0])", selector)

    def visit(self, label, words):
        self.driver.find_element("css selector", "nav").find_element("link text", label).click()
        self.sees(words)

    def check(self, name):
        self.picture(f"founded-{name}")
        assert not self.run("return document.querySelector('.failure')?.innerText")
        assert not re.search(r"Jon|Kim|undefined|NaN|\[object", self.text("body"))

    def sign(self, operation):
        """Return the review that she has signed."""
        self.element(f"button[name={operation}]").click()
        button, review = self.element("dialog [name=sign]"), self.text("dialog")
        self.check(f"review-{operation}")
        button.click()
        self.element("dialog [role=alert]")
        assert self.run("return document.querySelector('dialog .notice.good')"), self.text("dialog")
        self.element("dialog [name=close]").click()
        return review


def test_a_company_raises_money_pays_a_dividend_and_holds_a_vote(tmp_path, monkeypatch, driver) -> None:
    with founded_network(tmp_path, monkeypatch) as network, served_apart(tmp_path / "CSD", "--members-only") as web:
        ida = Investor(driver, web.address)
        raise_money(network, ida)
        pay_dividend(network)
        hold_vote(network, ida)
        ida.sign_in(network.key_file("Ida"))
        ida.sees("39,200.00")
        ida.check("holdings")
        ida.visit("Statement of account", "39,200.00")
        first_day = ida.element("main [name=first]")
        ida.run("arguments[0].value = arguments[1]; arguments[0].form.requestSubmit()", first_day, network.day(0))
        ida.sees("Dividend")
        ida.check("statement")
        assert {"1,200.00", "39,200.00"} <= set(re.findall(r"[\d,.]+", ida.text()))
        network.assert_finished_and_private()


def raise_money(network, ida) -> None:
    network.list_security(SHARE, "Acme ordinary share", 1_000, cfi="ESVUFR", ticker="ACME", maturity_date="none")
    network.offer(SHARE, 1_000, price=20)
    network.subscribe("Jon", 450)
    network.subscribe("Kim", 150)
    ida.sign_in(network.key_file("Ida"))
    ida.check("tasks")
    ida.visit("Open decisions", "If you do nothing")
    ida.element("[name=quantity]").send_keys("900")
    ida.check("offering")
    assert "18,000.00" in ida.sign("subscribe")
    network.set_clock(1)
    network.await_holdings("Acme", {CASH: 20_000})
    for who, shares in ALLOTTED.items():
        network.await_holdings(who, {SHARE: shares, CASH: OPENING_CASH - 20 * shares})


def pay_dividend(network) -> None:
    dates = {"record_date": network.day(2), "payment_date": network.day(3)}
    network.propose(
        "asset action announce", by="Acme", kind="dividend", asset=SHARE, per=1, money=CASH, amount=2, **dates
    )
    action, amount = network.await_funding_task("dividend")
    assert amount == "2,000.00"
    network.run("Acme", "asset action fund", action=action, money=CASH, amount=amount)
    network.set_clock(3)
    for who, shares in ALLOTTED.items():
        network.await_holdings(who, {SHARE: shares, CASH: OPENING_CASH - 20 * shares + 2 * shares})
    assert network.holdings("Acme") == {CASH: 18_000}


def hold_vote(network, ida) -> None:
    terms = {"record_date": network.day(3), "closes": f"{network.day(7)}T11:59Z", "majority": "at least 2/3"}
    task = network.propose("company ballot call", by="Acme", question=QUESTION, assets=SHARE, **terms)
    assert QUESTION in task["sentence"]
    network.set_clock(4)
    for who, choice in (("Jon", "against"), ("Kim", "for")):
        vote = network.await_task(who, "cast_ballot", QUESTION)["reference"]
        network.run(who, "company ballot cast", who, vote, choice)
    ida.sign_in(network.key_file("Ida"))
    ida.visit("Open decisions", QUESTION)
    Select(ida.element("select[name=choice]")).select_by_value("for")
    ida.check("ballot")
    assert QUESTION in ida.sign("cast_ballot")
    network.set_clock(7)
    wait_until(lambda: network.run("Acme", "company ballot show", vote), lambda shown: shown["result"] == "passed")
    ida.sign_in(network.key_file("Ida"))
    wait_until(lambda: ida.go(f"?vote={vote}") or "Passed" in ida.text())  # The index follows the node.
    ida.check("result")
    assert "For 700 Against 300" in ida.text()
