"""A network with restricted access, on which the company Acme issues securities to three investors.

A depository and a bank are its members and validators. Each party has a directory with only its own key. Each node and
each command of a party is a process, and all share one clock, which the test moves forward.
"""

import os
import re
import struct
import subprocess
import sys
import time
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path

from tests.cli.commands import Done, environment
from tests.cluster.institutions.market import CASH, TIMEOUT_S, Market, market_in
from tests.polling import wait_until

INVESTORS = ("Ida", "Jon", "Kim")
PARTIES = ("Acme", *INVESTORS)
OPENING_CASH = 50_000


class Network:
    def __init__(self, market: Market, shift_file: Path) -> None:
        self.market, self.home, self._shift_file = market, market.home, shift_file
        today = datetime.now(UTC).replace(hour=0, minute=0, second=0, microsecond=0)
        self.monday = today + timedelta(days=7 - today.weekday())

    def day(self, number: int) -> str:
        """Return the date so many days after the first one, which is a Monday."""
        return f"{self.monday + timedelta(days=number):%F}"

    def set_clock(self, day: int) -> None:
        noon = self.monday + timedelta(days=day, hours=12)
        with self._shift_file.open("r+b") as file:
            file.write(struct.pack("q", int(noon.timestamp() - time.time())))

    def attempt(self, who: str, command: str, *arguments, **options) -> Done:
        words = [*command.split(), *map(str, arguments), "--directory", "."]
        words += [f"--{name.replace('_', '-')}={value}" for name, value in options.items()]
        done = subprocess.run(
            [sys.executable, "-m", "p2pledger", *words],
            cwd=self.home / who,
            env=environment(),
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
        )
        return Done(done.returncode, done.stdout, done.stderr)

    def run(self, who: str, command: str, *arguments, **options) -> dict:
        done = self.attempt(who, command, *arguments, "--json", **options)
        assert done.code == 0, f"{who}: {command}: {done.talk}{done.data}"
        return done.values

    def key_file(self, who: str) -> Path:
        [only] = (self.home / who / "keys").iterdir()
        return only

    def tasks(self, who: str) -> list[dict]:
        """Return the tasks that ask for an action."""
        return [line for line in self.run(who, "party tasks", who)["lines"] if line["what"] != "wait"]

    def await_task(self, who: str, kind: str, words: str = "") -> dict:
        def matching(lines):
            return [line for line in lines if line["what"] == kind and words in line["sentence"]]

        return matching(wait_until(lambda: self.tasks(who), matching))[0]

    def holdings(self, who: str) -> dict[str, Decimal]:
        lines = self.run(who, "holdings", who)["holdings"]
        return {line["asset"]: Decimal(line["free"]).scaleb(-line["decimals"]) for line in lines if line["free"]}

    def await_holdings(self, who: str, expected: dict) -> None:
        wait_until(lambda: self.holdings(who), lambda found: found == expected)

    def propose(self, command: str, *arguments, **options) -> dict:
        """Post a step of the company, which the depository finds among its tasks and signs. Return that task."""
        self.run("Acme", command, *arguments, draft="step.draft", **options)
        self.run("Acme", "draft post step.draft", by="Acme")
        task = self.await_task("CSD", "sign_draft")
        assert self.run("CSD", "draft sign", task["reference"], "CSD")["status"] == "executed"
        return task

    def list_security(self, asset: str, name: str, quantity: int, **description) -> None:
        """Have the depository admit a security, and issue it to the company."""
        self.propose("asset define", asset=asset, kind="security", decimals=0, issuer="Acme", name=name)
        issue = {"asset": asset, "target": "Acme", "amount": quantity}
        assert "not_accredited" in self.attempt("Acme", "asset issue", **issue).data
        self.run("CSD", "party accredit", by="CSD", issuer="Acme", until="365d")
        description |= {"nature": "native", "currency": "EUR", "issue_size": quantity, "governing_law": "Germany"}
        self.propose("asset describe", by="CSD", asset=asset, issue_date=self.day(0), **description)
        self.run("CSD", "asset set-status", by="CSD", asset=asset, status="active")
        self.run("Acme", "asset issue", **issue)

    def offer(self, asset: str, quantity: int, price: int) -> None:
        terms = {"security": asset, "quantity": quantity, "price": price, "money": CASH, "registration": "P-1"}
        self.run("Acme", "company offering open", by="Acme", closes=f"{self.day(1)}T11:59Z", **terms)

    def subscribe(self, who: str, quantity: int) -> None:
        self.run(who, "company offering subscribe", who, self.await_task(who, "subscribe")["reference"], quantity)

    def await_funding_task(self, kind: str) -> tuple[str, str]:
        """Return the action and the amount that the company's task names."""
        task = self.await_task("Acme", "fund_action", kind)
        return task["reference"], re.search(rf"pay in ([\d,.]+) {CASH}", task["sentence"])[1]

    def assert_finished_and_private(self) -> None:
        for who in ("CSD", "Bank", *PARTIES):
            assert self.tasks(who) == [], who
        for who in PARTIES:  # The command fails unless the movements explain the balances.
            self.run(who, "statement", who, "--from", self.day(0), "--node", "CSD")
        for command in ("holdings Ida", "party tasks Ida", "holdings Acme"):
            assert self.attempt("Jon", command, "--json").values["code"] == "not_entitled"

    def found(self) -> None:
        market = self.market
        market.init("CSD", "--role", "depository", "--register", "CSD", "--index")
        market.init("Bank", "--role", "bank", "--register", "BANK")
        market.found(["CSD", "Bank"], "--access", "restricted", "--set", "retention_days=2")
        market.start("CSD", "Bank")
        for name in PARTIES:
            market.at(name, "node", "init", name, "--kind", "client")
            market.at(name, "node", "join", market.network)
        market.healthy("CSD")
        market.healthy("Bank")

    def register_parties(self) -> None:
        """A party cannot connect before it is registered, so it signs its registration in a file."""
        rows = ["name,roles,country,lei,public_key"]
        for name in PARTIES:
            key = re.search('member_key = "(.*)"', (self.home / name / "card.toml").read_text())[1]
            rows.append(
                f"Acme,issuer,DE,529900T8BM49AURSDO55,{key}" if name == "Acme" else f"{name},investor,DE,,{key}"
            )
        (self.home / "CSD/parties.csv").write_text("\n".join(rows))
        self.run("CSD", "import parties.csv")
        for draft in self.run("CSD", "draft list CSD")["drafts"]:
            name = draft["operations"][-1]["fields"]["name"]
            self.run("CSD", "draft sign", draft["id"], *draft["missing"], draft=(file := self.home / f"{name}.draft"))
            self.run(name, "draft sign", file, key=self.key_file(name))
            self.run("CSD", "draft send", file)
        self.run("Bank", "asset define", asset=CASH, kind="money", decimals=2, issuer="Bank", name="Euro")
        for name in INVESTORS:
            self.run("Bank", "asset issue", asset=CASH, target=name, amount=OPENING_CASH)


@contextmanager
def founded_network(home: Path, monkeypatch):
    (shift_file := home / "clock").write_bytes(bytes(8))
    monkeypatch.setenv("CLOCK_SHIFT_FILE", str(shift_file))
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).with_name("shifted_clock")), prepend=os.pathsep)
    with market_in(home) as market:
        network = Network(market, shift_file)
        network.set_clock(0)
        network.found()
        network.register_parties()
        yield network
