"""A depository, two brokers and two clerks settle a day. Each directory has only its owner's keys."""

import csv
import random
import re
from collections import Counter
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path

import pytest

from p2pledger import sync
from tests.cli.commands import assert_keys_are_private
from tests.cluster.institutions.market import market_in
from tests.documented_commands import commands, run_all
from tests.polling import wait_until
from tests.sizes import sized

pytestmark = pytest.mark.slow

TUTORIAL = Path(__file__).parents[2] / "docs/start/settlement-day.md"
BOND, SHARE, SCARCE = "DE0001102580", "DE0007164600", "DE0007236101"
TRADES = sized(50, full=1_000)
OPENING = {BOND: 10**6, SHARE: 10**6, "EUR": 10**8}
HOMES = {"Alder": "ann", "Birch": "Birch"}
CUSTOMERS = {"Alder": "Alder/Carla", "Birch": "Birch/Dora"}
BIRCH_MAPPING = 'price_type = "unit"\ndates = "dmy"\ndefaults.currency = "EUR"\nvalues.party.4711 = "Alder"'


def test_the_tutorial(tmp_path):
    page = TUTORIAL.read_text("utf-8")
    status, output = run_all(commands(page), tmp_path)
    assert status == 0, output
    for block in re.findall(r"```console\n(.*?)```", page, re.DOTALL):
        for line in re.findall(r"^\w.*", block, re.MULTILINE):
            assert line in output
    assert re.findall(r"closing +free +(\S+)", output) == ["50", "144,525.00"]
    keys = [re.search(r'member_key = "(.{8})', (tmp_path / x / "card.toml").read_text())[1] for x in ("ann", "ben")]
    assert output.count(f"keys {', '.join(sorted(keys))} on approval request") == 5 + 2 + 1
    assert_keys_are_private(tmp_path, ("csd", "alder", "birch", "ann", "ben"))


def open_market(market):
    market.init("CSD", "--role", "depository", "--role", "bank", "--register", "CSD", "--index")
    for name in ("Alder", "Birch"):
        market.init(name, "--kind", "client", "--role", "broker")
    market.found(["CSD", "Alder", "Birch"], "--set", "accredited_issuers=0")
    market.start("CSD")
    for name in ("ann", "ben"):
        market.init(name, "--kind", "client")
        market.at(name, "node", "join", market.network)
    market.healthy("CSD")
    hours = "--zone UTC --opening-time 00:00 --settlement-time 16:00 --cut-off-time 24:00 --late move"
    market.at("CSD", *f"market calendar set --by CSD --name CSD --real-time on {hours}".split())
    holdings = [f"{firm},{asset},{2 * units}" for firm in HOMES for asset, units in OPENING.items()]
    write("parties.csv", "name,roles,country", "Carla,investor,DE", "Dora,investor,DE")
    write("instruments.csv", "instrument,register,name", *(f"{each},CSD,{each}" for each in (*OPENING, SCARCE)))
    write("holdings.csv", "party,instrument,quantity", *holdings, f"CSD,{SCARCE},500")
    market.at("CSD", "import", "parties.csv", "instruments.csv", "holdings.csv")
    Path("customers").mkdir()
    for key in [*Path("CSD/keys").iterdir()]:
        if not key.name.startswith("CSD"):
            key.rename(Path("customers", key.name))
    with sync.connect("CSD") as depository:
        for firm, customer in CUSTOMERS.items():
            with sync.connect(firm) as ledger:
                terms = {"account": firm, "owner": firm, "custodian": "CSD", "tier": "broker", "kind": "omnibus"}
                depository.sign_posted(ledger.post(ledger.draft("register_account", **terms), by=firm).id, by="CSD")
                ledger.market.open_sub_account(account=firm, customer=customer.partition("/")[2]).check()
                for asset, units in OPENING.items():
                    ledger.do("transfer", source=firm, target=customer, asset=f"{asset}@CSD", amount=units).check()
    market.at(
        "Alder",
        "account",
        "set-policy",
        "--account",
        "Alder",
        "--policy",
        "2 of ann/card.toml, ben/card.toml",
        "--accept-risk=lockout",
    )


def write(name, *lines):
    Path(name).write_text("\n".join(lines), "utf-8")


