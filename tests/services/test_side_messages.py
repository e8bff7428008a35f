"""FIX and ISO 20022 report rejected, linked and conflicting sides, and reports count their trades once."""

import csv
import re
from datetime import timedelta

import pytest
import trio

from p2pledger import connect
from p2pledger.client.access.consortium import MemberPlan
from p2pledger.services.face_values import SETTINGS_FILE
from p2pledger.services.iso20022.example import example
from p2pledger.services.iso20022.schemas import write
from p2pledger.services.iso20022.versions import CANCELLATION
from p2pledger.sync import Cluster
from tests.cli.conftest import p2pledger as p2pledger
from tests.services.fix.gateway.market import BOND, CASH, Site, session
from tests.services.two_firms import BUYER, SELLER, TODAY, Side, open_firms, set_calendar

pytestmark = pytest.mark.slow


@pytest.fixture
def cluster(request):
    members = [MemberPlan("VENUE-A", ("venue",))]
    with Cluster(1, seed=7, processes=False, index=True, members=members, **getattr(request, "param", {})) as made:
        made.ledger().market.set_venue(by="CSDC", asset=BOND, venue="VENUE-A", on=True).check()
        yield made


async def send(firm, body):
    (path := firm.directory / "message.xml").write_bytes(body)
    [line] = (await firm.run("message", "in", path, "--json")).values["lines"]
    return line["code"] or line["outcome"]


async def sell(firm, quantity, *, is_held=False, suffix=""):
    text = example(str(TODAY), delivers=True).decode().replace(">50<", f">{quantity}<")
    text = text.replace("<SttlmParams>", "<SttlmParams>" + "<HldInd><Ind>true</Ind></HldInd>" * is_held)
    return await send(firm, (text.replace("5012.50", f"{quantity}0.00") + suffix).encode())


async def read(firm, *words):
    done = await firm.run("message", "out", *words)
    assert done.code == 0, done.talk
    return done.data


async def buy(firm, reference, quantity, status, text, price=10):
    own = {"Side": 1, "NoPartyIDs": [{"PartyID": SELLER, "PartyRole": 17}]}
    terms = {"LastQty": quantity, "LastPx": price, "SettlDate": TODAY, "SettlType": None}
    firm.trader.trade(reference, own, Symbol=BOND, TrdMatchID="TRADE-1", **terms)
    await firm.trader.expect("AR", text, TrdRptStatus=status)


async def reject(firm, reference):
    (await firm.ledger.market.cancel(instruction=reference, by=firm.name)).check()


async def test_new_terms_resend_a_rejected_side_and_a_duplicate_does_not(cluster, tmp_path, p2pledger):
    (await set_calendar(cluster, cash_tolerances=f"{CASH},0.07")).check()
    async with open_firms(cluster, tmp_path, p2pledger) as (seller, buyer):
        opening = (await buyer.ledger.holdings(BUYER))[BOND]
        assert await sell(seller, 9) == "entered"
        await buy(buyer, "B-1", 8, 0, "unmatched")
        assert await sell(seller, 7) == "REFE"
        await buy(buyer, "B-1", 7, 1, "used before", "10.01")
        await reject(buyer, "SELL-1")
        await reject(seller, "B-1")
        assert "rejected it" in await read(seller, "status", "SELL-1")
        assert await sell(seller, 9, suffix=" ") == "duplicate"
        await buy(buyer, "B-1", 8, 1, "used before")
        await buy(buyer, "B-1", 8, 1, "used before", "10.00")
        assert await sell(seller, 7) == "entered"
        await buy(buyer, "B-1", 7, 0, "accepted, matched, pending, payment 70.00", "10.01")
        assert [await sell(seller, each, suffix="  ") for each in (9, 7, 6)] == ["duplicate", "duplicate", "REFE"]
        await trio.to_thread.run_sync(cluster.advance, timedelta(2))
        (await seller.ledger.transfer(SELLER, BUYER, CASH, "0.01")).check()
        assert "<Unit>7</Unit>" in await read(seller, "confirmation", "SELL-1")
        assert (await buyer.ledger.holdings(BUYER))[BOND] == opening + 7


async def test_a_cancellation_request_ends_a_rejected_side(cluster, tmp_path, p2pledger):
    async with open_firms(cluster, tmp_path, p2pledger) as (seller, buyer):
        await sell(seller, 9)
        await reject(buyer, "SELL-1")
        target = {"TxId": "SELL-1", "SctiesMvmntTp": "DELI", "Pmt": "APMT"}
        content = {"AcctOwnrTxId/SctiesSttlmTxId": target, "SfkpgAcct/Id": SELLER}
        assert await send(seller, write(CANCELLATION, {"SctiesTxCxlReq": content})) == "entered"
        assert await seller.tasks() == []
        assert await sell(seller, 7) == "REFE"


