"""Messages through a running cluster. Answers are validated against ISO's schemas and read by lxml."""

import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from datetime import timedelta
from decimal import Decimal
from itertools import product
from pathlib import Path

import msgpack
import pytest

from p2pledger.client.access.consortium import Consortium
from p2pledger.market.features.settlement.views.reasons import MEANINGS
from p2pledger.market.index.past import Past
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import genesis_account_id, opened_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.services.face_values import SETTINGS_FILE
from p2pledger.services.iso20022 import inbox
from p2pledger.services.iso20022.outgoing import Recipient, status_advice
from p2pledger.services.iso20022.settings import Settings
from p2pledger.sync import Cluster
from tests.oversight.reports.conftest import BOND, CASH, LEI, SHARE, at_noon
from tests.services.iso20022.back_office import Office, code
from tests.services.iso20022.back_office import cluster as cluster
from tests.services.iso20022.back_office import office as office
from tests.services.iso20022.official import validated


@pytest.mark.slow
def test_two_messages_match_settle_and_are_confirmed(office: Office, cluster: Cluster) -> None:
    ledger = cluster.ledger("broker-1")
    before, sold = ledger.holdings("broker-1"), office.enter("T1")
    assert code(office.out("status", "T1-S").MtchgSts.Umtchd) == "CMIS"
    office.enter("T1", delivers=False)
    assert code(office.out("status", "T1-B").SttlmSts.Pdg) == "FUTU"
    assert "has not settled" in office.run("message", "out", "confirmation", "T1-S").talk
    height = ledger.market.settle(by="broker-1", instruction=sold).check().height
    assert ledger.holdings("broker-1")[CASH] == before[CASH] + Decimal("5012.50")
    for who, wanted in (("broker-1", ("T1-S", "DELI", "CRDT")), ("broker-2", ("T1-B", "RECE", "DBIT"))):
        told = office.out("confirmation", "T1", "--for", who)
        ids, paid = told.TxIdDtls, told.SttldAmt
        assert (ids.AcctOwnrTxId, ids.SctiesMvmntTp.text, paid.CdtDbtInd.text) == wanted
        assert (told.QtyAndAcctDtls.SttldQty.Qty.Unit, Decimal(paid.Amt.text)) == (50, Decimal("5012.50"))
    assert office.out("status", "T1-S").SttlmSts.Prtry.PrtrySts.Id == "SETT"
    list(ledger.events("broker-1", until=height))  # Until the index has it.
    for at, held in ((height - 1, before[BOND]), (height, before[BOND] - 50)):
        assert office.out("holdings", "broker-1", "--at", at).BalForAcct[1].AggtBal.Qty.Qty.Qty.Unit == held
    assert "Did you mean T1-S?" in office.run("message", "out", "status", "T1_S").talk
    assert "Did you mean T1?" in office.run("instruction", "show", "T1x").talk


@pytest.mark.slow
def test_a_message_enters_once_even_in_a_race_or_without_the_inbox(office: Office) -> None:
    command = [sys.executable, "-m", "p2pledger", "message", "in", office.file("T2"), "-d", office.directory]
    command += "--as", "broker-1"
    racing = [subprocess.Popen(command, stdout=subprocess.PIPE, text=True) for _ in range(2)]
    assert sorted(each.communicate()[0].split()[1] for each in racing) == ["duplicate,", "entered"]
    assert office.send(office.file("T2", "\n", "\r\n"))["outcome"] == "duplicate"
    assert office.send(office.file("T2", "<SctiesTxTp>", "<HldInd><Ind>1</Ind></HldInd><SctiesTxTp>"))["code"] == "REFE"
    next((office.directory / "messages").glob("*.db")).unlink()
    assert office.out("status", "T2-S", "--for", "broker-1").TxId.AcctOwnrTxId == "T2-S"
    assert office.send(office.file("T2"))["outcome"] == "duplicate"
    assert office.send(office.file("T2", ">50<", ">51<"))["code"] == "REFE"
    assert office.run("instruction", "list").data.count(" T2 ") == 1


LINK = "<Lnkgs><PrcgPos><Cd>WITH</Cd></PrcgPos><Ref><SctiesSttlmTxId>X</SctiesSttlmTxId></Ref></Lnkgs><TradDtls>"


