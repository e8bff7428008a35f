"""Who reads what over HTTP: tokens by themselves, and in an open and a closed network."""

import json
import re
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from typer.main import get_group
from typer.testing import CliRunner

from p2pledger.cli.app import app
from p2pledger.cli.oversight import reports
from p2pledger.cli.usage import narrowed
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.keys import Keypair, format_public_key
from p2pledger.primitives.names import genesis_account_id, opened_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.services.web.app import RESOURCES
from p2pledger.services.web.tokens import LONGEST_MS, Token, read_token
from p2pledger.sync import Cluster
from tests.services.web.clients import closed as closed
from tests.services.web.conftest import CND, CNY, Web, bearer, keypair

KEY = Keypair.from_seed(bytes(32))
NOW_MS = 1_800_000_000_000


def token(**other: Any) -> str:
    values = {"network_id": b"network1", "key": KEY.public_key, "name": "me", "node": "CCDC", "until_ms": NOW_MS + 1}
    return Token(**{**values, **other}).signed(KEY)


def taken(text: str) -> Token:
    return read_token(text, network_id=b"network1", node="CCDC", now_ms=NOW_MS)


def test_a_token_says_whose_it_is() -> None:
    assert (taken(token()).key, taken(token()).name) == (KEY.public_key, "me")


@pytest.mark.parametrize(
    ("text", "code"),
    [
        (token(until_ms=NOW_MS), "late_token"),
        (token(until_ms=NOW_MS + LONGEST_MS + 1), "bad_token"),
        (token(network_id=b"network2"), "foreign_token"),
        (token(node="CSDC"), "foreign_token"),
        (token(key=bytes(32)), "bad_token"),
        (token()[:-1], "bad_token"),
        ("A" + token()[1:] if token()[0] != "A" else "B" + token()[1:], "bad_token"),
        ("", "bad_token"),
        ("é", "bad_token"),
        ("x" * 2_000, "bad_token"),
    ],
)
def test_others_are_refused_by_name(text: str, code: str) -> None:
    with pytest.raises(InvalidInput) as refusal:
        taken(text)
    assert refusal.value.code == code


@pytest.mark.slow
def test_in_a_closed_network_each_reads_what_concerns_him(cluster: Cluster, web: Web, closed: None) -> None:
    one, other, bank = (bearer(web, keypair(cluster, name), name) for name in ("broker-1", "broker-2", "ICBC"))
    done = cluster.ledger("broker-1").transfer("broker-1", "broker-3", CNY, 5).check()
    web.reach(done.height)
    for resource in ("positions", "tasks", "events", "contracts", "income", "ladder", "obligations"):
        path = f"parties/broker-1/{resource}"
        assert web.get(path, **one)["at"]
        for stranger in ({}, other):
            assert web.get(path, status=403, **stranger)["code"] == "not_entitled"
            assert web.get(f"{path}?at=1", status=403, **stranger), "nor what was before it was closed"
    assert web.get("live?account=broker-1", status=403, **other)["code"] == "not_entitled"
    holders = f"instruments/{CNY}/holders"
    assert web.get(holders, **bank)["lines"]
    assert web.get(holders, status=403, **one)
    transfer = f"transactions/{done.id.hex()}"
    assert [web.get(transfer, **who)["transaction"] is None for who in (one, other, {})] == [False, True, True]
    assert web.get(transfer)["code"] == "ok", "whoever can name it may know what became of it"
    told = [len(web.get(f"blocks/{done.height}/transactions", **who)["lines"]) for who in (one, other, {})]
    assert told == [1, 0, 0]
    assert web.get("search?text=broker-1")["lines"], "parties are known to all"
    for path in ("parties/broker-1/statement?first=2020-01-01", f"proofs/holdings/broker-1/{CNY}"):
        assert [web.ask(f"/api/v1/{path}", **who)[0].status for who in (one, other, {})] == [200, 403, 403]
    web.reach(cluster.ledger("broker-1").trade("broker-1", "broker-3", CND, 1, price=f"1 {CNY}").check().height)
    for path in ("trades", "reports/transactions"):
        assert [len(web.get(path, **who)["lines"]) for who in (one, other, {})] == [1, 0, 0]
    assert web.get(f"instruments/{CNY}/concentration", status=403, **one)


def test_nothing_tells_strangers_of_a_trade_or_a_draft(cluster: Cluster, web: Web, closed: None) -> None:
    ledger, day = cluster.ledger("broker-1"), str(datetime.now(UTC).date() + timedelta(days=2))
    legs = [f"broker-1,broker-3,{CND},5", f"broker-3,broker-1,{CNY},500"]
    terms = {"origin": "party", "reference": "SECRET-1", "trade_day": day, "settle_day": day, "tolerance": 0}
    web.reach(
        ledger.market.instruct(by="broker-1", counterparty="broker-3", leg_count=2, legs=legs, **terms).check().height
    )
    draft = ledger.draft("instruct", by="broker-1", counterparty="broker-3", leg_count=2, legs=legs, **terms)
    web.post("drafts", draft.sign(keypair(cluster, "broker-1")).encode())
    one, other = (bearer(web, keypair(cluster, name), name) for name in ("broker-1", "broker-2"))
    for path in (
        "instructions",
        "instructions/SECRET-2",
        "exceptions",
        "exceptions?party=broker-1",
        "search?text=SECRET-1",
        "search?text=SECRET-2",
        "drafts",
        f"drafts/{draft.id.hex()}",
        f"drafts/{draft.id.hex()}/file",
    ):
        assert [b"SECRET-1" in web.ask(f"/api/v1/{path}", **who)[1] for who in (one, other, {})] == [
            True,
            False,
            False,
        ], path


