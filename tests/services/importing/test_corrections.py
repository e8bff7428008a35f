"""Corrected files on running clusters: a trade and its correction never both settle, and nothing enters twice."""

import json
import shutil
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path
from types import SimpleNamespace

import pytest
from openpyxl import Workbook
from typer.testing import CliRunner

from p2pledger import KeyFile
from p2pledger.cli.app import app
from p2pledger.client.api.client import Client
from p2pledger.client.api.outcomes import Refused
from p2pledger.client.light.client import LightClient
from p2pledger.primitives.names import genesis_account_id
from p2pledger.services.importing import Counts, Format, Report, import_market_sync
from tests.services.importing.files import with_part
from tests.services.importing.imports import ANN, BO, BOND, HEADERS, MARKET, TODAY, Desk, places, started, trade
from tests.services.importing.imports import desk as desk
from tests.services.venues.files import directory_of

pytestmark = pytest.mark.slow

SCANS = pytest.mark.parametrize("scans", [True, False], ids=["by a scan", "one by one"])


def prepare(desk: Desk, monkeypatch=None, *, scans: bool = True) -> None:
    desk.run().check()
    if not scans:  # The ledger then has too many instructions for so small a file.
        monkeypatch.setattr("p2pledger.services.importing.instructions._PAGE", 1)


def run(desk: Desk, *rows: str, **options) -> Report:
    """A row may end in an action, and in the reference that it replaces."""
    path = desk.folder / "day.csv"
    filled = (row + ";" * (11 - row.count(";")) for row in rows)
    path.write_text("\n".join([HEADERS["trades"] + ";action;replaces", *filled]), encoding="utf-8")
    return import_market_sync(path, desk.cluster.directory, **options)


def steps(report: Report) -> list[tuple[str, str, str]]:
    assert (report.problems, report.breaks) == ((), ())
    return [(each.reference, " ".join(each.steps), each.state) for each in report.corrections]


def settle_all(desk: Desk, who: str, bonds: int) -> None:
    desk.cluster.advance(timedelta(4))
    desk.wait_for(who, bonds)


@SCANS
def test_pending_trades_are_cancelled_and_rebooked(desk: Desk, monkeypatch, scans: bool) -> None:
    prepare(desk, monkeypatch, scans=scans)
    first = [trade(each, days=2) for each in "1234"]
    run(desk, *first).check()
    edited = trade("1", quantity=1, days=2)
    assert run(desk, edited).problems[0].cause.endswith("To cancel it and enter this row instead, give --correct")
    before = desk.transactions()
    assert steps(run(desk, edited, correct=True, dry_run=True)) == [("1", "cancel rebook", "planned")]
    assert desk.transactions() == before
    assert steps(run(desk, edited, correct=True)) == [("1", "cancel rebook", "done")]

    second = [
        trade("2", days=2) + ";cancel",
        trade("3", days=2) + ";Storno",
        trade("3", quantity=2, days=2),
        trade("4A", quantity=4, days=2) + ";;4",
        trade("5", days=2) + ";cancelled",
    ]
    assert [each[:2] for each in steps(run(desk, *second, separate=["4A"]))] == [
        ("2", "cancel"),
        ("3", "cancel rebook"),
        ("4", "cancel"),
    ]
    before = desk.transactions()
    for rows in (second, [edited], [edited, *first[1:], *second]):
        assert steps(run(desk, *rows)) == []
    stale = run(desk, first[0] + ";amend")
    assert "an earlier version, so the file may be out of date" in stale.problems[0].cause
    assert desk.transactions() == before

    assert steps(run(desk, trade("3", BO, ANN, 3, "7.00", days=3) + ";amend")) == [("3", "cancel rebook", "done")]
    settle_all(desk, BO, 1 + 4 - 3)
    assert desk.holdings(BO) == (2, 500 - 50 - 50 + 7)


