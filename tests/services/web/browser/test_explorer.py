"""The pages of the explorer, in a browser, over a market that was played."""

import re
from threading import Event

import pytest
from selenium.webdriver.common.keys import Keys

from p2pledger.market.catalogue import FEATURES
from p2pledger.oversight.reports import workload
from p2pledger.primitives.codec import Value
from p2pledger.services.web import statements
from p2pledger.services.web.app import STATIC
from p2pledger.services.web.read_context import ReadContext
from p2pledger.sync import Cluster
from tests.services.web.browser.conftest import Page
from tests.services.web.conftest import Web, bearer, keypair
from tests.services.web.market import BOND, CASH, FUND, MARKUP, SHARE
from tests.sizes import sized

pytestmark = pytest.mark.slow

PAGES = (
    "",
    "?attention=margin_call",
    "?members",
    "?board",
    "?offerings",
    "?books",
    "?book=GOV/17",
    "?repos",
    "?proposals",
    "?member=broker-1",
    "?work=broker-1&only=open",
    "?decisions=broker-1",
    "?instructions",
    "?exceptions",
    "?clearing",
    "?links",
    "?drafts",
    "?trades",
    "?reports",
    "?reports&money=CNY@ICBC&grouping=ultimate",
    "?instruction=SETTLED-1",
    "?statement=broker-1&first=2020-01-01",
    "?instruments",
    f"?instrument={BOND}",
    "?contracts=broker-1",
    "?orders",
    "?blocks",
    "?network",
    "?proofs&block=5",
    "?search=broker",
)

CONTENTS = (
    ("", ["Overview", "Failing instructions ✕ 1 SHORT-1", "Regulatory orders in force ! 1", FUND]),
    ("", ["Margin calls ! 1 Repo · broker-5 → broker-6", "Pending proposals … 1", MARKUP]),
    ("", ["Halted order books ! 1 GOV/17: news pending"]),
    ("?book=GOV/17@VENUE-B", ["Halted", "Last 100.25", "100.25 20 (1)", "100.25 10 Buy", "in bars of 1.0 s"]),
    ("?member=broker-8", ["ASK-1 GOV/17 Sell 100.25 30 10 Good till cancelled"]),
    ("?board", ["broker-2 Sell 5,000 100.875", "Request for quotes"]),
    ("?member=broker-4", ["broker-2 broker-4 Sell 50 100.90"]),
    ("?repos", ["Pledged repo broker-5 → broker-6 10,000", "980,000.00", "Margin call"]),
    ("?statement=broker-1&first=2020-01-01", ["Reconciled", "Sale", "SETTLED-1 broker-2 50,627.50"]),
    ("?proposal=1", [MARKUP, "due_per_block", "CCDC 1 ✓ For", "1 of 4 seats have voted", "Time lock"]),
    ("?members", ["broker-1", "regulator", FUND]),
    ("?member=broker-3", ["Cover a shortfall", "LACK broker-3 lacks 500,000", "10,000,000.00"]),
    ("?member=broker-1", ["Cash ladder", "1,518,750.00", "Waiting for your signature", "DUE-1"]),
    ("?exceptions", ["SHORT-1", "Failing", "UNMATCHED-1", "CMIS", "MSG-1", "DSEC", MARKUP]),
    ("?instruments", [BOND, "Government bond"]),
    (f"?instrument={SHARE}", [FUND, "3.13 %", "Freeze"]),
    (f"?instrument={BOND}", ["Interest", "100.00 CNY@ICBC per 100 × 3%"]),
    ("?contracts=broker-2", ["Active", "broker-1 · broker-2"]),
    ("?orders", ["Freeze", "broker-4", "CSRC", "in force"]),
    ("?network", ["Votes and delays", "Missed turns", " ms", "Simplex BFT", "CCDC", "Exchange market depository"]),
)


def test_a_page_tells_what_there_is(page: Page) -> None:
    """At full size each page loads the scripts anew."""
    page.open("?members")
    for query, words in CONTENTS:
        sized(page.go, full=page.open)(query)
        text = page.text()
        assert [word for word in words if word not in text] == [], (query, text)


