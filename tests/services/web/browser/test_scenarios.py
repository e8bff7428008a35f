"""The links of the explorer, followed from its first page, after each scenario."""

import re
from collections import Counter
from math import inf
from pathlib import Path
from urllib.parse import parse_qsl

import pytest
from selenium.webdriver import Chrome

from p2pledger.lab import scenarios
from p2pledger.lab.demo import scenario, venues
from p2pledger.services.web.launcher import address_in
from tests.services.web.browser.conftest import Page
from tests.services.web.browser.screenshot import played
from tests.services.web.conftest import Web
from tests.sizes import sized

pytestmark = pytest.mark.slow

SCENARIOS = (
    *sorted(path.stem for path in Path(scenarios.__file__).parent.glob("*.toml")),
    *(scenario.CONFIDENTIAL_TRADE, scenario.PROGRAMS, scenario.RSCOIN, scenario.TWO_LEDGERS, venues.NAME),
)
LINKS_OF_A_KIND = sized(1, full=inf)
"""How many links are followed from one kind of page to one other kind. At full size, that is every link."""
EXPECTED_REFUSAL = re.compile(r"(/api/v1/application|only_quick=true) - Failed to load resource: .* status of 400")
"""The browser logs the refusals from which a page learns that there is no application, or that a report is long."""
LINKS = "return [...document.querySelectorAll('a[href^=\"?\"]')].map((link) => link.getAttribute('href'))"


def kind_of(query: str) -> tuple[tuple[str, bool], ...]:
    return tuple((name, bool(value)) for name, value in parse_qsl(query[1:], keep_blank_values=True))


def follow_links(page: Page) -> dict[str, list[str]]:
    """Return the faults of the pages that have some."""
    queries, followed, faults = dict.fromkeys([""]), Counter(), {}
    waiting = [*queries]
    page.open("")
    while waiting:
        page.go(query := waiting.pop())
        if found := [each for each in page.faults() if not EXPECTED_REFUSAL.search(each)]:
            faults[query] = found
        for link in page.run(LINKS):
            kinds = kind_of(query), kind_of(link)
            if link not in queries and (followed[kinds] < LINKS_OF_A_KIND):
                queries[link], followed[kinds] = None, followed[kinds] + 1
                waiting.append(link)
    assert len(queries) > 30
    return faults


@pytest.mark.parametrize("name", SCENARIOS)
def test_links_lead_to_pages_without_errors(name: str, driver: Chrome, tmp_path: Path) -> None:
    with played(tmp_path, name) as report:
        assert report["passed"], [step for step in report.get("steps", ()) if not step["ok"]]
        addresses = [address_in(path.parent) for path in tmp_path.rglob("explorer.address")]
        assert len(addresses) == 1 + (name == scenario.TWO_LEDGERS)
        for address in addresses:
            web = Web(address.rstrip("/"))
            web.reach(0)
            web.reach(web.get("status")["final_height"])
            assert follow_links(Page(driver, web.address)) == {}
        if name == "joint_bond_ledger":
            page = Page(driver, web.address)
            page.go("?instrument=CNY@CCB")
            assert "quarantined" in page.text(".heading")
        driver.get("about:blank")
