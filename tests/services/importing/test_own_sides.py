"""Each firm imports its own blotter."""

from datetime import timedelta

import pytest
import trio

from p2pledger import Reason, accept_risk, sync
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.notation.options import options_for
from p2pledger.services.importing import Format, draft_mapping, import_market_sync
from p2pledger.services.importing.corrections import Corrections
from tests.cli.conftest import p2pledger as p2pledger
from tests.services.importing.firms import BOND, BUYER, SELLER, Firms, entered
from tests.services.importing.imports import TODAY, started
from tests.services.venues.files import directory_of

pytestmark = pytest.mark.slow


@pytest.fixture(params=["by a scan", "one by one"])
def firms(tmp_path, monkeypatch, request):
    if request.param == "one by one":
        monkeypatch.setattr("p2pledger.services.importing.instructions._PAGE", 1)
    with started(tmp_path) as cluster:
        yield Firms(cluster, tmp_path)


def test_breaks_are_corrected_and_files_enter_once(firms, p2pledger):
    sales = "1,1,10", "2,1,10", "3,4,44", "4,8,96", "5,16,208", "6,32,448", "7,64,960"
    purchases = "2,1,10", "3,1,10", "4,4,45", "5,9,108", "6,16,209", "7,32,448"
    assert (entered(firms.load(SELLER, *sales)), entered(firms.load(BUYER, *purchases))) == (7, 6)
    home = "--directory", firms.homes[BUYER]
    table = [line.split() for line in p2pledger("instruction", "breaks", BUYER, *home).data.splitlines()]
    assert ["4", SELLER, "3", "amounts", "45.00", "44.00"] in table
    assert ["5", SELLER, "4", "quantities", "9", "8"] in table
    assert p2pledger("instruction", "show", "1", "--json", *home).values["own_reference"] == "1"
    assert "1" in p2pledger("instruction", "list", "--reference", "1", *home).data.splitlines()[-1].split()[:4]

    assert "give --correct" in firms.load(BUYER, "4,4,44").problems[0].cause
    assert firms.load(BUYER, "4,4,44", correct=True).check().corrections[0].steps == ("correct",)
    correct = "instruction", "correct", "--instruction", "5", "--by", BUYER, *home
    assert p2pledger(*correct, "--reference", "COMMON").code == 0
    assert p2pledger(*correct, "--legs", f"{SELLER},{BUYER},{BOND},8; {BUYER},{SELLER},CNY@ICBC,96").code == 0
    with sync.connect(firms.homes[SELLER]) as ledger:
        ledger.market.correct_instruction(instruction="5", by=SELLER, reference="OTHER").check()
        [last] = ledger.trade_breaks(SELLER)
        assert [(each.ours, each.theirs) for each in last.differences] == [("208.00", "209.00")]
        ledger.accept_break(last).check()
        assert ledger.trade_breaks(SELLER) == []
    assert "It is matched" in firms.load(BUYER, "7,32,449,amend").problems[0].cause
    assert [entered(firms.load(BUYER, "7,32,448,cancel")) for _ in range(2)] == [1, 0]

    assert firms.delivered() == 1 + 1 + 4 + 8 + 16
    assert entered(firms.load(SELLER, "6,32,448,cancel")) == 1
    assert entered(firms.load(SELLER, *sales)) == 0
    assert firms.load(BUYER, *purchases).trades == {"settled": 5, "pending": 0, "cancelled": 1}


def test_a_call_needs_only_the_terms_to_match_an_imported_side(firms):
    firms.load(SELLER, "1,7,70", "2,3,33").check()
    with sync.connect(firms.homes[BUYER]) as ledger:
        legs = [[SELLER, BUYER, BOND, "7"], [BUYER, SELLER, "CNY@ICBC", "70"]]
        days = {"trade_day": str(TODAY), "settle_day": str(TODAY + timedelta(2))}
        ledger.market.instruct(by=BUYER, counterparty=SELLER, own_reference="2", legs=legs, **days).check()
    assert firms.delivered() == 7
    [problem] = firms.load(SELLER, "2,3,34", own_side=False).problems
    assert problem.cause == "trade 2 is on the ledger with the amount 33.00 CNY@ICBC. To correct it, give --correct"


def test_common_references_and_replacements(firms):
    firms.load(SELLER, "A,1,10,,,X", "B,2,30,,,Y", "C,4,80,,,Z", "D,9,9").check()
    firms.load(BUYER, "X,1,10,,,X", "F,2,30", "G,4,80,,,W", "H,8,800").check()
    assert [entered(firms.load(SELLER, "D2,8,800,,D")) for _ in range(2)] == [2, 0]
    assert firms.delivered() == 1 + 2 + 8