def test_a_correction_that_finds_no_trade_or_other_terms_is_refused(desk: Desk) -> None:
    prepare(desk)
    run(desk, trade("1", days=2)).check()
    before = desk.transactions()
    report = run(
        desk,
        trade("1", quantity=11, days=2) + ";cancel",
        trade("2") + ";cancel",
        trade("3") + ";;30",
        trade("4") + ";cancel",
        trade("4"),
    )
    assert [each[1:] for each in places(report)] == [
        *((2, "quantity"), (3, "reference"), (4, "replaces"), (5, "reference"), (6, "reference"))
    ]
    later = trade("1", days=2).replace(str(TODAY), str(TODAY + timedelta(1)))
    for namesake, advice in ((later, '"daily"'), (trade("1", buyer="broker-1", quantity=3, days=2), "another trade")):
        assert advice in run(desk, namesake, correct=True).problems[0].cause
    assert desk.transactions() == before
    assert steps(run(desk, later, correct=True, format=Format(references="unique"))) == [("1", "cancel rebook", "done")]


@pytest.mark.parametrize(
    ("index", "refused", "cause"), [(False, [3, 4, 5], "the trade was retired"), (True, [], "The trade has settled")]
)
def test_corrections_do_not_enter_again_when_their_trades_retire(tmp_path, index, refused, cause):
    overrides, kept = {"retention_days": 1, "duplicate_window_days": 9}, 1
    with started(tmp_path, index=index, overrides=overrides) as cluster:
        desk = Desk(cluster, tmp_path)
        prepare(desk)
        run(desk, trade("1", days=8), trade("2"), trade("3", days=8), trade("4", days=8)).check()
        rows = [trade("1", quantity=1, days=8) + ";amend", trade("2", quantity=2) + ";amend"]
        rows += [trade("3", days=8) + ";cancel", trade("4", quantity=4) + ";amend"]
        run(desk, *rows, reverse=True).check()
        cluster.advance(timedelta(3))
        with desk.ledger() as ledger:
            for _ in range(3):
                ledger.transfer("broker-1", "broker-2", "CNY@ICBC", 1).check()
            assert len(ledger.portal.call(ledger.inner.client.instructions).statement.lines) == kept
        report = run(desk, *rows, reverse=True)
        assert [each[1] for each in places(report)] == refused
        assert (report.tables["trades"].new, report.trades["pending"], desk.holdings(BO)) == (0, 1, (6, 400))
        late = run(desk, trade("4", quantity=4) + ";cancel").problems[0].cause
        assert cause in late


@SCANS
def test_a_settled_trade_is_reversed_only_on_request(desk: Desk, monkeypatch, scans: bool) -> None:
    prepare(desk, monkeypatch, scans=scans)
    first = [trade("1"), trade("2", BO, "broker-1", 10, "1.00"), trade("3", quantity=5)]
    run(desk, *first).check()
    rows = [trade("1", quantity=7, amount="35.00") + ";amend", first[1] + ";cancel", first[2]]
    assert [each.cause[-14:] for each in run(desk, *rows).problems] == ["give --reverse"] * 2
    assert f"{BO} must return 10 Bond ({BOND}@CCDC), and has 5" in run(desk, rows[0], reverse=True).problems[0].cause
    report = run(desk, *rows, reverse=True)
    assert steps(report) == [("1", "reverse rebook", "done"), ("2", "reverse", "done")]
    assert (report.trades, desk.holdings(BO)) == ({"settled": 2, "pending": 0, "cancelled": 1}, (12, 415))
    before = desk.transactions()
    assert steps(run(desk, *rows, reverse=True)) == steps(run(desk, first[1], correct=True, reverse=True)) == []
    assert desk.transactions() == before
    with_holdings = desk.run(trades=[trade("1", quantity=7, amount="35.00"), *first[1:]])
    assert ([each.kind for each in with_holdings.discrepancies], with_holdings.breaks) == (["cancelled"], ())


