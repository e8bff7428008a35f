"""An investor reaches her own business, and nobody else's, on each interface of open and closed networks.

``test_withdrawal.py`` replaces her key, and ``tests/closed/test_secrets.py`` asks all views and routes for secrets.
"""

import csv
import json
import time
from base64 import b64encode
from contextlib import AsyncExitStack, ExitStack, closing
from dataclasses import replace

import pytest
import trio

from p2pledger import P2PLedgerError, sync
from p2pledger.client.api.client import Client
from p2pledger.client.api.preparing.party_cache import fetch_parties
from p2pledger.client.api.reading.index import connect_index
from p2pledger.cluster.index_folder import folder_of
from p2pledger.engine.ledger.tables import Party, Table
from p2pledger.engine.network.certificates import NodeCertificate
from p2pledger.engine.network.events import OBSERVER
from p2pledger.engine.network.handshake import LocalIdentity
from p2pledger.engine.network.transport.guests import MAX_SESSIONS_PER_GUEST
from p2pledger.engine.network.transport.opening import connect, open_session
from p2pledger.market.index.past import Past
from p2pledger.market.reading.guests import GUEST_QUERIES, GUEST_TABLES
from p2pledger.market.serving.queries import KINDS
from p2pledger.oversight.data.source import Selection, Source
from p2pledger.oversight.data.tables import TABLES
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.changes import ExpelMember, SetParameter
from p2pledger.primitives.names import asset_id, genesis_account_id
from p2pledger.primitives.responses.history import Position
from tests.access.investors import CASH, NODE, OTHER, SHARE, investor_network
from tests.cli.conftest import p2pledger as p2pledger
from tests.polling import await_until
from tests.services.web.clients import reading
from tests.services.web.conftest import bearer, keypair


@pytest.fixture(scope="module", params=["open", pytest.param("closed", marks=pytest.mark.slow)])
def network(request, tmp_path_factory, p2pledger):
    with investor_network(tmp_path_factory.mktemp("guests"), p2pledger, is_closed=request.param == "closed") as made:
        made.ida, made.other = made.register("Ida", 60), made.register(OTHER, 731)
        made.offering, made.vote = made.open_offering_and_vote()
        made.secret = made.do("transfer", source="broker-1", target=OTHER, asset=CASH, amount=857)
        yield made


def session(network, investor):
    return Client.connect(*network.address, network.genesis, investor.key, name=investor.name)


async def code_of(request):
    try:
        await request
    except P2PLedgerError as error:
        return error.code
    return "answered"


def test_commands_reach_her_business(network):
    def run(*words):
        return network.run(*words, "-d", network.ida.directory).data

    assert SHARE in run("holdings", "Ida")
    assert "Merge?" in run("party", "tasks", "Ida")
    assert network.offering[:8] in run("company", "offering", "list")
    run("company", "offering", "subscribe", "Ida", network.offering[:8], 10)
    run("company", "ballot", "cast", "Ida", network.vote[:8], "for")
    assert "Merge?" in run("company", "ballot", "show", network.vote[:8])
    assert SHARE in run("statement", "Ida", "--from", time.strftime("%F", time.gmtime()))
    assert [each.votes for each in network.admin.ballots(network.vote, "Ida")] == [{"for": 60}]
    assert [each.quantity for each in network.admin.subscriptions(network.offering, "Ida")] == [10]
    listed = run("party", "list")
    assert [name in listed for name in ("Ida", "broker-1", OTHER)] == [True, True, False]


def test_commands_refuse_the_business_of_others(network, p2pledger):
    for words in (("holdings", OTHER), ("party", "tasks", OTHER), ("statement", OTHER, "--from", "2020-01-01")):
        done = p2pledger(*words, "-d", network.ida.directory)
        assert done.code
        assert "reads only its own business" in " ".join(done.talk.split())
    assert OTHER not in p2pledger("holdings", OTHER[:-1], "-d", network.ida.directory).talk


def test_the_library_reaches_her_business(network):
    with sync.connect(network.other.directory) as ledger:
        assert ledger.holdings(OTHER)[SHARE] == 731
        ledger.market.subscribe(investor=OTHER, offering=network.offering, quantity=7).check()
        ledger.market.cast_ballot(by=OTHER, vote=network.vote, asset=SHARE, choices=["against"]).check()
        assert [each.quantity for each in ledger.subscriptions(network.offering, OTHER)] == [7]
        assert ledger.vote(network.vote).votes == {}, "the running count would reveal ballots"
        assert "Ida" not in ledger.names().accounts
        ledger.transfer(OTHER, "Ida", CASH, 1, once="gift").check()
        with pytest.raises(P2PLedgerError, match="only its own business"):
            ledger.holdings("Ida")


