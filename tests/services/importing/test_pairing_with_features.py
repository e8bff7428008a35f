"""Two firms' blotters with daily references, corrections, closed networks and reports."""

import csv
from dataclasses import replace
from datetime import timedelta

import pytest
import trio

from p2pledger import InvalidInput, accept_risk, sync
from p2pledger.services.importing import Format, import_market_sync
from p2pledger.services.importing.booking import ImportedTrade
from p2pledger.services.importing.pairing import Pairing
from tests.cli.conftest import p2pledger as p2pledger
from tests.services.importing.firms import BOND, BUYER, SELLER, Firms, discrepancies, entered
from tests.services.importing.imports import TODAY, started
from tests.services.venues.files import directory_of

pytestmark = pytest.mark.slow


@pytest.fixture
def firms(request, tmp_path):
    with started(tmp_path, **getattr(request, "param", {})) as cluster:
        yield Firms(cluster, tmp_path)


def upgrade(firms, p2pledger):
    assert p2pledger("network", "rules", "upgrade", "--wait", "-d", firms.cluster.directory).code == 0


def sell(firms, quantity, amount, **fields):
    legs = f"{SELLER},{BUYER},{BOND},{quantity}; {BUYER},{SELLER},CNY@ICBC,{amount}"
    terms = {"trade_day": str(TODAY), "settle_day": str(firms.due), "legs": legs}
    return firms.cluster.ledger().market.instruct(by=SELLER, counterparty=BUYER, **terms, **fields).check().made


def test_affirming_leaves_the_imported_side_of_another_day(firms):
    path = firms.file(BUYER, "1,8,80")
    path.write_text(path.read_text().replace(str(TODAY), str(TODAY - timedelta(1))))
    import_market_sync(path, firms.homes[BUYER], format=Format(own_side=True, references="daily")).check()
    target = sell(firms, 7, 70, own_reference="S")
    with sync.connect(firms.homes[BUYER]) as ledger:
        digest = ledger.client.instruction(bytes.fromhex(target)).statement.digest
        with pytest.raises(InvalidInput, match="another trade date"):
            ledger.market.affirm(instruction=target, account=BUYER, legs=digest, own_reference="1")


def test_a_correction_does_not_repeat_the_other_firms_trade(firms):
    firms.load(SELLER, "S,7,70", own_side=False).check()
    firms.load(BUYER, "B,8,70", own_side=False, separate=["B"]).check()
    assert firms.sign_tasks(SELLER, separate=True) + firms.sign_tasks(BUYER, separate=True) == []
    [problem] = firms.load(BUYER, "B,7,70", own_side=False, correct=True).problems
    assert "new reference" in problem.cause
    firms.load(BUYER, "B2,7,70,,B", own_side=False).check()
    assert (firms.sign_tasks(SELLER), firms.delivered()) == ([], 7)


def test_a_reload_does_not_merge_a_draft_with_a_separate_trade(firms):
    firms.load(SELLER, "S,7,70", own_side=False).check()
    firms.load(BUYER, "B,7,70", own_side=False, separate=["B"]).check()
    firms.load(SELLER, "S,7,70", own_side=False).check()
    assert firms.sign_tasks(SELLER, separate=True) + firms.sign_tasks(BUYER, separate=True) == []
    assert firms.delivered() == 14


@pytest.mark.parametrize(("own_side", "quantity"), [(True, 7), (False, 7), (False, 9)])
def test_a_row_is_not_the_trade_that_another_row_is_linked_to(firms, own_side, quantity):
    firms.load(SELLER, "2,7,70", own_side=False).check()
    firms.load(BUYER, "1,7,70", own_side=own_side).check()
    firms.load(SELLER, f"3,{quantity},70").check()
    for new in (1, 0):
        report = firms.load(BUYER, "1,7,70", f"2,{quantity},70", own_side=own_side)
        assert (entered(report), report.discrepancies) == (new, ())
    assert firms.delivered() == 7 + quantity