def test_a_correction_that_needs_another_key_holds_the_trade_until_it_is_signed(desk: Desk) -> None:
    prepare(desk)
    run(desk, trade("1", days=2), trade("2", days=2), trade("3", quantity=1)).check()
    [path] = [each for each in desk.cluster.directory.glob("keys/*") if KeyFile.load(each).name == BO]
    key = KeyFile.load(path).keypair
    path.unlink()
    rows = [trade("1", quantity=2, days=2) + ";amend", trade("2", days=2) + ";cancel"]
    report = run(desk, *rows)
    assert steps(report) == [("1", "cancel rebook", "drafted"), ("2", "cancel", "drafted")]
    assert (report.is_complete, run(desk, *rows).drafts) == (False, report.drafts)
    [withdrawn] = run(desk, trade("9", days=2), separate=["9"]).check().drafts
    run(desk, trade("9", days=2) + ";cancel").check()

    desk.cluster.advance(timedelta(3))
    with desk.ledger(key) as ledger:
        assert ledger.posted(withdrawn).status == "declined"
        ledger.transfer("broker-1", "broker-2", "CNY@ICBC", 1).check()
        assert desk.holdings(BO) == (1, 450), "the wrong trades are on hold"
        for draft in report.drafts:
            assert ledger.sign_posted(draft, by=BO).status == "executed"
        report = run(desk, *rows)
        assert (report.is_complete, report.trades) == (True, {"settled": 1, "pending": 0, "cancelled": 1})

        rows = [trade("3", quantity=1) + ";cancel", trade("3B", quantity=4)]
        report = run(desk, *rows, reverse=True).check()
        assert report.tables["trades"] == Counts(drafted=1, waiting=1), "no hold stops a settled trade"
        assert ledger.sign_posted(*report.drafts, by=BO).status == "executed"
    assert run(desk, *rows).check().tables["trades"] == Counts(present=1, drafted=1)
    assert desk.holdings(BO) == (2, 450)


ONE, TWO = "broker-1", "broker-2"


def deal(reference: str, quantity: int, seller: str = ONE, buyer: str = TWO) -> str:
    return trade(reference, seller, buyer, quantity, days=2)


def offices(desk: Desk, *, is_closed: bool) -> list[Desk]:
    """Return a desk for each broker, which has only that broker's key. Each starts with 100 bonds."""
    desk.run(holdings=[*MARKET["holdings"], f"{ONE};{BOND};100", f"{TWO};{BOND};100"]).check()
    if is_closed:
        assert (
            CliRunner().invoke(app, ["network", "readers", "close", "-d", str(desk.cluster.directory)]).exit_code == 0
        )
    homes = [directory_of(desk.cluster, desk.folder / who, who) for who in (ONE, TWO)]
    for home in homes:
        (home / "nodes").unlink()  # A node's key reads everything.
    return [Desk(SimpleNamespace(directory=home), home) for home in homes]


def sign_everything(desk: Desk) -> None:
    """Each broker signs whatever waits for it, as the import advises."""
    with desk.ledger() as ledger:
        for who in (TWO, ONE):
            account = genesis_account_id(who)
            for line in ledger.portal.call(ledger.inner.client.posted_drafts, account).statement.lines:
                if line.status == "open" and account in line.missing:
                    with suppress(Refused):  # The other side's draft of the same step came first.
                        ledger.sign_posted(line.id.hex(), by=who)


def bonds_at_the_end(desk: Desk) -> Decimal:
    desk.cluster.advance(timedelta(3))
    with desk.ledger() as ledger:
        for _ in range(2):
            ledger.transfer(ONE, TWO, "CNY@ICBC", 1).check()
    return desk.holdings(TWO)[0]


CORRECTED = [
    deal("1", 1) + ";amend",
    deal("2A", 2) + ";;2",
    deal("3", 40) + ";cancel",
    deal("3A", 4),
    deal("4", 3, TWO, ONE) + ";amend",
]
"""Broker 2 gets 1 + 2 + 4 - 3 bonds. Any wrong trade would bring it 10 or more."""


@pytest.mark.parametrize(
    ("is_closed", "is_entered", "by_both"),
    [(True, True, True), (False, True, False), (False, False, True), (True, False, False)],
)
def test_each_side_imports_with_its_own_key(desk: Desk, is_closed: bool, is_entered: bool, by_both: bool) -> None:
    sides = offices(desk, is_closed=is_closed)
    for side in sides:
        run(side, deal("1", 10), deal("2", 20), deal("3", 40), deal("4", 15)).check()
    if is_entered:
        sign_everything(desk)
    for side in sides[: 1 + by_both] * 2:
        assert not run(side, *CORRECTED).check().is_complete
    sign_everything(desk)
    for side in sides:
        assert run(side, *CORRECTED).check().is_complete
    assert bonds_at_the_end(desk) == 104


