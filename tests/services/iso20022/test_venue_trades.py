"""Messages about the trades that a venue reports."""

import pytest

from p2pledger.client.access.consortium import MemberPlan
from p2pledger.primitives.market.fails import part_id
from p2pledger.primitives.responses.matching import WITHDRAWN
from p2pledger.sync import Cluster
from tests.oversight.reports.conftest import BOND, CASH, at_noon
from tests.services.iso20022.back_office import Office, code
from tests.services.iso20022.official import validated

pytestmark = pytest.mark.slow
VENUE = "VENUE-A"


@pytest.fixture(scope="module")
def cluster():
    with Cluster(1, seed=7, index=True, processes=False, members=[MemberPlan(VENUE, ("venue",))]) as made:
        market = made.ledger().market
        market.set_venue(by="CSDC", asset=BOND, venue=VENUE, on=True).check()
        for firm in ("broker-1", "broker-2"):
            market.authorise_venue(account=firm, venue=VENUE, on=True).check()
        yield made


@pytest.fixture(scope="module")
def office(cluster):
    return Office(cluster.directory, at_noon(cluster))


def report(cluster, office, reference, *charges):
    """Report the example's trade, and return its identifier."""
    legs = "; ".join([f"broker-1,broker-2,{BOND},50", f"broker-2,broker-1,{CASH},5012.50", *charges])
    terms = {"reference": reference, "legs": legs, "trade_day": office.day(0), "settle_day": office.day(0)}
    return cluster.ledger().market.instruct(by=VENUE, origin="venue", **terms).check().made


def postings(office, who, reference):
    statement = office.out("transactions", who, "--from", office.day(0))
    return [each for each in statement.FinInstrmDtls.Tx if each.findtext("{*}CmonId") == reference]


def made_at(place):
    """Return the edit that gives the example a place of trade."""
    market = f"<Id><Desc>{place}</Desc></Id><Tp><Cd>VARI</Cd></Tp>"
    return "<TradDtls>", f"<TradDtls><PlcOfTrad><MktTpAndId>{market}</MktTpAndId></PlcOfTrad>"


@pytest.mark.parametrize(
    ("place", "element", "amount", "is_refused"),
    [
        (VENUE, "ExctgBrkrAmt", "0.01", True),
        (VENUE, "StmpDty", "2.50", True),
        (VENUE, "Othr", "2.50", True),
        (VENUE, "ChrgsFees", "0.00", False),
        (VENUE, "AcrdIntrstAmt", "2.50", False),
        (VENUE, "TradAmt", "5012.50", False),
        (VENUE, "NetGnLoss", "2.50", False),
        ("OTC", "ExctgBrkrAmt", "2.50", False),
        ("ELSEWHERE", "ExctgBrkrAmt", "2.50", False),
    ],
)
def test_a_charge_is_refused_by_name_only_at_a_venue(office, place, element, amount, is_refused):
    others = f'</SttlmAmt><OthrAmts><{element}><Amt Ccy="CNY">{amount}</Amt></{element}></OthrAmts>'
    path = office.file(f"{place}-{element}", *made_at(place), "</SttlmAmt>", others)
    validated(path.read_bytes())
    with office.settings("check_amounts = false"):
        line = office.send(path)
    assert (line["code"], f"OthrAmts/{element}" in line["reason"]) == ("DMON" * is_refused, is_refused)


@pytest.mark.parametrize(("net", "outcome"), [("5012.50", "entered"), ("5011.50", "queued")])
def test_a_charge_that_the_amount_excludes_is_only_information(office, net, outcome):
    parts = {"AcrdIntrstAmt": "12.50", "ChrgsFees": "1.00", "TradAmt": "5000.00"}
    others = "".join(f'<{name}><Amt Ccy="CNY">{amount}</Amt></{name}>' for name, amount in parts.items())
    edits = "5012.50", net, "</SttlmAmt>", f"</SttlmAmt><OthrAmts>{others}</OthrAmts>"
    line = office.send(office.file(f"NET-{net}", *made_at(VENUE), *edits))
    assert (line["outcome"], "OthrAmts/ChrgsFees" in line["reason"]) == (outcome, outcome == "queued")


