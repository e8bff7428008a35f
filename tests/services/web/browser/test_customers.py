"""Runs the tutorial of brokers and customers, then walks each reader's commands and pages of that day.

A reader sees no bare identifier of an account that it may name, and no name of a customer that it may not know.
"""

import re
import socket
from dataclasses import dataclass
from datetime import UTC, datetime

import pytest

from p2pledger import sync
from tests.cli.commands import assert_keys_are_private
from tests.cluster.institutions.market import Market, market_in
from tests.documented_commands import REPOSITORY, Command, commands, run_all
from tests.services.web.browser.conftest import Page
from tests.services.web.conftest import served_apart
from tests.sizes import FULL_SIZE, sized

pytestmark = pytest.mark.slow

TUTORIAL = (REPOSITORY / "docs/start/brokers-and-customers.md").read_text("utf-8")
BROKERS = {"Carla": "Alder", "Dan": "Birch"}
READERS = {"carla": "Carla", "dan": "Dan", "ben": "Alder", "birch": "Birch", "csd": "CSD"}
"""The party of each directory."""
KNOWN = {"alder": {"Carla"}, "ben": {"Carla"}, "carla": {"Carla"}, "birch": {"Dan"}, "dan": {"Dan"}, "csd": {*BROKERS}}
SHARE, BOND = "DE0007164600", "DE0001102580"
COUNTERPARTIES = """return [...document.querySelectorAll("main table")].flatMap((table) => {
    const at = [...table.tHead.rows[0].cells].findIndex((cell) => cell.textContent.startsWith("Counterparty"));
    return at < 0 ? [] : [...table.tBodies[0].rows].map((row) => row.cells[at].innerText);
})"""
HEADER = "reference,trade_date,settlement_date,seller,buyer,instrument,quantity,amount,currency"


@dataclass
class Day:
    market: Market
    output: str
    identifiers: dict[str, str]
    """The accounts, by the names under which people know them."""

    def run(self, reader, *words):
        done = self.market.tried(reader, *words)
        assert done.code == 0, (reader, words, done.talk)
        return done.data + done.talk

    def faults(self, reader, text):
        """Return the lines with a name that the reader may not know, or with an identifier in place of a name."""
        hidden = [name for name in BROKERS if name not in KNOWN[reader]]
        bare = [hexed[:6] for name, hexed in self.identifiers.items() if name.rpartition("/")[2] not in hidden]
        pattern = "|".join([*(rf"\b{name}\b" for name in hidden), *(rf"\b{digits}" for digits in bare)])
        return [f"{reader}: {line}" for line in text.splitlines() if re.search(pattern, line)]


def enter_open_trades(day):
    """Add a trade that is short of cover, a break, a side without a counterpart, and a request that waits."""
    today = f"{datetime.now(UTC):%F}"

    def load(reader, *rows):
        party, path = READERS[reader], day.market.home / "more.csv"
        path.write_text("\n".join([HEADER, *(f"{name},{today},{today},{terms},EUR" for name, terms in rows)]))
        report = day.market.tried(reader, "import", path, "--party", party, "--own-side", "--json").values
        assert not report["problems"]
        return list(report["approvals"])

    sale, purchase = "Alder/Carla,Birch", "Alder,Birch/Dan"
    [request] = load("ben", ("A-2", f"{sale},{SHARE},900,900"), ("A-3", f"{sale},{BOND},5,495"))
    day.run("alder", "account", "approval", "approve", request)
    load("birch", ("B-2", f"{purchase},{SHARE},900,900"), ("B-3", f"{purchase},{BOND},5,459"))
    load("birch", ("B-4", f"Birch/Dan,Alder,{SHARE},7,300"))
    load("ben", ("A-5", f"{sale},{BOND},1,99"))


@pytest.fixture(scope="module")
def day(tmp_path_factory):
    home = tmp_path_factory.mktemp("day")
    with socket.create_server(("127.0.0.1", 0)) as free:
        page = TUTORIAL.replace(":17600", f":{free.getsockname()[1]}")
    announce = Command(0, 'p2pledger() { echo "### ${*: -1}"; command p2pledger "$@"; }')
    script = commands(page.replace("$ p2pledger node run", "$ env p2pledger node run"))
    status, output = run_all([announce, *script], home)
    assert status == 0, output
    with market_in(home) as market:
        market.start("csd")
        market.healthy("csd")
        with sync.connect(home / "csd") as ledger:
            identifiers = {name: account.hex() for name, account in ledger.names().accounts.items()}
        for customer, broker in BROKERS.items():
            name = f"{broker}/{customer}"
            identifiers[name] = market.at(customer.lower(), "holdings", customer)["at_brokers"][0]["account"]
        assert set(identifiers) == {*READERS.values(), "Alder/Carla", "Birch/Dan"}
        enter_open_trades(made := Day(market, output, identifiers))
        yield made