def test_the_reports_of_a_large_market_ask_for_a_narrower_question(page: Page, monkeypatch) -> None:
    monkeypatch.setattr(workload, "MAX_RECORDS", 0)
    page.open("?reports")
    assert page.text().count("may take long") == 3
    assert not page.run("return document.querySelector('main table')")
    page.use("Compute it anyway")
    page.sees("LACK")
    assert page.text().count("may take long") == 2
    page.run(
        "const field = document.querySelector('[name=party]'); field.value = 'broker-3'; field.form.requestSubmit()"
    )
    page.sees("broker-1")
    assert "Choose a party" not in page.text()
    page.go("?reports&party=broker-33")
    assert "broker-33" in page.text(".failure")
    assert page.run("return document.querySelector('[name=party]').value") == "broker-33"
    assert all("/reports/" in each["message"] for each in page.logged("browser")), "only the refusals are logged"


def test_a_trade_shows_in_its_block_and_on_a_page_of_its_own(page: Page, objects: dict[str, str]) -> None:
    page.open(f"?block={objects['block']}")
    assert "broker-1 broker-2 100 CND100000017@CSDC" in page.text("table")
    page.open(f"?transaction={objects['transaction']}")
    assert "10,125.50" in page.text()
    assert "Signed by broker-1 broker-2" in page.text()
    assert re.search(
        r"Block proposed .done. [-\d]+ [:\d]+\.\d{3}.* Final .done. [-\d]+ [:\d]+\.\d{3}", page.text(".timeline")
    )


def test_a_failed_instruction_says_why_who_lacks_what_and_what_can_be_done(page: Page, objects: dict[str, str]) -> None:
    page.open(f"?instruction={objects['instruction']}")
    told = page.text(".notice")
    assert re.search(r"broker-3 lacks 500,000 .+ \(CND100000017@CSDC\)", told)
    assert "needs 1,500,000 CND100000017@CSDC, has 1,000,000 available" in told
    assert "Obtain or borrow the missing securities" in told
    assert page.text(".timeline .failed").startswith("Locked")


def test_a_contract_says_what_it_pays_in_both_languages(page: Page, objects: dict[str, str]) -> None:
    page.open(f"?contract={objects['contract']}")
    assert "every 6 months" in page.text()
    assert re.search("Audit trail .* Transaction Agree contract", page.text())
    assert page.run("return document.querySelectorAll('.columns rect').length") in (8, 9)  # a short last period
    page.open(f"?contract={objects['contract']}&lang=zh")
    assert "每6个月" in page.text()
    assert page.run("return [document.documentElement.lang, document.title.slice(0, 2)]") == ["zh", "合约"]


def test_a_repo_shows_how_its_margin_call_comes_about(page: Page, objects: dict[str, str]) -> None:
    page.open(f"?repo={objects['repo']}")
    assert re.search(r"Value pledged 950,850.00 CNY@ICBC Shortfall 29,\d{3}\.\d\d", page.text())


def test_the_navigation_fits_one_line_and_reaches_every_list_by_keyboard(page: Page) -> None:
    page.resize(1024)
    page.open("?network")
    tops = "new Set([...row.children].map((link) => link.offsetTop))"
    assert page.run(f"return [...document.querySelectorAll('.pages')].map((row) => {tops}.size)") == [1, 1]
    page.use("Oversight")
    page.sees("Settlement fails")
    page.run("document.querySelector('.pages [aria-current]').focus()")
    page.use("Proposals")
    page.sees("Settle more in a block")


def test_what_users_wrote_stays_text(page: Page) -> None:
    page.open(f"?member={MARKUP.replace('=', '%3D')}")
    assert page.text("h1") == MARKUP
    assert page.run("return document.querySelectorAll('main img').length") == 0


def test_search_finds_parts_of_names_and_suggests_what_is_near(page: Page) -> None:
    page.open("?search=华泰柏瑞")
    page.until("return document.querySelector('h1').innerText === arguments[0]", FUND)  # The only one: it is opened.
    page.go("?search=SHROT-1")
    assert "Did you mean SHORT-1" in page.text()
    page.go("?search=SHORT-1")
    assert page.text(".found").count("SHORT-1") == 2
    page.go("?search=CND100000018")
    assert "No results" in page.text()
    assert BOND in page.text(".found")