@pytest.mark.parametrize(
    ("old", "new", "wanted", "reason"),
    [
        ("CND100000017", "CND100000071", "DSEC", "Did you mean CND100000017?"),
        ("broker-1", "brokr-1", "SAFE", "Did you mean broker-1?"),
        ("broker-2", "broker-1", "ICAG", "the ledger refused it"),
        (">CSDC<", ">DTCC<", "DEPT", "kept by CCDC and CSDC"),
        (">50<", ">50.5<", "DQUA", "multiple of 1"),
        (">50<", ">-50<", "DQUA", "positive"),
        ("5012.50", "5012.505", "DMON", "multiple of 0.01"),
        ("CNY", "USD", "NCRR", "no USD"),
        ("today", "2020-01-02", "DDAT", "the ledger refused it"),
        ("<TradDtls>", LINK, "INVL", "does not link"),
        ("</Document>", "", "OTHR", "line"),
    ],
)
def test_what_does_not_fit_is_queued(office: Office, old: str, new: str, wanted: str, reason: str) -> None:
    number = office.send(office.file("BAD", old.replace("today", office.day(0)), new))["number"]
    assert reason in dict(office.lines("message", "queue", of="number reason"))[number]
    assert code(office.out("rejection", number).PrcgSts.Rjctd) == wanted


def test_the_public_samples_break_their_own_schema(office: Office, shared_data) -> None:
    told = office.run("message", "in", shared_data / "iso20022", "--as", "broker-1", "--json").values["lines"]
    assert [line["outcome"] for line in told] == ["queued"] * 3
    assert (told[1]["tx_id"], "TradDtls is missing" in told[1]["reason"]) == ("DVP-FIXTURE-1", True)


@pytest.mark.slow
def test_exceptions_are_retried_replaced_and_dismissed(office: Office) -> None:
    edits = "broker-2", "MARKDEFF", "<Unit>50</Unit>", "<FaceAmt>700</FaceAmt>"
    retried = office.send(office.file("T3", *edits))["number"]
    replaced, dismissed = (office.send(office.file(name, "CNY", "USD"))["number"] for name in ("T4", "T5"))
    settings = office.directory / SETTINGS_FILE
    settings.write_text("[acounts]")
    assert "Did you mean accounts?" in office.run("message", "retry", retried).talk
    settings.write_text('[accounts]\nMARKDEFF = "broker-2"\n[face_values]\nCND100000017 = 100')
    assert office.run("message", "retry", retried).code == 0
    settings.unlink()
    office.enter("T3", ">50<", ">7<", delivers=False)
    assert office.out("status", "T3-S").MtchgSts.Mtchd is not None
    office.enter("T4")
    assert office.run("message", "dismiss", dismissed, "--note", "in error").code == 0
    assert office.run("message", "retry", dismissed).code == office.run("message", "dismiss", retried).code == 2
    statuses = dict(office.lines("message", "queue", "--all", of="number status"))
    assert [statuses[each] for each in (retried, replaced, dismissed)] == ["entered", "replaced", "dismissed"]
    assert office.run("message", "show", dismissed).data == office.file("T5", "CNY", "USD").read_text()


def test_no_local_key_signs_a_message_without_a_sender(office: Office, cluster: Cluster) -> None:
    path = office.file("NOBODY")
    done = office.run("message", "in", path)
    assert (done.code, "--as NAME" in done.talk) == (2, True)
    with closing(inbox.Inbox(office.directory, cluster.ledger().client.genesis.network_id)) as box:
        assert not box.named("NOBODY-S")
        number = box.receive(path.read_bytes(), "stored.xml").number
    done = office.run("message", "retry", number)
    assert (done.code, "--as NAME" in done.talk) == (2, True)
    assert "NOBODY" not in office.run("instruction", "list").data
    assert office.run("message", "dismiss", number).code == 0


def test_a_sender_cannot_instruct_for_another_not_even_by_a_retry(office: Office) -> None:
    line = office.send(office.file("T6"), "--as", "broker-3")
    assert line["code"] == "SAFE"
    assert office.run("message", "retry", line["number"]).code == 1
    assert office.lines("message", "queue", "--as", "broker-3", of="number") == [(line["number"],)]
    assert office.run("message", "show", line["number"], "--as", "broker-4").code == 2