def write_blotters(today, *, wrong, cancelled=()):
    """Trade N is Alder's A-N and Birch's N. ``wrong`` maps a trade to the firm that errs and its term.

    Trades 1 to 3 are equal, 4 is a short sale, 5 is due later, and only one firm knows each of 6 and 7.
    Every third trade is for a customer of one firm, and the other file names only that firm.
    """
    generator, alder, birch = random.Random(1), [], []
    for number in range(1, TRADES + 1):
        is_sale, isin = generator.random() < 0.5, generator.choice((BOND, SHARE))
        terms = {
            "quantity": generator.randrange(10, 200, 10),
            "price": Decimal(generator.randrange(9_800, 9_830)) / 100,
        }
        if number <= 4:
            is_sale, isin, terms = True, SCARCE if number == 4 else BOND, {"quantity": 500, "price": Decimal(99)}
        due = today + timedelta(2 * (number == 5))
        for firm in ("Alder", "Birch"):
            quantity, price = (value + (wrong.get(number) == (firm, term)) for term, value in terms.items())
            is_cancelled = number == 5 and firm in cancelled
            account = CUSTOMERS[firm] if number % 6 == (3 if firm == "Alder" else 0) else firm
            if firm == "Alder" and number != 6:
                side, action = "Sell" if is_sale else "Buy", "cancel" * is_cancelled
                cash = f'"{quantity * price:,.2f}",EUR'
                alder.append(f"A-{number},{today},{due},{side},Birch,{isin},{quantity},{cash},{action},{account}")
            elif firm == "Birch" and number != 7:
                side, rate = "Kauf" if is_sale else "Verkauf", f"{price:.2f}".replace(".", ",")
                dates = f"{due:%d.%m.%Y};{today:%d.%m.%Y}"
                birch.append(
                    f"{isin};{side};{quantity};{rate};4711;{dates};{number};{'Storno' * is_cancelled};{account}"
                )
    generator.shuffle(birch)
    write(
        "Alder.csv", "Trade ID,Trade Date,Settle Date,B/S,Counterparty,ISIN,Qty,Net Amount,Ccy,Action,Account", *alder
    )
    write("Birch.csv", "ISIN;Kauf/Verkauf;Stück;Kurs;Kontrahent;Valuta;Handelstag;Referenz;Status;Depot", *birch)


def read_blotter(firm, account=""):
    """Return the security, units and cash that the firm receives by each reference of its file that is due.

    With ``account``, return only the trades of that one.
    """
    trades = {}
    for row in csv.DictReader(Path(f"{firm}.csv").read_text("utf-8").splitlines(), delimiter=",;"[firm == "Birch"]):
        if account not in ("", row.get("Account"), row.get("Depot")):
            continue
        if firm == "Alder" and row["Settle Date"] == row["Trade Date"]:
            sign = 1 if row["B/S"] == "Buy" else -1
            cash = Decimal(row["Net Amount"].replace(",", ""))
            trades[row["Trade ID"]] = row["ISIN"], sign * int(row["Qty"]), -sign * cash
        elif firm == "Birch" and row["Valuta"] == row["Handelstag"]:
            units = int(row["Stück"]) * (1 if row["Kauf/Verkauf"] == "Kauf" else -1)
            trades[row["Referenz"]] = row["ISIN"], units, -units * Decimal(row["Kurs"].replace(",", "."))
    return trades


def read_statement(market, firm, account, today):
    """Return an account's movements by own reference, and its closing balances."""
    text = market.tried(HOMES[firm], "statement", account, "--from", today, "--csv").data
    rows = list(csv.DictReader(text.splitlines()))
    moved = [
        (row["own_reference"].lstrip("'"), row["asset"][:-4], Decimal(row["amount"]))
        for row in rows
        if row["own_reference"] and row["bucket"] == "free"
    ]
    balances = [(x["asset"][:-4], Decimal(x["balance"])) for x in rows if x["line"] == "closing"]
    return sorted(moved), sorted(each for each in balances if each[1])


def closing_balances(trades, scarce=0):
    closing = Counter({**OPENING, SCARCE: scarce})
    for isin, units, cash in trades:
        closing.update({isin: units, "EUR": cash})
    return sorted((+closing).items())