async def test_the_node_and_its_index_refuse_the_business_of_others(network):
    other, share, height = network.other.account, asset_id(SHARE), network.secret.height
    async with session(network, network.ida) as client:
        index = await connect_index(client)
        refused = [(kind,) for kind in {*KINDS, "health", "attendance", "has_called", "access"} - GUEST_QUERIES]
        of_states = [
            *(("rows", int(table), b"", 10) for table in set(Table) - GUEST_TABLES),
            *(("view", name, (other,)) for name in ("positions", "tasks", "income")),
            *(("holdings", other), ("holders", share, b"", 10), ("view", "rulebook", ()), ("supply",)),
        ]
        refused += [
            *(("row", int(table), other) for table in (Table.ACCOUNTS, Table.PARTIES)),
            ("row", int(Table.HOLDINGS), share + other),
            ("row", int(Table.LOOKALIKES), bytes(32)),  # A proof of absence shows a neighbour.
            ("recent", "executions", other, height, b"", 0, 10),
        ]
        for query in (*refused, *of_states):
            assert await code_of(client.query(*query)) == "not_entitled", query
        for kind, *arguments in of_states:
            assert await code_of(index.query("at", height, kind, tuple(arguments))) == "not_entitled", kind
        assert await code_of(index.account_events(other, Position(1))) == "not_entitled"
        assert (await client.block(height)).codes == b""
        assert (await client.transactions(height)).lines == ()


async def test_another_investor_is_found_only_by_her_exact_name_or_account(network):
    other = network.other.account
    async with session(network, network.ida) as client:
        assert list(await fetch_parties(client, [OTHER])) == [other]
        for distance, rows in ((1, [Party(OTHER, ("investor",))]), (2, [])):
            page = await client.rows(Table.PARTIES, after=(int.from_bytes(other) - distance).to_bytes(32), limit=1)
            assert [Party.decode(row) for _, row in page.lines] == rows
        for view in (("nearest_party", (OTHER[:-1],)), ("identifiers", ("account", other.hex()[:4]))):
            assert other not in (await client.query("view", *view))[-1]


async def test_a_debit_that_its_owner_has_not_signed_does_not_reveal_the_balance(network):
    ida, results = network.ida, set()
    async with session(network, ida) as client:
        for amount in (731, 732):
            debit = Transfer(network.other.account, ida.account, asset_id(SHARE), amount)
            simulated = await client.simulate((await client.draft([debit], ida.account)).sign([ida.key]))
            sent = await client.transact([debit], ida.account, [ida.key])
            results |= {(each.code, each.operation, each.rule) for each in (simulated, sent)}
    [(code, _, _)] = results
    assert code


async def test_she_connects_only_as_a_client_under_her_own_name(network):
    async with AsyncExitStack() as stack:
        for name in (OTHER, NODE, "CSRC", "client"):
            opening = session(network, replace(network.ida, name=name))
            assert await code_of(stack.enter_async_context(opening)) == "stranger"
    local, raw = LocalIdentity(network.genesis.hash, network.ida.key, OBSERVER, "Ida"), await connect(network.address)
    opening = open_session(raw, local, NodeCertificate.fresh(), is_server=False, admit=lambda _: None)
    assert await code_of(opening) == "stranger"


def test_http_serves_only_her_business(network):
    web, token = network.web, network.token(network.ida)
    for path in ("positions", "tasks", "decisions", "events", "statement?first=2020-01-01"):
        web.get(f"parties/Ida/{path}", **token)
        assert web.get(f"parties/{OTHER}/{path}", 403, **token)["code"] == "not_entitled"
    for path in ("blocks", "proposals", "validators/health", "views/board", f"live?account={OTHER}"):
        assert web.get(path, 403, **token)["code"] == "not_entitled"
    for path in ("drafts", "simulations") * 2:
        assert web.post(path, b"{}", 403, **token)["code"] == "not_entitled"
    for path in ("parties", "search?text=Barth", f"parties/{OTHER[:-1]}", f"transactions/{network.secret.id.hex()}"):
        assert OTHER.encode() not in web.ask(f"/api/v1/{path}", **token)[1]
    assert web.get(f"parties/{OTHER}", **token)["country"] == ""
    assert web.get("parties/Ida/positions", 401)["code"] == "no_member"