def test_an_operator_loads_both_files(firms):
    files = firms.file(SELLER, "1,7,70", "2,7,70"), firms.file(BUYER, "2,7,70", "3,7,70")
    trial = import_market_sync(files[0], firms.cluster.directory, dry_run=True)
    assert (trial.has_sides, trial.warnings) == (True, ())
    (mapping := firms.folder / "day.toml").write_text(draft_mapping(trial))
    for new in (4, 0):
        report = import_market_sync(files, firms.cluster.directory, format=Format.load(mapping))
        assert (entered(report), report.warnings) == (new, ())
        assert firms.delivered() == 14


def test_no_row_enters_in_both_ways(firms):
    assert len(firms.load(SELLER, "X,1,10", "Y,2,30", own_side=False).drafts) == 2
    assert entered(firms.load(BUYER, "X,1,10", own_side=False)) == 1  # It signs the seller's draft.
    report = firms.load(SELLER, "X,1,10", "Y,2,30")
    assert (entered(report), len(report.drafts)) == (0, 1)
    assert entered(firms.load(BUYER, "X,1,10", "Y,2,30", "Z,4,80")) == 2
    assert firms.load(BUYER, "Z,4,80", own_side=False).tables["trades"].present == 1
    assert entered(firms.load(SELLER, "X,1,10", "Y,2,30", "W,4,80")) == 1
    assert firms.load(SELLER, "W,4,80", own_side=False).tables["trades"].present == 1
    assert firms.delivered() == 7


def test_a_face_amount_meets_the_other_firms_units(tmp_path):
    with started(tmp_path) as cluster:
        firms, cash = Firms(cluster, tmp_path), cluster.ledger().holdings(SELLER)["CNY@ICBC"]
        with sync.connect(directory_of(cluster, tmp_path / "CSDC", "CSDC")) as ledger:
            ledger.do("set_face_value", by="CSDC", asset=BOND, face_value="1000").check()
        header = "Price,Firm,Counterparty,B/S,Ref,Trade Date,Settle Date,ISIN,Ccy,Accrued,Net Amount"
        terms = f"T,{TODAY},{TODAY + timedelta(2)},{BOND},CNY@ICBC,-20.00,100230.00"
        blotters = {
            SELLER: f"Face Amount,{header}\n100000,100.25,{SELLER},{BUYER},Sell,{terms}",
            BUYER: f"Units,{header}\n100,1002.50,{BUYER},{SELLER},Buy,{terms}",
        }
        for party in (SELLER, BUYER) * 2:
            (path := tmp_path / f"{party}.csv").write_text(blotters[party])
            import_market_sync(path, firms.homes[party]).check()
        assert firms.delivered() == 100
        assert str(cluster.ledger().holdings(SELLER)["CNY@ICBC"] - cash) == "100230.01"


def test_a_chance_likeness_hides_no_break(tmp_path):
    with started(tmp_path) as cluster:
        firms = Firms(cluster, tmp_path)
        firms.load(SELLER, "A,110,10809.70", "B,110,10797.60").check()
        firms.load(BUYER, "1,111,10907.97", "2,110,10907.60").check()  # 2 is a little nearer to A than 1 is.
        breaks = cluster.ledger().trade_breaks(SELLER)
        assert {each.ours.own_reference: each.theirs.own_reference for each in breaks} == {"A": "1", "B": "2"}


def test_an_operator_loads_two_files_of_sellers_and_buyers(tmp_path, p2pledger):
    with started(tmp_path) as cluster:
        firms, path = Firms(cluster, tmp_path), tmp_path / "trades.csv"
        header = "reference,seller,buyer,trade_date,settlement_date,instrument,quantity,amount,currency"
        for at, party in enumerate((SELLER, BUYER) * 2):
            path.write_text(f"{header}\nof {party},{SELLER},{BUYER},{TODAY},{TODAY + timedelta(2)},{BOND},7,70,CNY")
            words = "import", path, "-d", cluster.directory
            dry_run = p2pledger(*words, "--dry-run")
            assert ("--separate" in dry_run.data) == (at == 1)
            assert "Give --party" in p2pledger(*words, "--own-side").data
            done = p2pledger(*words, "--party", party, "--json")
            assert (done.code, done.values["tables"]["trades"]["new"]) == (0, at < 2), done
        assert firms.delivered() == 7