def test_an_import_signs_no_draft_with_a_cash_tolerance(firms, monkeypatch):
    instruct = ImportedTrade.instruct
    with monkeypatch.context() as patch:
        patch.setattr(ImportedTrade, "instruct", lambda trade: replace(instruct(trade), tolerance=10_000))
        [draft] = firms.load(BUYER, "B,7,70", own_side=False).drafts
    firms.load(SELLER, "S,7,70", own_side=False).check()
    assert firms.cluster.ledger().client.posted_draft(bytes.fromhex(draft)).statement.status == "declined"


def test_a_closed_network_settles_a_customers_trade_once(firms, p2pledger):
    customer = firms.open_sub_account(SELLER, "ICBC")
    assert p2pledger("network", "readers", "close", "-d", firms.cluster.directory).code == 0
    firms.load(SELLER, "S-1,1,10", account=customer).check()
    for _ in range(2):
        sales = firms.load(SELLER, "S-1,1,10", "S-2,4,10", own_side=False, account=customer).check()
        purchases = firms.load(BUYER, "B-1,1,10", "B-2,4,10", own_side=False).check()
    assert (entered(sales), entered(purchases), sales.discrepancies, purchases.discrepancies) == (0, 0, (), ())
    assert firms.sign_tasks(SELLER) + firms.sign_tasks(BUYER) == []
    assert (firms.delivered(), firms.bonds_of(customer)) == (5, 95)


@pytest.mark.parametrize("is_late", [False, True])
def test_reports_show_a_linked_side_as_its_trade(tmp_path, p2pledger, is_late):
    with started(tmp_path, index=True) as cluster:
        firms = Firms(cluster, tmp_path)
        firms.load(SELLER, "S-1,7,70", own_side=False).check()
        if is_late:
            firms.sign_tasks(BUYER)
            firms.delivered()
        firms.load(BUYER, "B-9,7,70", own_side=False).check()
        assert firms.delivered() == 7

        def table(*words):
            done = p2pledger("report", *words, "--csv", "-d", cluster.directory)
            assert done.code == 0, done
            return list(csv.DictReader(done.data.removeprefix("\ufeff").splitlines()))

        assert len(table("transactions", "--party", BUYER)) == 1
        trail = p2pledger("audit", "trail", "B-9", "-d", cluster.directory)
        assert (trail.code, "S-1" in trail.data, "B-9" in trail.data) == (0, True, True)
        [trade] = table("sql", "select * from trades")
        buyers = "S-1" if is_late else "B-9"  # A finished trade's row never changes.
        assert (trade["seller_reference"], trade["buyer_reference"], trade["status"]) == ("S-1", buyers, "settled")
        assert table("sql", "select own_reference from own_references") == [{"own_reference": "B-9"}]


@pytest.mark.parametrize("way", ["customer", "chinese", "session"])
def test_a_draft_is_refused_once_its_poster_has_matched_that_booking(firms, way):
    account = firms.open_sub_account(SELLER, "ICBC") if way == "customer" else SELLER
    reference, scope = "成交1" if way == "chinese" else "S", {"salt": bytes(range(16))} if way == "session" else {}
    firms.load(SELLER, f"{reference},7,70", own_side=False, account=account).check()
    legs = f"{account},{BUYER},{BOND},7; {BUYER},{account},CNY@ICBC,70"
    terms = {"trade_day": str(TODAY), "settle_day": str(firms.due), "legs": legs}
    theirs = terms | {"legs": legs.replace(account, SELLER)}
    firms.cluster.ledger().market.instruct(by=BUYER, counterparty=SELLER, own_reference="B", **theirs).check()
    with sync.connect(firms.homes[SELLER]) as ledger:
        ledger.market.instruct(by=account, counterparty=BUYER, own_reference=reference, **terms, **scope).check()
    assert (firms.sign_tasks(BUYER), firms.delivered()) == (["already_booked"], 7)


