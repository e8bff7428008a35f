"""An outsider gets the same answers from two networks that differ only in their secrets.

That also finds a filter or a refusal from which a secret can be inferred. Routes, views and export tables come from
the code, so new ones are covered. A new kind of parameter needs values in ``candidates``. Routes and commands that
need a running node are asked in ``tests/services/web/test_tokens.py``.
"""

import json
import re
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import is_dataclass, replace
from functools import partial
from itertools import chain, product

import pytest

from p2pledger.engine.directory.config import load_config
from p2pledger.market.index.past import Past
from p2pledger.market.overview.identifiers import KINDS
from p2pledger.market.reading.member_keys import MemberKeys
from p2pledger.oversight.data.source import Selection, Source
from p2pledger.oversight.data.tables import TABLES
from p2pledger.oversight.reports.trades import trades
from p2pledger.oversight.reports.trail.replay import trail
from p2pledger.oversight.reports.trail.subject import find_subject
from p2pledger.oversight.reports.transaction_report import transaction_report
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.schema.fields import Blob, Field
from p2pledger.primitives.schema.schemas import ListOf
from p2pledger.services.web.app import RESOURCES
from p2pledger.services.web.guests import require_route
from p2pledger.services.web.read_context import ReadContext, refusals
from p2pledger.services.web.records import json_of
from p2pledger.services.web.resources import Resource
from tests.closed.secret_company import COMMON, LABELS, PREFERRED
from tests.closed.secret_market import HIDDEN, VARIANTS, VAULT, Planted, plant
from tests.market.market_world import BASE_CASH, BOND, CASH, ROLES, account, genesis
from tests.market.small_market import key

ACCOUNTS = [VAULT, *map(account, ("alice", "broker", "carol", "sse", "regulator"))]
KNOWN = {each.hex() for each in (VAULT, HIDDEN, *map(account, ROLES))}
OF_THE_MACHINE = {"/status", "/network"}
"""They report sizes and ports, and no account."""
NOT_PLANTED = ("/transactions/{id}", "/records/{record}", "/views/fail_rules")
"""``tests/services/web/test_tokens.py`` and ``tests/market/index/test_record_proofs.py`` ask the first two.
The third is public."""
OF_APPLICATIONS = (
    *("/application", "/application/events", "/application/queries/{method}", "/application/results/{id}"),
    *("/views/application", "/views/application_events", "/views/application_query", "/views/application_result"),
    *("/views/application_status", "/views/application_wake_ups", "/application/wake-ups"),
    *("/views/application_query_by", "/views/application_results", "/views/application_event_selection"),
    *("/application/store", "/application/transactions", "/application/transactions/{id}"),
)
"""This market's genesis names no application."""


@pytest.fixture(scope="module")
def networks(tmp_path_factory: pytest.TempPathFactory) -> list[Planted]:
    return [plant(tmp_path_factory.mktemp("closed"), secrets) for secrets in VARIANTS]


def candidates(field: Field, planted: Planted) -> list[str]:
    records = {kind: [each.hex() for each in some] for kind, some in planted.records.items()}
    every = [each for some in records.values() for each in some]
    accounts = [each.hex() for each in ACCOUNTS]
    heights = [str(height) for height in planted.heights[:5]]
    values = {
        **dict.fromkeys(("day", "time_ms"), ()),
        **records,
        **dict.fromkeys(("after", "limit", "skip", "amount", "days", "assume", "code", "kind", "only_quick"), ()),
        **dict.fromkeys(("all", "removed"), ("yes", "no")),
        **dict.fromkeys(("block", "height", "last"), heights),
        **dict.fromkeys(("record", "records", "id"), every),
        **dict.fromkeys(("market", "calendar"), ("NET",)),
        **dict.fromkeys(("cycle", "number", "operation", "first", "levels", "interval_s"), ("1",)),
        **dict.fromkeys(("asset", "security"), tuple(map(asset_text, (BOND, CASH, COMMON, PREFERRED, BASE_CASH)))),
        **dict.fromkeys(("request", "content", "transaction"), ()),
        "key": ["00" * 16],
        "label": LABELS,
        **dict.fromkeys(("money", "source"), (asset_text(CASH),)),
        "offers": every,
        "name": [asset_text(BOND)],
        "publisher": ["csdc"],
        "grouping": ["ultimate"],
        "max_age": [],
        "only": ["breaks"],
        "holdings": ["true"],
        "accounts": accounts,
        "identifiers": [*accounts, *every],
        **dict.fromkeys(("method", "arguments", "start", "is_keyed", "after_number", "names", "prefix"), ()),
        "proof": (),
        "assets": [asset_text(BOND)],
        "instructions": records["instruction"],
        "drafts": records["draft"],
        "symbol": ["BOND"],
        **dict.fromkeys(("reference", "own_reference", "common_reference"), (VARIANTS[0].reference,)),
        "side": records["instruction"],
        "first_day": ["2000-01-01"],
        "last_day": ["2099-12-31"],
        "kind": list(KINDS),
        "digits": [*every, HIDDEN.hex()[:4], HIDDEN.hex()[:15]],
        "settlement": ["settled"],
        "text": [*every, *accounts, VARIANTS[0].reference, "MARKED", "alice"],
    }
    if type(field).__name__ == "Account":
        return {"company": [account("issuer").hex()], "program": records["program"]}.get(field.name, accounts)
    if field.name == "amount" and getattr(field, "least", 0):  # It cannot be left out.
        return ["1"]
    if isinstance(field, Blob) and field.name == "operation":
        return planted.arguments["operation"]
    return list((planted.arguments | values)[field.name])


