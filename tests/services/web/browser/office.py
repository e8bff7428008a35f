"""An office of two clerks at the settlement desk. Each browser tab gets one key."""

import time
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from p2pledger import accept_risk, sync
from p2pledger.client.access.keyfiles import KeyFile
from p2pledger.cluster.index_folder import folder_of
from p2pledger.primitives.keys import format_public_key
from p2pledger.services.web.guard import Reach
from tests.market.small_market import key
from tests.services.web.browser.conftest import Page
from tests.services.web.conftest import served
from tests.services.web.market import BOND, CASH, MEMBERS

US, THEM = "broker-1", "broker-2"
NAMED_BOND = f"Government bond ({BOND})"
KEYS = {name: key(name).public_key for name in ("ann", "ben")}


def side(by, own, quantity, price, *, days=9):
    today, due = (time.strftime("%F", time.gmtime(time.time() + 86_400 * each)) for each in (0, days))
    legs = [f"{US},{THEM},{BOND},{quantity}", f"{THEM},{US},{CASH},{price}"]
    terms = {"own_reference": own, "trade_day": today, "settle_day": due, "legs": legs}
    terms |= {"origin": "party", "tolerance": 0, "leg_count": 2}
    return "instruct", {"by": by, "counterparty": THEM if by == US else US, **terms}


class Clerk(Page):
    def sign_in(self, file):
        self.driver.switch_to.new_window("tab")
        self.tab = self.driver.current_window_handle
        self.resize(1280, 800)
        self.open("?work")
        self.choose("main input[name=key]", file)
        self.sees("All open")
        return self

    def click(self, selector):
        self.until("return document.querySelector(arguments[0])", selector)
        self.run("document.querySelector(arguments[0]).click()", selector)

    def type(self, selector, words):
        field = self.driver.find_element("css selector", selector)
        field.clear()
        field.send_keys(words)

    def queue(self, name, count):
        self.driver.switch_to.window(self.tab)
        self.go(self.run("return location.search"))
        self.click(f".queues [value={name}]")
        assert self.text(".queues [aria-pressed=true] strong") == f"{count:,}", self.text()
        return self.text(".rows")

    def review(self, action, *references):
        for selector in [f".rows [aria-label='{each}']" for each in references] or ["[name=all]"]:
            self.click(selector)
        self.click(f".toolbar [name={action}]")
        self.until("return document.querySelector('dialog, .failure')")
        return self.text("dialog, .failure")

    def sign(self):
        self.click("dialog [name=sign]")
        self.until("return document.querySelector('dialog [role=alert]')")
        result = self.text("dialog .content")
        self.click("dialog [name=close]")
        self.until("return !document.querySelector('dialog, [aria-busy]')")
        return result


@pytest.fixture
def office(driver, tmp_path):
    @contextmanager
    def open_office(cluster, steps):
        ledger, first_tab = cluster.ledger(), driver.current_window_handle
        assert all(each.check() for each in ledger.each_of(steps))
        names = [{"key": each.hex(), "name": name.title()} for name, each in KEYS.items()]
        with accept_risk("lockout,remaining-key"):
            done = ledger.do(
                "set_policy",
                account=US,
                key_names=names,
                policy=f"2 of {', '.join(map(format_public_key, KEYS.values()))}",
            ).check()
        with served(folder_of(cluster.directory), reach=Reach(members_only=True)) as web:
            web.reach(done.height)
            for name in KEYS:
                KeyFile(name, key(name)).save(tmp_path / f"{name}.json")
            try:
                clerks = {name: Clerk(driver, web.address).sign_in(tmp_path / f"{name}.json") for name in KEYS}
                yield SimpleNamespace(web=web, **clerks)
            finally:
                for tab in set(driver.window_handles) - {first_tab}:
                    driver.switch_to.window(tab)
                    driver.close()
                driver.switch_to.window(first_tab)
                assert [x for x in driver.get_log("browser") if x["level"] == "SEVERE"] == []

    return open_office


@pytest.fixture
def closed(p2pledger):
    with sync.Cluster(1, seed=7, processes=False, index=True, members=MEMBERS) as running:
        assert p2pledger("network", "readers", "close", "-d", running.directory).code == 0
        yield running
