"""Imports into running clusters: each row enters once, whatever happens to the files, the process or the keys."""

import asyncio
import json
import os
import signal
import subprocess
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path

import pytest
from typer.testing import CliRunner

from p2pledger import KeyFile, Keypair, sync
from p2pledger.cli.app import app
from p2pledger.market.features.netting import guarantees
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.responses.views import InstructionLine
from p2pledger.services.importing import Counts, Report, import_market_sync, write_sample
from tests.services.importing.imports import ANN, BO, BOND, MARKET, TODAY, Desk, places, started, trade
from tests.services.importing.imports import desk as desk


@pytest.mark.slow
def test_rows_enter_once_however_the_files_are_reordered_and_extended(desk: Desk) -> None:
    # The first trade sells what the second buys, and the third is free of payment.
    trades = [trade("1", BO, ANN, 4, "20.50"), trade("2"), trade("3", amount=0, days=-3), trade("4", days=9)]
    before = desk.transactions()
    assert desk.run(trades=trades, dry_run=True).check().tables["trades"] == Counts(new=4)
    assert desk.transactions() == before
    assert not list(desk.cluster.directory.glob("keys/Aspen*"))

    report = desk.run(trades=trades)
    assert report.is_complete
    assert (report.trades, report.reconciled) == ({"settled": 3, "pending": 1, "cancelled": 0}, 4)
    assert (desk.holdings(ANN), desk.holdings(BO)) == ((84, Decimal("29.50")), (16, Decimal("470.50")))

    before = desk.transactions()
    again = desk.run(trades=[row.replace("2;", "002;", 1) if row[0] == "2" else row for row in reversed(trades)])
    assert again.is_complete
    assert [each.present for each in again.tables.values()] == [2, 1, 2, 4]
    assert desk.transactions() == before

    assert desk.run(trades=[trade("5"), *trades]).check().tables["trades"] == Counts(new=1, present=4)
    tables = {"parties": [], "instruments": [], "holdings": [], "trades": [trade("5"), trade("6")]}
    assert "trade 2 has these terms" in desk.run(**tables).problems[0].cause
    only_trades = desk.run(**tables, separate=["6"])
    assert (only_trades.is_complete, only_trades.reconciled) == (True, 4)

    late = desk.run(holdings=[*MARKET["holdings"], f"{BO};{BOND};3"], trades=[*trades, trade("5"), trade("6")])
    assert (late.is_complete, late.tables["holdings"]) == (True, Counts(new=1, present=2))

    with desk.ledger() as ledger:  # The new parties' keys are in the directory.
        ledger.trade(BO, ANN, f"{BOND}@CCDC", 1, price="0.01 CNY@ICBC").check()
    broken = desk.run(holdings=[*MARKET["holdings"], f"{BO};{BOND};3"], trades=[*trades, trade("5"), trade("6")])
    assert (len(broken.breaks), broken.ok) == (4, False)
    assert str(broken.breaks[1]) == f"{ANN} holds 65 {BOND}@CCDC, but the files lead to 64"


def test_every_bad_row_is_named_and_nothing_is_sent(desk: Desk) -> None:
    before = desk.transactions()
    report = desk.run(
        parties=[
            *MARKET["parties"],
            "Cedar;broker;GB;",
            "Broker 1;investor;GB;",
            "Elm;trader;GB;",
            "Fir;investor;UK1;",
        ],
        instruments=[*MARKET["instruments"], "XS9900000010;CCDC;Typo", "EUR;NONE;Euro"],
        holdings=[
            *MARKET["holdings"],
            f"{BO};CNY@ICBC;1",
            "broker-1;CNY;5",
            f"{ANN};CNY;0.001",
            f"{ANN};CND100000017;1",
        ],
        trades=[
            *(trade("a"), trade("A"), trade("b", "Nobody"), trade("c", BO), trade("d", quantity=-1)),
            *(trade("e", days=-40), trade("f", calendar="X"), trade("its seller has a bad row", "Cedar")),
        ],
    )
    assert places(report) == [
        *(("parties", row, column) for row, column in enumerate(["lei", "name", "roles", "country"], 4)),
        *(("instruments", 3, "instrument"), ("instruments", 4, "register")),
        *(
            ("holdings", at, column)
            for at, column in enumerate(["instrument", "quantity", "quantity", "instrument"], 4)
        ),
        *(("trades", 3, "reference"), ("trades", 4, "seller"), ("trades", 5, "buyer"), ("trades", 6, "quantity")),
        *(("trades", 7, "settlement_date"), ("trades", 8, "calendar")),
    ]
    short = desk.run(trades=[trade("1", quantity=95), trade("2"), trade("3", quantity=1, amount="450.01")])
    assert places(short) == [("trades", 3, "quantity"), ("trades", 4, "amount")]
    with pytest.raises(InvalidInput, match=rf"needs 10 Bond \({BOND}@CCDC\), and would have 5"):
        short.check()
    assert desk.transactions() == before