def test_rows_are_not_mistaken_for_other_versions_or_trades(firms):
    firms.load(SELLER, "1,1,10,,,2", "A,4,45", "C,8,96,,,T").check()
    assert entered(firms.load(SELLER, "2,1,10,,,3")) == 1  # Its own reference is the common one of another trade.

    firms.load(SELLER, "A,4,44,amend").check()
    assert "give --correct" in firms.load(SELLER, "A,4,45,amend").problems[0].cause
    firms.load(SELLER, "A,4,45,amend", correct=True).check()

    firms.load(BUYER, "X,1,10", "Y,1,10", "B,4,45", "D,9,96,,,T").check()
    with sync.connect(firms.homes[BUYER]) as ledger:
        [line] = ledger.trade_breaks(BUYER)
        digest = ledger.portal.call(ledger.inner.client.instruction, line.theirs.id).statement.digest
        ledger.market.affirm(instruction=line.theirs.id, account=BUYER, legs=digest).check()
    assert "Remove the row" in firms.load(BUYER, "D,8,96,,,T").problems[0].cause
    assert "Remove the row" in firms.load(BUYER, "D,9,96,cancel,,T").problems[0].cause
    assert firms.delivered() == 1 + 1 + 4 + 8


@pytest.mark.parametrize("event", ["retirement", "split", "date"])
def test_a_file_loads_again_after_its_side_has_changed(tmp_path, event):
    overrides = {"retention_days": 1, "duplicate_window_days": 30} if event == "retirement" else {}
    with started(tmp_path, index=bool(overrides), overrides=overrides) as cluster:
        firms, ledger = Firms(cluster, tmp_path, 3), cluster.ledger()
        path, format = firms.file(SELLER, "A,4,45", "C,1,10"), Format(own_side=True, references="daily")
        import_market_sync(path, firms.homes[SELLER], format=format).check()
        firms.load(BUYER, "B,4,44", "D,1,10").check()
        if event == "date":
            ledger.market.correct_instruction(instruction="A", by=SELLER, trade_day=str(TODAY - timedelta(1))).check()
        else:
            ledger.accept_break(*ledger.trade_breaks(SELLER)).check()
        if event == "split":
            terms = {"kind": "split", "asset": BOND, "record_day": str(TODAY + timedelta(1)), "outturns": f"{BOND},2,1"}
            with accept_risk("other-register"):  # The other register of the bond plays no part.
                ledger.do("announce_reorganisation", by="CCDC", **terms).check()
        for days in (2, 1, 3, 3):
            firms.delivered(days)
        assert entered(import_market_sync(path, firms.homes[SELLER], format=format)) == 0
        for row in ("A,4,44", "A,4,44,amend", "A,4,43") * (event == "split"):
            report = import_market_sync(firms.file(SELLER, row), firms.homes[SELLER], format=format)
            assert report.problems if "43" in row else entered(report) == 0
        assert firms.delivered() == {"retirement": 5, "split": 10 + firms.opening, "date": 1}[event]


def instruct(firms, by, quantity, amount, **terms):
    legs = f"{SELLER},{BUYER},{BOND},{quantity}; {BUYER},{SELLER},CNY@ICBC,{amount}"
    terms = {"counterparty": BUYER if by == SELLER else SELLER, "trade_day": str(TODAY), **terms}
    return firms.cluster.ledger().do("instruct", by=by, settle_day=str(firms.due), legs=legs, **terms).check().made


def test_an_import_does_not_restate_the_side_of_another_interface(firms):
    instruct(firms, SELLER, 1, 10, own_reference="1", salt="11" * 16)  # A FIX session has its own salts.
    instruct(firms, SELLER, 64, 99, own_reference="2", salt="22" * 16, trade_day=str(TODAY - timedelta(1)))
    for row in "1,4,80", "1,4,80,amend":
        assert "another interface" in firms.load(SELLER, row, correct=True).problems[0].cause
    assert [entered(firms.load(SELLER, "1,1,10", "2,2,30", correct=True)) for _ in range(2)] == [1, 0]
    firms.load(BUYER, "A,1,10", "B,2,30").check()
    assert firms.delivered() == 3


def test_the_library_does_not_affirm_beside_a_rival(tmp_path, p2pledger):
    with started(tmp_path) as cluster:
        firms, ledger, steps = Firms(cluster, tmp_path), cluster.ledger(), []
        for quantity in range(1, 8):
            made = instruct(firms, SELLER, quantity, 10)
            digest = ledger.client.instruction(bytes.fromhex(made)).statement.digest.hex()
            steps.append({"instruction": made, "account": BUYER, "legs": digest})
        ledger.do("affirm", **steps[0]).check()
        instruct(firms, BUYER, 90, 1_234, reference="OURS")
        ledger.do("affirm", **steps[1], separate=True).check()
        for step in steps[2], steps[3] | {"instruction": steps[3]["instruction"][:12]}:
            with pytest.raises(InvalidInput, match="same trade as your OURS"):
                ledger.do("affirm", **step)
        with pytest.raises(InvalidInput, match="same trade as your OURS"):
            ledger.each_of([("affirm", each) for each in steps[4:6]])
        flags = options_for("affirm", steps[6])
        refused = p2pledger("instruction", "affirm", *flags, "-d", cluster.directory)
        assert (refused.code, "your OURS" in refused.talk) == (2, True)


