"""One bond trade gets the same legs in every notation, by import, FIX and ISO 20022; a holding, the same units."""

from decimal import ROUND_HALF_UP, Decimal
from itertools import count, product
from random import Random
from types import SimpleNamespace

import pytest
import trio

import p2pledger
from p2pledger.primitives.names import is_valid_isin
from p2pledger.services.importing import Format, import_market
from p2pledger.sync import Cluster
from tests.oversight.reports.conftest import at_noon
from tests.services.fix.gateway.market import BOND, CASH, Site, session
from tests.services.iso20022.back_office import Office
from tests.services.iso20022.official import validated

pytestmark = pytest.mark.slow
CENT = Decimal("0.01")


@pytest.fixture(scope="module")
def office():
    with Cluster(1, seed=7, index=True, processes=False) as cluster:
        yield Office(cluster.directory, at_noon(cluster))


def draw(seed):
    """broker-1 trades with broker-2, and bears the fee."""
    random = Random(seed)
    t = SimpleNamespace(seed=seed, face=(1, 100, 1_000, 25)[seed % 4], sells=seed % 3 == 0)
    t.lots, t.lot = random.randint(2, 40), random.choice((10, 50))
    t.units, t.percent = t.lots * t.lot, Decimal(random.randint(90_000, 110_000)) / 1_000
    t.price = t.percent * t.face / 100
    t.gross = (t.units * t.price).quantize(CENT, ROUND_HALF_UP)
    t.interest = (t.gross * random.randint(5, 30) / 1_000).quantize(CENT) * (-1) ** seed
    t.fee = CENT * random.randint(50, 900)
    t.net = t.gross + t.interest + (-t.fee if t.sells else t.fee)
    return t


async def by_import(t, office, folder):
    quantities = {"Units": t.units}, {"Face Amount": t.units * t.face}, {"Units": t.lots, "Lot Size": t.lot}
    prices = ("unit", t.price), ("percent", t.percent)
    amounts = {}, {"Gross Amount": t.gross}, {"Net Amount": t.net}, {"Gross Amount": t.gross, "Net Amount": t.net}
    references = []
    for price_type, price in prices:
        paths = []
        for quantity, amount in product(quantities, amounts):
            references.append(f"I{t.seed}-{len(references)}")
            row = {
                "Ref": references[-1],
                "Trade Date": office.day(0),
                "B/S": "Sell" if t.sells else "Buy",
                "ISIN": BOND,
            }
            row |= {**quantity, "Price": price, "Accrued": t.interest, "Fee": t.fee, **amount, "Ccy": CASH}
            paths.append(folder / f"{references[-1]}.csv")
            paths[-1].write_text(f"{','.join(row)}\n{','.join(map(str, row.values()))}")
        defaults = {"party": "broker-1", "counterparty": "broker-2", "settlement_date": "T+2"}
        format = Format(".", defaults=defaults, price_type=price_type, charges="paid", round_amounts=True)
        (await import_market(paths, office.directory, format=format)).check()
    # A net amount shows the notation without any setting.
    nets = [folder / f"{each}.csv" for at, each in enumerate(references) if at % 4 > 1]
    report = await import_market(nets, office.directory, format=Format(".", defaults=defaults))
    assert (report.problems, report.tables["trades"].present) == ((), 12)
    return references