@pytest.mark.slow
@pytest.mark.parametrize("scans", [True, False], ids=["by a scan", "one by one"])
def test_a_row_that_was_edited_after_its_import_is_refused(desk: Desk, monkeypatch, scans: bool) -> None:
    desk.run(trades=[trade(number) for number in "1234"]).check()
    if not scans:  # The ledger then has too many instructions for so small a file.
        monkeypatch.setattr("p2pledger.services.importing.instructions._PAGE", 1)
    report = desk.run(
        parties=[f"{ANN};investor;IE;", MARKET["parties"][1]],
        instruments=[f"{BOND};CCDC;Bond"],
        holdings=[f"{BO};CNY;501"],
    )
    assert places(report) == [("parties", 2, "country"), ("holdings", 2, "quantity")]
    report = desk.run(trades=[trade("1", amount=51), trade("2", "broker-1"), trade("3", days=1), trade("4")])
    assert places(report) == [("trades", 2, "amount"), ("trades", 3, "seller"), ("trades", 4, "settlement_date")]
    assert "trade 1 is on the ledger with the amount 50.00 CNY@ICBC" in report.problems[0].cause


@pytest.mark.slow
def test_rows_that_others_must_sign_become_drafts(desk: Desk) -> None:
    key, bank = Keypair.from_seed(bytes(32)), desk.cluster.directory / "keys/ICBC.json"
    bank_key = KeyFile.load(bank).keypair
    bank.unlink()
    parties = [MARKET["parties"][0], f"{BO};investor;CN;{key.public_key.hex()}"]

    def run(*trades: str) -> Report:
        return desk.run(parties=parties, trades=list(trades) or [trade("1"), trade("2")])

    def sign(draft: str) -> None:
        with desk.ledger(key, bank_key) as ledger:
            accounts = ledger.posted(draft).line.missing
            assert ledger.sign_posted(draft, by=accounts[0].hex()).status == "executed"

    first = run().check()
    assert (first.tables["parties"], first.tables["trades"]) == (Counts(new=1, drafted=1), Counts(waiting=2))
    assert (list(first.drafts.values()), first.is_complete) == ([(BO,)], False)
    assert run().drafts == first.drafts
    sign(*first.drafts)

    second = run().check()
    assert list(second.drafts.values()) == [("ICBC",), (BO,), (BO,)]
    cash, one, two = second.drafts
    edited = run(trade("1"), trade("2", quantity=7)).check()
    assert list(edited.drafts)[:2] == [cash, one]
    with desk.ledger(key) as ledger:
        assert ledger.posted(two).status == "declined"
        ledger.decline(list(edited.drafts)[2], by=BO, reason="not our trade")
    sign(cash)
    sign(one)
    last = run(trade("1"), trade("2", quantity=7))
    assert [each.cause for each in last.problems] == [f"{BO} declined its draft: not our trade"]
    assert (last.trades["settled"], last.breaks, desk.holdings(BO)) == (1, (), (10, 450))
    assert run(trade("1")).is_complete


@pytest.mark.slow
@pytest.mark.parametrize("index", [False, True], ids=["without an index", "with an index"])
def test_retired_rows_do_not_enter_again(tmp_path: Path, index: bool) -> None:
    with started(tmp_path, index=index, overrides={"retention_days": 1, "duplicate_window_days": 5}) as cluster:
        desk = Desk(cluster, tmp_path)

        def advance(days: int) -> None:
            cluster.advance(timedelta(days))
            with desk.ledger() as ledger:
                for _ in range(3):
                    ledger.transfer("broker-1", "broker-2", "CNY@ICBC", 1).check()
                assert not ledger.portal.call(ledger.inner.client.instructions).statement.lines

        desk.run(trades=[trade("1")]).check()
        advance(3)
        assert desk.run(trades=[trade("1")]).check().tables["trades"] == Counts(present=1)
        edited = desk.run(trades=[trade("1", quantity=11)])
        assert (places(edited), bool(edited.breaks)) == (([("trades", 2, "quantity")], False) if index else ([], True))
        other_seller = desk.run(trades=[trade("1", "broker-1")])
        assert places(other_seller) == [("trades", 2, "seller" if index else "settlement_date")]
        advance(9)
        assert places(desk.run(trades=[trade("1")])) == ([] if index else [("trades", 2, "trade_date")])
        assert desk.holdings(BO) == (10, 450)