def requests(resource: Resource, planted: Planted) -> Iterator[dict[str, str]]:
    """All combinations of the required parameters, alone and with each value of each optional one."""
    values = {each.name: candidates(each, planted) for each in resource.form}
    required = [name for name in values if name not in resource.defaults]
    for chosen in product(*(values[name] or ["0"] for name in required)):
        given = dict(zip(required, chosen, strict=True))
        yield given
        yield from ({**given, name: each} for name in resource.defaults for each in values[name])


def questions(planted: Planted, look: ReadContext, reader: str) -> Iterator[tuple[str, Callable[[], object]]]:
    def get(resource: Resource, given: dict[str, str]) -> object:
        require_route(look.scope, resource)
        return json_of(resource.respond(look, **resource.values(look, given)), look)

    def export(name: str, party: bytes) -> object:
        selection = Selection(0, look.height, party=party, key=key(reader).public_key, reader=reader)
        return list(TABLES[name].rows(Source(look.past, selection)))

    def follow(text: str) -> object:
        return list(trail(look.past, look.read, find_subject(look.read, text, past=look.past)))

    for resource in RESOURCES:
        if resource.path == "/views/venue_standing":
            yield resource.path, partial(resource.respond, look, venue=account("sse"), accounts=tuple(ACCOUNTS))
        elif resource.path == "/views/trade_votes":
            yield resource.path, partial(resource.respond, look, trades=tuple(planted.records["trade"]))
        elif resource.path in ("/views/amended_terms", "/views/expected_terms"):
            for given in planted.arguments[resource.path.removeprefix("/views/").removesuffix("_terms")]:
                yield f"{resource.path} {given}", partial(get, resource, given)
        elif resource.path == "/views/account_keys":
            keys = tuple(key(each).public_key for each in ("vault", "hidden", "alice", "carol"))
            for party in ACCOUNTS:
                asked = partial(resource.respond, look, party=party, keys=keys, signatures=(), after=b"")
                yield f"{resource.path} {party.hex()}", asked
        elif resource.path == "/views/instruction_entries":
            for sender in "carol", "sse":
                probe = replace(planted.probes[-1], by=account(sender), own_reference="")
                yield f"{resource.path} {sender}", partial(resource.respond, look, operations=(encode(probe.values()),))
        elif any(isinstance(each, ListOf) and each.name == "operations" for each in resource.form):
            has_party = any(each.name == "party" for each in resource.form)
            parties = [{"party": each} for each in ACCOUNTS] if has_party else [{}]
            for number, (probe, party) in enumerate(product(planted.probes, parties)):
                operations = (encode(probe.values()),)
                yield f"{resource.path} {number}", partial(resource.respond, look, operations=operations, **party)
        elif not resource.is_errand and resource.path not in OF_THE_MACHINE:
            for given in requests(resource, planted):
                yield f"{resource.path} {given}", partial(get, resource, given)
    for name, party in product(TABLES, (b"", VAULT, account("alice"))):
        yield f"export {name} {party.hex()}", partial(export, name, party)
    for text in (asset_text(BOND), "carol", "alice", VAULT.hex(), *map(bytes.hex, planted.records["instruction"])):
        yield f"trail {text}", partial(follow, text)


def plain(value: object) -> object:
    if isinstance(value, bytes):
        return value.hex()
    return [getattr(value, name) for name in value.__dataclass_fields__] if is_dataclass(value) else str(value)


def blanked(text: str, planted: Planted) -> str:
    """Records are numbered and other hashes blanked, because those of blocks and states depend on everything."""
    numbers = {each.hex(): f"#{number}" for number, each in enumerate(chain(*planted.records.values()))}
    text = re.sub("[0-9a-f]{64}", lambda found: found[0] if found[0] in KNOWN else numbers.get(found[0], "#"), text)
    text = re.sub("T[0-9A-F]{40}P", "T#P", text)  # The reference number of an allotment names its block.
    return re.sub("-[0-9a-f]{16}-", "-#-", text)  # The cursor of an event has the first bytes of its block.