async def by_fix(t, site):
    notations = (
        {"LastQty": t.units, "LastPx": t.price},
        {"LastQty": t.units * t.face, "LastPx": t.percent, "PriceType": 1},
        {"LastQty": t.lots, "QtyType": 1, "ContractMultiplier": t.lot, "LastPx": t.price, "PriceType": 2},
        {"LastQty": t.units, "QtyType": 1, "ContractMultiplier": t.face, "LastPx": t.percent, "PriceType": 1},
    )
    own = {"Side": 1 + t.sells, "Account": "broker-1", "Commission": t.fee, "CommType": 3}
    own |= {"AccruedInterestAmt": t.interest, "NetMoney": t.net}
    other, references = {"Side": 2 - t.sells, "Account": "broker-2"}, []
    tenant = site.tenant("broker-1", session("B", ["broker-1"], ["trade_capture"]))
    async with site.gateway(tenant), site.trader("B", "broker-1") as trader:
        for notation, gross in product(notations, (None, t.gross)):
            references.append(name := f"F{t.seed}-{len(references)}")
            trader.trade(name, own | {"GrossTradeAmt": gross}, other, Symbol=BOND, TrdMatchID=name, **notation)
            await trader.expect("AR", TrdRptStatus=0)
        fees = [{"MiscFeeAmt": CENT, "MiscFeeType": 2}, {"MiscFeeAmt": 9 * CENT, "MiscFeeCurr": "CNY"}]
        itemised = own | {"Commission": t.fee - 10 * CENT, "NoMiscFees": fees}
        references.append(name := f"F{t.seed}-FEES")
        trader.trade(name, itemised, other, Symbol=BOND, TrdMatchID=name, **notations[1])
        await trader.expect("AR", TrdRptStatus=0)
        for field, value, text in ("MiscFeeCurr", "USD", "the trade's currency"), ("MiscFeeBasis", 2, "MiscFeeBasis"):
            wrong = itemised | {"NoMiscFees": [fees[0], fees[1] | {field: value}]}
            trader.trade(field, wrong, other, Symbol=BOND, **notations[1])
            await trader.expect("AR", text, TrdRptStatus=1)
        trader.trade("BAD", own | {"AccruedInterestAmt": -t.interest}, other, Symbol=BOND, **notations[1])
        await trader.expect("AR", f"{abs(t.interest).normalize():,f} interest", TrdRptStatus=1)
    return references


def by_iso(t, office):
    def component(name, value):
        direction = "CRDT" if (value > 0) == t.sells else "DBIT"
        return f'<{name}><Amt Ccy="CNY">{abs(value)}</Amt><CdtDbtInd>{direction}</CdtDbtInd></{name}>'

    def send(name, quantity, price, others, net=t.net):
        deal = f"</SttlmDt><DealPric><Tp><Yldd>false</Yldd></Tp><Val>{price}</Val></DealPric>"
        edits = [
            "<Unit>50</Unit>",
            quantity,
            "</SttlmDt>",
            deal,
            "5012.50",
            str(net),
            "</SttlmAmt>",
            f"</SttlmAmt>{others}",
        ]
        edits += [] if t.sells else ["<Id>broker-2", "<Id>broker-1", "<Nm>broker-1", "<Nm>broker-2"]
        validated((path := office.file(name, *edits, delivers=t.sells)).read_bytes())
        return office.send(path)["outcome"]

    parts = ("AcrdIntrstAmt", t.interest), ("ChrgsFees", t.net - t.gross - t.interest), ("TradAmt", t.gross)
    itemised, references = f"<OthrAmts>{''.join(component(*each) for each in parts)}</OthrAmts>", []
    quantities = f"<Unit>{t.units}</Unit>", f"<FaceAmt>{t.units * t.face}</FaceAmt>"
    prices = f"<Rate>{t.percent}</Rate>", f'<Amt Ccy="CNY">{t.price}</Amt>'
    for notation in product(quantities, prices, ("", itemised)):
        references.append(f"M{t.seed}-{len(references)}")
        assert send(references[-1], *notation) == "entered"
    assert send(f"FAR{t.seed}", f"<Unit>{t.units * 100}</Unit>", prices[0], "") == "queued"
    wrong = f"SUM{t.seed}", quantities[0], prices[0], itemised, t.net + 10 * CENT
    assert send(*wrong) == "queued"
    with office.settings("check_amounts = false"):
        assert send(*wrong) == "entered"
    return references


async def test_fix_refuses_or_logs_an_unknown_face_value(office, tmp_path, caplog):
    sides = {"Side": 1, "Account": "broker-1"}, {"Side": 2, "Account": "broker-2"}
    terms = {"Symbol": BOND, "LastQty": 1_000, "LastPx": "100.25", "PriceType": 1}
    old = session("OLD", ["broker-1"], ["trade_capture"], require_face_value=False)
    new = session("NEW", ["broker-1"], ["trade_capture"])
    async with p2pledger.connect(office.directory) as ledger:
        (await ledger.do("set_face_value", by="CSDC", asset=BOND, face_value="0")).check()
        site = Site(office.directory, tmp_path, ledger)
        async with site.gateway(site.tenant("broker-1", old, new)):
            async with site.trader("OLD", "broker-1") as trader:
                for name in "AB":
                    trader.trade(name, *sides, **terms)
                    await trader.expect("AR", TrdRptStatus=0)
            async with site.trader("NEW", "broker-1") as trader:
                trader.trade("C", *sides, **terms)
                await trader.expect("AR", "needs the face value", TrdRptStatus=1)
                (await ledger.do("set_face_value", by="CSDC", asset=BOND, face_value="1")).check()
                trader.trade("D", *sides, **terms)
                await trader.expect("AR", TrdRptStatus=0)
    assert caplog.text.count("so 1 is assumed") == 1