def test_a_side_that_has_signed_an_agents_draft_declines_it_with_the_cancellation(desk: Desk) -> None:
    seller = offices(desk, is_closed=False)[0]
    home = directory_of(desk.cluster, desk.folder / "agent", "CSDC")
    [draft] = run(Desk(SimpleNamespace(directory=home), home), deal("1", 10)).check().drafts
    with desk.ledger() as ledger:
        ledger.sign_posted(draft, by=ONE)
    assert run(seller, deal("1", 10) + ";cancelled").check().is_complete
    sign_everything(desk)
    assert bonds_at_the_end(desk) == 100


@pytest.mark.parametrize(("sent", "has_both_keys"), [(3, True), (1, False), (5, False)])
def test_an_interrupted_correction_continues(desk: Desk, monkeypatch, sent: int, has_both_keys: bool) -> None:
    side = (offices(desk, is_closed=False)[0], desk)[has_both_keys]
    run(desk, deal("1", 10), deal("2", 20), deal("3", 40), deal("4", 15)).check()
    submit, left = Client.submit_outbox_entries, sent

    async def submit_some(client, transactions, **options):
        nonlocal left
        left, taken = left - len(transactions), transactions[:left]
        outcomes = await submit(client, taken, **options)
        if left <= 0:
            raise InterruptedError
        return outcomes

    with (
        monkeypatch.context() as patch,
        pytest.RaisesGroup(InterruptedError, allow_unwrapped=True, flatten_subgroups=True),
    ):
        patch.setattr(Client, "submit_outbox_entries", submit_some)
        run(side, *CORRECTED)
    run(side, *CORRECTED).check()
    sign_everything(desk)
    assert run(side, *CORRECTED).check().is_complete
    assert bonds_at_the_end(desk) == 104


def test_a_correction_of_a_trade_that_a_closed_network_hides_is_refused(desk: Desk) -> None:
    agent = offices(desk, is_closed=True)[0]  # It signs for two customers, but connects as broker 1.
    for path in desk.cluster.directory.glob("keys/*"):
        if KeyFile.load(path).name in (ANN, BO):
            shutil.copy(path, agent.folder / "keys")
    run(agent, trade("1", days=2), trade("2", days=2)).check()
    before = desk.transactions()
    report = run(agent, trade("1", days=2) + ";cancelled", trade("1A", days=2), trade("2", BO, ANN, days=2) + ";amend")
    assert [(each.row, "closed network" in each.cause) for each in report.problems] == [(2, True), (4, True)]
    assert desk.transactions() == before
    assert run(agent, deal("5", 1) + ";cancelled").check().is_complete, "it would see a trade of its own"


@SCANS
def test_references_that_restart_each_day(desk: Desk, monkeypatch, scans: bool) -> None:
    prepare(desk, monkeypatch, scans=scans)
    daily, old, new = Format(references="daily"), trade("1", days=-1), trade("1", quantity=3)
    run(desk, old).check()
    assert places(run(desk, new)) == [("day", 2, "trade_date")]
    assert run(desk, old, new, format=daily).check().tables["trades"] == Counts(new=1, present=1)
    assert run(desk, new, old, format=daily).check().tables["trades"] == Counts(present=2)
    assert not run(desk, new).tables["trades"].new, "the mapping was forgotten"
    assert "no trade 1 of" in run(desk, trade("1", days=-2) + ";amend", format=daily).problems[0].cause
    amended = trade("1", quantity=4) + ";amend"
    assert steps(run(desk, old, amended, format=daily, reverse=True)) == [("1", "reverse rebook", "done")]
    assert desk.holdings(BO) == (14, 400)


RELEASED_SALTS = {
    "T-1": "d7a4f54973eb5e96ac197b3c29d1c1b3",
    "0042": "cbdc98f650e4d457e3a390efa5b0bc74",
    '="000777"': "d7cbbd52b8ca12733ed962d009926da7",
    "1778.0": "a71f5d6431ebd02bb7e35c4c264fd330",
}
"""By ``reference_salt`` of release 0.3.0."""


