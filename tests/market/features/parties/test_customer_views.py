"""Who reads a sub-account as BROKER/CUSTOMER, and what a customer sees of her brokers."""

from dataclasses import replace

import pytest

from p2pledger.market.features.offerings.invitations import is_money_at_broker
from p2pledger.market.reading import budget
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.fails import SetPriority
from p2pledger.primitives.market.instructions import Leg, SetHold
from p2pledger.primitives.market.parties import Allocate, RegisterParty, RoleNumber
from p2pledger.primitives.notation.quoting import SLASHES
from p2pledger.primitives.responses.customers import CustomerHoldings
from p2pledger.primitives.responses.firm_trade import FirmTrade
from p2pledger.primitives.responses.labels import Labels
from p2pledger.primitives.responses.open_trades import OpenTrades
from p2pledger.primitives.responses.views import InstructionReasons, Tasks
from tests.documented_commands import REPOSITORY
from tests.market.closing import close
from tests.market.features.offerings.raising import offering, opened
from tests.market.features.parties.customers import BOB, BROKER, CAROL, DAVE, open_sub, sale, with_customer
from tests.market.features.settlement.sides import side
from tests.market.market_world import BOND, BOND_LABEL, CASH, SHARE, account
from tests.market.reading.queries import seen
from tests.market.small_market import key
from tests.market.trading import TODAY, instruct


def labels(world, reader, *identifiers):
    return {line.id: line.label for line in seen(world, Labels, "labels", identifiers, reader=reader).lines}


def tasks(world, party, reader):
    return [(line.what, line.sentence) for line in seen(world, Tasks, "tasks", party, reader=reader).lines]


def reading(world, reader):
    return Reading(world.version, world.place, key(reader).public_key)


def rename(world, who, name, role=RoleNumber.INVESTOR, lei=""):
    world.do(RegisterParty(account("csdc"), account(who), name, lei, "DK", (role,)), "csdc", who)


def at_brokers(world, reader, after=b""):
    return seen(world, CustomerHoldings, "customer_holdings", CAROL, after, reader=reader)


@pytest.mark.parametrize("is_closed", [False, True])
def test_only_entitled_readers_learn_the_customer(is_closed):
    world = with_customer()
    sub = open_sub(world)
    if is_closed:
        close(world)
    for reader in ("broker", "carol", "csdc"):
        assert labels(world, reader, sub, BROKER, BOND, CASH) == {sub: "broker/carol", BOND: BOND_LABEL}
    assert labels(world, "bob", sub) == ({} if is_closed else {sub: f"broker {sub.hex()[:16]}"})
    assert labels(world, "bob", bytes(32), bytes(16), bytes(20)) == {}


def test_a_customer_sees_her_shares_and_sub_accounts_and_a_stranger_neither(monkeypatch):
    world = with_customer()
    world.do([Issue(SHARE, BROKER, 9), Allocate(BROKER, b"", CAROL, SHARE, 9)], "issuer", "broker", "csdc")
    shares = {(line.account, line.is_share, line.asset, line.free) for line in at_brokers(world, "carol").lines}
    assert shares == {(BROKER, True, BOND, 400), (BROKER, True, SHARE, 9)}
    assert at_brokers(world, "bob").lines == ()
    sub = open_sub(world)
    whole = at_brokers(world, "broker").lines
    assert {(x.account, x.broker, x.is_share, x.free) for x in whole} == {(sub, BROKER, False, n) for n in (400, 9)}
    assert at_brokers(world, "bob").lines == ()
    monkeypatch.setattr(budget, "_PAGE_BYTES", 1)
    first = at_brokers(world, "carol")
    assert (first.lines, at_brokers(world, "carol", first.next).lines) == (whole[:1], whole[1:])


