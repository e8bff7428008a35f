"""Statements of account: they add up because the ledger says so, and a spreadsheet computes nothing of them."""

from __future__ import annotations

import csv
import io
import json
import os
from collections import Counter
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from decimal import Decimal

import pytest

from p2pledger.client.access.consortium import Consortium, MemberPlan
from p2pledger.client.api.reading.account_statement import account_statement
from p2pledger.market.history.packed import OF_ACCOUNT, POSTINGS
from p2pledger.market.index.reader import INDEX_FILE
from p2pledger.primitives.names import genesis_account_id, opened_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.sync import Cluster
from tests.cli.commands import Command
from tests.market.index.contents import falsify
from tests.oversight.reports.conftest import at_noon

pytestmark = pytest.mark.slow

BOND, CASH = "CND100000017@CSDC", "CNY@ICBC"
COMPUTED = "=1+1"
TODAY = datetime.now(UTC).date()
DAYS = ("--from", str(TODAY), "--to", str(TODAY + timedelta(days=2)))
"""The market trades tomorrow, and midnight may pass between this import and its start."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """A market in which broker-1 has dealt in all ways, once each."""
    with Cluster(1, seed=7, index=True, members=[MemberPlan(COMPUTED, ("broker",))]) as made:
        ledger, day = made.ledger("broker-1"), str(at_noon(made))
        market = ledger.market
        ledger.trade("broker-1", "broker-2", BOND, 50, price="5012.50 CNY@ICBC").check()
        ledger.transfer("broker-1", COMPUTED, CASH, "1.25").check()
        market.lock(account="broker-1", asset=CASH, amount="7.25", controller="broker-3").check()
        market.release(account="broker-1", asset=CASH, amount="0.25", controller="broker-3").check()
        legs = [
            {"giver": "broker-1", "taker": "broker-2", "asset": BOND, "amount": 5},
            {"giver": "broker-2", "taker": "broker-1", "asset": CASH, "amount": "500.00"},
        ]
        for reference in ("T-1", "T-2"):
            market.instruct(
                by="broker-1", origin="party", counterparty="broker-2", reference=reference, trade_day=day,
                settle_day=day, calendar="", tolerance=0, leg_count=2, legs=legs,
            ).check()  # fmt: skip
            found = ledger.portal.call(ledger.inner.client.instruction_list)
            [told] = [each.line.id for each in found.statement.lines if each.line.reference == reference]
            digest = ledger.portal.call(ledger.inner.client.instruction, told).statement.digest
            for broker in ("broker-1", "broker-2"):
                market.affirm(account=broker, instruction=told.hex(), legs=digest.hex())
        market.lock_instruction(by="broker-1", instruction="T-1").check()
        for reference in ("T-1", "T-2"):
            market.settle(by="broker-1", instruction=reference)  # The ledger may have been faster.
        offer = {"gives": BOND, "gives_amount": 2, "takes": CASH, "takes_amount": "3.00", "lots": 4}
        market.place_offer(by="broker-1", **offer, expires_ms="2040-01-01T00:00:00Z", taker="").check()
        [(identifier, _)] = ledger.portal.call(ledger.inner.client.rows, 34).lines
        market.take_offer(by="broker-3", offer=identifier.hex(), lots=3).check()
        yield made


def test_a_statement_adds_up_and_says_what_happened(p2pledger: Command, cluster: Cluster) -> None:
    done = p2pledger("statement", "broker-1", *DAYS, "--json", "--directory", cluster.directory)
    assert done.code == 0, done.talk
    assert done.values["adds_up"] is True
    moved: Counter[tuple[str, str]] = Counter()
    for line in done.values["movements"]:
        moved[line["asset"], line["bucket"]] += Decimal(line["amount"])
        assert Decimal(line["balance"]) == moved[line["asset"], line["bucket"]]
    closing_ = {(each["asset"], each["bucket"]): Decimal(each["closing"]) for each in done.values["balances"]}
    assert moved == closing_
    assert closing_[CASH, "locked"] == 7
    assert closing_[BOND, "escrowed"] == 2
    held = cluster.ledger("broker-1").holdings("broker-1")
    assert {asset: amount for (asset, bucket), amount in closing_.items() if bucket == "free"} == held
    said = [
        (line["what"], line["counterparty"], line["reference"], line["bucket"], line["amount"])
        for line in done.values["movements"]
        if line["asset"] == CASH
    ]
    taken = said[-1][2]
    assert taken.startswith("offer ")
    assert said == [
        ("issue", "", "", "free", "10000000.00"),
        ("transfer", "broker-2", "", "free", "5012.50"),
        ("transfer", COMPUTED, "", "free", "-1.25"),
        ("lock", "", "controller broker-3", "free", "-7.25"),
        ("lock", "", "controller broker-3", "locked", "7.25"),
        ("release", "", "controller broker-3", "locked", "-0.25"),
        ("release", "", "controller broker-3", "free", "0.25"),
        ("settlement", "broker-2", "instruction T-1", "free", "500.00"),
        ("settlement", "broker-2", "instruction T-2", "free", "500.00"),
        ("take offer", "broker-3", taken, "free", "9.00"),
    ]
    explained = [
        (line["business_cause"], line["own_reference"], line["business_counterparty"])
        for line in done.values["movements"]
        if (line["asset"], line["bucket"]) == (BOND, "free")
    ]
    assert explained == [
        ("issue", "", ""),
        ("trade_sale", "", "broker-2"),
        ("settlement_reservation", "T-1", "broker-2"),
        ("settlement_reservation", "T-2", "broker-2"),
        ("offer_reservation", "", ""),
    ]


def test_a_spreadsheet_can_add_it_up_and_has_nothing_to_compute(p2pledger: Command, cluster: Cluster) -> None:
    for who in ("broker-1", COMPUTED):
        done = p2pledger("statement", who, *DAYS, "--csv", "--directory", cluster.directory)
        assert done.code == 0, done.talk
        assert done.data.startswith("\ufeff")
        rows = list(csv.DictReader(io.StringIO(done.data.removeprefix("\ufeff"))))
        assert {row["account"] for row in rows} == {"broker-1" if who == "broker-1" else "'=1+1"}
        assert all(cell == "" or cell[0] not in "=+@" for row in rows for cell in row.values())
        sums: Counter[tuple[str, str]] = Counter()
        for row in rows:
            place = row["asset"], row["bucket"]
            if row["line"] == "closing":
                assert sums[place] == Decimal(row["balance"])
            else:
                sums[place] += Decimal(row["amount"] or row["balance"])


def test_people_read_one_table_for_each_asset(p2pledger: Command, cluster: Cluster) -> None:
    done = p2pledger("statement", "broker-1", *DAYS, "--asset", CASH, "--directory", cluster.directory)
    assert done.data.startswith(f"{CASH}  broker-1\ntime ")
    assert " trade sale broker-2 free +5,012.50 10,005,012.50 " in " ".join(done.data.split())
    assert done.data.split()[-3:] == ["closing", "locked", "7.00"]


@pytest.mark.parametrize(
    ("arguments", "what"),
    [
        (("broker-1", "--from", "tomorrow"), "'tomorrow' is not a day"),
        (("broker-1", "--from", "2026-03-02", "--to", "2026-03-01"), "2026-03-01 is before its start 2026-03-02"),
        (("broker-1", *DAYS, "--asset", "CNY@ICBD"), "Did you mean CNY@ICBC?"),
        (("brokr-1", *DAYS), "Did you mean broker-1?"),
    ],
)
def test_what_makes_no_sense_is_told(
    p2pledger: Command, cluster: Cluster, arguments: tuple[str, ...], what: str
) -> None:
    done = p2pledger("statement", *arguments, "--directory", cluster.directory)
    assert (done.code, done.data) == (2, "")
    assert what in done.talk


def test_movements_that_are_missing_are_noticed(p2pledger: Command, cluster: Cluster) -> None:
    """Both ends come from the state, and the movements from elsewhere."""
    account = cluster.ledger().names().accounts["broker-2"]
    issue, *_ = cluster.ledger("broker-2").events("broker-2", asset=CASH, until="now")  # Waits for the index.
    [path] = cluster.directory.rglob(INDEX_FILE)
    cluster.stop(node := path.parent.parent.name)  # A running index has its log in memory.
    falsify(path.parent, POSTINGS, (OF_ACCOUNT + account, issue.height, b""))
    cluster.restart(node)
    done = p2pledger("statement", "broker-2", *DAYS, "--directory", cluster.directory)
    assert done.code == 1
    assert "DOES NOT ADD UP: free CNY@ICBC: 0.00 and movements of" in done.talk


def test_accounts_that_joined_later_and_readers_of_one_asset(p2pledger: Command) -> None:
    """An account had units before it was registered for the party; the bank may read only its own money."""
    with Cluster(1, seed=7, index=True, processes=False, members=[MemberPlan("x;=1+1", ("broker",))]) as made:
        ledger, place = made.ledger("broker-1"), ("--directory", made.directory)
        key = Consortium.load(made.directory).keypair("broker-1").public_key
        ledger.market.open(opener="broker-1", salt="00" * 16, policy=f"1 of {key.hex()}").check()
        account = opened_account_id(genesis_account_id("broker-1"), bytes(16), Policy.of(key).values()).hex()
        ledger.transfer("broker-2", account, CASH, "3.00").check()
        tomorrow = str(at_noon(made))
        ledger.market.register_account(
            account=account, owner="broker-1", custodian="CSDC", tier="broker", kind="segregated"
        ).check()
        ledger.transfer(account, "x;=1+1", CASH, "1.00").check()
        assert p2pledger("network", "readers", "close", *place).code == 0
        for options in (("--from", tomorrow), ("--from", TODAY, "--as", "ICBC", "--asset", CASH)):
            done = p2pledger("statement", "broker-1", *options, "--json", *place)
            assert done.code == 0, done.talk
            assert [each["closing"] for each in done.values["balances"] if each["account"] == account] == ["2.00"]
        stranger = p2pledger("statement", "broker-1", *DAYS, "--as", "broker-3", "--asset", CASH, "--json", *place)
        assert stranger.values["code"] == "not_entitled"
        assert ',"x;=1+1",' in p2pledger("statement", "broker-1", "--from", tomorrow, "--csv", *place).data


def test_statements_leave_no_sessions_open(cluster: Cluster) -> None:
    ledger = cluster.ledger("broker-1")

    async def open_files_after(count: int) -> int:
        for _ in range(count):
            async with account_statement(ledger.inner.client, genesis_account_id("broker-4"), str(TODAY)):
                pass
        return len(os.listdir("/proc/self/fd"))

    before = ledger.portal.call(open_files_after, 1)
    assert ledger.portal.call(open_files_after, 10) < before + 8


def test_events_have_the_same_causes_in_json_and_csv(p2pledger: Command, cluster: Cluster) -> None:
    command = "account", "follow", "broker-1", "--until", "now", "--directory", cluster.directory
    events = [json.loads(line) for line in p2pledger(*command).data.splitlines()]
    rows = list(csv.DictReader(io.StringIO(p2pledger(*command, "--csv").data.removeprefix("\ufeff"))))
    for name in ("event", "amount", "business_cause", "own_reference", "after"):
        assert [row[name] for row in rows] == [event.get(name, "") for event in events]
    sales = [row["own_reference"] for row in rows if (row["business_cause"], row["asset"]) == ("trade_sale", CASH)]
    assert sales == ["", "T-1", "T-2", ""]