def enter_venue_trade(firms, reference="V7"):
    (parties := firms.folder / "parties.csv").write_text("name,roles,country,lei\nV,venue,CN,9999000000000VENUE81")
    import_market_sync(parties, firms.cluster.directory).check()
    ledger = firms.cluster.ledger()
    ledger.do("set_venue", by="CSDC", asset=BOND, venue="V", on=True).check()
    for party in (SELLER, BUYER):
        ledger.do("authorise_venue", account=party, venue="V", on=True).check()
    legs = f"{SELLER},{BUYER},{BOND},7; {BUYER},{SELLER},CNY@ICBC,70"
    days = {"trade_day": str(TODAY), "settle_day": str(firms.due)}
    return ledger.do("instruct", by="V", origin="venue", reference=reference, legs=legs, **days).check().made


def test_blotters_do_not_repeat_a_venues_partly_settled_trade(firms):
    firms.due, market = TODAY, firms.cluster.ledger().market
    for party in (SELLER, BUYER):
        market.allow_partial(account=party, on=True).check()
    market.settle_part(instruction=enter_venue_trade(firms), by=SELLER, asset=BOND, quantity=4).check()
    for party in (SELLER, BUYER):
        assert discrepancies(firms.load(party, f"{party},7,70", own_side=False)) == {party: "conflicting"}
    assert firms.delivered() == 7


def test_blotters_do_not_repeat_a_venues_retired_trade(tmp_path):
    with started(tmp_path, index=True, overrides={"retention_days": 1, "duplicate_window_days": 30}) as cluster:
        firms = Firms(cluster, tmp_path)
        enter_venue_trade(firms)
        assert [firms.delivered(3) for _ in range(3)] == [7] * 3
        reports = [firms.load(party, f"{party},7,70", own_side=False) for party in (SELLER, BUYER)]
        assert firms.delivered(1) == 7
        assert all("retired" in each.problems[0].cause for each in reports)
        assert len(firms.load(SELLER, "S,8,70", own_side=False).check().drafts) == 1


@pytest.mark.parametrize("reference", ["V7", ""])
def test_blotters_do_not_repeat_a_venues_trade_that_settled_after_a_merger(firms, reference):
    firms.due, ledger, new = TODAY + timedelta(4), firms.cluster.ledger(), "XS9900000019"
    enter_venue_trade(firms, reference)
    (path := firms.folder / "instruments.csv").write_text(f"instrument,register,name,issuer\n{new},CSDC,New,CCDC")
    (held := firms.folder / "holdings.csv").write_text(f"party,instrument,quantity\nCCDC,{new},1000000000000")
    import_market_sync([path, held], firms.cluster.directory).check()
    terms = {"kind": "merger", "asset": BOND, "record_day": str(TODAY + timedelta(1)), "outturns": f"{new}@CSDC,2,1"}
    with accept_risk("other-register"):  # The other register of the bond plays no part.
        ledger.do("announce_reorganisation", by="CCDC", **terms).check()

    def delivered():
        firms.cluster.advance(timedelta(2))
        ledger.transfer(BUYER, SELLER, "CNY@ICBC", "0.01").check()
        return ledger.holdings(BUYER).get(f"{new}@CSDC", 0) - 2 * firms.opening

    assert [delivered() for _ in range(4)][-1] == 14
    for party in (SELLER, BUYER):
        report = firms.load(party, f"{party},7,70", own_side=False)
        assert (discrepancies(report), report.drafts) == ({party: "conflicting"}, {}), report.problems
    firms.sign_tasks(BUYER)
    assert delivered() == 14


def test_a_row_finds_a_partly_settled_trade_without_a_reference_by_its_venue(firms):
    firms.due, market = TODAY, firms.cluster.ledger().market
    for party in (SELLER, BUYER):
        market.allow_partial(account=party, on=True).check()
    trade = enter_venue_trade(firms, "")
    for quantity in (1, 2):
        market.settle_part(instruction=trade, by=SELLER, asset=BOND, quantity=quantity).check()
    assert discrepancies(firms.load(SELLER, "S,7,70", own_side=False)) == {"S": "conflicting"}
    assert [each.instruction for each in firms.load(BUYER, "B,7,70", own_side=False, place="V").paired] == [trade]
    assert firms.delivered() == 7