@pytest.mark.slow
def test_fees_a_calendar_a_part_and_a_cancellation_from_asyncio(tmp_path: Path) -> None:
    with started(tmp_path, profile="public", engine="simplex") as cluster:
        desk = Desk(cluster, tmp_path)
        with desk.ledger() as ledger:
            open_market(ledger)
        trades = [trade("1"), trade("2", days=3, calendar="X"), trade("3", days=9, calendar="X")]
        report = asyncio.run(asyncio.to_thread(desk.run, trades=trades))
        assert (report.is_complete, report.trades) == (True, {"settled": 1, "pending": 2, "cancelled": 0})
        cluster.advance(datetime.fromisoformat(f"{TODAY + timedelta(3)}T12:00Z") - datetime.now(UTC))
        with desk.ledger() as ledger:
            for party in (ANN, BO):
                ledger.do("pay", source="CCDC", target=party, amount=100).check()
                ledger.do("cancel", instruction="3", by=party).check()
                ledger.do("allow_partial", account=party, on=True).check()
            ledger.do("settle_part", instruction="2", by=ANN, asset=f"{BOND}@CCDC", quantity=4).check()
        report = desk.run(trades=trades)
        assert (report.breaks, report.trades) == ((), {"settled": 1, "pending": 1, "cancelled": 1})
        assert [(each.reference, each.kind) for each in report.discrepancies] == [("3", "cancelled")]
        assert desk.holdings(BO) == (14, 430)


@pytest.mark.slow
def test_the_command_prints_problems_and_breaks_with_their_exit_codes(desk: Desk) -> None:
    def command(*more: str) -> tuple[int, str]:
        files = [str(path) for path in sorted(desk.folder.glob("*.csv"))]
        done = CliRunner().invoke(app, ["import", *files, "-d", str(desk.cluster.directory), *more])
        return done.exit_code, done.stdout

    desk.run(trades=[trade("1"), trade("2", "broker1")])
    cause = "there is no party 'broker1'. Did you mean broker-1?"
    assert command() == (2, f"{desk.folder}/trades.csv, row 3, column seller: {cause}\n")
    desk.run(trades=[trade("1")]).check()
    assert command()[0] == 0
    (desk.folder / "trades.csv").unlink()
    code, printed = command("--json")
    assert code == 1
    assert {"party": BO, "asset": "CNY@ICBC", "expected": "500.00", "actual": "450.00"} in json.loads(printed)["breaks"]


@pytest.mark.slow
def test_an_import_that_is_killed_three_times_enters_each_trade_once(desk: Desk) -> None:
    count, files = 4_000, desk.folder / "sample"
    write_sample(files, count)
    command = [sys.executable, "-m", "p2pledger", "import", files, "-d", desk.cluster.directory, "--json"]

    def on_ledger() -> Counter[str]:
        found, after = Counter[str](), b""
        with desk.ledger() as ledger:
            while True:
                ask = lambda after=after: ledger.inner.client.instructions(after=after, limit=500)  # noqa: E731
                page = ledger.portal.call(ask).statement
                found.update(line.reference for line in page.lines)
                if not (after := page.next):
                    return found

    for _ in range(3):
        before = desk.transactions()
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
            assert any(line.startswith("trades: 0 of") for line in process.stderr)
            with desk.ledger() as ledger:  # Wait until a page is partly final, and partly on its way.
                while ledger.portal.call(ledger.inner.client.status).transactions_final < before + 300:
                    assert process.poll() is None
                    time.sleep(0.01)
            os.kill(process.pid, signal.SIGKILL)
        assert process.returncode == -signal.SIGKILL
    last = subprocess.run(command, capture_output=True, text=True, check=True)
    report = json.loads(last.stdout)
    trades = report["tables"]["trades"]
    assert (report["is_complete"], report["reconciled"], trades["new"] + trades["present"]) == (True, 120, count)
    assert 0 < trades["new"] < count
    assert on_ledger() == {f"T-{number:04}": 1 for number in range(1, count + 1)}