@pytest.mark.parametrize("seed", range(4))
async def test_every_notation_gives_the_same_legs(office, tmp_path, seed):
    t = draw(seed)
    async with p2pledger.connect(office.directory) as ledger:
        (await ledger.do("set_face_value", by="CSDC", asset=BOND, face_value=str(t.face))).check()
        references = await by_import(t, office, tmp_path) + await by_fix(t, Site(office.directory, tmp_path, ledger))
        references += await trio.to_thread.run_sync(by_iso, t, office)
        assert len(references) == 41
        accounts = (await ledger.names()).accounts
        seller, buyer = (accounts["broker-1"], accounts["broker-2"])[:: 1 if t.sells else -1]
        for reference in references:
            [found] = (await ledger.client.instruction_list(reference=reference)).statement.lines
            legs = (await ledger.client.instruction(found.line.id)).statement.legs
            expected = [(seller, buyer, t.units), (buyer, seller, t.net * 100)]
            assert [(leg.giver, leg.taker, leg.amount) for leg in legs] == expected, reference


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("is_bond", [True, False])
async def test_every_notation_gives_the_same_holding(office, tmp_path, is_bond, seed):
    """A row with a price and a value needs no other evidence. Without them, the instrument says how it is quoted."""
    t = draw(seed)
    if is_bond:
        face_value, quoted_in, quoted, value = t.face, "face", t.units * t.face, t.gross
        priced = [(header, quoted, t.percent) for header in ("Quantity", "Nominal", "Face Amount")]
        priced += [("Face Amount", quoted, t.price), ("Position", quoted, f"{t.percent}%")]
        priced += product(("Quantity", "Nominal", "Units"), [t.units], (t.price, t.percent))
    else:
        price = CENT * Random(seed).randint(200, 20_000)
        face_value, quoted_in, quoted, value = ("0.01", 1, 5, 50)[seed], "units", t.units, t.units * price
        priced = [(header, t.units, price) for header in ("Quantity", "Nominal", "Stück/Nominal", "Shares")]
    values = [{"Market Value": value}, {"Market Value": round(value)}]
    values += [{"Accrued": t.interest, "Market Value": value + each} for each in (0, t.interest)] * is_bond
    if is_bond and 1 < face_value < 100:  # Without a currency, these are also the numbers of a share priced in pence.
        values = [{**each, "Currency": "CNY"} for each in values]
    rows = [("", {header: size, "Price": price, **each}) for (header, size, price), each in product(priced, values)]
    for header, each in product(("Quantity", "Nominal"), ({}, {"Price": priced[0][2]}, values[0])):
        rows.append((quoted_in, {header: quoted, **each}))

    isins = filter(is_valid_isin, (f"XS97{seed}{is_bond:d}{number:06}" for number in count()))
    listed, instruments = dict(zip(isins, rows, strict=False)), ["instrument,register,name,face_value,quoted_in"]
    for isin, (notation, row) in listed.items():
        instruments.append(f"{isin},CSDC,Paper,{face_value},{notation}")
        text = f"Account,ISIN,{','.join(row)}\nbroker-1,{isin},{','.join(map(str, row.values()))}"
        (tmp_path / f"{isin}.csv").write_text(text, "utf-8")
    (tmp_path / "instruments.csv").write_text("\n".join(instruments))
    for new in (len(rows), 0):
        report = (await import_market(tmp_path, office.directory, format=Format("."))).check()
        assert (report.tables["holdings"].new, report.reconciled) == (new, len(rows))
    async with p2pledger.connect(office.directory) as ledger:
        held = await ledger.holdings("broker-1")
    assert [row for isin, row in listed.items() if held[f"{isin}@CSDC"] != t.units] == []
