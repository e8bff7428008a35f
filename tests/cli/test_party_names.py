"""Every command finds a party that a user registered, and its key, whatever the name.

The walk finds the options that take a party by their names and help texts, so a new command is tested unasked.
"""

import re
import shutil
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import typer

from p2pledger import accept_risk, sync
from p2pledger.cli.app import app
from p2pledger.client import programs
from p2pledger.client.access.keyfiles import KeyFile, development_keypair, key_path
from tests.cli.commands import Command, Done
from tests.cli.conftest import running_cluster
from tests.sizes import sized

pytestmark = pytest.mark.slow

NAME = '../中信 "Alder", Ltd; a=b@c:1'
NOBODY = "Nobody Here"
CASH, BOND = "CNY@ICBC", "CND100000017@CSDC"
PARTY_PARAMETERS = {"who", "member", "reader", "party", "by", "sign", "source", "target", "seller", "buyer", "payer"}
PARTY_PARAMETERS |= {"venue", "other", "guardians", "guardian", "publishers", "keepers"}
NOT_PARTIES = {
    *("amount", "kind", "name", "node", "scenario", "validator", "import: separate", "network genesis draft: access"),
    *("cluster fault delay: other", "audit acknowledge: by", "tune: by", "node init: roles", "node init: registers"),
    *("cluster add: roles", "cluster fault loss: other", "instruction list: only", "node init: member_token"),
    *("book orders: book", "book cancel-all: book", "market venue apply: venue", "market venue conformance: venue"),
    "market offer pay: source",
    *("cluster up: members", "cluster up: holdings", "cluster up: callers", "network genesis draft: callers"),
}
"""Parameters that only sound like a party: nodes, books, entries of a file, new names, choices and free text."""
NOT_REACHED = {
    *("network validators submit: payer", "network rules submit: payer", "account recovery cancel: by"),
    *("contract flows: reader", "contract lint: reader", "contract diff: reader", "contract check: reader"),
    *("company offering reveal: who", "company offering reveal: sign", "captable import: company"),
    *(f"link {verb}: by" for verb in ("earmark", "refuse", "finish", "relay", "propose", "vote")),
    *("link status: reader", "captable import: party", "program publish: who", "application upgrade: by"),
    *("application python: by", "application query: by", "application result: reader"),
}
"""These are read only with a file of their own, a pending recovery, an application, or terms that name a calendar."""
UNKNOWN = re.compile(r"there is no (member|account|party|instrument, party|such key)|is not here|no member of|spelling")


def commands(group: Any, path: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], Any]]:
    context = typer.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if command.hidden:  # A former spelling.
            continue
        if hasattr(command, "list_commands"):
            yield from commands(command, (*path, name))
        else:
            yield (*path, name), command


def takes_party(path: tuple[str, ...], parameter: Any) -> bool:
    if "str" not in str(parameter.type_descriptor.annotation) or parameter.name.startswith("field_"):
        return False
    if {parameter.name, f"{' '.join(path)}: {parameter.name}"} & NOT_PARTIES:
        return False
    return parameter.name in PARTY_PARAMETERS or bool(re.search(r"\b(party|member|who)\b", parameter.help or "", re.I))


def register(ledger: sync.Ledger, directory: Path, name: str, key_name: str) -> str:
    KeyFile(key_name, development_keypair(1, "member", key_name)).save(key_path(directory / "keys", key_name))
    account = ledger.do("open", opener="CCDC", policy=f"1 of {key_name}").check().made
    ledger.do("register_party", sponsor="CCDC", party=account, name=name, country="DE", roles="investor").check()
    ledger.transfer("broker-1", account, CASH, 1_000).check()
    return account