def test_the_trade_settles_within_25_commands(day):
    until_settled = "\n".join(each.script for each in commands(TUTORIAL.partition("## Check the result")[0]))
    assert not re.search(r"\b(for|while)\b", until_settled)
    assert len(re.findall(r"\bp2pledger ", until_settled)) <= 25
    assert re.search(r"^total .*", TUTORIAL, re.MULTILINE)[0] in day.output
    assert re.findall(r"(\S+) +Alder/Carla +(\S+) +\S+\n", day.output.rpartition("###")[2]) == [
        (f"({BOND}@CSD)", "20"),
        (f"({SHARE}@CSD)", "200"),
        ("EUR@CSD", "4,100.00"),
    ]
    with sync.connect(day.market.home / "dan") as ledger:
        assert ledger.holdings("Dan", at_brokers=True) == {f"{SHARE}@CSD": 100, "EUR@CSD": 5_900}
    assert_keys_are_private(day.market.home, KNOWN)


def test_commands_name_the_accounts_that_their_reader_may_know(day):
    texts = [(reader, text) for reader, text in re.findall(r"### (\w+)\n([^#]*)", day.output) if reader in KNOWN]
    today = f"{datetime.now(UTC):%F}"
    for reader, party in READERS.items():
        for who in party, *(f"{BROKERS[each]}/{each}" for each in KNOWN[reader]):
            for words in (
                ("holdings", who),
                ("party", "tasks", who),
                ("account", "positions", who),
                ("statement", who, "--from", today),
                ("instruction", "list", "--party", who),
                ("instruction", "breaks", who),
            ):
                texts.append((reader, day.run(reader, *words)))
        for line in day.market.at(reader, "instruction", "list", "--party", party)["lines"]:
            texts.append((reader, day.run(reader, "instruction", "show", line["id"])))
    for line in day.market.at("ben", "account", "approval", "list", "Alder")["requests"]:
        texts.append(("ben", day.run("ben", "account", "approval", "show", line["id"])))
    texts.append(("csd", day.run("csd", "asset", "holders", f"{SHARE}@CSD")))
    assert [line for reader, text in texts for line in day.faults(reader, text)] == []
    for reader in READERS:
        read = "".join(text for each, text in texts if each == reader)
        assert all(f"{BROKERS[customer]}/{customer}" in read for customer in KNOWN[reader])
        assert f"Acme shares ({SHARE}@CSD)" in read


def test_refusals_name_the_security(day):
    share = f"Acme shares ({SHARE}@CSD)"
    refused = day.market.tried("birch", "tx", "transfer", "Birch/Dan", "Birch", f"{SHARE}@CSD", "101")
    assert f"who:   Birch/Dan lacks 1 {share}\n" in refused.talk
    forecast = day.market.tried("ben", "instruction", "simulate", "A-2")
    assert f"who:   Alder/Carla lacks 700 {share}\n" in forecast.talk
    forecast = day.market.tried("birch", "instruction", "simulate", "B-2")
    assert (forecast.code, day.faults("birch", forecast.talk)) == (1, [])


def test_pages_name_the_accounts_that_their_reader_may_know(day, driver):
    faults, home = [], day.market.home
    with served_apart(home / "csd", "--members-only") as web:
        page = Page(driver, web.address)
        for reader, party in READERS.items():
            page.run("try { sessionStorage.clear() } catch {}")
            page.open("?work" if reader == "ben" else "")
            page.choose("main input[name=key]", next((home / reader / "keys").iterdir()))
            page.until("return !document.querySelector('main input[name=key]')")
            page.wait()
            accounts = [day.identifiers[f"{BROKERS[each]}/{each}"] for each in KNOWN[reader]]
            trades = day.market.at(reader, "instruction", "list", "--party", party)["lines"]
            queries = [f"?{kind}={party}" for kind in ("member", "statement")]
            queries += [
                f"?work={party}&only={queue}" for queue in sized(["open"], full=["open", "breaks", "approvals"])
            ]
            queries.append("?trades")
            queries += [f"?instruction={each['id']}" for each in trades[: sized(1, full=None)]]
            if FULL_SIZE:
                queries += [f"?decisions={party}", f"?instrument={SHARE}@CSD", *(f"?member={x}" for x in accounts)]
            read = ""
            for number, query in enumerate(queries):
                page.go(query)
                page.picture(f"customers-{reader}-{number}")
                assert not re.search("failed|undefined", page.text()), (reader, query)
                if query == "?trades":
                    assert all(f"{BROKERS[customer]}/{customer}" in page.text() for customer in KNOWN[reader])
                if query.endswith("only=open") and party in BROKERS:
                    assert f"Ask your broker: {BROKERS[party]}" in page.text()
                if party in BROKERS and query.endswith("only=open"):
                    others = {each.split()[0] for each in page.run(COUNTERPARTIES)}
                    assert others == set(BROKERS.values()) - {BROKERS[party]}
                read += (text := page.run("return document.querySelector('main').innerText"))
                faults += [f"{query[:24]}: {line}" for line in day.faults(reader, text)]
            assert all(f"{BROKERS[customer]}/{customer}" in read for customer in KNOWN[reader])
    assert faults == []