def test_her_drafts_and_submissions_over_http_are_limited(network):
    web, token = network.web, network.token(network.ida)
    drafts = [network.admin.draft("transfer", source="Ida", target=NODE, asset=CASH, amount=1) for _ in range(13)]
    for draft in drafts[:-1]:
        web.post("drafts", draft.encode(), **token)
    assert b"too_many_drafts" in web.ask("/api/v1/drafts", "POST", drafts[-1].encode(), **token)[1]
    assert web.get("drafts", **network.token(network.other))["lines"] == []
    signed = drafts[0].sign(network.ida.key).signed
    many = json.dumps({"transactions": [b64encode(signed).decode()] * 500}).encode()
    assert web.post("submissions", many, 413, **token)["code"] == "too_large"
    assert web.post("transactions", signed, **token)["code"] == "ok"


def test_her_statement_shows_frozen_units(network):
    fay = network.register("Fay", 50)
    network.do(
        "order", authority="CSRC", approver="court", power="partial_freeze", party="Fay", asset=SHARE, quantity=7
    )
    printed = network.run("statement", "Fay", "--from", "2020-01-01", "-d", fay.directory).data
    assert "closing free 50 of which frozen free 7" in " ".join(printed.split())
    balances = network.web.get("parties/Fay/statement?first=2020-01-01", **network.token(fay))["balances"]
    assert {each["asset"]: each["frozen"] for each in balances} == {SHARE: "7", CASH: "0.00"}


@pytest.mark.slow
def test_csv_and_the_library_show_her_frozen_units(network):
    def last_row():
        words = "statement", "Hal", "--from", "2020-01-01", "--asset", SHARE, "--csv", "-d", hal.directory
        header, *rows = csv.reader(network.run(*words).data.splitlines())
        return [dict(zip(header, row, strict=True)) for row in rows][-1]

    hal = network.register("Hal", 50)
    before = last_row()
    assert (before["balance"], "frozen" in before) == ("50", False)
    network.do(
        "order", authority="CSRC", approver="court", power="partial_freeze", party="Hal", asset=SHARE, quantity=7
    )
    assert last_row() == before | {"frozen": "7", "available": "43"}
    with sync.connect(hal.directory) as ledger:
        assert "appeal_order" in [each.what for each in ledger.tasks("Hal")]
        statement = ledger.statement("Hal", "2020-01-01", asset=SHARE)
        assert [(each.closing, each.frozen) for each in statement.balances] == [(50, 7)]
        assert ([each.amount for each in statement.lines], statement.adds_up) == ([50], True)
        for code, call in (
            ("not_entitled", lambda: ledger.tasks("broker-2")),
            ("not_entitled", lambda: ledger.statement("broker-2", "2020-01-01")),
            ("bad_time", lambda: ledger.statement("Hal", "March")),
        ):
            with pytest.raises(P2PLedgerError) as raised:
                call()
            assert raised.value.code == code
        with pytest.raises(P2PLedgerError, match="USD@ICBC"):
            ledger.statement("Hal", "2020-01-01", asset="USD@ICBC")


@pytest.mark.slow
def test_a_statement_hides_the_freeze_of_a_sub_account_from_outsiders(network):
    gus, web = network.register("Gus"), network.web
    network.do(
        "register_account", account="broker-5", owner="broker-5", custodian="CCDC", tier="broker", kind="omnibus"
    )
    kept = network.do("open_sub_account", account="broker-5", customer="Gus").made
    network.do("issue", asset=SHARE, target=kept, amount=5)
    network.do("order", authority="CSRC", approver="court", power="freeze", party="Gus")
    path = f"parties/{kept}/statement?first=2020-01-01"
    assert [each["frozen"] for each in web.get(path, **network.token(gus))["balances"]] == ["5"]
    outsider = bearer(web, keypair(network.cluster, "broker-2"), "broker-2")
    if web.get("status")["is_closed"]:
        web.get(path, 403, **outsider)
    else:
        assert [each["frozen"] for each in web.get(path, **outsider)["balances"]] == ["0"]
        keeper = bearer(web, keypair(network.cluster, NODE), NODE)  # It knows the customers in its own register.
        assert [each["frozen"] for each in web.get(path, **keeper)["balances"]] == ["5"]
    with closing(Past.beside(folder_of(network.cluster.directory))) as past:
        for name, is_shown in (("broker-5", True), ("broker-2", False)):
            selection = Selection(0, past.index.height, key=keypair(network.cluster, name).public_key, reader=name)
            assert any(kept in row for row in TABLES["frozen_units"].rows(Source(past, selection))) == is_shown