@pytest.mark.parametrize(("first", "second", "is_retired"), [(SELLER, BUYER, False), (BUYER, SELLER, True)])
@pytest.mark.usefixtures("retired_rules")
def test_a_row_is_refused_beside_an_equal_trade_of_version_7(tmp_path, p2pledger, first, second, is_retired):
    retention = {"retention_days": 1, "duplicate_window_days": 30} if is_retired else {}
    with started(tmp_path, rules=7, index=is_retired, overrides={"epoch_blocks": 16, **retention}) as cluster:
        firms = Firms(cluster, tmp_path)
        firms.load(first, "A,7,70", own_side=False).check()
        assert firms.sign_tasks(second) == []
        if is_retired:
            assert [firms.delivered(3) for _ in range(3)] == [7] * 3
        upgrade(firms, p2pledger)
        assert entered(firms.load(first, "A,7,70", own_side=False)) == 0
        [problem] = firms.load(second, "B,7,70", own_side=False).problems
        assert ("retired" if is_retired else "before rules version 8") in problem.cause
        assert len(firms.load(second, "B,7,70", own_side=False, separate=["B"]).check().drafts) == 1


@pytest.mark.parametrize("is_linked_first", [False, True])
@pytest.mark.parametrize(("row", "own_side"), [("B,7,70", False), ("B,7,70,,,S", True)])
def test_a_row_whose_trade_was_reversed_is_not_settled(firms, is_linked_first, row, own_side):
    firms.load(SELLER, "S,7,70", own_side=False).check()
    if is_linked_first:
        firms.load(BUYER, row, own_side=own_side).check()
    assert (firms.sign_tasks(BUYER), firms.delivered()) == ([], 7)
    firms.load(SELLER, "S,7,70,cancel", own_side=False, reverse=True).check()
    assert firms.sign_tasks(BUYER) == []
    for _ in range(2):
        report = firms.load(BUYER, row, own_side=own_side)
        assert (discrepancies(report)["B"], report.trades.get("settled", 0)) == ("cancelled", 0)
    assert firms.delivered() == 0


def test_a_common_reference_needs_an_own_reference(firms):
    path, format = firms.file(SELLER, ",7,70,,,C"), Format(references="content")
    [problem] = import_market_sync(path, firms.homes[SELLER], format=format).problems
    assert problem.column == "common_reference"
    format = Format(references="content", ignore=("common_reference",))
    assert len(import_market_sync(path, firms.homes[SELLER], format=format).check().drafts) == 1


def test_the_signer_of_a_similar_booking_must_declare_it_separate(firms):
    [draft] = firms.load(SELLER, "S,7,70", own_side=False).check().drafts
    firms.load(BUYER, "B,9,99").check()
    with sync.connect(firms.homes[BUYER]) as ledger:
        with pytest.raises(InvalidInput) as refused:
            ledger.sign_posted(draft, by=BUYER)
        assert "your unmatched side B, signing would settle it twice" in refused.value.why
        assert ledger.sign_posted(draft, by=BUYER, separate=True).status == "executed"


def assert_refused(report, cause):
    [problem] = report.problems
    assert (cause in problem.cause, "--separate" in problem.cause) == (True, True), problem


def test_a_row_is_refused_beside_a_retired_trade_that_entered_late(tmp_path):
    with started(tmp_path, index=True, overrides={"retention_days": 1, "duplicate_window_days": 30}) as cluster:
        firms, ledger = Firms(cluster, tmp_path), cluster.ledger()
        firms.delivered(4)
        sold = sell(firms, 7, 70, own_reference="S")
        digest = ledger.client.instruction(bytes.fromhex(sold)).statement.digest
        ledger.market.affirm(instruction=sold, account=BUYER, legs=digest).check()
        assert [firms.delivered(3) for _ in range(3)] == [7] * 3
        assert_refused(firms.load(BUYER, "B,7,70", own_side=False), "retired")
        assert_refused(load_without_party(firms, "C,7,70"), "has these terms")