def assert_statements_follow_files(market, today, *, is_covered):
    """Each account's statement has exactly its trades on which the files agree. Return their number."""
    for firm, other in (("Alder", "Birch"), ("Birch", "Alder")):
        theirs = read_blotter(other).values()
        mirrored = Counter((isin, -units, -cash) for isin, units, cash in theirs if is_covered or isin != SCARCE)
        agreed, statements, total = Counter(read_blotter(firm).values()) & mirrored, {}, Counter()

        def has_all(firm=firm, statements=statements, agreed=agreed):
            statements.update({each: read_statement(market, firm, each, today) for each in (firm, CUSTOMERS[firm])})
            return sum(len(moved) for moved, _ in statements.values()) >= 2 * agreed.total()

        wait_until(has_all)
        for account, (moved, balances) in statements.items():
            own = read_blotter(firm, account)
            settled = {reference: own[reference] for reference, _, _ in moved}
            legs = [leg for x, (isin, units, cash) in settled.items() for leg in ((x, isin, units), (x, "EUR", cash))]
            assert moved == sorted(legs)
            assert balances == closing_balances(settled.values(), 500 * (is_covered and account == "Alder"))
            total.update(settled.values())
        assert total == agreed
    return agreed.total()


def test_each_agreed_trade_of_two_blotters_settles_once(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    today = datetime.now(UTC).date()
    kinds = [(firm, term) for firm in ("Alder", "Birch") for term in ("price", "quantity")]
    wrong = {number: kinds[at % 4] for at, number in enumerate(range(10, TRADES, sized(10, full=25)))}
    write("Birch.toml", BIRCH_MAPPING)

    def load_file(home, firm, *options):
        done = market.tried(home, "import", f"{firm}.csv", "--party", firm, *options, "--json")
        report = done.values
        assert (done.code, report["problems"], report["breaks"]) == (bool(report["discrepancies"]), [], []), done
        return report

    def load(*options):
        """Load both files, and return the number of steps that Ben approved and of rows that Birch entered."""
        alder = load_file("ann", "Alder", *options)
        birch = load_file("Birch", "Birch", "--mapping", "Birch.toml", *options)
        assert len(alder["approvals"]) <= 1
        requests = [market.at("ben", "account", "approval", "approve", each) for each in alder["approvals"]]
        return sum(each["executed_count"] for each in requests), birch["tables"]["trades"]["new"]

    def breaks(firm, home):
        return {line.split()[0] for line in market.tried(home, "instruction", "breaks", firm).data.splitlines()[1:]}

    with market_in(tmp_path) as market:
        open_market(market)
        write_blotters(today, wrong=wrong)
        assert [load(), load()] == [(TRADES - 1, TRADES - 1), (0, 0)]
        assert assert_statements_follow_files(market, today, is_covered=False) == TRADES - 4 - len(wrong)
        for firm, home, prefix in (("Alder", "ann", "A-"), ("Birch", "Birch", "")):
            shown = breaks(firm, home)
            assert shown >= {f"{prefix}{number}" for number in wrong if wrong[number][0] == firm}
            assert len(shown) >= len(wrong)

        disputed = {10: wrong[10], 10 + 3 * sized(10, full=25): kinds[3]}
        write_blotters(today, wrong=disputed, cancelled=("Alder", "Birch"))
        assert load("--correct") == (len(wrong) // 2, len(wrong) // 2)
        market.at("CSD", "tx", "transfer", "CSD", "Alder", f"{SCARCE}@CSD", 500)
        assert load("--correct") == (0, 0)
        write_blotters(today, wrong=wrong)  # The morning's files.
        assert load() == (0, 0)
        write_blotters(today, wrong=disputed)
        assert assert_statements_follow_files(market, today, is_covered=True) == TRADES - 5
        report = load_file("ann", "Alder")
        assert report["trades"] == {"settled": TRADES - 5, "pending": 3, "cancelled": 1}
        assert [(x["kind"], x["reference"]) for x in report["discrepancies"]] == [
            ("cancelled", "A-5"),
            *(("mismatched", f"A-{number}") for number in disputed),
        ]
        market.stop("CSD")
    assert_keys_are_private(tmp_path, ("CSD", "Alder", "Birch", "ann", "ben"))