def test_a_brokers_task_names_the_customer_and_hers_tells_her_to_ask():
    world = with_customer()
    trade = sale(sub := open_sub(world), 500, 100, settle_day=TODAY + 2)
    world.do(trade, "broker", "bob")
    lacks = f"broker/carol lacks 100 {BOND_LABEL}"
    [(what, sentence)] = tasks(world, BROKER, "broker")
    assert what == "cover"
    assert sentence.startswith(lacks)
    assert tasks(world, CAROL, "carol") == [("cover", f"{sentence}. Only your broker can act: ask broker")]
    assert tasks(world, CAROL, "broker") == tasks(world, sub, "broker") == [(what, sentence)]
    world.do(SetHold(trade[0].id, sub, True), "broker")
    hers = tasks(world, CAROL, "carol")
    assert [what for what, _ in hers] == [what for what, _ in tasks(world, BROKER, "broker")]
    assert all(sentence.endswith("ask broker") for _, sentence in hers)


def test_the_status_that_gateways_pass_on_never_names_a_customer():
    world = with_customer()
    world.do(trade := sale(open_sub(world), 500, 100, settle_day=TODAY + 1), "broker", "bob")
    world.pass_days(2)
    found = seen(world, InstructionReasons, "instruction_reasons", trade[0].id, reader="broker")
    assert found.why.startswith(f"broker lacks 100 {BOND_LABEL}")
    assert {line.name for line in (*found.sides, *found.short)} == {"broker", "bob"}


def test_a_break_in_the_accounts_names_them_for_their_broker_alone():
    world = with_customer()
    carols, daves = open_sub(world), open_sub(world, DAVE)
    world.do(side(BROKER, BOB, "S", seller=carols), "broker")
    world.do(side(BOB, BROKER, "P", seller=daves), "bob")
    [(_, ours)], [(_, theirs)] = tasks(world, BROKER, "broker"), tasks(world, BOB, "bob")
    assert "broker/carol to bob" in ours
    assert "broker/dave to bob" in ours
    assert f"broker {carols.hex()[:16]} to bob" in theirs
    assert "carol" not in theirs
    assert "dave" not in theirs
    [trade] = seen(world, OpenTrades, "open_trades", BROKER, "breaks", b"", 9, reader="broker").lines
    assert "broker/carol" in trade.why
    assert carols.hex()[:16] in trade.differences[0].ours


def test_a_customers_desk_reports_her_brokers_break_as_a_break():
    world = with_customer()
    world.do(ours := side(BROKER, BOB, "S", seller=open_sub(world), price=700), "broker")

    def codes():
        [trade] = seen(world, OpenTrades, "open_trades", CAROL, "", b"", 9, reader="carol").lines
        status = seen(world, InstructionReasons, "instruction_reasons", ours.id, reader="carol")
        return {trade.line.code, status.told.line.code}

    assert codes() == {"CMIS"}
    world.do(side(BOB, BROKER, "P", seller=BROKER, price=707), "bob")
    assert codes() == {"DMON"}


def test_a_party_cannot_pass_for_a_sub_account():
    world = with_customer()
    for name, label in ("broker/carol", {DAVE: '"broker/carol"'}), ("Dave", {}), ('"Nord A', {DAVE: '"""Nord A"'}):
        world.do(RegisterParty(account("csdc"), DAVE, name, "", "DK", (RoleNumber.INVESTOR,)), "csdc", "dave")
        assert labels(world, "bob", DAVE) == label


def test_a_customer_whose_money_is_at_her_broker_is_told_so():
    world = with_customer()
    opened(world, offering(world))
    world.do(Transfer(CAROL, open_sub(world), CASH, world.free("carol", CASH)), "carol")
    [(what, sentence)] = tasks(world, CAROL, "carol")
    assert what == "subscribe"
    assert sentence.endswith("once broker has paid money into your own account")
    assert is_money_at_broker(reading(world, "carol"), CAROL, CASH)
    world.do(Transfer(BOB, CAROL, CASH, 1), "bob")
    [(_, sentence)] = tasks(world, CAROL, "carol")
    assert sentence.endswith("you may subscribe")
    assert not is_money_at_broker(reading(world, "carol"), CAROL, CASH)


