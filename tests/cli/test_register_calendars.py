"""Record dates and repo deadlines follow the register's calendar, unless their author names another or none."""

import json
from functools import partial

import pytest

from p2pledger import sync
from p2pledger.market.contracts.terms import Terms
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_id
from p2pledger.validation import Sandbox
from tests.services.venues.files import directory_of

pytestmark = pytest.mark.slow
SHARE, ELSEWHERE, CASH = "DE0007164600@CSDC", "DE0007164600@CCDC", "CNY@ICBC"
HOURS = {"opening_minute": "08:00", "settlement_minute": "12:00", "cut_off_minute": "17:00", "late": "move"}
DIVIDEND = {"by": "broker-8", "kind": "dividend", "asset": SHARE, "per": 1, "money": CASH, "amount": "2.00"}
DIVIDEND |= {"record_day": "2031-03-05", "payment_day": "2031-03-07"}
REPO = {"by": "broker-1", "other": "broker-2", "money": CASH, "eligible": f"{SHARE},5%", "publishers": "CSDC"}
LOAN = {"contractType": "PAM", "contractRole": "RPA", "statusDate": "2031-03-03", "currency": CASH}
LOAN |= {"initialExchangeDate": "2031-03-06", "maturityDate": "2033-03-03", "notionalPrincipal": "100"}
LOAN |= {"nominalInterestRate": "0.03", "dayCountConvention": "A365", "cycleOfInterestPayment": "P1Y"}


@pytest.fixture
def cluster():
    with sync.Cluster(3, seed=7, processes=False, index=False, start="2031-03-04") as running:
        market = running.ledger().market
        market.define(asset=SHARE, kind="security", decimals=0, issuer="broker-8", name="Share").check()
        market.issue(asset=SHARE, target="broker-1", amount=100).check()
        market.set_calendar(by="CSDC", name="EAST", utc_offset="+11:00", weekend="sat,sun", **HOURS).check()
        yield running


def test_a_buyer_on_the_morning_after_the_record_date_gets_no_dividend(cluster):
    ledger = cluster.ledger()
    action = ledger.market.announce_action(**DIVIDEND).check().made
    ledger.market.fund_action(action=action, money=CASH, amount="200.00").check()
    cluster.fast_forward("47h")  # It is 10:00 on 6 March in the market, and still 5 March in UTC.
    ledger.transfer("broker-1", "broker-2", SHARE, 100).check()
    before = {name: ledger.holdings(name)[CASH] for name in ("broker-1", "broker-2")}
    cluster.fast_forward("3d")
    assert [ledger.holdings(name)[CASH] - amount for name, amount in before.items()] == [200, 0]


def test_a_serviced_bond_must_name_a_calendar_if_its_register_has_one(cluster):
    terms = {**LOAN, "statusDate": "2031-03-03", "initialExchangeDate": "2031-03-03", "maturityDate": "2031-03-07"}
    service = partial(cluster.ledger().market.service_bond, by="broker-8", asset=SHARE, per=1)
    for utc in ({}, {"calendar": "NC"}, {"calendar": "MF"}):
        with pytest.raises(InvalidInput, match='"calendar": "EAST"'):
            service(terms=Terms.read({**terms, **utc}).encode())
    service(terms=Terms.read({**terms, "calendar": "EAST"}).encode()).check()

    ledger = cluster.ledger()
    cluster.fast_forward("71h")  # The record date, 6 March, has ended in the market, but not in UTC.
    assert [each.status for each in ledger.client.actions(asset_id(SHARE)).statement.lines] == ["recorded"] * 2


def test_only_a_new_record_without_a_stated_calendar_gets_the_registers(cluster):
    ledger = cluster.ledger()
    split = {"by": "broker-8", "kind": "split", "asset": SHARE, "outturns": f"{SHARE},2,1", "record_day": "2031-03-05"}
    vote = {"by": "broker-8", "assets": SHARE, "question": "Merge?", "record_day": "2031-03-05"}
    vote |= {"closes_ms": "2031-03-20T00:00Z"}
    for name, fields in (
        ("announce_action", DIVIDEND),
        ("announce_action", {**DIVIDEND, "salt": "5" * 32}),
        ("announce_reorganisation", split),
        ("call_vote", vote),
        ("agree_repo_terms", REPO),
    ):
        assert ledger.operation(name, **fields).calendar == "EAST"
        assert ledger.operation(name, **fields, calendar="").calendar == ""

    ledger.market.agree_repo_terms(**REPO, calendar="").check()
    assert ledger.operation("agree_repo_terms", **REPO, grace_days=2).calendar == ""
    ledger.market.agree_repo_terms(**REPO | {"other": "broker-3"}).check()
    assert ledger.operation("agree_repo_terms", **REPO | {"other": "broker-3"}, grace_days=2).calendar == "EAST"