@pytest.mark.slow
def test_holds_and_every_reason_in_every_status_are_valid(office: Office, cluster: Cluster) -> None:
    office.enter("T7")
    held = office.enter("T7", "<SctiesTxTp>", "<HldInd><Ind>true</Ind></HldInd><SctiesTxTp>", delivers=False)
    assert [code(office.out("status", each).SttlmSts.Pdg) for each in ("T7-B", "T7-S")] == ["PREA", "PRCY"]
    ledger = cluster.ledger("broker-1")
    found = ledger.client.firm_trade(bytes.fromhex(held)).statement
    statuses = "unmatched", "rejected", "pending", "failing", "partly_settled", "partly_cancelled", "cancelled"
    variants = [{"status": each} for each in (*statuses, "finished_unknown")]
    variants += [{"has_all_legs": False}, {"cancellation": "ours"}, {"cancellation": "theirs"}]
    for variant, reason in product(variants, ("", *MEANINGS)):
        trade = replace(found, reason=reason, why="长" * 300, common_reference="<&\x01", **variant)
        to = Recipient(trade.account, ledger.names(), Settings())
        validated(status_advice(trade, to, is_overdue=trade.status == "failing"))


def test_a_confirmation_has_the_amount_that_settled(office: Office, cluster: Cluster) -> None:
    do, days = cluster.ledger().market, {"trade_day": office.day(0), "settle_day": office.day(0)}
    for by, other, price in (("broker-6", "broker-5", "10.02"), ("broker-5", "broker-6", "10.00")):
        legs = [
            {"giver": "broker-5", "taker": "broker-6", "asset": BOND, "amount": 1},
            {"giver": "broker-6", "taker": "broker-5", "asset": CASH, "amount": price},
        ]
        terms = {"reference": "NEAR", "tolerance": "0.05", "leg_count": 2, "legs": legs}
        do.instruct(by=by, origin="party", counterparty=other, **terms, **days).check()
    do.settle(by="broker-5", instruction="NEAR").check()
    for who in ("broker-5", "broker-6"):
        assert office.out("confirmation", "NEAR", "--for", who).SttldAmt.Amt.pyval == 10


def test_parts_are_allowed_and_confirmed(office: Office, cluster: Cluster) -> None:
    do, edits = cluster.ledger().market, ("</SctiesTxTp>", "</SctiesTxTp><PrtlSttlmInd>PART</PrtlSttlmInd>")
    for delivers in (True, False):
        office.enter("CUT", *edits, delivers=delivers)
    do.settle_part(by="broker-1", instruction="CUT", asset=BOND, quantity=20).check()
    assert "--part" in office.run("message", "out", "confirmation", "CUT-B").talk
    do.settle(by="broker-1", instruction="CUT").check()
    for options, wanted in ((("--part", 1), ("PAIN", 20)), ((), ("PARC", 30))):
        told = office.out("confirmation", "CUT-B", *options)
        assert (told.AddtlParams.PrtlSttlm.text, told.QtyAndAcctDtls.SttldQty.Qty.Unit) == wanted
    next((office.directory / "messages").glob("*.db")).unlink()
    assert office.send(office.file("CUT", *edits))["outcome"] == "duplicate"


def test_cash_accounts_sub_accounts_and_frozen_units(office: Office, cluster: Cluster) -> None:
    ledger, key = cluster.ledger(), Consortium.load(office.directory).keypair("broker-4").public_key
    do, account = (
        ledger.market,
        opened_account_id(genesis_account_id("broker-4"), bytes(16), Policy.of(key).values()).hex(),
    )
    do.open(opener="broker-4", salt="00" * 16, policy=f"1 of {key.hex()}").check()
    do.register_account(account=account, owner="broker-4", custodian="CSDC", tier="broker", kind="segregated").check()
    ledger.transfer("broker-4", account, CASH, 6_000).check()
    (office.directory / "messages").mkdir(exist_ok=True)
    (office.directory / SETTINGS_FILE).write_text(f'[accounts]\nCASH-4 = "{account}"')
    payer = (
        "<CshPties><Dbtr><Id><AnyBIC>MARKDEFF</AnyBIC></Id><CshAcct><Prtry>CASH-4</Prtry></CshAcct></Dbtr></CshPties>"
    )
    for delivers in (True, False):
        office.enter("T8", "broker-2", "broker-4", "<SttlmAmt>", f"{payer}<SttlmAmt>", delivers=delivers)
    do.settle(by="broker-1", instruction="T8").check()
    assert ledger.holdings(account)[CASH] == Decimal("987.50")
    ledger.transfer("broker-4", account, SHARE, 10).check()
    do.lock(account=account, asset=SHARE, amount=3, controller="CSDC").check()
    scope = {"account": account, "asset": SHARE, "quantity": 2, "document": "ab" * 32}
    do.order(authority="CSRC", approver="CBIRC", power="partial_freeze", **scope).check()
    [held] = office.out("holdings", "broker-4").SubAcctDtls[1].BalForSubAcct
    parts = {each.SubBalTp.Cd.text: each.Qty.Qty.Qty.Unit for each in held.BalBrkdwn}
    assert (parts, held.AvlblBal.Qty.Qty.Unit) == ({"AWAS": 5, "BLOK": 3, "RSTR": 2}, 5)
    posted = office.out("transactions", "broker-4", "--from", office.day(0)).SubAcctDtls
    assert sorted(each.Tx.TxDtls.PstngQty.Qty.Unit for sub in posted for each in sub.FinInstrmDtls) == [10, 10, 50]
    assert office.out("holdings", "CSRC").StmtGnlDtls.ActvtyInd.text == "false"