@pytest.mark.slow
def test_two_imports_at_once_make_one_key_for_each_party(desk: Desk) -> None:
    write_sample(desk.folder / "sample", 20)
    before = len(list(desk.cluster.directory.glob("keys/*")))
    with ThreadPoolExecutor(2) as pool:
        reports = list(pool.map(import_market_sync, [desk.folder / "sample"] * 2, [desk.cluster.directory] * 2))
    assert sorted((each.is_complete, each.tables["trades"].new) for each in reports) == [(True, 0), (True, 20)]
    assert len(list(desk.cluster.directory.glob("keys/*"))) == before + 20


@pytest.mark.slow
def test_a_holding_is_not_issued_again_in_another_register(desk: Desk) -> None:
    desk.run().check()
    moved = [f"{BOND};CSDC;Bond"]
    assert places(desk.run(instruments=moved)) == [("holdings", 2, "instrument")]
    assert desk.run(instruments=moved, holdings=[f"{ANN};{BOND}@CSDC;5"]).tables["holdings"] == Counts(new=1)


@pytest.mark.slow
def test_a_key_in_a_file_of_another_name_signs_and_its_draft_is_posted_once(desk: Desk) -> None:
    key = Keypair.from_seed(bytes(32))
    KeyFile("spare", key).save(desk.cluster.directory / "keys/spare.json")
    (desk.cluster.directory / "keys/broker-1.json").unlink()
    parties, trades = [f"{ANN};investor;GB;{key.public_key.hex()}", MARKET["parties"][1]], [trade("1", ANN, "broker-1")]
    first = desk.run(parties=parties, trades=trades)
    assert (first.tables["parties"], first.tables["trades"]) == (Counts(new=2), Counts(drafted=1))
    assert desk.run(parties=parties, trades=trades).drafts == first.drafts


def instruct_by_hand(ledger: sync.Ledger, reference: str, buyer: str = BO, amount: int = 50, days: int = 0) -> None:
    legs = [(ANN, buyer, f"{BOND}@CCDC", 10), (buyer, ANN, "CNY@ICBC", amount)]
    terms = {"trade_day": str(TODAY), "settle_day": str(TODAY + timedelta(days)), "calendar": "", "tolerance": 0}
    ledger.do(
        "instruct", by=ANN, counterparty=buyer, origin="party", reference=reference, leg_count=2, legs=legs, **terms
    ).check()


def test_a_trade_that_was_instructed_by_hand_does_not_enter_again(desk: Desk) -> None:
    (desk.cluster.directory / "keys/broker-1.json").unlink()
    [draft] = desk.run(trades=[trade("1", ANN, "broker-1", days=5)]).drafts
    with desk.ledger() as ledger:
        instruct_by_hand(ledger, "1", "broker-1", days=5)
        assert desk.run(trades=[trade("1", ANN, "broker-1", days=5)]).tables["trades"] == Counts(present=1)
        assert ledger.posted(draft).status == "declined"
        instruct_by_hand(ledger, "2", amount=51)
    assert places(desk.run(trades=[trade("2")])) == [("trades", 2, "amount")]


def open_market(ledger: sync.Ledger, **netting: str) -> None:
    hours = {"opening_minute": "00:00", "cut_off_minute": "24:00", "settlement_minute": "23:59"}
    ledger.do("set_calendar", by="CCDC", name="X", zone="UTC", late="move", weekend="", holidays="", **hours).check()
    if netting:
        ledger.do("set_netting", by="CCDC", market="X", money="CNY@ICBC", **netting).check()
        ledger.do("post_cover", account=BO, market="X", asset="CNY@ICBC", amount=200).check()
        for party, cap in ((ANN, "0"), (BO, "200.00")):
            ledger.do("join_market", account=party, market="X", money="CNY@ICBC", cap=cap).check()


@pytest.mark.slow
def test_a_row_without_a_calendar_agrees_with_a_trade_in_the_calendar_of_its_register(desk: Desk) -> None:
    desk.run().check()
    with desk.ledger() as ledger:
        open_market(ledger)
    desk.run(trades=[trade("1", days=5, calendar="X")]).check()
    assert desk.run(trades=[trade("1", days=5)]).check().tables["trades"] == Counts(present=1)
    assert places(desk.run(trades=[trade("1", days=5, amount="51.00")])) == [("trades", 2, "amount")]


@pytest.mark.slow
def test_cash_that_waits_for_its_netting_cycle_is_no_break(desk: Desk) -> None:
    desk.next_morning()
    desk.run().check()
    with desk.ledger() as ledger:
        open_market(ledger, mode="cash")
        desk.run(trades=[trade("1", calendar="X")]).check()
        desk.wait_for(BO, 10)
        assert desk.holdings(ANN) == (90, 0)
        assert desk.run(trades=[trade("1", calendar="X")]).check().trades["settled"] == 1