def file_without_party(firms, *rows):
    header = "seller,buyer,trade_date,settlement_date,instrument,currency,reference,quantity,amount"
    lines = [f"{SELLER},{BUYER},{TODAY},{firms.due},{BOND},CNY@ICBC,{row}" for row in rows]
    (path := firms.folder / f"{rows[0][0]}.csv").write_text("\n".join([header, *lines]))
    return path


def load_without_party(firms, *rows, **options):
    return import_market_sync(file_without_party(firms, *rows), firms.cluster.directory, **options)


def load_with_both_keys(firms, party, *rows, **options):
    """Import a party's blotter, or without a party a file that books both sides."""
    if not party:
        return load_without_party(firms, *rows, **options)
    return import_market_sync(firms.file(party, *rows), firms.cluster.directory, **options)


@pytest.mark.parametrize("first", ["", BUYER])
def test_equal_terms_are_refused_if_the_file_names_no_party(firms, first):
    assert entered(load_with_both_keys(firms, first, "A1,7,70")) == 1
    assert entered(load_with_both_keys(firms, first, "A1,7,70", "A2,7,70")) == 1
    assert_refused(load_without_party(firms, "B1,7,70"), "these terms")
    assert entered(load_without_party(firms, "B1,7,70", "B2,8,91", separate=["B1", "B2"])) == 2
    assert firms.delivered() == (15 if first else 29)  # The buyer's sides wait for the seller's.


def test_both_blotters_do_not_repeat_a_trade_from_a_file_without_a_party(firms):
    load_without_party(firms, "A,7,70").check()
    for party in SELLER, BUYER:
        assert_refused(firms.load(party, f"{party},7,70"), "from a file without a party")
    for party in SELLER, BUYER:
        assert entered(firms.load(party, f"{party},7,70", separate=[party])) == 1
    assert firms.delivered() == 14


def test_a_file_without_a_party_meets_other_files_drafts_and_venues(firms):
    files = [file_without_party(firms, "A,5,50"), firms.file(BUYER, "B,5,50")]
    assert_refused(import_market_sync(files, firms.cluster.directory), "another file")
    firms.load(SELLER, "S,6,66", own_side=False).check()
    assert_refused(load_without_party(firms, "C,6,66"), "draft")
    enter_venue_trade(firms)
    assert_refused(load_without_party(firms, "D,7,70"), "V7")


@pytest.mark.parametrize("step", ["list_trades", "enter"])
def test_two_imports_with_both_keys_run_at_once(firms, monkeypatch, step):
    reports, elsewhere = [], directory_of(firms.cluster, firms.folder / "elsewhere", SELLER, BUYER)
    file = file_without_party(firms, "B,7,70")

    async def overtake(self, sender):
        monkeypatch.undo()
        reports.append(await trio.to_thread.run_sync(import_market_sync, file, elsewhere))
        await getattr(self, step)(sender)

    monkeypatch.setattr(Pairing, step, overtake)
    reports.append(load_without_party(firms, "A,7,70"))
    assert firms.delivered() == 7
    assert_refused(reports[step == "list_trades"], "another import")


def test_a_cancelled_trade_of_the_other_file_stops_no_row(firms):
    firms.homes = dict.fromkeys(firms.homes, firms.cluster.directory)
    firms.load(SELLER, "A,7,70", own_side=False).check()
    firms.load(SELLER, "A,7,70,cancel", own_side=False).check()
    assert (entered(firms.load(BUYER, "B,7,70", own_side=False)), firms.delivered()) == (1, 7)


@pytest.mark.usefixtures("retired_rules")
def test_a_row_with_both_keys_is_refused_beside_a_draft_of_version_7(tmp_path, p2pledger):
    with started(tmp_path, rules=7, overrides={"epoch_blocks": 16}) as cluster:
        firms = Firms(cluster, tmp_path)
        firms.load(SELLER, "S,7,70", own_side=False).check()
        upgrade(firms, p2pledger)
        assert_refused(load_without_party(firms, "B,7,70"), "draft")
        assert firms.sign_tasks(BUYER) == []
        assert len(load_with_both_keys(firms, BUYER, "B,7,70").check().paired) == 1
        assert firms.delivered() == 7