def test_the_amount_is_the_price_even_if_an_agent_receives_it(office: Office, cluster: Cluster) -> None:
    account = "<CshAcct><Prtry>broker-3</Prtry></CshAcct>"
    payee = f"<CshPties><Cdtr><Id><AnyBIC>MARKDEFF</AnyBIC></Id>{account}</Cdtr></CshPties>"
    ledger = cluster.ledger()
    before = ledger.holdings("broker-3")[CASH]
    for delivers in (True, False):
        office.enter("AGENT", "<SttlmAmt>", f"{payee}<SttlmAmt>", delivers=delivers)
    ledger.market.settle(by="broker-1", instruction="AGENT").check()
    assert ledger.holdings("broker-3")[CASH] - before == Decimal("5012.50")
    for tx_id, direction in ("AGENT-S", "CRDT"), ("AGENT-B", "DBIT"):
        paid = office.out("confirmation", tx_id).SttldAmt
        assert (paid.Amt, paid.CdtDbtInd) == (5012.5, direction)


def test_messages_share_a_signature_and_keep_their_order(office: Office, cluster: Cluster, tmp_path: Path) -> None:
    names = ["SHARED-1", "SHARED-2", "SHARED-3", "SHARED-1", "SHARED-4"]
    edits = {"SHARED-2": ("broker-2", "nobody")}
    paths = [office.file(x, *edits.get(x, ())).rename(tmp_path / f"{at}.xml") for at, x in enumerate(names)]
    client = cluster.ledger().client
    before = client.final_height()
    lines = office.run("message", "in", *paths, "--as", "broker-1", "--json").values["lines"]
    assert [line["outcome"] for line in lines] == ["entered", "queued", "entered", "duplicate", "entered"]
    sent = [
        SignedTransaction.decode(data)
        for height in range(before + 1, client.final_height() + 1)
        for digest in Block.decode(client.block(height).block).digests
        for data in map(msgpack.packb, msgpack.unpackb(client.batch(digest))[0][5])
    ]
    assert [each.transaction.operations[0].own_reference[:8] for each in sent] == ["SHARED-1", "SHARED-3", "SHARED-4"]
    assert sent[0].signatures == sent[1].signatures != sent[2].signatures


def test_a_bulk_file_enters_each_version_once_and_no_copy(office: Office) -> None:
    payloads = []
    for version, mark in ((7, ""), (9, "DUPL"), (12, "COPY"), (12, "CODU"), (13, "")):
        text = office.file(f"V{version}{mark}", "001.11", f"001.{version:02}").read_text().partition("?>")[2]
        payloads += [f"<AppHdr>{mark and f'<CpyDplct>{mark}</CpyDplct>'}</AppHdr>", text]
    path = office.directory / "bulk.xml"
    path.write_text(f"<Xchg>{''.join(f'<Pyld>{each}</Pyld>' for each in payloads)}</Xchg>")
    for new in ("entered", "duplicate"):
        lines = office.run("message", "in", path, "--as", "broker-1", "--json").values["lines"]
        assert [line["outcome"] for line in lines] == [new, new, "queued", "queued", new]
    assert (lines[2]["source"], "CpyDplct COPY" in lines[2]["reason"]) == ("bulk.xml#3", True)
    assert "V12" not in office.run("instruction", "list").data