@SCANS
def test_trades_of_the_last_release_stay_recognised(desk: Desk, monkeypatch, scans: bool) -> None:
    prepare(desk, monkeypatch, scans=scans)
    terms = {"trade_day": str(TODAY), "settle_day": str(TODAY + timedelta(2)), "calendar": "", "tolerance": 0}
    terms |= {"by": ANN, "counterparty": BO, "origin": "party", "leg_count": 2}
    with desk.ledger() as ledger:
        for reference, salt in RELEASED_SALTS.items():
            legs = [(ANN, BO, f"{BOND}@CCDC", 10), (BO, ANN, "CNY@ICBC", 50)]
            ledger.do("instruct", reference=reference, salt=salt, legs=legs, **terms).check()
    before = desk.transactions()
    for references in (RELEASED_SALTS, ["t-1", "42", "000777"]):
        report = run(desk, *(trade(each, days=2) for each in references))
        assert report.check().tables["trades"] == Counts(present=len(references))
    assert desk.transactions() == before
    assert places(run(desk, trade("000777", "broker-1", days=2))) == [("day", 2, "seller")]
    assert steps(run(desk, trade("000777", days=2) + ";cancel")) == [('="000777"', "cancel", "done")]

    run(desk, trade('="0055"'), trade("56.0"), separate=["55", "56"]).check()
    assert run(desk, trade("55"), trade("'56")).check().tables["trades"] == Counts(present=2)


def test_pence_are_paid_as_pounds_and_vowel_signs_make_names(desk: Desk) -> None:
    ram, rima = "राम शर्मा", "रीमा शर्मा"
    tables = {
        "parties": [f"{name};investor;IN;" for name in (ram, rima, "สมศรี", "สมศิริ")],
        "instruments": [f"{BOND};CCDC;Bond", "GBP;ICBC;Pound"],
        "holdings": [f"{ram};{BOND};10", f"{rima};GBp;100000"],
        "trades": [trade("1", ram, rima, amount="98011").replace("CNY", "GBp")],
    }
    assert desk.run(**tables).is_complete
    assert desk.run(**tables).check().tables["parties"] == Counts(present=4)
    with desk.ledger() as ledger:
        assert [ledger.holdings(each)["GBP@ICBC"] for each in (ram, rima)] == [Decimal("980.11"), Decimal("19.89")]
        client, light = ledger.inner.client, LightClient(desk.cluster.genesis)
        listed = {line.name: line.account for line in ledger.portal.call(client.directory).statement.lines}
        for name in (ram, rima, "สมศรี", "สมศิริ"):
            assert ledger.portal.call(light.account, client, name) == listed[name]
        assert ledger.portal.call(light.account, client, "रोमा शर्मा") not in listed.values()


def english(path: Path, day: date, trades: list[tuple]) -> None:
    book = Workbook()
    sheet = book.active
    header = ["Trade ID", "Trade Date", "Settle Date", "Account", "B/S", "Counterparty", "ISIN", "Security", "Qty"]
    for row in (["Aspen & Birch: daily blotter"], ["Run date", day], []):
        sheet.append(row)
    sheet.append([*header, "Price", "Commission", "Net Amount", "Ccy", "Status"])
    for reference, is_sale, quantity, amount, action in trades:
        dates = f"{day}T18:45:10-05:00", f"{day + timedelta(3):%d-%b-%y}"
        cash = f"{amount:,.2f}" if is_sale else f"({amount:,.2f})"
        price = round((amount + (1.25 if is_sale else -1.25)) / quantity, 4)
        terms = ANN, "Sell" if is_sale else "Buy", BO, BOND, "Osier 2031", quantity, price, 1.25, cash, "CNY"
        sheet.append([f"EN-{reference}", *dates, *terms, {"": "Confirmed"}.get(action, action.title())])
    sheet.append(["Total", *[None] * 10, sum(each[3] if each[1] else -each[3] for each in trades)])
    sheet.append(["Prepared by: Operations"])
    book.create_sheet("Notes").append(["Questions to the middle office."])
    book.save(path)


