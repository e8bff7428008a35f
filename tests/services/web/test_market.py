"""What the interface works out itself, held against what was done in the played market."""

from datetime import date
from decimal import Decimal
from operator import itemgetter
from typing import Any
from urllib.parse import quote

import pytest

from p2pledger.sync import Cluster
from tests.services.web.conftest import PREFIX, Web
from tests.services.web.market import BOND, CASH, SHARE

pytestmark = pytest.mark.slow


def paged(web: Web, path: str) -> list[Any]:
    page = web.get(path)
    return page["lines"] + (paged(web, page["next"].removeprefix(f"{PREFIX}/api/v1/")) if page["next"] else [])


def test_each_open_trade_is_in_one_queue_once(explorer: Web) -> None:
    def codes(path: str) -> list[tuple[str, str]]:
        return sorted((one["line"]["reference"], one["line"]["code"]) for one in paged(explorer, path))

    assert codes("exceptions?limit=1") == [("SHORT-1", "LACK"), ("UNMATCHED-1", "CMIS")]
    assert codes("exceptions?party=broker-1") == [("SHORT-1", "CLAC"), ("UNMATCHED-1", "CMIS")]
    assert codes("due?limit=1") == [("2026/07 50%", "FUTU"), ("DUE-1", "FUTU")]
    assert codes("due?party=broker-3") == []


def test_the_cash_ladder_has_trades_contracts_and_income(explorer: Web) -> None:
    answer = explorer.get("parties/broker-1/ladder")
    [ladder], today = answer["lines"], date.fromisoformat(answer["at"]["time"][:10])
    found = [
        ((date.fromisoformat(one["day"]) - today).days, one["incoming"], one["outgoing"], one["unmatched"])
        for one in ladder["days"]
    ]
    assert found == [
        (0, "0.00", "1518750.00", "0.00"),  # overdue
        (4, "70878.50", "0.00", "0.00"),
        (5, "0.00", "0.00", "30376.50"),
        (9, "0.00", "1000000.00", "0.00"),  # the loan is paid out
        (29, "37459.50", "0.00", "0.00"),  # half a year of 3 % on 998,000, 1,500,000 bought and 700 sold
    ]
    assert (ladder["asset"], ladder["opening"], ladder["days"][-1]["balance"]) == (CASH, "10201255.00", "7790843.00")
    [borrower] = explorer.get("parties/broker-2/ladder?days=10")["lines"]
    assert borrower["days"][-1]["incoming"] == "1000000.00"


def test_a_trade_is_matched_when_its_second_side_comes(explorer: Web) -> None:
    first, second = (
        explorer.get(
            f"instructions/{explorer.get(f'instructions?reference=SETTLED-1&by={by}')['lines'][0]['line']['id']}"
        )
        for by in ("broker-1", "broker-2")
    )
    heights = {step["name"]: step["height"] for step in first["steps"]}
    assert heights["entry"] < heights["matched"] == second["steps"][0]["height"] < heights["final"]
    assert first["block_steps"][-1]["step"] == "final"
    assert first["block_steps"][-1]["time"] >= first["steps"][-1]["time"]


def test_a_reference_names_an_instruction_or_the_nearest(explorer: Web) -> None:
    found = explorer.get(f"instructions/{quote('2026/07 50%', safe='')}")
    assert found["instruction"]["told"]["line"]["reference"] == "2026/07 50%"
    assert explorer.get("instructions/SHORT-7", status=404)["hint"] == "Did you mean SHORT-1?"


def test_pages_of_the_events_of_one_asset_lose_none(explorer: Web) -> None:
    lines = paged(explorer, f"parties/broker-1/events?asset={BOND}&limit=2")
    assert sum(Decimal(line["change"]) for line in lines) == 998_000


def test_concentration_is_that_of_the_whole_register(explorer: Web) -> None:
    found = explorer.get(f"instruments/{SHARE}/concentration")
    register = paged(explorer, f"instruments/{SHARE}/holders?at={found['at']['height']}")
    held = sorted((int(line["free"]) for line in register), reverse=True)
    assert ([int(line["free"]) for line in found["largest"]], found["is_whole"]) == (held[:10], True)
    assert found["herfindahl"] == pytest.approx(sum((one / sum(held)) ** 2 for one in held))


def test_a_statement_adds_up(explorer: Web) -> None:
    found = explorer.get(f"parties/broker-1/statement?first=2020-01-01&asset={CASH}")
    assert (found["adds_up"], found["lines"][-1]["balance"]) == (True, "10201255.00")