def test_each_firm_is_told_the_price_of_a_trade_with_charges(cluster, office):
    trade = report(cluster, office, "FEES", f"broker-1,{VENUE},{CASH},0.40", f"broker-2,broker-5,{CASH},3")
    office.enter("FEES")
    cluster.ledger().market.settle(by=VENUE, instruction=trade).check()
    for who, reference, direction in ("broker-1", "FEES-S", "CRDT"), ("broker-2", "FEES", "DBIT"):
        advice, confirmed = (office.out(kind, trade, "--for", who) for kind in ("status", "confirmation"))
        [posting] = postings(office, who, "FEES")
        assert advice.TxId.AcctOwnrTxId == confirmed.TxIdDtls.AcctOwnrTxId == posting.AcctOwnrTxId == reference
        assert advice.TxDtls.SttlmAmt.Amt == confirmed.SttldAmt.Amt == posting.TxDtls.PstngAmt.Amt == 5012.5
        assert confirmed.SttldAmt.CdtDbtInd == posting.TxDtls.PstngAmt.CdtDbt == direction
    assert "is not a participant" in office.run("message", "out", "status", trade, "--for", "broker-7").talk


def test_a_linked_side_follows_the_other_firms_allocations(cluster, office):
    market, trade = cluster.ledger().market, report(cluster, office, "BLOCK")
    office.enter("BLOCK")
    shares = {"allocations": "broker-2,10; broker-2,40", "agreed_by": "broker-1"}
    market.allocate_block(instruction=trade, account="broker-2", asset=BOND, **shares).check()
    advice = office.out("status", "BLOCK-S")
    assert (code(advice.SttlmSts.Pdg), advice.TxId.CtrPtyMktInfrstrctrTxId.text) == ("FUTU", trade[:32])
    market.settle(by="broker-1", instruction="BLOCK/2").check()
    for firm in ("broker-1", "broker-2", VENUE):
        market.cancel(by=firm, instruction="BLOCK/1").check()
    advice, confirmed = office.out("status", "BLOCK-S"), office.out("confirmation", "BLOCK-S", "--part", 1)
    assert (code(advice.PrcgSts.Canc), advice.TxDtls.SttlmQty.Qty.Unit) == ("CANI", 10)
    assert (confirmed.AddtlParams.PrtlSttlm, confirmed.SttldAmt.Amt) == ("PAIN", 4010)
    assert [each.AcctOwnrTxId for each in postings(office, "broker-1", "BLOCK")] == ["BLOCK-S"]


def test_a_wrong_side_is_cancelled_and_replaced(cluster, office):
    office.enter("WRONG", ">50<", ">49<", "<SttlmParams>", "<SttlmParams><HldInd><Ind>true</Ind></HldInd>")
    trade = report(cluster, office, "WRONG")
    assert code(office.out("status", trade, "--for", "broker-2").SttlmSts.Pdg) == "PRCY"
    answer = office.out("cancellation", office.cancel("WRONG-S", "broker-1")["number"]).PrcgSts.Canc
    assert (code(answer), WITHDRAWN in answer.Rsn.AddtlRsnInf.text) == ("CANI", True)
    office.enter("WRONG", "WRONG-S", "RIGHT-S")
    assert code(office.out("status", "WRONG-S").PrcgSts.Canc) == "CANI"
    assert code(office.out("status", "RIGHT-S").SttlmSts.Pdg) == "FUTU"


@pytest.mark.parametrize("keeper", ["broker-1", "broker-2"], ids=["withdrawn", "refused"])
def test_a_request_to_cancel_a_kept_trade_is_denied(cluster, office, keeper):
    market, trade = cluster.ledger().market, report(cluster, office, name := f"KEPT-{keeper}")
    office.enter(name)
    request = office.cancel(f"{name}-S", "broker-1")
    assert office.answer_to(request) == ("PdgCxl", "CONF")
    market.keep_instruction(instruction=trade, by=keeper).check()
    assert office.answer_to(request) == ("Dnd", "OTHR")
    assert office.out("status", f"{name}-S").PrcgSts.AckdAccptd.NoSpcfdRsn == "NORE"
    market.cancel(instruction=trade, by="broker-2").check()
    assert office.answer_to(request) == ("Dnd", "OTHR")


def test_one_allocation_is_cancelled_by_its_identifier(cluster, office):
    market, trade = cluster.ledger().market, report(cluster, office, "ONE")
    shares = {"allocations": "broker-2,10; broker-2,40", "agreed_by": "broker-1"}
    market.allocate_block(instruction=trade, account="broker-2", asset=BOND, **shares).check()
    first, second = (part_id(bytes.fromhex(trade), number).hex() for number in (1, 2))
    request = office.cancel("NONREF", "broker-1", ledger_id=first[:32])
    market.settle(by="broker-1", instruction=second).check()
    assert office.answer_to(request) == ("PdgCxl", "CONF")
    for firm in ("broker-2", VENUE):
        market.cancel(by=firm, instruction=first).check()
    assert office.answer_to(request) == ("Canc", "CANI")
    assert office.answer_to(office.cancel("NONREF", "broker-1", ledger_id=second[:32])) == ("Dnd", "DSET")