@pytest.mark.parametrize("is_signed", [False, True])
@pytest.mark.parametrize("drafter", [BUYER, SELLER])
def test_a_firm_drafts_a_trade_just_before_an_operator_lists_it(firms, monkeypatch, drafter, is_signed):
    signer = SELLER if drafter == BUYER else BUYER

    def draft():
        firms.load(drafter, "B,7,70", own_side=False).check()
        if is_signed:
            firms.sign_tasks(signer)

    async def overtake(self, sender):
        monkeypatch.undo()
        await trio.to_thread.run_sync(draft)
        await self.list_trades(sender)

    monkeypatch.setattr(Pairing, "list_trades", overtake)
    report = load_without_party(firms, "A,7,70")
    assert (firms.sign_tasks(signer), firms.delivered()) == ([], 7)
    assert_refused(report, "drafted during this import")


def test_both_firms_complete_a_trade_just_before_an_operator_lists_it(firms, monkeypatch):
    def complete():
        firms.load(BUYER, "B,7,70", own_side=False).check()
        firms.load(SELLER, "A,7,70", own_side=False).check()

    async def overtake(self, sender):
        monkeypatch.undo()
        await trio.to_thread.run_sync(complete)
        await self.list_trades(sender)

    monkeypatch.setattr(Pairing, "list_trades", overtake)
    report = load_without_party(firms, "A,7,70")
    assert firms.delivered() == 7
    assert_refused(report, "has these terms")


@pytest.mark.parametrize("party", [SELLER, ""])
def test_an_operator_imports_a_trade_just_before_a_firm_drafts_it(firms, monkeypatch, party):
    async def overtake(self, sender):
        monkeypatch.undo()
        await trio.to_thread.run_sync(lambda: load_with_both_keys(firms, party, "A,7,70").check())
        await self.enter(sender)

    monkeypatch.setattr(Pairing, "enter", overtake)
    report = firms.load(BUYER, "B,7,70", own_side=False)
    assert (firms.sign_tasks(SELLER), firms.delivered()) == ([], 7)
    assert (len(report.paired), len(report.problems)) == ((1, 0) if party else (0, 1))


def test_a_blotter_is_compared_although_the_import_lists_its_parties(firms):
    (parties := firms.folder / "parties.csv").write_text(f"name,roles,country\n{SELLER},broker,CN\n{BUYER},broker,CN")
    import_market_sync([parties, file_without_party(firms, "A,7,70")], firms.cluster.directory).check()
    report = import_market_sync([parties, file_without_party(firms, "B,7,70")], firms.cluster.directory)
    assert firms.delivered() == 7
    assert_refused(report, "these terms")


def test_the_search_for_retired_trades_goes_on_after_the_days_before_a_firms_registration(tmp_path):
    with started(tmp_path, index=True, overrides={"retention_days": 1, "duplicate_window_days": 30}) as cluster:
        firms = Firms(cluster, tmp_path)
        firms.delivered(4)
        (parties := tmp_path / "parties.csv").write_text("name,roles,country\nLate,investor,CN")
        import_market_sync(parties, cluster.directory).check()
        terms = {"trade_day": str(TODAY), "settle_day": str(firms.due), "legs": f"{SELLER},Late,{BOND},7"}
        with sync.connect(cluster.directory) as ledger:
            sold = ledger.market.instruct(by=SELLER, counterparty="Late", own_reference="S", **terms).check().made
            digest = ledger.client.instruction(bytes.fromhex(sold)).statement.digest
            ledger.market.affirm(instruction=sold, account="Late", legs=digest).check()
        for _ in range(3):
            firms.delivered(3)
        path = firms.file("Late", "B,7,0", own_side=False)
        assert_refused(import_market_sync(path, directory_of(cluster, tmp_path / "Late", "Late")), "a retired trade")