def test_a_security_in_two_registers_has_one_record_time(cluster, p2pledger):
    ledger = cluster.ledger()
    ledger.market.define(asset=ELSEWHERE, kind="security", decimals=0, issuer="broker-8", name="Share").check()
    ledger.market.issue(asset=ELSEWHERE, target="broker-2", amount=100).check()
    ledger.market.set_calendar(by="CCDC", name="WEST", utc_offset="-05:00", weekend="sat,sun", **HOURS).check()
    words = (
        f"asset action announce --by broker-8 --kind dividend --asset {SHARE} --per 1 --money {CASH} --amount 2 "
        "--record-date 2031-03-05 --payment-date 2031-03-07 --all-registers"
    )
    assert p2pledger(*words.split(), "-d", cluster.directory).code == 0
    [here], [there] = (ledger.client.actions(asset_id(each)).statement.lines for each in (SHARE, ELSEWHERE))
    assert here.pay_ms == there.pay_ms

    with pytest.raises(InvalidInput, match="EAST and WEST"):
        ledger.market.agree_repo_terms(**REPO | {"eligible": f"{SHARE},5%; {ELSEWHERE},5%"})


def test_a_contract_does_not_fall_due_at_midnight_utc(cluster, p2pledger, tmp_path):
    loan = {**LOAN, "gracePeriod": "P1D"}
    agree = partial(cluster.ledger().market.agree_contract, by="broker-1", other="broker-2")
    with pytest.raises(InvalidInput, match='"calendar": "EAST"'):
        agree(terms=Terms.read(loan).encode())
    (file := tmp_path / "loan.json").write_text(json.dumps(loan))
    command = ("contract", "agree", file, "--by", "broker-1", "--with", "broker-2", "-d", cluster.directory)
    assert '"calendar": "EAST"' in p2pledger(*command).talk
    file.write_text(json.dumps({**loan, "calendar": "EAST"}))
    assert p2pledger(*command).code == 0


def test_a_books_timetable_is_in_local_time(cluster, p2pledger, tmp_path):
    ledger = cluster.ledger()
    book = f'security = "{SHARE}", money = "{CASH}", tick = 0.01, lot = 1'
    (file := tmp_path / "venues.toml").write_text(
        '[venues.Harbour]\nsponsor = "CSDC"\nlei = "99990000000000000184"\ncountry = "AU"\n'
        f"books.PLAIN = {{ {book}, timetable = [] }}\n"
        f'books.TIMED = {{ {book}, timetable = ["10:00 continuous", "16:00 closed"] }}\n'
    )
    applied = p2pledger("market", "venue", "apply", file, "-d", cluster.directory)
    assert applied.code == 0, applied.talk + applied.data
    assert {each.symbol: each.calendar for each in ledger.client.books().statement.lines} == {
        "PLAIN": "",
        "TIMED": "EAST",
    }

    amend = partial(ledger.operation, "set_book", venue="Harbour")
    hours = "09:00 continuous, 15:00 closed"
    assert amend(symbol="PLAIN", timetable=hours).calendar == "EAST"
    assert amend(symbol="PLAIN", timetable=hours, calendar="").calendar == ""
    assert amend(symbol="TIMED", timetable="").calendar == ""
    assert amend(symbol="NEW", security=SHARE, money=CASH, tick="0.01", lot=1, timetable=hours).calendar == "EAST"


def test_an_imported_trade_that_is_not_due_names_its_calendar(cluster, p2pledger, tmp_path):
    header = "reference,trade_date,settlement_date,seller,buyer,instrument,quantity,amount,currency,calendar\n"
    row = f"T-1,2031-03-04,2031-03-06,broker-1,broker-2,{SHARE},10,100.00,{CASH},"
    (file := tmp_path / "trades.csv").write_text(f"{header}{row}\n")
    refused = p2pledger("import", file, "-d", cluster.directory)
    assert (refused.code, "Give EAST in a column calendar" in refused.talk + refused.data) == (2, True)
    file.write_text(f"{header}{row}EAST\n")
    assert p2pledger("import", file, "-d", cluster.directory).code == 0