def test_members_keep_their_rights(network):
    status = network.web.get("status", **bearer(network.web, keypair(network.cluster, "broker-2"), "any name"))
    assert (status["is_guest"], bool(status["all_because"])) == (False, not status["is_closed"])


def test_her_streams_are_limited(network):
    web, token = network.web, network.token(network.ida)
    with ExitStack() as streams:
        for _ in range(8):
            streams.enter_context(reading(web, "?account=Ida", **token))
        assert web.get("live", 503, **token)["code"] == "busy"
        streams.enter_context(reading(web, "", **network.token(network.other)))


@pytest.mark.slow
async def test_her_sessions_and_requests_do_not_crowd_out_others(network):
    ida, answered = network.ida, []

    async def read(client, investor):
        await client.query("holdings", investor.account)
        answered.append(investor.name)

    async with AsyncExitStack() as stack:
        own = [await stack.enter_async_context(session(network, ida)) for _ in range(MAX_SESSIONS_PER_GUEST)]
        alias = replace(ida, name=ida.account.hex())
        assert await code_of(stack.enter_async_context(session(network, alias))) == "too_many_sessions"
        other = await stack.enter_async_context(session(network, network.other))
        async with trio.open_nursery() as nursery:
            for client in own * 25:
                nursery.start_soon(read, client, ida)
            await trio.testing.wait_all_tasks_blocked()
            await read(other, network.other)
    assert answered.index(OTHER) < 300


def test_she_reads_on_while_frozen_and_after_rotating_her_key(network):
    eve = network.register("Eve", 5)
    old = network.token(eve)
    network.run("keys", "rotate", "Eve", "--overlap", "0", "-d", eve.directory)
    network.do("order", authority="CSRC", approver="court", power="freeze", party="Eve")
    assert SHARE in network.run("holdings", "Eve", "-d", eve.directory).data
    assert network.web.get("parties/Eve/positions", 401, **old)["code"] == "no_member"


@pytest.mark.slow
def test_she_reads_her_account_at_an_expelled_broker(network):
    def register(owner, custodian, tier, **more):
        made = network.do("open", opener=NODE, policy="1 of broker-7").made
        draft = network.admin.draft(
            "register_account", account=made, owner=owner, custodian=custodian, tier=tier, kind="own", **more
        )
        other = una.key if owner == "Una" else keypair(network.cluster, NODE)
        network.admin.submit(draft.sign(keypair(network.cluster, "broker-7")).sign(other)).check()
        return made

    una = network.register("Una")
    kept = register("Una", "broker-7", "investor", upper=register("broker-7", NODE, "broker"))
    network.do("issue", asset=SHARE, target=kept, amount=5)
    network.enact(ExpelMember(genesis_account_id("broker-7")))
    assert SHARE in network.run("holdings", kept, "-d", una.directory).data
    assert SHARE in [x["asset"] for x in network.web.get("parties/Una/positions", **network.token(una))["lines"]]


@pytest.mark.slow
def test_only_a_vote_admits_investors_and_another_ends_their_sessions(tmp_path, p2pledger, monkeypatch):
    monkeypatch.setattr("p2pledger.cluster.nodes.SERVE_PARTIES_FILE", "unused")  # As on a founded network.

    async def vote_during_session():
        async with session(network, ida) as client:
            await trio.to_thread.run_sync(network.enact, SetParameter("party_access", 0))

            async def is_connected():
                with trio.move_on_after(1):
                    assert await code_of(client.holders(asset_id(SHARE))) != "answered"
                return not client.times_lost

            await await_until(is_connected, lambda found: not found)

    with investor_network(tmp_path, p2pledger, party_access=0) as network:
        ida = network.register("Ida", 60)
        for _ in range(2):
            assert "party_access=1" in p2pledger("holdings", "Ida", "-d", ida.directory).talk
            assert network.web.get("parties/Ida/positions", 401, **network.token(ida))["code"] == "no_member"
            network.enact(SetParameter("party_access", 1))
            assert SHARE in network.run("holdings", "Ida", "-d", ida.directory).data
            trio.run(vote_during_session)
