"""What members and guests of a closed network learn of an application, also when it runs in a worker."""

import json

import pytest

from p2pledger import InvalidInput, Keypair, Refused, sync
from p2pledger.application import Call
from p2pledger.client.access.consortium import MemberPlan
from p2pledger.cluster.index_folder import folder_of
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.responses.application_reads import result_claim
from p2pledger.services.web.guard import Reach
from tests.market.features.applications.files import write
from tests.services.web.conftest import bearer, keypair, served

pytestmark = pytest.mark.slow
CASH = "EUR@BANK"
ORACLE = """
import unittest  # It has no prices, so each trial, query and simulation runs in a worker.

class App(Application):
    @transaction(simulate="caller")
    def ask(self, ctx: Context, tip_for: Account) -> str:
        ctx.accept("EUR@BANK", 2)
        ctx.pay(tip_for, "EUR@BANK", 1)
        ctx.store["asked", ctx.sender, ctx.height] = True
        ctx.emit("asked")
        return "a prophecy"

    @query(access="caller")
    def heights(self, ctx: Context) -> list[int]:
        return [key[2] for key, _ in ctx.store.scan("asked", ctx.sender, reverse=True)]

    @query(access="caller")
    def trip(self, ctx: Context) -> None:
        raise KeyError("a secret")
"""
ASK = Call("ask", tip_for="bob", pay={CASH: 2})


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    application = write(tmp_path_factory.mktemp("oracle") / "oracle.py", ORACLE)
    members = ["alice", "bob", "carol", MemberPlan("desk", ("operator",))]
    options = {"holdings": {CASH: 100}, "overrides": {"starts_closed": 1, "party_access": 1}}
    with sync.Cluster(1, application=application, members=members, processes=False, **options) as own:
        yield own


@pytest.fixture(scope="module")
def web(cluster):
    with served(folder_of(cluster.directory), reach=Reach(members_only=True)) as running:
        yield running


def token_of(cluster, web, name):
    return bearer(web, keypair(cluster, name), name)


def code_of(call, *arguments, **named):
    with pytest.raises((InvalidInput, Refused)) as raised:
        call(*arguments, **named)
    return raised.value.code


def test_a_payee_learns_the_transaction_but_not_its_result(cluster, web):
    outcome = cluster.ledger("alice").call(ASK, by="alice").outcome
    web.reach(outcome.height)
    bob, token = cluster.ledger("bob"), token_of(cluster, web, "bob")
    [tip] = web.get(f"blocks/{outcome.height}/application-payments", **token)["lines"]
    assert tip["transaction"] == outcome.id.hex()

    issuer = next(line.issuer for line in bob.client.assets().lines if line.asset == asset_id(CASH))
    for reader in bob, cluster.ledger(bob.names().name_of(issuer)):
        assert code_of(reader.call_values, outcome) == "not_entitled"
    assert code_of(bob.client.application_result, outcome.height, outcome.id) == "not_entitled"
    assert web.get(f"application/results/{outcome.id.hex()}", 403, **token)["code"] == "not_entitled"
    alices, bobs, claim = keypair(cluster, "alice"), keypair(cluster, "bob"), result_claim(outcome.id)
    for proof in (
        bobs.public_key + bobs.sign(claim),
        alices.public_key + bobs.sign(claim),
        alices.public_key + alices.sign(result_claim(bytes(32))),
        alices.public_key,
    ):
        assert code_of(bob.client.application_results, outcome.height, outcome.id, proof=proof) == "not_entitled"
    assert (
        web.get(f"application/results/{outcome.id.hex()}", **token_of(cluster, web, "alice"))["value"] == "a prophecy"
    )


def test_a_program_gets_the_results_of_each_member_whose_key_it_has(cluster):
    carol = cluster.ledger("carol")
    for _ in range(2):
        assert carol.call(ASK, by="alice", once="for alice").value == "a prophecy"
    assert carol.call_all([ASK, ASK.with_options(by="bob")], by="alice").value == ["a prophecy"] * 2


def test_the_payee_of_a_transfer_beside_a_call_does_not_get_its_result(cluster, web):
    alice = cluster.ledger("alice")
    call, _ = alice.draft_calls([ASK], by="alice").transaction.operations
    transfer = alice.operation("transfer", source="alice", target="carol", asset=CASH, amount=1)
    payer, keys = alice.signing([call, transfer])
    outcome = alice.client.transact([call, transfer], payer, keys).check()
    web.reach(outcome.height)
    for name, value in ("alice", "a prophecy"), ("carol", None):
        line = web.get("application/transactions?limit=1", **token_of(cluster, web, name))["lines"][0]
        assert (line["id"], line["calls"][0]["value"]) == (outcome.id.hex(), value)


def test_a_worker_runs_a_members_queries_and_simulations_as_that_member(cluster, web):
    carol, token = cluster.ledger("carol"), token_of(cluster, web, "carol")
    first, second = (carol.call(ASK, by="carol").outcome.height for _ in range(2))
    web.reach(second)
    assert carol.query("heights").value == web.get("application/queries/heights", **token)["value"] == [second, first]
    assert carol.query("heights", _at=first).value == [first]
    assert [(each.number, each.name) for each in carol.simulate_call(ASK, by="carol").events] == [(0, "asked")]
    assert code_of(carol.query, "heights", by="alice") == "not_entitled"
    with pytest.raises(Refused, match="KeyError") as raised:
        carol.query("trip")
    assert "secret" not in str(raised.value) + web.get("application/queries/trip", 400, **token)["detail"]
    with pytest.raises(InvalidInput, match=r"the application's events.*whoever runs a node"):
        next(carol.follow_application_events())


def test_a_guest_gets_the_api_document_but_nothing_of_the_application(cluster, web):
    sponsor, key = cluster.ledger("desk"), Keypair.generate()
    account = sponsor.do("open", opener="desk", policy=f"1 of {key.public_key.hex()}").check().made
    entry = {"sponsor": "desk", "party": account, "name": "Ida", "country": "NO", "roles": "investor"}
    web.reach(sponsor.submit(sponsor.sign(sponsor.draft("register_party", **entry).sign(key))).check().height)
    guest, path = bearer(web, key, "Ida"), "/api/v1/application/queries/heights"
    tokens = token_of(cluster, web, "bob"), guest, {}
    assert [path in web.get("openapi.json", **token)["paths"] for token in tokens] == [True, False, False]
    for route in "", "/queries/heights", "/events", "/live", "/store", "/transactions":
        assert web.get(f"application{route}", 403, **guest)["code"] == "not_entitled"
    body = json.dumps({"method": "ask", "by": "Ida", "arguments": {"tip_for": "bob"}}).encode()
    assert web.post("application/simulations", body, 403, **guest)["code"] == "not_entitled"
