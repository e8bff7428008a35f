"""Links to other ledgers, and a trade across them, in the explorer."""

import pytest

from p2pledger import sync
from p2pledger.services.web.launcher import explorer_beside
from tests.services.web.browser.conftest import Page
from tests.services.web.conftest import Web

pytestmark = pytest.mark.slow


def test_the_explorer_follows_a_trade_across_ledgers(driver):
    with (
        sync.LinkedClusters(validators=1, seed=7, processes=False, index=True, relay=False) as pair,
        pair.portal.wrap_async_context_manager(explorer_beside(pair.directory / "securities")) as address,
    ):
        linked, page = pair.ledgers, Page(driver, address.rstrip("/"))
        terms = linked.terms(
            "securities: broker-1 -> broker-2 50 CND100000017@CSDC", "cash: broker-2 -> broker-1 5012.50 CNY@ICBC"
        )
        Web(page.address).reach(linked.earmark(terms, "securities").check().height)
        page.resize(1280)
        page.open("?links")
        for words in ("Live", "1 / 10,000", "broker-1 → broker-2 50", "proof of the vote of cash"):
            page.sees(words)
        page.picture("links")
        page.go(f"?links={terms.id.hex()}")
        page.sees("Not proved yet")
        linked.earmark(terms, "cash").check()
        linked.finish(terms)
        page.sees("Settled")
        page.picture("cross-trade")
        assert [entry for entry in page.logged("browser") if entry["level"] == "SEVERE"] == []