def test_a_new_block_shows_by_itself(page: Page, market: Cluster) -> None:
    page.open("")
    height = market.ledger("broker-1").transfer("broker-7", "broker-8", CASH, "0.01").check().height
    shown = "return Number(document.querySelector('.figures a').innerText.replaceAll(',', '')) >= arguments[0]"
    page.until(shown, height)
    page.go("?member=broker-8")
    market.ledger("broker-7").transfer("broker-7", "broker-8", SHARE, 4_321).check()
    page.sees("1,004,321")


def test_the_past_is_a_part_of_the_address(page: Page) -> None:
    page.open("?member=broker-2&at=4")
    assert "1,000,000" in page.text()
    assert "as of block 4" in page.text(".past")
    assert page.run("return [...document.querySelectorAll('main a')].every((link) => link.search.includes('at=4'))")
    page.run("document.querySelector('.past a').click()")
    page.until("return !document.querySelector('.past') && !document.querySelector('main[aria-busy]')")
    assert "SETTLED" not in page.text()
    assert page.run("return location.search") == "?member=broker-2"


def test_what_is_not_there_says_what_to_do(page: Page) -> None:
    page.open("?instrument=CND100000018@CSDC")
    assert "Did you mean CND100000017@CSDC" in page.text(".failure")
    page.go("?block=999999")
    assert "The newest height" in page.text(".failure")
    page.go("?nonsense")
    assert "no such page" in page.text(".failure")
    page.logged("browser")  # The browser notes refusals as faults.


def test_an_unknown_path_opens_the_explorer(page: Page, explorer: Web) -> None:
    page.open("no/such/path")
    assert "no such page" in page.text(".failure")
    page.open("block/5")
    assert (page.text("h1"), page.driver.current_url) == ("5", f"{explorer.address}/?block=5")
    assert explorer.get("nothing", 404, Accept="text/html")["code"] == "not_found"
    assert explorer.ask("/nothing")[0].status == 404


def test_it_works_by_keyboard_alone(page: Page) -> None:
    page.open("")
    page.press(Keys.TAB)
    assert page.run("return document.activeElement.hash") == "#main"
    page.press("/")
    page.press("broker-3", Keys.ENTER)
    page.until("return document.querySelector('h1').innerText === 'broker-3'")
    assert page.run("return document.activeElement.tagName") == "H1"
    page.open("?instruments")
    page.run("document.querySelector('main h1').focus()")
    page.press(Keys.TAB, Keys.TAB, Keys.ENTER)
    assert page.run("return document.querySelector('th[aria-sort]').innerText") == "Name"
    page.press(Keys.TAB)
    outline = "return getComputedStyle(document.activeElement).outlineStyle"
    assert page.run(outline) == "solid"


@pytest.mark.parametrize(("width", "colours", "language"), [(1280, "light", "en"), (360, "dark", "zh")])
def test_every_page_shows_and_fits(
    page: Page, objects: dict[str, str], width: int, colours: str, language: str
) -> None:
    queries = [*PAGES, *(f"?{kind}={identifier}" for kind, identifier in objects.items())]
    names = [re.split("[=&]", query[1:])[0] or "overview" for query in queries]
    pages = set(re.findall(r'^  (\w+): "\w+",$', (STATIC / "app.js").read_text(), re.MULTILINE))
    pages.update(name for feature in FEATURES if feature.explorer for name in feature.explorer.pages)
    # This market retires nothing, and has no company, program, application or posted draft.
    # Other files test those pages.
    others = {
        "application",
        "company",
        "offering",
        "posted_draft",
        "program",
        "programs",
        "record",
        "reorganisation",
        "sale",
        "store",
        "vote",
    }
    assert {*names, *others} == pages
    page.resize(width, 700)
    page.emulate(prefers_color_scheme=colours)
    page.open(f"?lang={language}")
    too_wide = (
        "return [...document.querySelectorAll('html, section')].filter((one) => one.scrollWidth > one.clientWidth)"
    )
    for number, (name, query) in enumerate(zip(names, queries, strict=True)):
        page.go(query)
        page.picture(f"{width}-{number:02}-{name}")
        assert not page.run("return document.querySelector('.failure')?.innerText"), query
        assert not re.search(r"undefined|NaN|null|\[object", page.text("body")), query
        assert not page.run(too_wide), query