@pytest.mark.parametrize("limit", [1, 7])
def test_the_pages_of_a_statement_join_to_the_whole(explorer: Web, limit: int) -> None:
    path = "parties/broker-1/statement?first=2020-01-01"
    whole, pages = explorer.get(path), [explorer.get(f"{path}&limit={limit}")]
    while pages[-1]["next"]:
        pages.append(explorer.get(pages[-1]["next"].removeprefix(f"{PREFIX}/api/v1/")))
    assert whole["next"] is None
    assert len(pages) > 2
    assert all(page["adds_up"] for page in pages)
    lines = sorted((line for page in pages for line in page["lines"]), key=itemgetter("account", "asset"))
    shown = itemgetter("account", "asset", "bucket", "height", "amount", "balance", "business_cause", "own_reference")
    assert list(map(shown, lines)) == list(map(shown, whole["lines"]))

    def held(page: Any, end: str) -> dict[tuple[str, str], str]:
        return {(one["asset"], one["bucket"]): one[end] for one in page["balances"] if Decimal(one[end])}

    closings = [held(whole, "opening"), *(held(page, "closing") for page in pages)]
    assert closings == [*(held(page, "opening") for page in pages), held(whole, "closing")]


def test_the_feed_comes_in_pages_also_within_a_block(market: Cluster, explorer: Web) -> None:
    sale = {"seller": "broker-7", "security": BOND, "quantity": 3, "price": f"300 {CASH}"}
    sales = [("trade", {**sale, "buyer": f"broker-{number}"}) for number in (5, 6, 8)]
    explorer.reach(market.ledger("broker-7").all_of(sales).check().height)
    whole = explorer.get("trades")["lines"]
    assert paged(explorer, "trades?limit=1") == paged(explorer, "trades?limit=2") == whole
    assert [line["buyer"] for line in whole[:3]] == ["broker-8", "broker-6", "broker-5"]
    assert [line["quantity"] for line in paged(explorer, "trades?party=broker-1")] == [
        "500",
        "500",
        "400",
        "300",
        "200",
        "100",
    ]


def test_refused_messages_come_without_the_folder_of_their_file(explorer: Web) -> None:
    lines = paged(explorer, "exceptions/messages?limit=1")
    assert [(line["file"], line["account_name"]) for line in lines] == [
        ("MSG-1.xml", "broker-2"),
        ("MSG-2.xml", "broker-2"),
    ]


def test_reports(explorer: Web) -> None:
    [fail] = explorer.get("reports/fails")["lines"]
    assert (fail["reference"], fail["parties"], fail["value"]) == ("SHORT-1", ["broker-3"], "1518750.00")
    venues = [(line["venue"], line["settled"], line["book_trades"]) for line in explorer.get("reports/venues")["lines"]]
    assert venues == [("VENUE-A", 1, 0), ("VENUE-B", 0, 1)]
    owed = paged(explorer, "reports/exposure?party=broker-3&limit=1")
    assert {(line["debtor"], line["gross"]) for line in owed} == {("broker-3", "1500000"), ("broker-1", "1518750.00")}


def test_a_slow_link_shows_as_a_delay(market: Cluster, explorer: Web) -> None:
    for other in ("CCDC", "CSDC", "VENUE-B"):  # Else its blocks could come sooner by a detour.
        market.delay(other, "VENUE-A", 120)
    try:
        heights = [
            market.ledger("broker-7").transfer("broker-7", "broker-8", CASH, "1").check().height for _ in range(8)
        ]
    finally:
        market.heal()
    explorer.reach(heights[-1])
    found = explorer.get(f"validators/activity?at={heights[-1]}&limit={heights[-1] - heights[0]}")
    nodes = {line["name"]: line for line in found["lines"]}
    assert nodes["VENUE-A"]["delay"]["median_s"] > max(0.1, nodes["CCDC"]["delay"]["median_s"])
    assert sum(line["signed"] for line in nodes.values()) >= 3 * found["finalisations"] > 0


@pytest.mark.parametrize("kind", ["contract", "repo", "order", "transaction"])
def test_search_finds_the_digits_that_statements_print(explorer: Web, objects: dict[str, str], kind: str) -> None:
    [found] = explorer.get(f"search?text={objects[kind][:8]}")["lines"]
    assert (found["kind"], found["id"]) == (kind, objects[kind])
