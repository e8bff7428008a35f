"""Open pages follow an idle cluster whose nodes fail and recover."""

import json
from collections.abc import Callable

import pytest
from selenium.webdriver import Chrome

from p2pledger.cluster.index_folder import folder_of
from p2pledger.services.web.guard import Reach
from p2pledger.sync import Cluster
from tests.polling import wait_until
from tests.services.web.browser.conftest import Page
from tests.services.web.conftest import bearer, keypair, served

pytestmark = pytest.mark.slow

WITHIN_S = 10


def test_a_killed_node_a_lost_quorum_and_a_recovery_show_within_ten_seconds(driver: Chrome) -> None:
    with (
        Cluster(validators=4, seed=7, index=True) as cluster,
        served(folder := folder_of(cluster.directory)) as web,
        served(folder, reach=Reach(members_only=True)) as private,
    ):
        page, own = Page(driver, web.address), folder.name
        first, second, _ = sorted({seat["name"] for seat in web.get("validators")["sets"][0]["seats"]} - {own})

        def shows(picture: str, *words: str, check: Callable[[str], bool] = bool) -> None:
            wait_until(
                lambda: page.text("body"),
                lambda text: all(each in text for each in words) and check(text),
                timeout_s=WITHIN_S,
                interval_s=0.2,
            )
            page.picture(picture)

        def recovers() -> None:
            shows("recovered", "Live", "Nothing needs attention", check=lambda text: "not answer" not in text)
            assert page.text(".unhealthy") == ""

        page.open("")
        recovers()
        cluster.kill(first)
        shows("killed", f"do not answer: {first}. The others keep", f"{first}: unreachable or silent", "Live")
        member = bearer(private, keypair(cluster, "broker-1"), "broker-1")
        assert json.loads(private.ask("/health", **member)[1])["unheard"] == [first]
        assert "unheard" not in json.loads(private.ask("/health")[1])

        cluster.kill(second)
        shows("stopped", "The network has stopped", f"do not answer: {first}, {second}.", "Not current")
        cluster.restart(first)
        cluster.restart(second)
        recovers()

        cluster.kill(own)
        shows("down", "This node is down", f"{own}: not responding", "Not current")
        assert "has stopped" not in page.text(".frame")
        cluster.restart(own)
        recovers()
        driver.get("about:blank")