def german(path: Path, day: date, trades: list[tuple]) -> None:
    book = Workbook()
    sheet = book.active
    sheet.title = "Geschäfte"
    sheet.append(["Wertpapiergeschäfte"])
    sheet.merge_cells("A1:F1")
    header = ["Lfd. Nr.", "Geschäfts-Nr.", "Schlusstag", "Valuta", "Kauf/\nVerkauf", "Kontrahent", "WKN", "ISIN"]
    sheet.append([*header, "Stück/Nominale", "Kurs in %", "Stückzinsen", "Ausmachender Betrag", "Währung", "Aktion"])
    for number, (reference, is_sale, quantity, amount, action) in enumerate(trades, start=1):
        cash = f"{amount:,.2f}".translate(str.maketrans(",.", ".,"))
        price = f"{(amount - 3.10) / quantity:.4f}".replace(".", ",")
        terms = "Verkauf" if is_sale else "Kauf", BO, "A1B2C3", BOND, f"{quantity:,} Stk.".replace(",", "."), price
        word = {"": "", "amend": "Korrektur", "cancel": "Storno"}[action]
        dates = f"{day:%d.%m.%y}", day + timedelta(3)
        sheet.append([number, f"DE/{reference}", *dates, *terms, "3,10", cash, "CNY", word])
        sheet.cell(sheet.max_row, 4).number_format = "dd\\.mm\\.yyyy"
    sheet.append([None, "Gesamtsumme", *[None] * 9, "=SUM(L3:L9)"])
    book.save(path)


def chinese(path: Path, day: date, trades: list[tuple]) -> None:
    """It has no column for corrections: a row is edited, or marked as void."""
    book = Workbook()
    sheet = book.active
    for row in (["债券成交明细表"], [f"日期：{day:%Y年%m月%d日}", None, "单位：万元"]):
        sheet.append(row)
    sheet.append(
        [
            "序号",
            "成交编号",
            "成交日期",
            "交收日期",
            "本方",
            "买卖方向",
            "对手方",
            "证券代码",
            "成交数量（张）",
            "结算金额（万元）",
            "状态",
        ]
    )
    for number, (reference, is_sale, quantity, amount, action) in enumerate(trades, start=1):
        dates = datetime.combine(day, time(9, 31)), f"{day + timedelta(3):%Y%m%d}"
        terms = ANN, "卖出" if is_sale else "买入", BO, BOND, quantity, round(amount / 10_000, 6)
        sheet.append([number, f"{reference:08}", *dates, *terms, "已撤销" if action == "cancel" else "已成交"])
        sheet.cell(sheet.max_row, 3).number_format = "mm-dd-yy"
    sheet.append(["合计", *[None] * 8, sum(each[3] for each in trades if each[4] != "cancel") / 10_000])
    sheet.append(["制表人：张三", None, None, "复核人：李四"])
    book.save(path)
    with_part(path, "xl/styles.xml", b'numFmtId="14"', b'numFmtId="31"')


def command(desk: Desk, *words: object):
    return CliRunner().invoke(app, ["import", *map(str, words), "-d", str(desk.cluster.directory)])


@pytest.mark.parametrize(("style", "options"), [(english, []), (german, ["--party", ANN]), (chinese, ["--correct"])])
def test_a_house_style_imports_unedited_and_so_does_its_correction(tmp_path: Path, style, options: list) -> None:
    with started(tmp_path) as cluster:
        desk, path = Desk(cluster, tmp_path), tmp_path / "house.xlsx"
        holdings = [f"{who};{what};{count}" for who in (ANN, BO) for what, count in ((BOND, 5_000), ("CNY", 90_000))]
        desk.run(holdings=holdings).check()
        style(path, TODAY, [(1, True, 1_200, 12_345.60, ""), (2, False, 30, 310.25, ""), (3, True, 7, 70.00, "")])
        dry = command(desk, path, "--dry-run", *options)
        assert (dry.exit_code, "3 rows of trades" in dry.stdout) == (0, True), dry.output
        assert "  totals: 12,725.85 CNY\n  left out: total: row" in dry.stdout
        assert command(desk, path, *options).exit_code == 0

        cluster.advance(timedelta(1))
        corrected = [(1, True, 1_100, 11_316.80, "amend"), (2, False, 30, 310.25, ""), (3, True, 7, 70.00, "cancel")]
        style(path, TODAY, [*corrected, (4, False, 5, 1_000.00, "")])
        report = json.loads(command(desk, path, "--json", *options).stdout)
        assert [each["steps"] for each in report["corrections"]] == [["correct"], ["cancel"]], report
        assert (report["is_complete"], report["sheets"][0]["totals"]) == (True, {"CNY": "12627.05"})
        desk.affirm()
        settle_all(desk, BO, 5_000 + 1_100 - 30 - 5)
        again = json.loads(command(desk, path, "--json", *options).stdout)
        assert (again["is_complete"], again["trades"]) == (True, {"settled": 3, "pending": 0, "cancelled": 1})
        assert desk.holdings(ANN) == (3_935, Decimal("100006.55"))


