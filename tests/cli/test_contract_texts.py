"""Two parties, each with only its own key, sign a contract's text on a closed network."""

import json
import re
from contextlib import suppress
from dataclasses import replace
from hashlib import sha256
from pathlib import Path

import pytest

from p2pledger import P2PLedgerError, connect, sync
from p2pledger.market.contracts.clauses import hash_text
from p2pledger.oversight.contract_texts import check_contract_text, encode_terms, write_contract_text
from p2pledger.primitives.market.changes import SetBylaw, SetParameter
from p2pledger.primitives.market.definitions import ISO20022_BYLAW
from tests.access.investors import CASH, investor_network
from tests.cli.clerks import hire_clerks
from tests.cluster.loans import loan
from tests.polling import wait_until


@pytest.fixture(scope="module")
def network(tmp_path_factory, p2pledger):
    with investor_network(tmp_path_factory.mktemp("texts"), p2pledger, is_closed=True) as made:
        made.ida, made.ben, made.eve = (made.register(name) for name in ("Ida", "Ben", "Eve"))
        yield made


@pytest.fixture
async def ledger(network):
    async with connect(network.cluster.directory, member="CSRC") as opened:
        yield opened


def test_a_file_of_terms_is_printed_as_clauses(p2pledger, tmp_path):
    (path := tmp_path / "loan.json").write_text(json.dumps(loan()))
    printed = p2pledger("contract", "text", path).data
    assert "Principal (notionalPrincipal): 1,000,000." in printed
    assert "甲方为贷款人，乙方为借款人" in printed


@pytest.mark.slow
async def test_an_edited_text_fails_and_a_later_wording_passes_with_a_note(ledger):
    document = b"%PDF master agreement"
    fields = {"by": "broker-1", "other": "broker-2", "terms": encode_terms(json.dumps(loan()).encode())}
    built = await write_contract_text(ledger, await ledger.operation("agree_contract", **fields), document=document)
    assert built.hash == sha256(built.text.encode()).digest()

    async def check(text, **changes):
        signed = {**fields, **changes, "text_hash": hash_text(text)}
        before = await check_contract_text(ledger, [await ledger.operation("agree_contract", **signed)], text.encode())
        made = (await ledger.do("agree_contract", **signed)).check().made
        return before.ok, await check_contract_text(ledger, made, text.encode(), document=document)

    may_sign, found = await check(built.text)
    assert (may_sign, found.ok, found.notes) == (True, True, ())
    may_sign, found = await check(built.text.replace("3 %", "1 %", 1))
    assert (may_sign, found.fault) == (False, "its clauses are not those of the terms")
    assert [(line[0], line[-4:]) for line in found.differences] == [("-", "3 %."), ("+", "1 %.")]
    may_sign, found = await check(built.text, greatest_age=1)
    assert (may_sign, found.fault) == (False, "its hash is signed, but it was written for other terms")
    may_sign, found = await check(built.text.replace("Wording: 2", "Wording: 999").replace("Lender", "Creditor"))
    assert (may_sign, found.ok, "only the hashes were checked" in found.notes[0]) == (False, True, True)
    may_sign, found = await check(built.text.replace('"broker-2"', '"Old Name"'))
    assert (may_sign, found.ok, found.notes) == (False, True, ("an account has another name on the ledger",))
    plain = (await ledger.do("agree_contract", **fields)).check().made
    assert (await check_contract_text(ledger, plain, built.text.encode())).fault == "no text is signed with these terms"
    (await ledger.do("end_contract", contract=plain)).check()


@pytest.mark.slow
async def test_a_draft_that_goes_beyond_its_text_fails_or_is_noted(ledger):
    async def with_text(operation):
        built = await write_contract_text(ledger, operation)
        return replace(operation, text_hash=built.hash), built.text.encode()

    async def check(text, *operations):
        found = await check_contract_text(ledger, operations, text)
        return found.fault or [note.rpartition(": ")[2] for note in found.notes]

    terms = encode_terms(json.dumps(loan()).encode())
    plain = await ledger.operation("agree_contract", by="broker-1", other="broker-2", terms=terms)
    contract, text = await with_text(plain)
    other = replace(plain, salt=bytes(16), greatest_age=1)
    transfer = await ledger.operation("transfer", source="broker-2", target="broker-1", asset=CASH, amount=1)
    assert await check(text, contract) == []
    assert await check(text, contract, transfer, (await with_text(other))[0]) == ["1 transfer, 1 agree_contract"]
    assert "without a text" in await check(text, contract, other)
    same_identifier = (await with_text(replace(plain, greatest_age=1)))[0]
    for again in (contract, replace(contract, salt=bytes(16)), replace(plain, salt=bytes(16)), same_identifier):
        assert "more than once" in await check(text, again, contract)

    (await ledger.client.transact([contract], *await ledger.signing([contract]))).check()
    margin = await ledger.operation("agree_margin", contract=contract.id.hex(), money=CASH, threshold=2_000_000)
    margin, text = await with_text(margin)
    assert await check(text, margin) == []
    assert await check(text, contract, margin) == ["1 agree_contract"]
    assert "second margin" in await check(text, margin, replace(margin, threshold=0, text_hash=bytes([1]) * 32))
    (await ledger.do("end_contract", contract=contract.id.hex())).check()


