"""Messages about the trades that a venue reports."""

import pytest

from p2pledger.client.access.consortium import MemberPlan
from p2pledger.sync import Cluster
from tests.oversight.reports.conftest import BOND, at_noon
from tests.services.iso20022.back_office import Office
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