def side(by, counterparty, **more):
    legs = f"broker-1,broker-2,{SHARE},10; broker-2,broker-1,{CASH},100"
    days = {"trade_day": "2031-03-04", "settle_day": "2031-03-06"}
    return {"by": by, "counterparty": counterparty, "legs": legs, **days, **more}


@pytest.mark.parametrize("references", [{}, {"reference": "T-1"}])
def test_a_side_matches_one_with_an_own_reference(cluster, p2pledger, references):
    ledger = cluster.ledger()
    made = ledger.do("instruct", **side("broker-1", "broker-2", **references)).check().made
    ledger.do("instruct", **side("broker-2", "broker-1", own_reference="B-1", **references)).check()
    found = ledger.client.instruction(bytes.fromhex(made)).statement
    assert (found.calendar, found.line.matching) == ("EAST", "matched")
    assert ledger.operation("instruct", **side("broker-1", "broker-3", **references)).calendar == "EAST"
    assert ledger.operation("instruct", **side("broker-1", "broker-3", **references), calendar="").calendar == ""


@pytest.mark.parametrize("calendar", ["", "EAST"])
def test_the_default_calendar_hides_no_earlier_entry(cluster, calendar):
    ledger, terms = cluster.ledger(), side("broker-1", "broker-2", reference="T-1")
    ledger.do("instruct", **terms, calendar=calendar, salt="7" * 32).check()
    with pytest.raises(InvalidInput, match="was entered before"):
        ledger.do("instruct", **terms)


def test_committed_units_last_until_local_midnight(cluster):
    ledger = cluster.ledger()
    cluster.fast_forward("23h")  # It is 10:00 on 5 March in the market, an hour before midnight UTC.
    venue = "VENUE-A"
    ledger.market.set_venue(by="CSDC", asset=SHARE, venue=venue, on=True).check()
    ledger.market.commit_units(account="broker-1", venue=venue, asset=SHARE, amount=60).check()
    cluster.fast_forward("2h")
    assert not ledger.transfer("broker-1", "broker-2", SHARE, 100).ok
    cluster.fast_forward("13h")
    assert ledger.transfer("broker-1", "broker-2", SHARE, 100).ok


def test_a_sandbox_has_the_same_default():
    share, cash = "DE0007164600@CSD", "EUR@BANK"
    chain = Sandbox(["alice", "bob"], {share: 10, cash: 100})
    calendar = chain.operation("set_calendar", by="issuer", name="EAST", utc_offset="+11:00", weekend="", **HOURS)
    assert not chain.execute(chain.build([chain.sign([calendar], "issuer")])).refused()
    dividend = {**DIVIDEND, "by": "issuer", "asset": share, "money": cash, "amount": 2}
    trade = side("alice", "bob", legs=f"bob,alice,{cash},5; alice,bob,{share},1", origin="party", tolerance=0)
    for name, fields in (("announce_action", dividend), ("instruct", {**trade, "leg_count": 2})):
        assert chain.operation(name, **fields).calendar == "EAST"
        assert chain.operation(name, **fields, calendar="").calendar == ""


@pytest.mark.parametrize("has_own_references", [False, True])
def test_the_sides_of_an_exchange_across_registers_match_in_any_order_of_legs(cluster, has_own_references):
    ledger, bond = cluster.ledger(), "XS9900000019@CCDC"
    ledger.market.define(asset=bond, kind="security", decimals=0, issuer="broker-8", name="Bond").check()
    ledger.market.set_calendar(by="CCDC", name="WEST", utc_offset="-05:00", weekend="sat,sun", **HOURS).check()
    legs = [f"broker-1,broker-2,{SHARE},10", f"broker-2,broker-1,{bond},20"]
    for by, other in (("broker-1", "broker-2"), ("broker-2", "broker-1")):  # Each firm lists its delivery first.
        reference = {"own_reference": by} if has_own_references else {}
        made = ledger.do("instruct", **side(by, other, legs="; ".join(legs), **reference)).check().made
        legs.reverse()
    assert ledger.client.instruction(bytes.fromhex(made)).statement.line.matching == "matched"