@pytest.fixture(scope="module")
def market(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A cluster with the party NAME, whose key file has another name."""
    directory = tmp_path_factory.mktemp("parties") / "cluster"
    with running_cluster(directory, sized(1, full=2), index=True), sync.connect(directory) as ledger:
        register(ledger, directory, NAME, "treasury")
        yield directory


def test_every_option_that_takes_a_party_resolves_its_name(
    market: Path, p2pledger: Command, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)

    def run(*words: object) -> str:
        done = p2pledger(*words, P2PLEDGER_DIRECTORY=str(market))
        return done.data + done.talk

    Path("terms.json").write_text(run("contract", "example", "PAM").rpartition("}")[0] + "}")
    run("message", "example", "--out", "sell.xml")
    run("tx", "transfer", NAME, "broker-1", CASH, 1, "--draft", "one.draft")
    run("tx", "transfer", "broker-1", NAME, CASH, 1, "--draft", "two.draft")
    samples = {"asset": BOND, "security": BOND, "money": CASH, "identifier": "ab" * 32, "stake": "ab" * 32}
    samples |= {"file": "terms.json", "second": "terms.json", "paths": "sell.xml", "first": "2026-01-01", "out": "out"}
    samples |= {"key": "CCDC", "choice": "yes", "names": "holdings", "what": "transfer", "document": "sell.xml"}
    samples |= {"new_key": str(market / "keys" / "treasury.json"), "market": "X", "calendar": "X"}
    more = {"report export": ["--out", "export"], "message retry": ["--all"], "report sql": ["SELECT 1"]}
    more |= {"account recovery set": ["--guardian", "CSDC"], "account recovery order": ["--by", "ICBC"]}
    more |= {f"network proposal {verb}": ["--set", "least_fee=0", "--simulate"] for verb in ("make", "decree")}
    today = datetime.now(UTC).date()
    header = "Ref,Trade Date,Value Date,B/S,Counterparty,ISIN,Qty,Amount,Ccy"
    Path("blotter.csv").write_text(f"{header}\n1,{today},{today},Buy,broker-1,{BOND},1,1,{CASH}\n")
    more["import"] = ["blotter.csv", "--dry-run"]
    more["keys rotate"] = ["--overlap", "0"]
    special = {"draft sign": {"file": "one.draft"}, "draft post": {"file": "two.draft"}}
    Path("positions.csv").write_text(f"ISIN,Quantity\n{BOND},1\n")
    special["account compare"] = {"files": "positions.csv"}
    with sync.connect(market) as ledger:
        entry = {"name": "broker-8", "lei": "300300HARVESTFUND039", "country": "DE", "roles": "venue"}
        with accept_risk("dropped-item"):
            ledger.do("register_party", sponsor="CCDC", party="broker-8", **entry).check()
        ledger.market.set_venue(by="CSDC", asset=BOND, venue="broker-8", on=True).check()
        ledger.market.set_book(
            venue="broker-8", symbol="1", security=BOND, money=CASH, tick="1", lot=1, timetable=""
        ).check()
        samples["order"] = ledger.buy("broker-2", "1", 1, price="1").check().made
        blank = Path(programs.__file__).with_name("templates") / "blank.vy"
        samples["program"] = ledger.deploy_program("broker-1", blank, [CASH]).check().made
        ledger.market.issue(asset=BOND, target="CCDC", amount=10).check()
        offered = {"security": BOND, "quantity": 10, "price": 1, "money": CASH, "target": 1, "registration": "C-1"}
        times = {"withdraw_until_ms": "99d", "closes_ms": "100d", "milestones": "launch,100,200d"}
        campaign = ledger.market.open_campaign(by="CCDC", upfront_percent=0, **offered, **times).check().made
        dates = {"record_day": str(datetime.now(UTC).date() + timedelta(days=9)), "closes_ms": "20d"}
        vote = ledger.market.call_vote(by="CCDC", question="Extend?", assets=BOND, **dates).check().made
    samples |= {"rate": "1%", "offering": campaign, "campaign": campaign, "vote": vote}
    special |= {"program deploy": {"file": str(blank)}, "program call": {"function": "pay_in"}}
    special |= {"program read": {"function": "total"}}
    more |= {"program trace": ["total"], "company ballot cast": ["--withdraw"]}
    more |= {"program deploy": [CASH], "program call": ["0"]}
    more |= {f"book {verb}": ["--price", "2"] for verb in ("buy", "sell", "replace")}
    more["market offer pay"] = ["--quote"]
    special["market offer pay"] = {"source": CASH, "asset": BOND, "payee": "broker-2"}
    more["book cancel-all"] = ["--book", "1", "--side", "sell"]
    special |= {"book phase": {"phase": "call"}, "market terms": {"operation": "set_calendar"}}
    more["market terms"] = ["name=CSDC"]
    special |= {"contract diff": {"first": "terms.json"}, "audit trail": {"what": BOND}}

    def words_of(path: tuple[str, ...], command: Any, tested: Any, name: str) -> list[str]:
        words, given = [*path], samples | special.get(" ".join(path), {})
        for each in command.params:
            if each.opts[0] == "--until" and path[-1] == "follow":
                words += ["--until", "now"]
            elif each is tested or each.required:
                value = "broker-1" if takes_party(path, each) else given.get(each.name, "1")
                words += [each.opts[0]] * each.opts[0].startswith("-") + [name if each is tested else value]
        return words + more.get(" ".join(path), [])

    faults, count = [], 0
    for path, command in commands(typer.main.get_command(app)):
        if path[0] in ("bench", "sim") or any(each.name.startswith("field_") for each in command.params):
            continue  # The commands generated from schemas share one parser, which the next test covers.
        for parameter in (each for each in command.params if takes_party(path, each)):
            count += 1
            # Only the refusal of an unknown name shows that the command has got as far as resolving it.
            for name in (NOBODY, NAME):
                shutil.rmtree("1", ignore_errors=True)  # A folder that an earlier command has made.
                said = run(*words_of(path, command, parameter, name))
                is_reached = f"{' '.join(path)}: {parameter.name}" not in NOT_REACHED
                if bool(UNKNOWN.search(said)) != (name == NOBODY and is_reached):
                    faults.append(f"{' '.join(path)}: {parameter.name} = {name}: {said[-200:]!r}")
    assert not faults, "\n".join(faults)
    assert count > 100


def test_a_party_signs_reads_and_sends_messages(market: Path, p2pledger: Command, tmp_path: Path) -> None:
    def run(*words: object) -> Done:
        return p2pledger(*words, P2PLEDGER_DIRECTORY=str(market))

    assert run("tx", "trade", "broker-1", NAME, BOND, 60, CASH, 1).code == 0
    assert run("holdings", "node CCDC").code == 0
    assert "no party has the name" in run("holdings", "treasury").talk
    message = tmp_path / "sell.xml"
    message.write_text(run("message", "example").data.replace("broker-1", "A-1").replace("SELL-1", "SELL-2"), "utf-8")
    (market / "messages").mkdir(exist_ok=True)
    (market / "messages" / "settings.toml").write_text(f"[accounts]\nA-1 = '{NAME}'", "utf-8")
    assert "cannot sign" in run("message", "in", message, "--as", "broker-3").data
    assert "SELL-2: entered" in run("message", "in", message, "--as", NAME).data
    assert "SELL-2" in run("message", "queue", "--all", "--as", NAME).data

    assert run("network", "readers", "close").code == 0
    try:
        assert BOND in run("holdings", NAME, "--as", NAME).data
        assert "may not" in run("holdings", "broker-1", "--as", NAME).talk
    finally:
        assert run("network", "readers", "open").code == 0


def test_a_name_cannot_capture_what_is_sent_to_an_account_or_a_node(market: Path) -> None:
    with sync.connect(market) as ledger:
        victim = register(ledger, market, "Victim", "Victim")
        for number, name in enumerate((victim, "node CCDC", "ab" * 32)):
            account = bytes.fromhex(register(ledger, market, name, f"key {number}"))
            names = ledger.names(fresh=True)
            assert (names.find_account(name) == account) == (number == 2)
            assert names.find_account(f'"{name}"') == names.find_account(names.name_of(account)) == account
        ledger.transfer(f'"{victim}"', victim, CASH, 7).check()
        assert ledger.holdings("Victim")[CASH] == 1_007