@pytest.mark.slow
def test_a_colleague_checks_the_text_of_a_request_for_approval(p2pledger, tmp_path):
    (terms := tmp_path / "loan.json").write_text(json.dumps(loan()))
    text, ben = tmp_path / "loan.txt", ("--json", "-d", tmp_path / "ben")
    with sync.Cluster(1, seed=7, processes=False) as cluster:
        hire_clerks(cluster, tmp_path)
        words = "contract", "agree", terms, "--by", "broker-1", "--with", "broker-2", "--write-text", text
        request = p2pledger(*words, "--for-approval", "--json", "-d", tmp_path / "ann").values["id"]
        for name in (request, request[:10]):
            done = p2pledger("contract", "check", text, "--draft", name, *ben)
            assert (done.code, done.values.get("notes")) == (0, []), done
        assert "no posted draft or request" in str(p2pledger("contract", "check", text, "--draft", "0" * 64, *ben))
        p2pledger("account", "approval", "approve", request, *ben)
        assert "the request is executed" in str(p2pledger("contract", "check", text, "--draft", request, *ben))
        [posted] = cluster.ledger("broker-2").drafts("broker-2")
        assert p2pledger("contract", "check", text, "--draft", posted.id.hex()[:10], *ben).values["ok"]


@pytest.mark.slow
def test_a_repeated_request_names_the_contract_of_the_first(p2pledger, tmp_path):
    (terms := tmp_path / "loan.json").write_text(json.dumps(loan() | {"contractID": "L-1"}))
    with sync.Cluster(1, seed=7, processes=False) as cluster:
        hire_clerks(cluster, tmp_path)
        words = "contract", "agree", terms, "--by", "broker-1", "--with", "broker-2", "--for-approval", "--once", "L"
        runs = [p2pledger(*words, "--json", "-d", tmp_path / "ann") for _ in range(2)]
        p2pledger("account", "approval", "approve", runs[0].values["id"], "-d", tmp_path / "ben")
        runs.append(p2pledger(*words, "-d", tmp_path / "ann"))
        [posted] = cluster.ledger("broker-2").drafts("broker-2")
        assert p2pledger("draft", "sign", posted.id.hex(), "broker-2", "-d", cluster.directory).code == 0
        ledger = cluster.ledger()
        [contract] = ledger.client.contracts(ledger.names().accounts["broker-1"]).statement.lines
    assert [each.code for each in runs] == [0, 0, 0]
    assert [re.findall(r"contract (\w{64})", each.talk) for each in runs] == [[contract.contract.hex()]] * 2 + [[]]


@pytest.mark.slow
def test_a_guest_follows_the_vote_on_message_definitions(network, tmp_path):
    network.enact(SetBylaw(ISO20022_BYLAW, f"sese.024.001.13={'a' * 64}"))
    done = network.command("message", "out", "holdings", "Ida", "-d", network.ida.directory)
    assert "semt.002.001.11 is not among" in done.talk