def test_a_priority_does_not_name_the_customer_in_the_status_that_gateways_pass_on():
    world = with_customer()
    world.do(trade := sale(sub := open_sub(world), 500, 100, settle_day=TODAY + 1), "broker", "bob")
    close(world)
    world.do(SetPriority(trade[0].id, sub, True), "broker")
    world.pass_days(2)
    assert "carol" not in seen(world, InstructionReasons, "instruction_reasons", trade[0].id, reader="broker").why


@pytest.mark.parametrize("slash", ["\u2215", "\u2044", "\uff0f"])
def test_a_lookalike_slash_does_not_pass_for_a_sub_account(slash):
    world = with_customer()
    rename(world, "dave", name := f"broker{slash}carol")
    assert labels(world, "broker", DAVE).get(DAVE, name) != name


def test_a_broker_with_a_slash_in_its_name_cannot_be_imitated():
    world = with_customer()
    sub = open_sub(world)
    rename(world, "broker", "Nord A/S", RoleNumber.BROKER, "529900T8BM49AURSDO55")
    rename(world, "dave", name := "Nord A/S/carol")
    found = labels(world, "broker", sub, DAVE)
    assert found[sub] != found.get(DAVE, name)


def test_a_task_tells_a_sub_account_from_a_party_of_that_name():
    world, csd = with_customer(), account("csdc")
    sub = open_sub(world)
    rename(world, "dave", "broker/carol")
    for by, signer in (sub, "broker"), (DAVE, "dave"):
        trade = instruct(signer, [Leg(csd, by, CASH, 1)], "csdc", reference="T", settle_day=TODAY + 2)
        world.do(replace(trade, by=by), signer)
    first, second = (sentence for what, sentence in tasks(world, csd, "csdc") if what == "affirm")
    assert first != second


def test_pages_quote_the_same_slashes():
    script = (REPOSITORY / "p2pledger/services/web/static/links.js").read_text("utf-8")
    assert f"[{SLASHES.encode('unicode_escape').decode()}]" in script


def test_a_side_is_missing_if_its_only_candidate_is_in_another_break():
    world = with_customer()
    world.do(side(BROKER, BOB, "K", seller=BROKER, quantity=50, price=2_100), "broker")
    world.do(side(BOB, BROKER, "M", seller=BROKER, quantity=50, price=2_010), "bob")
    world.do(side(BOB, BROKER, "N", seller=BROKER, quantity=333, price=15_000), "bob")
    assert sorted(what for what, _ in tasks(world, BROKER, "broker")) == ["affirm", "correct_instruction"]
    trades = seen(world, OpenTrades, "open_trades", BROKER, "", b"", 9, reader="broker").lines
    assert sorted(each.line.code for each in trades) == ["CMIS", "DMON"]


def trade_for(world, instruction, party, reader):
    """Return the account of a party's view of a trade, or the refusal's code and text."""
    try:
        return seen(world, FirmTrade, "firm_trade", instruction, party, 0, reader=reader).account
    except NoView as refusal:
        return refusal.code, str(refusal)


@pytest.mark.parametrize("is_closed", [False, True])
def test_a_customer_stands_for_her_sub_account_in_a_trade_only_for_entitled_readers(is_closed):
    world = with_customer()
    sub, other = open_sub(world), open_sub(world, DAVE)
    world.do(hers := sale(sub, 5, 500), "broker", "bob")
    world.do(his := sale(other, 5, 500), "broker", "bob")
    if is_closed:
        close(world)
    for reader in ("carol", "broker", "csdc"):
        assert trade_for(world, hers[0].id, CAROL, reader) == sub
    assert trade_for(world, his[0].id, CAROL, "broker")[0] in ("not_a_participant", "not_entitled")
    refusals = [trade_for(world, each[0].id, CAROL, "bob") for each in (hers, his)]
    texts = [text.replace(each[0].id.hex()[:16], "") for (_, text), each in zip(refusals, (hers, his), strict=True)]
    assert [code for code, _ in refusals] == ["not_entitled" if is_closed else "not_a_participant"] * 2
    assert texts[0] == texts[1]
