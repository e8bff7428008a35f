"""An investor who is no member works in the browser, with only her key file."""

import pytest
from selenium.webdriver.support.select import Select

from p2pledger import sync
from tests.access.investors import CASH, OTHER, SHARE, investor_network
from tests.cli.conftest import p2pledger as p2pledger
from tests.services.web.browser.conftest import Page

pytestmark = pytest.mark.slow


class InvestorPage(Page):
    def find(self, selector):
        return self.until("return document.querySelector(arguments[0])", selector)

    def follow(self, words):
        self.driver.find_element("link text", words).click()
        self.wait()
        assert not self.run("return document.querySelector('.failure')?.innerText")
        assert OTHER not in self.text()
        self.picture(f"investor-{words}")

    def sign(self, operation):
        self.find(f"button[name={operation}]").click()
        button = self.find("dialog [name=sign]")
        self.picture(f"investor-{operation}")
        assert "votes: \u2013" not in self.text("dialog").lower()
        button.click()
        self.find("dialog [role=alert]")
        assert self.run("return document.querySelector('dialog .notice.good')"), self.text("dialog")
        self.find("dialog [name=close]").click()
        self.until("return !document.querySelector('dialog, [aria-busy]')")


@pytest.mark.parametrize("is_closed", [False, True], ids=["open", "closed"])
def test_an_investor_reads_subscribes_and_votes(driver, tmp_path, p2pledger, is_closed):
    with investor_network(tmp_path, p2pledger, is_closed=is_closed) as network:
        ida, _ = network.register("Ida", 60), network.register(OTHER, 731)
        offering, vote = network.open_offering_and_vote()
        page = InvestorPage(driver, network.web.address)
        page.open("")
        page.picture("investor-sign-in")
        page.choose("main input[name=key]", ida.key_file)
        page.sees("Acme shares")
        page.logged("browser")
        for words in ("Holdings and tasks", "Statement of account", "Drafts", "Instruments", "Offerings", "R-1"):
            page.follow(words)

        page.find("[name=quantity]").send_keys("1.5\n")
        assert "1.5" in page.find(".failure").text
        page.find("[name=quantity]").clear()
        page.find("[name=quantity]").send_keys("25")
        page.sign("subscribe")
        page.sees("Your subscriptions")
        page.picture("investor-subscribed")
        assert [each.quantity for each in network.admin.subscriptions(offering)] == [25]

        page.follow("Open decisions")
        Select(page.find("[name=choice]")).select_by_value("against")
        page.sign("cast_ballot")
        assert [(each.holder, each.votes) for each in network.admin.ballots(vote)] == [("Ida", {"against": 60})]
        page.sign("withdraw_subscription")
        assert network.admin.offering(offering).demand == 0
        assert [each for each in page.logged("browser") if each["level"] == "SEVERE"] == []

        page.go(f"?instrument={SHARE}")
        page.picture("investor-instrument")
        assert "You may not" not in page.text()
        assert not page.run("return document.querySelector('.progress')")
        assert OTHER not in page.text()
        page.go(f"?member={OTHER}")
        page.sees("You may not read this")


def test_an_investor_elects_directors_and_votes_in_a_campaign(driver, tmp_path, p2pledger):
    with investor_network(tmp_path, p2pledger) as network:
        ida, _ = network.register("Ida", 60), network.do("issue", asset=SHARE, target="CCDC", amount=100)
        terms = {"security": SHARE, "money": CASH, "quantity": 100, "price": "1", "lot": 1, "target": 100}
        terms |= {"withdraw_until_ms": "1h", "closes_ms": "3d", "registration": "C-1", "upfront_percent": 20}
        campaign = network.do("open_campaign", by="CCDC", **terms, milestones="prototype,30,30d;launch,50,90d").made
        network.run("company", "offering", "subscribe", "Ida", campaign, 10, "-d", ida.directory)
        network.do("subscribe", investor="broker-1", offering=campaign, quantity=90)
        _, vote = network.open_offering_and_vote(seats=2, candidates=["Ann", "Bo", "Cy"])
        network.cluster.fast_forward("2d")
        network.do("report_milestone", by="CCDC", campaign=campaign, milestone=1, report="ab" * 32)
        page = InvestorPage(driver, network.web.address)
        page.open("?decisions=Ida")
        page.choose("main input[name=key]", ida.key_file)

        page.find("button[name=cast_ballot]").click()
        page.sees("at least one candidate")
        page.find("[name=votes0]").send_keys("100")
        page.find("[name=votes2]").send_keys("20")
        page.picture("investor-election")
        page.sign("cast_ballot")
        assert [each.votes for each in network.admin.ballots(vote)] == [{"Ann": 100, "Cy": 20}]
        Select(page.find("[name=verdict]")).select_by_value("reject")
        page.sign("vote_in_campaign")
        assert [each.verdict for each in network.admin.subscriptions(campaign, "Ida")] == ["reject"]


def test_an_investors_answer_survives_new_blocks_and_her_review_shows_what_it_replaces(driver, tmp_path, p2pledger):
    with investor_network(tmp_path, p2pledger, is_closed=True) as network:
        ida = network.register("Ida", 60)
        offering, vote = network.open_offering_and_vote(seats=2, candidates=["Ann", "Bo", "Cy"])
        page = InvestorPage(driver, network.web.address)
        page.open("?decisions=Ida")
        page.choose("main input[name=key]", ida.key_file)
        page.find("[name=votes0]").send_keys("100")
        page.run("document.activeElement.blur()")
        with sync.connect(ida.directory) as elsewhere:
            elsewhere.do("cast_ballot", by="Ida", vote=vote, asset=SHARE, choices="Bo").check()
            network.web.reach(elsewhere.do("subscribe", investor="Ida", offering=offering, quantity=10).check().height)
        page.until("return document.querySelector('.live').innerText.includes('Not current')")
        assert page.find("[name=votes0]").get_property("value") == "100"

        page.find("button[name=cast_ballot]").click()
        page.find("dialog [name=sign]")
        page.picture("investor-second-ballot")
        struck = "return [...document.querySelectorAll('dialog del')].map((each) => each.innerText)"
        assert page.run(struck) == ["Bo", f"120 {SHARE}"]
        page.find("dialog [name=close]").click()
        page.sign("cast_ballot")
        assert [each.votes for each in network.admin.ballots(vote)] == [{"Ann": 100, "abstain": 20}]
        page.until("return document.querySelector('.live').innerText.includes('Live')")

        page.go(f"?offering={offering}")
        page.find("[name=quantity]").send_keys("5\n")
        page.find("dialog [name=sign]")
        assert f"Subscribed so far: 10 · 20.00 {CASH}" in page.text("dialog")
