"""Messages through a running cluster. Answers are read by the parser of the public classes, which is not ours."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from datetime import timedelta
from decimal import Decimal
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest
from xsdata.formats.dataclass.parsers import XmlParser
from xsdata.formats.dataclass.parsers.config import ParserConfig

from p2pledger.cluster.consortium import Consortium, MemberPlan
from p2pledger.iso20022 import inbox
from p2pledger.iso20022.example import example
from p2pledger.iso20022.outgoing import Recipient, status_advice
from p2pledger.iso20022.schemas import ADVICE, CONFIRMATION, HOLDINGS, faults_of, parse
from p2pledger.iso20022.settings import SETTINGS_FILE, Settings
from p2pledger.ledger.market.features.settlement.reasons import MEANINGS
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import account_named, account_opened
from p2pledger.primitives.policies import Policy
from p2pledger.server.index.past import Past
from p2pledger.sync import Cluster
from tests.reports.conftest import BOND, CASH, SHARE, Market, at_noon

pytestmark = pytest.mark.slow

KINDS = {"status": ADVICE, "rejection": ADVICE, "confirmation": CONFIRMATION, "holdings": HOLDINGS}


class Office(Market):
    def file(self, name: str, *edits: str, delivers: bool = True) -> Path:
        """The example with TxId ``name``-S or -B and reference ``name``; ``edits``: old, new, old, new ..."""
        text = example(self.day(0), delivers=delivers).decode()
        text = text.replace("SELL-1", f"{name}-S").replace("BUY-1", f"{name}-B").replace("TRADE-1", name)
        for old, new in zip(edits[::2], edits[1::2], strict=True):
            assert old in text
            text = text.replace(old, new)
        path = self.directory / "message.xml"
        path.write_text(text, encoding="utf-8")
        return path

    def send(self, path: Path, *options: str) -> dict[str, Any]:
        done = self.run("message", "in", path, *options, "--json")
        assert "lines" in done.values, done.talk
        [line] = done.values["lines"]
        assert done.code == (line["outcome"] == "queued")
        return line

    def enter(self, name: str, *edits: str, delivers: bool = True) -> str:
        line = self.send(self.file(name, *edits, delivers=delivers))
        assert line["outcome"] == "entered", line
        return line["instruction"]

    def out(self, kind: str, *arguments: object) -> Any:
        done, message = self.run("message", "out", kind, *arguments), KINDS[kind]
        assert done.code == 0, done.talk
        assert not list(faults_of(parse(done.data.encode(), message), message))
        models = import_module(f"python_iso20022.{message[:4]}.{message.replace('.', '_')}.models")
        parser = XmlParser(config=ParserConfig(fail_on_unknown_attributes=True, fail_on_converter_warnings=True))
        [content] = vars(parser.from_string(done.data, getattr(models, message.replace(".", "").capitalize()))).values()
        return content


def code(status: Any) -> str:
    return status.rsn[0].cd.cd.value


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    regulators = [MemberPlan(name, ("regulator",)) for name in ("CSRC", "CBIRC")]
    with Cluster(1, seed=7, index=True, processes=False, members=regulators) as made:
        yield made


@pytest.fixture(scope="module")
def office(cluster: Cluster) -> Office:
    return Office(cluster.directory, at_noon(cluster))


def test_two_messages_match_settle_and_are_confirmed(office: Office, cluster: Cluster) -> None:
    ledger = cluster.ledger("broker-1")
    before, sold = ledger.holdings("broker-1"), office.enter("T1")
    assert code(office.out("status", "T1-S").mtchg_sts.umtchd) == "CMIS"
    office.enter("T1", delivers=False)
    assert code(office.out("status", "T1-B").sttlm_sts.pdg) == "FUTU"
    assert "has not settled" in office.run("message", "out", "confirmation", "T1-S").talk
    height = ledger.market.settle(by="broker-1", instruction=sold).check().height
    assert ledger.holdings("broker-1")[CASH] == before[CASH] + Decimal("5012.50")
    for who, wanted in (("broker-1", ("T1-S", "DELI", "CRDT")), ("broker-2", ("T1-B", "RECE", "DBIT"))):
        told = office.out("confirmation", "T1", "--for", who)
        ids, paid = told.tx_id_dtls, told.sttld_amt
        assert (ids.acct_ownr_tx_id, ids.scties_mvmnt_tp.value, paid.cdt_dbt_ind.value) == wanted
        assert (told.qty_and_acct_dtls.sttld_qty.qty.unit, paid.amt.value) == (50, Decimal("5012.50"))
    assert office.out("status", "T1-S").sttlm_sts.prtry.prtry_sts.id == "SETT"
    list(ledger.events("broker-1", until=height))  # Until the index has it.
    for at, held in ((height - 1, before[BOND]), (height, before[BOND] - 50)):
        assert office.out("holdings", "broker-1", "--at", at).bal_for_acct[1].aggt_bal.qty.qty.qty.unit == held
    assert "Did you mean T1-S?" in office.run("message", "out", "status", "T1_S").talk
    assert "Did you mean T1?" in office.run("instruction", "show", "T1x").talk


def test_a_message_enters_once_even_in_a_race_or_without_the_inbox(office: Office) -> None:
    command = [sys.executable, "-m", "p2pledger", "message", "in", office.file("T2"), "-d", office.directory]
    racing = [subprocess.Popen(command, stdout=subprocess.PIPE, text=True) for _ in range(2)]
    assert sorted(each.communicate()[0].split()[1] for each in racing) == ["duplicate,", "entered"]
    assert office.send(office.file("T2", "\n", "\r\n"))["outcome"] == "duplicate"
    assert office.send(office.file("T2", "<SctiesTxTp>", "<HldInd><Ind>1</Ind></HldInd><SctiesTxTp>"))["code"] == "REFE"
    next((office.directory / "messages").glob("*.db")).unlink()
    assert office.out("status", "T2-S", "--for", "broker-1").tx_id.acct_ownr_tx_id == "T2-S"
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
    assert code(office.out("rejection", number).prcg_sts.rjctd) == wanted


def test_the_public_samples_break_their_own_schema(office: Office, shared_data: Path) -> None:
    told = office.run("message", "in", shared_data / "iso20022", "--json").values["lines"]
    assert [line["outcome"] for line in told] == ["queued"] * 3
    assert (told[1]["tx_id"], "TradDtls is missing" in told[1]["reason"]) == ("DVP-FIXTURE-1", True)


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
    assert office.out("status", "T3-S").mtchg_sts.mtchd is not None
    office.enter("T4")
    assert office.run("message", "dismiss", dismissed, "--note", "in error").code == 0
    assert office.run("message", "retry", dismissed).code == office.run("message", "dismiss", retried).code == 2
    statuses = dict(office.lines("message", "queue", "--all", of="number status"))
    assert [statuses[each] for each in (retried, replaced, dismissed)] == ["entered", "replaced", "dismissed"]
    assert office.run("message", "show", dismissed).data == office.file("T5", "CNY", "USD").read_text()


def test_a_sender_cannot_instruct_for_another_not_even_by_a_retry(office: Office) -> None:
    line = office.send(office.file("T6"), "--as", "broker-3")
    assert line["code"] == "SAFE"
    assert office.run("message", "retry", line["number"]).code == 1
    assert office.lines("message", "queue", "--as", "broker-3", of="number") == [(line["number"],)]
    assert office.run("message", "show", line["number"], "--as", "broker-4").code == 2


def test_holds_and_every_reason_in_every_status_are_valid(office: Office, cluster: Cluster) -> None:
    office.enter("T7")
    held = office.enter("T7", "<SctiesTxTp>", "<HldInd><Ind>true</Ind></HldInd><SctiesTxTp>", delivers=False)
    assert [code(office.out("status", each).sttlm_sts.pdg) for each in ("T7-B", "T7-S")] == ["PREA", "PRCY"]
    ledger = cluster.ledger("broker-1")
    found = ledger.portal.call(ledger.inner.client.instruction_reasons, bytes.fromhex(held)).statement
    ends = [{"processing": each} for each in ("pending", "rejected", "cancelled")]
    for status in ({}, {"matching": "unmatched"}, {"settlement": "failing"}, *ends):
        for reason in ("", *MEANINGS):
            told = replace(found.told, line=replace(found.told.line, code=reason, reference="<&\x01", **status))
            data = status_advice(replace(found, told=told, why="长" * 300), Recipient(b"", ledger.names(), Settings()))
            assert not list(faults_of(parse(data, ADVICE), ADVICE))


def test_a_confirmation_has_the_amount_that_settled(office: Office, cluster: Cluster) -> None:
    do, days = cluster.ledger().market, {"trade_day": office.day(0), "settle_day": office.day(0)}
    for by, other, price in (("broker-6", "broker-5", "10.02"), ("broker-5", "broker-6", "10.00")):
        legs = [
            {"giver": "broker-5", "taker": "broker-6", "asset": BOND, "amount": 1},
            {"giver": "broker-6", "taker": "broker-5", "asset": CASH, "amount": price},
        ]
        terms = {"reference": "NEAR", "tolerance": 5, "leg_count": 2, "legs": legs}
        do.instruct(by=by, origin="party", counterparty=other, **terms, **days).check()
    do.settle(by="broker-5", instruction="NEAR").check()
    for who in ("broker-5", "broker-6"):
        assert office.out("confirmation", "NEAR", "--for", who).sttld_amt.amt.value == 10


def test_parts_are_allowed_and_confirmed(office: Office, cluster: Cluster) -> None:
    do, edits = cluster.ledger().market, ("</SctiesTxTp>", "</SctiesTxTp><PrtlSttlmInd>PART</PrtlSttlmInd>")
    for delivers in (True, False):
        office.enter("CUT", *edits, delivers=delivers)
    do.settle_part(by="broker-1", instruction="CUT", asset=BOND, quantity=20).check()
    assert "--part" in office.run("message", "out", "confirmation", "CUT-B").talk
    do.settle(by="broker-1", instruction="CUT").check()
    for options, wanted in ((("--part", 1), ("PAIN", 20)), ((), ("PARC", 30))):
        told = office.out("confirmation", "CUT-B", *options)
        assert (told.addtl_params.prtl_sttlm.value, told.qty_and_acct_dtls.sttld_qty.qty.unit) == wanted
    next((office.directory / "messages").glob("*.db")).unlink()
    assert office.send(office.file("CUT", *edits))["outcome"] == "duplicate"


def test_cash_accounts_sub_accounts_and_frozen_units(office: Office, cluster: Cluster) -> None:
    ledger, key = cluster.ledger(), Consortium.load(office.directory).keypair("broker-4").public_key
    do, account = ledger.market, account_opened(account_named("broker-4"), bytes(16), Policy.of(key).values()).hex()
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
    [held] = office.out("holdings", "broker-4").sub_acct_dtls[1].bal_for_sub_acct
    parts = {each.sub_bal_tp.cd.value: each.qty.qty.qty.unit for each in held.bal_brkdwn}
    assert (parts, held.avlbl_bal.qty.qty.unit) == ({"AWAS": 5, "BLOK": 3, "RSTR": 2}, 5)
    assert office.out("holdings", "CSRC").stmt_gnl_dtls.actvty_ind is False


def test_messages_wait_for_a_node_and_then_settle_by_themselves_in_a_closed_network() -> None:
    with Cluster(1, seed=7, index=True, processes=False) as cluster:
        office, [node] = Office(cluster.directory, at_noon(cluster)), cluster.nodes
        assert office.run("readers", "close").code == 0
        list(cluster.ledger("CSDC").events("CSDC", until="now"))  # Until the index knows that.
        cluster.stop(node)
        amount = office.file("FREE").read_text().partition("<SttlmAmt>")[2].partition("</SttlmAmt>")[0]
        for who, side in (("broker-1", "CRDT"), ("broker-2", "DBIT")):
            free = "APMT", "FREE", f"<SttlmAmt>{amount.replace('CRDT', side)}</SttlmAmt>", ""
            for name, edits in (("FREE", free), ("SHORT", (">50<", ">5000000<"))):
                done = office.run("message", "in", office.file(name, *edits, delivers=side == "CRDT"), "--as", who)
                assert (done.code, "kept but not processed" in done.talk) == (4, True)
        assert office.out("rejection", 1).prcg_sts.pdg_prcg is not None
        with closing(Past.beside(cluster.directory / "nodes" / node)) as past:
            scope = past.reader(Consortium.load(cluster.directory).keypair("broker-2").public_key)
            seen = inbox.exceptions(cluster.directory, past.genesis.network_id, scope)
            assert [each.number for each in seen] == [3, 4]
        cluster.restart(node)
        for who in ("broker-1", "broker-2"):
            assert office.lines("message", "retry", "--all", "--as", who, of="outcome") == [("entered",)] * 2
        cluster.advance(timedelta(days=1))
        next(each for each in cluster.ledger("broker-1").events("broker-1") if getattr(each, "after", "") == "settled")
        assert office.out("confirmation", "FREE-B", "--as", "broker-2").tx_id_dtls.pmt.value == "FREE"
        assert [code(office.out("status", each).sttlm_sts.flng) for each in ("SHORT-S", "SHORT-B")] == ["LACK", "CLAC"]
        for arguments in (("status", "SHORT-S"), ("status", "SHORT"), ("holdings", "broker-1")):
            assert office.run("message", "out", *arguments, "--as", "broker-3").data == ""


def test_a_full_queue_refuses_and_drops_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(inbox, "MOST_OPEN", 1)
    with closing(inbox.Inbox(tmp_path, bytes(8))) as box:
        assert box.receive(b"a", "a.xml") == box.receive(b"a", "again.xml")
        with pytest.raises(InvalidInput, match="was not taken"):
            box.receive(b"b", "b.xml")
        box.dismiss(1, "")
        assert box.receive(b"b", "b.xml").number == 2