@pytest.mark.slow
def test_a_text_is_checked_before_signing_and_after_retirement(network, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    ida, ben, eve = (("-d", each.directory) for each in (network.ida, network.ben, network.eve))
    Path("loan.json").write_text(json.dumps(loan(principal="100") | {"contractID": "L-1"}))
    Path("master.pdf").write_bytes(b"%PDF\xff")

    def sign(*words, text):
        network.run(*words, "--write-text", text, "--draft", f"{text}.draft", *ida)
        assert "asks you to sign" in network.run("contract", "check", text, "--draft", f"{text}.draft", *ben).data
        assert "also signs a legal text" in network.run("draft", "show", f"{text}.draft", *ben).data
        send(f"{text}.draft")

    def send(draft):
        for name, directory in (("Ida", ida), ("Ben", ben)):
            network.run("draft", "sign", draft, name, *directory)
        network.run("draft", "send", draft, *ben)

    def check(text, *more, who=ben, code=0):
        done = network.command("contract", "check", text, "--contract", contract, *more, *who)
        assert done.code == code, done.data + done.talk
        return " ".join((done.data + done.talk).split())

    agree = "contract", "agree", "loan.json", "--by", "Ida", "--with", "Ben"
    sign(*agree, "--document", "master.pdf", text="loan.txt")
    [line] = network.run("contract", "list", "Ben", "--json", *ben).values["lines"]
    contract, text = line["contract"], Path("loan.txt").read_text(encoding="utf-8")
    assert "exists, with another text" in network.command(*agree, "--write-text", "loan.txt", *ida).talk
    assert "needs --write-text" in network.command(*agree, "--document", "master.pdf", *ida).talk
    Path("saved.txt").write_bytes(text.replace("\n", "\r\n").encode("utf-16"))
    assert "note" not in check("saved.txt", "--document", "master.pdf")
    assert "not checked" in check("loan.txt")
    assert "names another document" in check("loan.txt", "--document", "loan.json", code=1)
    assert "not a contract's text" in check("master.pdf", code=2)
    Path("saved.txt").write_bytes(text.replace("100", "10").encode())
    assert "is not the signed" in check("saved.txt", code=1)
    stranger = network.command("contract", "check", "loan.txt", "--contract", contract, *eve)
    assert (stranger.code != 0, stranger.data) == (True, "")

    margin = "contract", "agree-margin", "--contract", "L-1", "--money", CASH, "--threshold"
    assert "Add --write-text" in network.command(*margin, "5.50", "--draft", "bare.draft", *ida).talk
    assert not Path("bare.draft").exists()
    sign(*margin, "5.50", text="first.txt")
    height = network.admin.read_barrier()
    sign(*margin, "7", text="second.txt")
    assert "above 5.50 CNY@ICBC" in Path("first.txt").read_text(encoding="utf-8")
    check("first.txt", code=1)
    check("first.txt", "--at", height)

    network.run("contract", "end", "--contract", contract, "--draft", "end.draft", *ida)
    send("end.draft")
    network.enact(SetParameter("retention_days", 1))
    network.cluster.fast_forward("10d")

    def has_retired():
        with suppress(P2PLedgerError):
            return network.admin.record_proof(contract)

    wait_until(has_retired, timeout_s=30)
    assert "a later margin agreement" in check("loan.txt")
    assert "with its margin agreement" in check("second.txt")


@pytest.fixture
def own_cluster(tmp_path):
    (tmp_path / "loan.json").write_text(json.dumps(loan()))
    with sync.Cluster(1, seed=7, processes=False) as cluster:
        yield cluster


@pytest.mark.slow
def test_a_request_that_only_signs_the_posted_contract_has_no_note(own_cluster, p2pledger, tmp_path):
    text, draft, home = tmp_path / "loan.txt", tmp_path / "loan.draft", ("-d", own_cluster.directory)
    hire_clerks(own_cluster, tmp_path)
    words = "contract", "agree", tmp_path / "loan.json", "--by", "broker-2", "--with", "broker-1"
    assert p2pledger(*words, "--write-text", text, "--draft", draft, *home).code == 0
    done = p2pledger("draft", "post", draft, "--by", "broker-2", "--unsigned", *home)
    assert done.code == 0, done.talk
    [posted] = own_cluster.ledger("broker-2").drafts("broker-2")
    signing = "draft", "sign", posted.id.hex(), "broker-1", "--for-approval", "--json", "-d", tmp_path / "ann"
    request = p2pledger(*signing).values["id"]
    found = p2pledger("contract", "check", text, "--draft", request, "--json", "-d", tmp_path / "ben").values
    assert (found["fault"], found["notes"]) == ("", [])


@pytest.mark.slow
def test_a_repeated_request_whose_contract_has_ended_is_refused_with_a_hint(own_cluster, p2pledger, tmp_path):
    terms, home = encode_terms(json.dumps(loan() | {"contractID": "L-1"}).encode()), ("-d", own_cluster.directory)
    own_cluster.ledger().do("agree_contract", by="broker-1", other="broker-2", terms=terms).check()
    hire_clerks(own_cluster, tmp_path)
    words = "contract", "end", "--contract", "L-1", "--for-approval", "--once", "E", "-d", tmp_path / "ann"
    first = p2pledger(*words, "--json").values["id"]
    assert p2pledger("account", "approval", "approve", first, "-d", tmp_path / "ben").code == 0
    [posted] = own_cluster.ledger("broker-2").drafts("broker-2")
    assert p2pledger("draft", "sign", posted.id.hex(), "broker-2", *home).code == 0
    repeat = p2pledger(*words)
    assert (repeat.code, "account approval list" in repeat.talk) == (2, True), repeat
    listed = p2pledger("account", "approval", "list", "broker-1", "--all", "--json", *home).values["requests"]
    assert [each["id"] for each in listed] == [first]