@pytest.mark.slow
def test_a_cancellation_needs_both_sides_once_matched(office: Office, cluster: Cluster) -> None:
    early = office.cancel("C1-S", "broker-1")
    assert office.answer_to(early, "rejection") == ("Rjctd", "NRGN")
    office.enter("C1")
    assert office.cancel("C1-S", "broker-1", "--as", "broker-2")["code"] == "SAFE"
    assert office.cancel("C1-S", "broker-1", movement="RECE")["code"] == "REFE"
    assert office.lines("message", "retry", early["number"], of="outcome") == [("entered",)]
    assert office.answer_to(early) == ("Canc", "CANI")
    assert office.cancel("C1-S", "broker-1", "--as", "broker-1")["outcome"] == "duplicate"
    assert code(office.out("status", "C1-S").PrcgSts.Canc) == "CANI"
    for name in ("C2", "C3"):
        office.enter(name)
        office.enter(name, delivers=False)
    first = office.cancel("C2-B", "broker-2", movement="RECE")
    assert office.answer_to(first) == ("PdgCxl", "CONF")
    assert office.answer_to(office.cancel("C2-S", "broker-1")) == office.answer_to(first) == ("Canc", "CANI")
    alone = office.cancel("C3-S", "broker-1")
    cluster.ledger().market.settle(by="broker-2", instruction="C3").check()
    assert office.answer_to(alone) == ("Dnd", "DSET")
    assert office.answer_to(office.cancel("C3-B", "broker-2", movement="RECE")) == ("Dnd", "DSET")


@pytest.mark.slow
def test_spellings_of_identifiers_come_in_and_bics_go_out(office: Office, cluster: Cluster) -> None:
    do = cluster.ledger().market
    do.register_party(sponsor="CSDC", party="broker-2", name="broker-2", lei=LEI, country="CN", roles="broker").check()
    other = "<NmAndAdr><Nm>broker-2</Nm></NmAndAdr></Id>"
    spellings = [
        "<AnyBIC>MARKDEFFXXX</AnyBIC></Id>",
        "<PrtryId><Id>456</Id><Issr>CRST</Issr></PrtryId></Id>",
        f"<AnyBIC>UNKNDEFF</AnyBIC></Id><LEI>{LEI}</LEI>",
        other.replace("broker", "BROKER"),
    ]
    tables = (
        '[accounts]\nDEUTDEFFXXX = "broker-1"\n"222 S" = "broker-1"\nMARKDEFF = "broker-2"\n"CRST/456" = "broker-2"\n'
        '456 = "broker-3"\n[registers]\nCSDCCNBJ = "CSDC"\n[securities]\n019547 = "CND100000017"'
    )
    with office.settings(f'versions = ["sese.024.001.13", "sese.025.001.12", "semt.002.001.12"]\n{tables}'):
        for number, spelling in enumerate(spellings):
            path = office.file(f"ID{number}", "broker-1", "222S")
            text = re.sub(r">\s+<", "><", path.read_text()).replace(other, spelling)
            text = text.replace("<NmAndAdr><Nm>CSDC</Nm></NmAndAdr>", "<AnyBIC>CSDCCNBJXXX</AnyBIC>")
            path.write_text(
                text.replace(f"<ISIN>{BOND[:12]}</ISIN>", "<OthrId><Id>019547</Id><Tp><Cd>TICK</Cd></Tp></OthrId>")
            )
            assert office.send(path)["outcome"] == "entered"
            assert office.out("status", f"ID{number}-S").TxDtls.RcvgSttlmPties.Pty1.Id.AnyBIC == "MARKDEFF"
        office.enter("ID0", delivers=False)
        do.settle(by="broker-1", instruction="ID0").check()
        told = office.out("confirmation", "ID0-S")
        assert "sese.025.001.12" in told.tag
        side = told.DlvrgSttlmPties
        assert (side.Dpstry.Id.AnyBIC, side.Pty1.Id.AnyBIC, side.Pty1.SfkpgAcct.Id) == (
            "CSDCCNBJ",
            "DEUTDEFFXXX",
            "222S",
        )
        assert office.out("holdings", "DEUTDEFF").AcctOwnr.Id.AnyBIC == "DEUTDEFFXXX"
    assert (
        "sese.023.001.13"
        in office.run("network", "rulebook", "--json").values["rules"]["messages"]["sese.023"]["versions"]
    )