def test_a_dry_run_drafts_the_mapping(desk: Desk) -> None:
    prepare(desk)
    path, mapping = desk.folder / "ordres.csv", desk.folder / "ordres.toml"
    header = "Ref;Trade Date;Value Date;Sens;Counterparty;ISIN;Quantité;Amount;Ccy;Pupitre"
    path.write_text(f"{header}\nF1;{TODAY};{TODAY};Vente;QT 基金;{BOND};4;20,50;CNY;A\n", encoding="utf-8")
    options = path, "--mapping", mapping, "--party", ANN

    def fill(**answers: str) -> None:
        text = mapping.read_text(encoding="utf-8")
        for key, answer in answers.items():
            assert f'"{key}" = "?"' in text
            text = text.replace(f'"{key}" = "?"', f'"{key}" = "{answer}"')
        mapping.write_text(text, encoding="utf-8")

    assert "cannot read the mapping" in command(desk, *options).stderr
    assert command(desk, *options, "--dry-run").exit_code == 2
    assert command(desk, *options).exit_code == 2, "an open question decides nothing"
    for key, proposal in {"Sens": "side", "Quantité": "quantity", "Pupitre": "ignore", "Vente": "sell"}.items():
        assert f'"{key}" = "{proposal}"  # proposed' in mapping.read_text(encoding="utf-8")
    fill(**{"QT 基金": BO})
    assert command(desk, path, "--mapping", mapping).exit_code == 0
    run(desk, trade("B", quantity=4, amount="20.50"), format=Format(defaults={"party": BO})).check()
    settle_all(desk, BO, 4)
    assert desk.holdings(BO) == (4, Decimal("479.50"))

    mapping.unlink()
    path.write_text(f"{HEADERS['trades']}\n{trade('2')}\n", encoding="utf-8")
    assert "it needs no change" in command(desk, *options, "--dry-run").stderr

    mapping.unlink()
    path.write_text(f"{HEADERS['trades']}\n{trade('2', buyer='QT 基金')}\n", encoding="utf-8")
    assert 'replace each "?"' in command(desk, *options, "--dry-run").stderr
    fill(**{"QT 基金": BO})
    assert command(desk, *options).exit_code == 0


def test_own_sides_are_corrected_in_a_closed_network(desk: Desk) -> None:
    seller, buyer = offices(desk, is_closed=True)
    sells, buys = (Format(own_side=True, defaults={"party": party}) for party in (ONE, TWO))
    run(seller, trade("A", ONE, TWO, days=2), format=sells).check()
    mistaken = run(buyer, trade("B", ONE, TWO, amount="51.00", days=2), format=buys)
    assert (mistaken.tables["trades"].new, [each.kind for each in mistaken.discrepancies]) == (1, ["mismatched"])
    assert steps(run(buyer, trade("B", ONE, TWO, days=2) + ";amend", format=buys)) == [("B", "correct", "done")]
    settle_all(desk, TWO, 110)


def test_default_imports_are_paired_and_reconciled_in_a_closed_network(desk: Desk) -> None:
    seller, buyer = offices(desk, is_closed=True)
    run(seller, trade("A", ONE, TWO, days=2), trade("C", ONE, TWO, 1, days=2)).check()
    assert len(run(buyer, trade("B", ONE, TWO, days=2)).check().paired) == 1
    sign_everything(desk)
    settle_all(desk, TWO, 111)
    [found] = run(buyer, trade("B", ONE, TWO, days=2)).discrepancies
    assert (found.kind, found.reference) == ("missing", "C")