async def test_sides_report_the_venues_trade_that_settled_in_parts(cluster, tmp_path, p2pledger):
    (await set_calendar(cluster)).check()
    async with connect(cluster.directory) as ledger, open_firms(cluster, tmp_path, p2pledger) as (seller, buyer):
        for firm in (SELLER, BUYER):
            (await ledger.market.authorise_venue(account=firm, venue="VENUE-A", on=True)).check()
            (await ledger.market.allow_partial(account=firm, on=True)).check()
        terms = {"reference": "TRADE-1", "trade_day": str(TODAY), "settle_day": str(TODAY), "calendar": "X"}
        legs = f"{Side('', 7, 10).legs}; {SELLER},VENUE-A,{CASH},0.70"
        trade = (await ledger.market.instruct(by="VENUE-A", origin="venue", legs=legs, **terms)).check().made
        (await ledger.market.settle_part(instruction=trade, by=SELLER, asset=BOND, quantity=3)).check()
        await buy(buyer, "B-1", 8, 0, f"differ from trade {trade[:16]}")
        await buy(buyer, "B-2", 7, 0, f"linked to trade {trade[:16]}")
        assert await sell(seller, 8, is_held=True) == "OTHR"
        (await ledger.market.settle(instruction=trade, by=SELLER)).check()
        assert await sell(seller, 7, is_held=True) == "entered"
        for options, quantity in (["--part", "1"], 3), ([], 4):
            text = await read(seller, "confirmation", "SELL-1", *options)
            assert re.findall("<(?:Unit|Amt [^>]*)>([0-9]+)", text) == [f"{quantity}", f"{quantity}0"]
        assert "SELL-1" in await read(seller, "status", trade, "--for", SELLER)
        statement = await read(seller, "transactions", SELLER, "--from", TODAY)
        assert statement.count("<AcctOwnrTxId>SELL-1<") == 2
        feed = await seller.run("report", "feed", "--csv")
        assert [row["quantity"] for row in csv.DictReader(feed.data.splitlines())] == ["7"]


async def test_a_venue_is_told_that_the_firms_have_matched_its_trade(cluster, tmp_path, p2pledger):
    async with open_firms(cluster, tmp_path, p2pledger) as (seller, buyer):
        await sell(seller, 7)
        await buy(buyer, "B-1", 7, 0, "accepted, matched")
    (folder := tmp_path / "venue").mkdir()
    site = Site(cluster.directory, folder, None)
    tenant = site.tenant("VENUE-A", session("FEED", [SELLER, BUYER], ["trade_capture"]), assets=[BOND, CASH])
    async with site.gateway(tenant), site.trader("FEED", "VENUE-A") as feed:
        feed.trade("TRADE-1", {"Side": 1, "Account": BUYER}, {"Side": 2, "Account": SELLER}, Symbol=BOND)
        await feed.expect("AR", "its firms decide", TrdRptStatus=0)


async def test_a_side_with_a_cash_account_is_linked_to_a_settled_trade(cluster, tmp_path, p2pledger):
    async with connect(cluster.directory) as ledger, open_firms(cluster, tmp_path, p2pledger) as (_, buyer):
        act, payer = ledger.market, f"{BUYER}/broker-3"
        (
            await act.register_account(account=BUYER, owner=BUYER, custodian="CSDC", tier="broker", kind="omnibus")
        ).check()
        (await act.allocate(account=BUYER, source="", target="broker-3", asset=CASH, amount=6_000)).check()
        (await act.open_sub_account(account=BUYER, customer="broker-3")).check()
        legs = f"{SELLER},{BUYER},{BOND},50; {payer},{SELLER},{CASH},5012.50"
        terms = {"reference": "TRADE-1", "trade_day": str(TODAY), "settle_day": str(TODAY), "legs": legs}
        trade = (await buyer.ledger.market.instruct(by=BUYER, counterparty=SELLER, **terms)).check().made
        found = (await ledger.client.instruction(bytes.fromhex(trade))).statement
        affirm = "affirm", {"instruction": trade, "account": SELLER, "legs": found.digest}
        (await ledger.all_of([affirm, ("settle", {"instruction": trade, "by": SELLER})])).check()
        (settings := buyer.directory / SETTINGS_FILE).parent.mkdir(exist_ok=True)
        settings.write_text(f'[accounts]\nCASH-1 = "{found.legs[1].giver.hex()}"')
        account = b"</SfkpgAcct><CshAcct><Prtry>CASH-1</Prtry></CshAcct>"
        assert await send(buyer, example(str(TODAY), delivers=False).replace(b"</SfkpgAcct>", account, 1)) == "entered"
        assert trade[:32] in await read(buyer, "confirmation", "BUY-1")
