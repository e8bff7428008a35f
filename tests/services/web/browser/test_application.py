"""An application's methods, events and calls in the explorer."""

import pytest

from p2pledger.cluster.index_folder import folder_of
from p2pledger.sync import Cluster
from tests.market.features.applications.probe import Probe
from tests.services.web.browser.conftest import Page
from tests.services.web.conftest import served

MARKUP = "<img src=x onerror=alert(1)>"


@pytest.mark.slow
def test_the_explorer_decodes_calls_and_events(driver):
    with (
        Cluster(1, application=Probe, processes=False, index=True) as cluster,
        served(folder_of(cluster.directory)) as web,
    ):
        cluster.ledger("alice").call("plan", by="alice", first=7, count=1)
        outcome = cluster.ledger("alice").call("put", by="alice", key=MARKUP).outcome
        web.reach(outcome.height)
        page = Page(driver, web.address.rstrip("/"))
        page.open("?application")
        for words in "take(units: int)", "ring(number=7)", "Python version", f'put(key="{MARKUP}", sender="alice")':
            page.sees(words)
        page.go(f"?transaction={outcome.id.hex()}")
        page.sees(f'put(key="{MARKUP}")')
        assert [entry for entry in page.logged("browser") if entry["level"] == "SEVERE"] == []