def test_an_imported_row_that_becomes_a_side_needs_no_calendar(cluster, p2pledger, tmp_path):
    ledger, home = cluster.ledger(), directory_of(cluster, tmp_path / "buyer", "broker-2")
    made = ledger.do("instruct", **side("broker-1", "broker-2", own_reference="S-1")).check().made
    header = "reference,trade_date,settlement_date,seller,buyer,instrument,quantity,amount,currency\n"
    (file := tmp_path / "trades.csv").write_text(
        f"{header}B-1,2031-03-04,2031-03-06,broker-1,broker-2,{SHARE},10,100.00,{CASH}\n"
    )
    done = p2pledger("import", file, "-d", home)
    assert done.code == 0, done.talk + done.data
    assert ledger.client.instruction(bytes.fromhex(made)).statement.line.matching == "matched"


def test_the_raw_command_for_a_contract_can_accept_utc_days(cluster, p2pledger):
    terms = Terms.read({**LOAN, "gracePeriod": "P1D"}).encode().hex()
    command = "tx", "raw", "agree-contract", "--by", "broker-1", "--other", "broker-2", "--terms", terms
    assert "--accept-risk no-calendar" in " ".join(p2pledger(*command, "-d", cluster.directory).talk.split())
    assert p2pledger(*command, "--accept-risk", "no-calendar", "-d", cluster.directory).code == 0


def test_a_new_book_needs_a_timetable_also_without_a_calendar():
    with sync.Cluster(1, seed=7, processes=False, index=False) as cluster:
        book = {"venue": "CSDC", "symbol": "S", "security": "CNE100000007@CSDC", "money": CASH, "tick": 1, "lot": 1}
        with pytest.raises(InvalidInput, match="field timetable is missing"):
            cluster.ledger().market.set_book(**book)


def test_a_new_book_states_whether_it_closes_by_itself(cluster, p2pledger, tmp_path):
    market, book = cluster.ledger().market, {"venue": "VENUE-A", "symbol": "SHARE"}
    terms = {"security": SHARE, "money": CASH, "tick": "0.01", "lot": 1}
    market.set_venue(by="CSDC", asset=SHARE, venue="VENUE-A", on=True).check()
    with pytest.raises(InvalidInput, match="field timetable is missing"):
        market.set_book(**book, **terms)
    (file := tmp_path / "venues.toml").write_text(
        f'venues.VENUE-A.books.SHARE = {{ security = "{SHARE}", money = "{CASH}", tick = 0.01, lot = 1 }}'
    )
    refused = p2pledger("market", "venue", "apply", file, "-d", cluster.directory)
    assert (refused.code, "day orders would not end" in " ".join((refused.talk + refused.data).split())) == (2, True)

    market.set_book(**book, **terms, timetable="").check()
    market.set_book(**book, tick="0.05").check()


def test_a_further_calendar_does_not_replace_the_default(cluster, p2pledger, tmp_path):
    ledger, terms = cluster.ledger(), {"utc_offset": "+00:00", "weekend": "", **HOURS}
    with pytest.raises(InvalidInput, match="AUCTIONS would replace EAST"):
        ledger.market.set_calendar(by="CSDC", name="AUCTIONS", **terms)
    lines = "".join(f'{name} = "{value}"\n' for name, value in terms.items())
    (file := tmp_path / "venues.toml").write_text(f'[calendars.AUCTIONS]\nby = "CSDC"\n{lines}[venues.VENUE-A]')
    refused = p2pledger("market", "venue", "apply", file, "-d", cluster.directory)
    assert (refused.code, "would replace EAST" in refused.talk + refused.data) == (2, True)
    with pytest.raises(InvalidInput, match="BONDS would replace EAST as the default calendar of register ICBC"):
        ledger.market.set_calendar(by="CCDC", name="BONDS", **terms)
    for by, name in ("CSDC", "EAST"), ("CSDC", "LATE"), ("CCDC", "WEST"), ("VENUE-A", "A2"), ("VENUE-A", "A1"):
        ledger.market.set_calendar(by=by, name=name, **terms | {"weekend": "sat,sun"}).check()
    assert ledger.operation("announce_action", **DIVIDEND).calendar == "EAST"

    words = "market calendar set --by CSDC --name AUCTIONS --zone UTC --late move --opening-time 08:00"
    command = *words.split(), "--settlement-time", "12:00", "--cut-off-time", "17:00", "-d", cluster.directory
    assert "--accept-risk default-calendar" in " ".join(p2pledger(*command).talk.split())
    assert p2pledger(*command, "--accept-risk", "default-calendar").code == 0
    assert ledger.operation("announce_action", **DIVIDEND).calendar == "AUCTIONS"