@pytest.mark.slow
def test_parts_and_allocations_are_followed(desk: Desk) -> None:
    parties, trades = [*MARKET["parties"], "Cy;investor;GB;"], [trade("1", calendar="X"), trade("2", calendar="X")]
    holdings = [*MARKET["holdings"], "Cy;CNY;100"]
    desk.next_morning()
    with desk.ledger() as ledger:
        open_market(ledger)
        desk.run(parties=parties, holdings=holdings, trades=trades).check()
        for party in (ANN, BO):
            ledger.do("allow_partial", account=party, on=True).check()
        ledger.do("settle_part", instruction="1", by=ANN, asset=f"{BOND}@CCDC", quantity=4).check()
        shares = {"allocations": [(BO, 7), ("Cy", 3)], "agreed_by": [ANN]}
        ledger.do("allocate_block", instruction="2", account=BO, asset=f"{BOND}@CCDC", **shares).check()
        ledger.do("settle", instruction="2/1", by=ANN).check()
        report = desk.run(parties=parties, holdings=holdings, trades=trades)
        assert (report.breaks, report.trades["pending"]) == ((), 2)
        ledger.do("settle", instruction="2/2", by=ANN).check()
    assert desk.run(parties=parties, holdings=holdings, trades=trades).check().trades["settled"] == 1
    edited = desk.run(holdings=[], trades=[trade("1", quantity=12, calendar="X")])
    assert places(edited) == [("trades", 2, "quantity")]


@pytest.mark.slow
@pytest.mark.parametrize("is_linked", [False, True], ids=["a side retires", "both sides stay"])
def test_a_novated_trade_is_followed(tmp_path: Path, is_linked: bool, monkeypatch) -> None:
    if not is_linked:
        monkeypatch.setattr(guarantees, "link_piece", lambda *_: None)  # As before rules version 5.
    trades = [trade("1", quantity=101, calendar="X")]
    holdings = [*MARKET["holdings"], f"broker-1;{BOND};200"]
    with started(tmp_path, overrides={"retention_days": 1}) as cluster:
        desk = Desk(cluster, tmp_path)
        desk.run(holdings=holdings).check()
        desk.next_morning()
        with desk.ledger() as ledger:
            open_market(ledger, mode="both", central_counterparty="broker-1", publishers="CCDC", greatest_age=5)
            day = str(TODAY + timedelta(1))
            ledger.do("publish_value", by="CCDC", name=f"{BOND}@CCDC", day=day, value="0.1").check()
            desk.run(holdings=holdings, trades=trades).check()
            ledger.do("close_cycle", market="X", cycle=1).check()
            desk.wait_for(BO, 101)
            report = desk.run(holdings=holdings, trades=trades)
            assert (report.breaks, report.trades["pending"]) == ((), 1)

            def pass_day() -> list[InstructionLine]:
                cluster.advance(timedelta(1))
                for giver, taker in ("broker-1", "broker-2"), ("broker-2", "broker-1"):
                    ledger.transfer(giver, taker, "CNY@ICBC", 1).check()
                return ledger.portal.call(ledger.inner.client.instructions).statement.lines

            lines = [pass_day() for _ in range(8)][-1]
            assert len(lines) == (3 if is_linked else 2)  # The trade, and its sides that have not retired.
            report = desk.run(holdings=holdings, trades=trades)
            assert (report.breaks, report.trades["pending"]) == ((), 1)
            [side] = (each for each in lines if each.settlement == "failing" and each.processing != "cancelled")
            for party in ANN, "broker-1":
                ledger.do("cancel", instruction=side.id.hex(), by=party).check()
            assert desk.run(holdings=holdings, trades=trades).trades["cancelled"] == 1


@pytest.mark.slow
def test_a_retired_reference_does_not_hide_a_later_trade(tmp_path: Path) -> None:
    with started(tmp_path, overrides={"retention_days": 1, "duplicate_window_days": 9}) as cluster:
        desk = Desk(cluster, tmp_path)
        desk.run(trades=[trade("1")]).check()
        cluster.advance(timedelta(4))
        with desk.ledger() as ledger:
            for _ in range(3):
                ledger.transfer("broker-1", "broker-2", "CNY@ICBC", 1).check()
        assert places(desk.run(holdings=[], trades=[trade("1", days=4)])) == [("trades", 2, "reference")]
        assert desk.run(holdings=[], trades=[trade("1")]).trades["retired"] == 1