def test_a_desk_does_not_wait_for_its_tasks(page: Page, monkeypatch: pytest.MonkeyPatch) -> None:
    may_answer, view = Event(), ReadContext.view

    def slow_view(context: ReadContext, name: str, *arguments: Value) -> object:
        assert name != "tasks" or may_answer.wait(60)
        return view(context, name, *arguments)

    monkeypatch.setattr(ReadContext, "view", slow_view)
    page.driver.get(f"{page.address}/?member=broker-3")
    page.sees("Positions")
    assert page.text(".figures").startswith("Tasks …")
    may_answer.set()
    page.sees("Cover a shortfall")
    assert re.match(r"Tasks \d", page.text(".figures"))


def test_a_long_statement_links_to_its_other_parts(page: Page, monkeypatch: pytest.MonkeyPatch) -> None:
    query, end_of_page = "?statement=broker-1&first=2020-01-01", statements._end_of_page
    page.open(query)
    assert "only a part" not in page.text()
    monkeypatch.setattr(statements, "_end_of_page", lambda own, after, _, context: end_of_page(own, after, 3, context))
    page.go(query)
    assert "those of this part. Next part" in page.text()
    page.go(page.run("return document.querySelector('main .notice a').search"))
    assert "First part Next part Balances ✓ Reconciled" in page.text()


def test_the_prefix_needs_no_slash(page: Page) -> None:
    page.driver.get(f"{page.address}?member=broker-2")
    page.sees("Cash ladder")


def test_dark_and_light_follow_the_system_until_somebody_chooses(page: Page) -> None:
    brightness = "return getComputedStyle(document.body).backgroundColor.match(/\\d+/g).map(Number)[0]"
    page.open("?network")
    assert page.run(brightness) > 200
    page.emulate(prefers_color_scheme="dark")
    assert page.run(brightness) < 60
    choose = "const [, , theme] = document.querySelectorAll('.switches > *'); theme.value = 'light';"
    page.run(f"{choose} theme.dispatchEvent(new Event('change'))")
    assert page.run(brightness) > 200
    page.open("?network")
    assert page.run(brightness) > 200


def test_every_page_warns_while_the_node_is_not_healthy(page: Page) -> None:
    warning = "return document.querySelector('.unhealthy').innerText"
    page.open("?network")
    assert page.run(warning) == ""
    page.run(
        "const real = fetch; window.told = { ok: false, state: 'catching_up' };"
        "window.fetch = async (path, options) => (path === 'health' ? Response.json(told) : real(path, options));"
    )
    assert "not healthy (catching up)" in page.until(warning)
    page.go("?blocks&lang=zh")
    assert "节点状态异常" in page.run(warning)
    page.picture("unhealthy")
    page.run("told.ok = true")
    page.until(f"{warning} === ''")


def test_the_overview_names_a_validator_that_its_node_cannot_hear(page: Page) -> None:
    page.open("?network")
    page.run(
        "const real = fetch, health = { node: 'CCDC', ok: true, state: 'voting', unheard: ['CSDC'] };"
        "window.fetch = async (path, rest) => (path.endsWith('s/health') ? Response.json(health) : real(path, rest));"
    )
    page.go("")
    assert "Unhealthy nodes ✕ 1 CSDC: unreachable or silent" in page.text(".alerts")


def test_a_page_warns_while_its_responses_are_marked_stale(page: Page) -> None:
    is_shown = "return document.querySelector('.stale').checkVisibility()"
    page.open("?network")
    page.until(f"{is_shown} === false")
    page.run(
        "const real = fetch; window.fetch = async (path, options) => { const response = await real(path, options);"
        "return new Response(response.body, { status: response.status, headers: { 'P2PLedger-Stale': 'cut_off' } }) }"
    )
    page.go("?members")
    page.until(is_shown)
    assert "may be out of date" in page.text(".stale")


def test_a_link_signs_in_and_its_token_leaves_the_address(page: Page, cluster: Cluster, explorer) -> None:
    token = bearer(explorer, keypair(cluster, "broker-1"), "broker-1")["Authorization"].removeprefix("Bearer ")
    page.open(f"#token={token}")
    try:
        assert "broker-1" in page.text(".frame")
        assert page.run("return location.href") == f"{explorer.address}/"
    finally:
        page.run("sessionStorage.clear()")