def test_official_schemas_also_check_descriptive_elements(office: Office, shared_data) -> None:
    with office.settings(f'schemas = "{shared_data / "iso20022_schemas"}"'):
        line = office.send(office.file("XSD", "</SttlmDt>", "</SttlmDt><DealPric><Nonsense/></DealPric>"))
        assert "'Nonsense': This element is not expected" in line["reason"]
        office.enter("XSD")
        assert office.out("status", "XSD-S").TxId.CmonId == "XSD"


@pytest.mark.slow
def test_a_statement_of_transactions_reconciles(office: Office, cluster: Cluster) -> None:
    ledger, edits = cluster.ledger(), ("broker-1", "broker-7", "broker-2", "broker-3")
    for name in ("P1", "P2"):
        for delivers in (True, False):
            office.enter(name, *edits, *(("5012.50", "7") if name == "P2" else ()), delivers=delivers)
    ledger.market.lock_instruction(by="broker-7", instruction="P1").check()
    for name in ("P2", "P1"):
        ledger.market.settle(by="broker-7", instruction=name).check()
    ledger.trade("broker-3", "broker-7", BOND, 4, price=f"40.00 {CASH}").check()
    ledger.transfer("broker-3", "broker-7", BOND, 1).check()
    ledger.market.lock(account="broker-3", asset=BOND, amount=3, controller="CSDC").check()
    [bond] = office.out("transactions", "broker-3", "--from", office.day(0)).FinInstrmDtls
    postings = [(each.AcctOwnrTxId, each.TxDtls) for each in bond.Tx]
    assert [(name, each.SctiesMvmntTp, each.Pmt, each.PstngQty.Qty.Unit) for name, each in postings] == [
        ("P2-B", "RECE", "APMT", 50), ("P1-B", "RECE", "APMT", 50), ("NONREF", "DELI", "APMT", 4),
        ("NONREF", "DELI", "FREE", 1),
    ]  # fmt: skip
    amounts = [(each.PstngAmt.Amt, each.PstngAmt.CdtDbt) for _, each in postings[:3]]
    assert amounts == [(7, "DBIT"), (5012.5, "DBIT"), (40, "CRDT")]
    assert bond.ClsgBal.ClsgBal.Fnl.Qty.Unit - bond.OpngBal.OpngBal.Frst.Qty.Unit == 95
    quiet = office.out("transactions", "broker-3", "--from", office.day(1), "--to", office.day(2))
    assert quiet.StmtGnlDtls.ActvtyInd.text == "false"


@pytest.mark.slow
def test_a_securities_loan_is_not_a_reportable_transaction(office: Office, cluster: Cluster) -> None:
    sides = "broker-1", "broker-8", "broker-2", "broker-6"
    for name, quantity, kinds in (("LOAN", 11, ("SECL", "SECB")), ("MIXED", 12, ("SECL", "TRAD"))):
        for kind, delivers in zip(kinds, (True, False), strict=True):
            office.enter(name, *sides, ">TRAD<", f">{kind}<", ">50<", f">{quantity}<", delivers=delivers)
        cluster.ledger().market.settle(by="broker-8", instruction=name).check()
    assert office.lines("report", "feed", "--party", "broker-8", of="quantity") == [("11",), ("12",)]
    assert office.lines("report", "transactions", "--party", "broker-8", of="f30_quantity") == [("12",)]


@pytest.fixture
def own_cluster() -> Iterator[Cluster]:
    with Cluster(1, seed=7, index=True, processes=False) as made:
        yield made


@pytest.mark.slow
def test_a_shortage_is_pending_until_the_cut_off_and_netting_refuses_gross_settlement(own_cluster: Cluster) -> None:
    cluster, office = own_cluster, Office(own_cluster.directory, at_noon(own_cluster))
    ledger = cluster.ledger()
    hours = {"opening_minute": "07:00", "settlement_minute": "12:30", "cut_off_minute": "13:30", "late": "move"}
    ledger.do("set_calendar", by="CCDC", name="NOON", zone="UTC", weekend="", **hours).check()

    def an_hour_later() -> int:
        before_ms = ledger.transfer("broker-8", "broker-7", CASH, 1).time_ms
        cluster.advance(timedelta(hours=1))
        while (done := ledger.transfer("broker-8", "broker-7", CASH, 1)).time_ms < before_ms + 3_500_000:
            pass
        return done.height

    gross = "</SctiesTxTp>", "</SctiesTxTp><NetgElgblty><Ind>false</Ind></NetgElgblty>"
    with office.settings('calendar = "NOON"'):
        for delivers in (True, False):
            office.enter("DUE", ">50<", ">5000000<", *gross, delivers=delivers)
        height = an_hour_later()
        assert code(office.out("status", "DUE-S").SttlmSts.Pdg) == "LACK"
        an_hour_later()
        assert code(office.out("status", "DUE-S").SttlmSts.Flng) == "LACK"
        assert code(office.out("status", "DUE-S", "--at", height).SttlmSts.Pdg) == "LACK"
        ledger.do("set_netting", by="CCDC", market="NOON", mode="both").check()
        assert "NetgElgblty" in office.send(office.file("NET", *gross))["reason"]