@pytest.mark.slow
def test_no_route_or_command_of_a_running_node_shows_a_marked_secret(
    cluster: Cluster, web: Web, closed: None, tmp_path: Path
) -> None:
    """``tests/closed`` asks everything that needs no running node."""
    ledger, day, mark = cluster.ledger("broker-4"), str(datetime.now(UTC).date()), "MARKED-7"
    legs = [f"broker-4,broker-3,{CND},73", f"broker-3,broker-4,{CNY},7319.17"]
    terms = {"origin": "party", "reference": mark, "trade_day": day, "settle_day": day, "tolerance": 0, "leg_count": 2}
    draft = ledger.draft("instruct", by="broker-4", counterparty="broker-3", legs=legs, **terms)
    web.post("drafts", draft.sign(keypair(cluster, "broker-4")).encode())
    for by, other in (("broker-4", "broker-3"), ("broker-3", "broker-4")):
        done = cluster.ledger(by).market.instruct(by=by, counterparty=other, legs=legs, **terms).check()
    payment = ledger.draft("transfer", source="broker-3", target="broker-4", asset=CNY, amount="7319.17")
    posted = ledger.post(payment, by="broker-4", sign=False)
    web.reach(ledger.transfer("broker-4", "broker-3", CNY, "7319.17").check().height)
    given = {"who": "broker-4", "asset": CNY, "id": draft.id.hex(), "block": done.height, "record": "0" * 64}
    given["draft"] = posted.id.hex()
    paths = [each.path.format(**given) for each in RESOURCES if each.is_errand and each.method == "GET"]
    commands = [("report", name) for name in get_group(reports.app).commands]
    commands += [
        ("audit", "trail", CND),
        ("report", "sql", "select * from legs"),
        ("statement", "broker-4", "--from", day),
    ]

    def shown(reader: str) -> Iterator[str]:
        token = bearer(web, keypair(cluster, reader), reader)
        for path in paths:
            query = f"?first={day}" if path.endswith("statement") else ""
            yield web.ask(f"/api/v1/{path}{query}", **token)[1].decode("latin-1")
        options = "--as", reader, "--directory", str(cluster.directory)
        for words in (*commands, ("report", "export", "all", "--format", "csv", "--out", str(tmp_path / reader))):
            yield CliRunner().invoke(narrowed(app, words), [*words, *options], catch_exceptions=False).output
        yield from (path.read_text("utf-8") for path in (tmp_path / reader).rglob("*.csv"))

    side, outsider = (
        [text for text in shown(name) if re.search(f"{mark}|7,?319.17", text)] for name in ("broker-4", "broker-2")
    )
    assert len(side) >= 5
    assert outsider == []


def test_the_operators_session_with_the_node_tells_a_reader_no_more_than_its_own(
    cluster: Cluster, web: Web, closed: None
) -> None:
    """Erin keeps her own account at CCDC, and two others at CSDC."""
    ledger, key, day = cluster.ledger("CSDC"), keypair(cluster, "CSDC").public_key, datetime.now(UTC).date()
    salts = [bytes([number]) * 16 for number in range(3)]
    erin, second, empty = (
        opened_account_id(genesis_account_id("CSDC"), salt, Policy.of(key).values()) for salt in salts
    )
    for salt in salts:
        ledger.market.open(opener="CSDC", salt=salt.hex(), policy=f"1 of {key.hex()}").check()
    ledger.market.register_party(sponsor="CSDC", party=erin.hex(), name="Erin", country="CN", roles="investor").check()
    for account, custodian in ((erin, "CCDC"), (second, "CSDC"), (empty, "CSDC")):
        terms = {"owner": erin.hex(), "custodian": custodian, "tier": "investor", "kind": "own"}
        ledger.market.register_account(account=account.hex(), **terms).check()
    ledger.transfer("broker-2", erin.hex(), CNY, "11.11").check()
    web.reach(ledger.transfer("broker-2", second.hex(), CNY, "4242.42").check().height + 1)
    own, custodian, stranger = (bearer(web, keypair(cluster, name), name) for name in ("CSDC", "CCDC", "broker-4"))

    statement = f"/api/v1/parties/Erin/statement?first={day - timedelta(days=1)}"
    assert b"4242.42" in web.ask(statement, **own)[1]
    told = web.ask(statement, **custodian)[1]
    assert [mark in told for mark in (b"11.11", b"4242.42", second.hex().encode())] == [True, False, False]

    # The issuer may prove holdings of its money. The proof that there is none would show any account's owner.
    issuer = bearer(web, keypair(cluster, "ICBC"), "ICBC")
    proofs = [web.ask(f"/api/v1/proofs/holdings/{each.hex()}/{CNY}", **issuer)[0] for each in (second, empty)]
    assert [response.status for response in proofs] == [200, 403]
    # And to the account's own keys it would show the holding of a neighbour.
    assert "would reveal another row" in web.get(f"proofs/holdings/{empty.hex()}/{CNY}", status=403, **own)["detail"]

    # The owner of an account signs its porting first, and would pay the fee.
    port = {"account": second.hex(), "custodian": "broker-4", "policy": f"1 of {format_public_key(key)}"}
    body = json.dumps({"operations": [{"operation": "port_account", "fields": port}]}).encode()
    told = web.ask("/api/v1/drafts", "POST", body, **stranger)[1]
    assert [mark in told for mark in (b"Erin", erin.hex().encode())] == [False, False]