def answers(planted: Planted, reader: str) -> dict[str, str]:
    found = {}
    with closing(Past.beside(planted.directory)) as past:
        session = {"key": key(reader).public_key, "session": reader, "config": load_config(planted.directory)}
        look = ReadContext(past, past.index.height, until_s=time.monotonic() + 3_600, **session)
        for question, ask in questions(planted, look, reader):
            try:
                with refusals():
                    text = json.dumps(ask(), default=plain)
            except P2PLedgerError as error:
                text = f"{error.code}: {error} {error.hint}"
            found[blanked(question, planted)] = blanked(text, planted)
    return found


@pytest.mark.slow
@pytest.mark.parametrize("outsider", ["carol", "operator"])
def test_an_outsider_cannot_tell_the_networks_apart(networks: list[Planted], outsider: str) -> None:
    one, other = (answers(each, outsider) for each in networks)
    assert {question: (one[question], other[question]) for question in one if one[question] != other[question]} == {}
    assert [question for question, text in one.items() if HIDDEN.hex()[:8] in text] == []
    if outsider == "carol":
        assert VAULT.hex() in one["/trades {}"], "she gets her own trades"


@pytest.mark.slow
@pytest.mark.parametrize("is_closed", [False, True], ids=["open", "closed"])
def test_a_guest_learns_neither_secrets_nor_who_else_invests(tmp_path_factory, monkeypatch, is_closed) -> None:
    firms = tuple(each for each in genesis().members if each.roles != ("investor",))
    keys = MemberKeys(replace(genesis(), members=firms))
    monkeypatch.setattr(MemberKeys, "of", lambda _: keys)  # This market's investors are founders.
    twins = (plant(tmp_path_factory.mktemp("guest"), each, is_closed=is_closed, party_access=1) for each in VARIANTS)
    one, other = (answers(each, "carol") for each in twins)
    assert {question: (one[question], other[question]) for question in one if one[question] != other[question]} == {}
    marks = re.compile("|".join([HIDDEN.hex()[:8], *(f"{name}|{account(name).hex()}" for name in ("bob", "dave"))]))
    served = {question: text for question, text in one.items() if question.startswith("/")}  # Exports need the files.
    assert {question: text for question, text in served.items() if marks.search(text)} == {}
    assert VAULT.hex() in one["/trades {}"], "she gets her own trades"


@pytest.mark.slow
def test_a_regulator_finds_every_secret_by_the_same_questions(networks: list[Planted]) -> None:
    found = answers(networks[0], "regulator")
    asked, answered = (
        {question.split()[0] for question in some} for some in (found, [q for q in found if found[q][0] in "[{"])
    )
    assert asked - answered == {*NOT_PLANTED, *OF_APPLICATIONS}
    assert '"alice"' in found["/views/explain " + str({"who": VAULT.hex(), "operation": "1"})]
    for mark in (HIDDEN.hex(), VARIANTS[0].reference, str(VARIANTS[0].units)):
        assert sum(mark in text for text in found.values()) > 20


def test_a_trade_across_ledgers_is_exported(networks: list[Planted]) -> None:
    with closing(Past.beside(networks[0].directory)) as past:
        table = TABLES["cross_ledger_legs"]
        (row,) = table.rows(Source(past, Selection(0, past.index.height)))
    assert row[2] == networks[0].records["trade"][0].hex()
    assert row[5:13] == ("alice", account("broker").hex(), "broker", asset_text(BOND), "731", "B", "earmarked", False)


def test_sales_and_allotments_are_trades_for_those_who_may_read_them(networks: list[Planted]) -> None:
    def listed(reader: str) -> list[tuple]:
        with closing(Past.beside(networks[0].directory)) as past:
            height, public = past.index.height, key(reader).public_key
            read = ReadContext(
                past,
                height,
                key=public,
                session=reader,
                config=load_config(networks[0].directory),
                until_s=time.monotonic() + 3_600,
            ).read
            feed = [each for each in trades(past, read) if each.security in (COMMON, PREFERRED)]
            assert not any(28 in each.missing for each in transaction_report(read, feed)), "each has a trading time"
            rows = TABLES["trades"].rows(Source(past, Selection(0, height, key=public, reader=reader)))
            assert [each.way for each in feed] == [way for row in rows for way in ("sale", "allotment") if way in row]
        return sorted((each.way, each.seller, each.buyer, each.quantity, each.price) for each in feed)

    found = listed("regulator")
    assert [each for each in found if each[3] > 1] == [
        ("allotment", "issuer", "alice", 731, 1),
        ("allotment", "issuer", "broker", 1_269, 1),
        ("allotment", "issuer", "carol", 10, 1),
        ("sale", "alice", "broker", 631, 3),
        ("sale", "alice", "issuer", 100, 3),
    ]
    assert len(found) == 7, "the lottery has two winners"
    assert listed("carol") == [each for each in found if each[2] == "carol"]
