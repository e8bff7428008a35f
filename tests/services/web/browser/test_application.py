"""An application's methods, events and calls in the explorer."""

from datetime import UTC, datetime

import pytest
from selenium.webdriver import Keys

from p2pledger.application import Account, Call, Rejected
from p2pledger.cluster.index_folder import folder_of
from p2pledger.primitives.applications.notation import call_text
from p2pledger.primitives.applications.values import encode_value
from p2pledger.primitives.codec import encode
from p2pledger.primitives.market.applications import APPLICATION_ACCOUNT, CallApplication
from p2pledger.sync import Cluster
from tests.market.features.applications.probe import Probe
from tests.services.web.browser.conftest import Page
from tests.services.web.conftest import bearer, keypair, served
from tests.services.web.shop import CASH, SACK, Shop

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
        assert errors_of(page) == []


def errors_of(page):
    return [entry for entry in page.logged("browser") if entry["level"] == "SEVERE"]


def run_query(page, name, **typed):
    form = f"details[data-query={name}]"
    page.run(f"document.querySelector('{form}').open = true")
    for parameter, text in typed.items():
        field = page.driver.find_element("css selector", f"{form} input[name={parameter}]")
        field.clear()
        field.send_keys(text)
    page.press(Keys.ENTER)


@pytest.mark.slow
def test_the_explorer_shows_calls_the_store_and_queries(driver):
    with (
        Cluster(1, application=Shop, holdings={CASH: 100}, processes=False, index=True) as cluster,
        served(folder_of(cluster.directory)) as web,
    ):
        ledger = cluster.ledger("alice")
        paid = ledger.call("order", by="alice", sack=SACK, note=MARKUP + "\u202e", pay={CASH: 40}).outcome
        with pytest.raises(Rejected):
            ledger.call("refund", by="bob", to="bob", units=0, once="k")
        calls = [Call("order", sack=SACK, note="long " * 100), Call("refund", to="bob", units=5, times=2)]
        web.reach((last := ledger.call_all(calls, by="bob").outcome).height)
        page = Page(driver, web.address.rstrip("/"))
        page.open("?application")
        page.sees('"kilograms": "2.5", "milled": "2031-03-09"}) → 1')
        text = page.text()
        for words in (
            f'ordered(note="{MARKUP}\\u{{202e}}", number=1)',
            "alice → Application's account: 40 EUR@BANK",
            "nothing: <b>no units</b>",
            "is in no block",
        ):
            assert words in text
        run_query(page, "find", owner="alice", grains=str(10**20 + 1))
        page.sees(f'[["alice", "{MARKUP}')
        page.picture("application")
        assert page.run("return document.querySelectorAll('main img, main b').length") == 0
        page.go("?application&method=refund")
        assert "alice → Application's account" not in page.text()
        page.go(f"?block={paid.height}")
        page.sees("Application's account")
        assert "Nothing settled" not in page.text()
        page.picture("application-block")
        page.go(f"?transaction={last.id.hex()}")
        for words in "order → 2", "refund → null", "refunded(time=1)", "Application's account → bob":
            page.sees(words)
        page.picture("application-transaction")
        page.go("?store")
        page.sees('"grains": "100000000000000000001"')
        page.use('"order"')
        page.sees("All rows")
        assert '"orders"' not in page.text()
        page.picture("application-store")
        page.go(f"?member={APPLICATION_ACCOUNT.hex()}")
        assert page.text("h1") == "Application's account"
        page.resize(390)
        page.open("?application&lang=zh")
        page.sees("应用账户")
        assert "application." not in page.text()
        assert page.run("return document.documentElement.scrollWidth") <= 390
        page.picture("application-phone")
        assert errors_of(page) == []
        page.open("?application&lang=en")
        run_query(page, "find", owner="nobody", grains="1")
        page.sees("nobody")


@pytest.mark.slow
def test_a_member_of_a_closed_network_sees_its_own_calls_and_no_store(driver):
    options = {"holdings": {CASH: 100}, "processes": False, "index": True, "overrides": {"starts_closed": 1}}
    with Cluster(1, application=Shop, **options) as cluster, served(folder_of(cluster.directory)) as web:
        for name in "bob", "alice":
            outcome = cluster.ledger(name).call("order", by=name, sack=SACK, note=f"of {name}").outcome
        web.reach(outcome.height)
        token = bearer(web, keypair(cluster, "alice"))["Authorization"].removeprefix("Bearer ")
        page = Page(driver, web.address.rstrip("/"))
        page.open(f"?application#token={token}")
        page.sees("of alice")
        assert "of bob" not in page.text()
        page.picture("application-closed")
        page.go(f"?transaction={outcome.id.hex()}")
        page.sees("Only the readers of everything see events")
        page.go("?store")
        page.until("return document.querySelector('[data-denied]')")
        assert "of bob" not in page.text()


DESCRIBE = """
const [operations, done] = arguments;
import("./signing/description.js").then(async ({ Description }) => {
  const steps = operations.map((each) => ({ operations: [each] }));
  const words = await Description.of(steps);
  done(steps.map((step) => words.step(step)[0].textContent));
}).catch((error) => done(String(error)));
"""


@pytest.mark.slow
def test_an_approver_reads_a_call_s_arguments_from_its_bytes(driver):
    bob = Account.of_member("bob")
    arguments = {
        "accounts": [bob, Account(bytes(32))],
        "numbers": [0, 127, -1, -33, 300, -70_000, 2**40, -(2**63), 2**63 - 1, 10**30, -(10**30)],
        "others": [None, True, False, b"\x00\xff", "é" * 200, list(range(20)), {str(key): key for key in range(20)}],
        "sack": SACK,
        "times": [datetime(2031, 3, 9, 8, 7, 6, tzinfo=UTC), datetime(1, 1, 1, 0, 0, 0, 5, tzinfo=UTC)],
    }
    data, malformed = encode_value(arguments), [b"\x91\x01", b"\x82\xa1a\x01\xa1a\x02", b"\x81\xa1a", b"\x80\x00"]
    calls = [CallApplication(bytes(bob), "order", each) for each in (data, b"", b"\x81\xa6a=1, b\x02", *malformed)]
    with (
        Cluster(1, application=Shop, processes=False, index=True) as cluster,
        served(folder_of(cluster.directory)) as web,
    ):
        page = Page(driver, web.address.rstrip("/"))
        page.open("?application&lang=en")
        texts = driver.execute_async_script(DESCRIBE, [encode(each.values()).hex() for each in calls])
    expected = call_text("order", data, lambda account: "bob" if account == bob else account.hex())
    assert [expected in texts[0], "order()" in texts[1], 'order("a=1, b"=2)' in texts[2]] == [True] * 3, texts
    assert all(each.hex() in text and "order(" not in text for each, text in zip(malformed, texts[3:], strict=True))