@pytest.mark.slow
def test_messages_wait_for_a_node_and_then_settle_by_themselves_in_a_closed_network() -> None:
    with Cluster(1, seed=7, index=True, processes=False) as cluster:
        office, [node] = Office(cluster.directory, at_noon(cluster)), cluster.nodes
        assert office.run("network", "readers", "close").code == 0
        list(cluster.ledger("CSDC").events("CSDC", until="now"))  # Until the index knows that.
        cluster.stop(node)
        amount = office.file("FREE").read_text().partition("<SttlmAmt>")[2].partition("</SttlmAmt>")[0]
        for who, side in (("broker-1", "CRDT"), ("broker-2", "DBIT")):
            free = "APMT", "FREE", f"<SttlmAmt>{amount.replace('CRDT', side)}</SttlmAmt>", ""
            for name, edits in (("FREE", free), ("SHORT", (">50<", ">5000000<"))):
                done = office.run("message", "in", office.file(name, *edits, delivers=side == "CRDT"), "--as", who)
                assert (done.code, "kept but not processed" in done.talk) == (4, True)
        assert office.out("rejection", 1).PrcgSts.PdgPrcg is not None
        with closing(Past.beside(cluster.directory / "nodes" / node)) as past:
            scope = past.reader(Consortium.load(cluster.directory).keypair("broker-2").public_key)
            seen = inbox.exceptions(cluster.directory, past.genesis.network_id, scope)
            assert [each.number for each in seen] == [3, 4]
        cluster.restart(node)
        for who in ("broker-1", "broker-2"):
            assert office.lines("message", "retry", "--all", "--as", who, of="outcome") == [("entered",)] * 2
        cluster.advance(timedelta(days=1))
        next(each for each in cluster.ledger("broker-1").events("broker-1") if getattr(each, "after", "") == "settled")
        assert office.out("confirmation", "FREE-B", "--as", "broker-2").TxIdDtls.Pmt.pyval == "FREE"
        assert [code(office.out("status", each).SttlmSts.Flng) for each in ("SHORT-S", "SHORT-B")] == ["LACK", "CLAC"]
        late = office.send(office.file("LATE"), "--as", "broker-1"), office.send(office.file("LATE", delivers=False))
        assert [each["outcome"] for each in late] == ["entered"] * 2
        advice = office.out("status", "LATE-S", "--as", "broker-1")
        assert (code(advice.SttlmSts.Flng), advice.TxDtls.SttlmDt.Dt.Dt) == ("CYCL", office.day(0))
        assert office.answer_to(office.cancel("LATE-S", "broker-1", "--as", "broker-1")) == ("PdgCxl", "CONF")
        posted = office.out("transactions", "broker-2", "--from", office.day(0), "--as", "broker-2").FinInstrmDtls.Tx
        assert [(each.AcctOwnrTxId, each.TxDtls.Pmt) for each in posted if each.AcctOwnrTxId != "NONREF"] == [
            ("FREE-B", "FREE")
        ]
        assert (
            office.run("message", "out", "transactions", "broker-2", "--from", office.day(0), "--as", "broker-3").data
            == ""
        )
        for arguments in (("status", "SHORT-S"), ("status", "SHORT"), ("holdings", "broker-1")):
            assert office.run("message", "out", *arguments, "--as", "broker-3").data == ""


@pytest.mark.slow
def test_a_full_queue_refuses_and_drops_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(inbox, "MAX_OPEN", 1)
    with closing(inbox.Inbox(tmp_path, bytes(8))) as box:
        assert box.receive(b"a", "a.xml") == box.receive(b"a", "again.xml")
        with pytest.raises(InvalidInput, match="was not accepted"):
            box.receive(b"b", "b.xml")
        box.dismiss(1, "")
        assert box.receive(b"b", "b.xml").number == 2