def test_a_correction_keeps_the_change_that_a_clerk_makes_meanwhile(tmp_path, monkeypatch):
    enter = Corrections.enter

    async def enter_after_the_clerk(self, sender):
        await trio.to_thread.run_sync(lambda: ledger.do("correct_instruction", **change).check())
        await enter(self, sender)

    with started(tmp_path) as cluster:
        firms, ledger = Firms(cluster, tmp_path), cluster.ledger()
        firms.load(SELLER, "S,4,44").check()
        firms.load(BUYER, "B,4,45").check()
        change = {"instruction": "B", "by": BUYER, "reference": "COMMON"}
        with monkeypatch.context() as patch:
            patch.setattr(Corrections, "enter", enter_after_the_clerk)
            [problem] = firms.load(BUYER, "B,4,46", correct=True).problems
        assert "somebody has corrected the trade" in problem.cause
        [line] = ledger.trade_breaks(BUYER)
        assert (line.ours.reference, line.ours.legs[1].amount) == ("COMMON", 4_500)

        # An affirmation corrects the side too, and may wait for its approval.
        digest = ledger.client.instruction(line.theirs.id).statement.digest
        affirm = ledger.operation("affirm", instruction=line.theirs.id, account=BUYER, own_reference="B", legs=digest)
        ledger.do("correct_instruction", **change | {"reference": "OTHER"}).check()
        assert ledger.client.transact([affirm], *ledger.signing([affirm])).reason is Reason.TERMS_DIFFER


def test_a_row_keeps_the_commission_of_its_side_or_says_what_to_do(tmp_path, p2pledger):
    with started(tmp_path) as cluster:
        firms = Firms(cluster, tmp_path)
        customer, home = firms.open_sub_account(SELLER, "ICBC"), ("--directory", firms.homes[SELLER])
        payment = f"{customer},{SELLER},CNY@ICBC"
        legs = f"{SELLER},{customer},{BOND},4; {payment},44,price; {payment},1,charge"
        dates = "--trade-date", str(TODAY), "--settlement-date", str(firms.due)
        parties = "--by", SELLER, "--counterparty", customer, "--own-reference", "S"
        assert p2pledger("instruction", "enter", *parties, *dates, "--legs", legs, *home).code == 0

        [problem] = firms.load(SELLER, "S,4,45", other=customer, correct=True).problems
        assert "Run 'p2pledger instruction cancel', and enter the side again" in problem.cause
        assert entered(firms.load(SELLER, "S,4,44,,,COMMON", other=customer, correct=True)) == 1
        shown = p2pledger("instruction", "show", "S", *home).data
        assert "COMMON" in shown
        assert "charge" in shown


def test_a_corrected_side_keeps_its_fee_or_the_row_is_refused(tmp_path, p2pledger):
    with started(tmp_path) as cluster:
        firms = Firms(cluster, tmp_path)
        customer, home = firms.open_sub_account(SELLER, "ICBC"), ("--directory", firms.homes[SELLER])
        legs = f"{SELLER},{BUYER},{BOND},4; {BUYER},{SELLER},CNY@ICBC,44; {SELLER},CSDC,CNY@ICBC,1"
        dates = "--trade-date", str(TODAY), "--settlement-date", str(firms.due)
        parties = "--by", SELLER, "--counterparty", BUYER, "--own-reference", "S"
        assert p2pledger("instruction", "enter", *parties, *dates, "--legs", legs, *home).code == 0

        assert "with the amount 44.00" in firms.load(SELLER, "S,4,45").problems[0].cause
        [problem] = firms.load(SELLER, "S,4,44", account=customer, correct=True).problems
        assert "It has charges" in problem.cause
        assert [entered(firms.load(SELLER, "S,5,55", correct=True)) for _ in range(2)] == [1, 0]
        before = cluster.ledger().holdings(SELLER)["CNY@ICBC"]
        firms.load(BUYER, "B,5,55").check()
        assert firms.delivered() == 5
        assert round(cluster.ledger().holdings(SELLER)["CNY@ICBC"] - before) == 55 - 1
