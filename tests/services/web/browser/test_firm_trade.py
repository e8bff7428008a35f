"""The library, commands, HTTP and the explorer show a firm the same trade after its counterparty has allocated it."""

import pytest

from p2pledger.client.access.consortium import MemberPlan
from p2pledger.cluster.index_folder import folder_of
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.text.display import to_json_value
from p2pledger.sync import Cluster
from tests.cli.conftest import p2pledger as p2pledger
from tests.oversight.reports.conftest import BOND, CASH, Market, at_noon
from tests.services.web.browser.conftest import Page
from tests.services.web.conftest import served

pytestmark = pytest.mark.slow

SELLER, BUYER, VENUE = "broker-1", "broker-2", "VENUE-A"
LEGS = f"{SELLER},{BUYER},{BOND},40; {BUYER},{SELLER},{CASH},4010.00"


@pytest.fixture(scope="module")
def cluster():
    """The venue's trade V-9 is the seller's S-7. Of the buyer's two allocations, the first has settled."""
    with Cluster(1, seed=7, index=True, processes=False, members=[MemberPlan(VENUE, ("venue",))]) as made:
        market, days = made.ledger().market, Market(made.directory, at_noon(made))
        market.set_venue(by="CSDC", asset=BOND, venue=VENUE, on=True).check()
        for firm in SELLER, BUYER:
            market.authorise_venue(account=firm, venue=VENUE, on=True).check()
        market.allow_partial(account=SELLER, on=True).check()
        dates, fee = {"trade_day": days.day(0), "settle_day": days.day(0)}, f"{SELLER},{VENUE},{CASH},0.80"
        market.instruct(by=VENUE, origin="venue", reference="V-9", legs=f"{LEGS}; {fee}", **dates).check()
        market.instruct(by=SELLER, counterparty=BUYER, own_reference="S-7", venue=VENUE, legs=LEGS, **dates).check()
        market.allocate_block(
            instruction="V-9", account=BUYER, asset=BOND, allocations=f"{BUYER},30; {BUYER},10"
        ).check()
        market.settle(by=SELLER, instruction="V-9/1").check()
        market.set_hold(party=SELLER, instruction="V-9/2", on=True).check()
        yield made


@pytest.fixture(scope="module")
def web(cluster):
    with served(folder_of(cluster.directory)) as running:
        running.reach(cluster.ledger().transfer("broker-7", "broker-8", CASH, 1).check().height)
        yield running


def test_the_library_finds_the_trade_by_any_of_its_names(cluster):
    ledger = cluster.ledger()
    trade = ledger.firm_trade("S-7")
    assert (trade.own_reference, trade.common_reference, trade.status) == ("S-7", "V-9", "partly_settled")
    assert (trade.amount.agreed, trade.amount.settled, trade.amount.open) == (401_000, 300_750, 100_250)
    assert [ledger.firm_trade(name, SELLER) for name in ("V-9", "V-9/2")] == [trade, trade]
    assert ledger.firm_trade("V-9", SELLER, skip=1).pieces == trade.pieces[1:]
    assert (ledger.firm_trade("V-9", BUYER).own_reference, ledger.firm_trade("V-9", BUYER).charges) == ("V-9", ())
    with pytest.raises(P2PLedgerError) as caught:
        ledger.firm_trade(trade.trade.hex(), "broker-3")
    assert caught.value.code == "not_a_participant"


def test_the_command_shows_it(cluster, p2pledger):
    def show(*words):
        return p2pledger("instruction", "show", *words, "-d", cluster.directory)

    assert show("S-7", "--json").values["trade"] == to_json_value(cluster.ledger().firm_trade("S-7"))
    text = " ".join(show("V-9/1", "--for", SELLER).data.split())
    assert f"whole trade S-7 of {SELLER} with {BUYER}: partly settled" in text
    for words in "4,010.00 3,007.50 1,002.50", "0.80 0.60 0.20", f"allocation 2 {SELLER} 10 pending":
        assert words in text
    refused = show("V-9", "--for", "broker-3")
    assert (refused.code != 0, "broker-3 takes no part" in refused.talk) == (True, True)


def test_http_shows_it(web):
    trade = web.get(f"instructions/V-9?account={SELLER}")["trade"]
    assert trade == web.get("instructions/S-7")["trade"]
    assert (trade["own_reference"], trade["counterparty_name"], trade["reason"]) == ("S-7", BUYER, "PREA")
    assert [(x["agreed"], x["settled"], x["open"]) for x in trade["price"]] == [("4010.00", "3007.50", "1002.50")]
    paged = web.get(f"views/firm_trade?instruction={trade['trade']}&account={SELLER}&skip=1")
    assert paged["pieces"] == trade["pieces"][1:]
    assert web.get("instructions/V-9?account=broker-3", 400)["code"] == "not_a_participant"


def test_the_explorer_does_not_call_it_cancelled(web, driver):
    page = Page(driver, web.address)
    page.open("?instruction=S-7")
    assert "Partly settled" in page.run("return document.querySelector('h1').parentElement.innerText")
    for words in "Own reference S-7", "4,010.00 3,007.50 1,002.50", f"Allocation 1 {SELLER} 30":
        assert words in page.text()
    assert "Cancelled" not in page.text(".timeline")
    page.picture("firm-trade")
    page.use("the counterparty's view")
    page.until("return document.querySelector('main').innerText.match(/Own reference\\s+V-9/)")
    assert not [entry["message"] for entry in page.logged("browser") if entry["level"] == "SEVERE"]
