"""The draft of a regulatory order stays hidden from its target, or the regulator is told before it is posted."""

import json

import pytest

from p2pledger import InvalidInput, Keypair, accept_risk, sync
from p2pledger.client.access.keyfiles import KeyFile
from p2pledger.primitives.codec import encode
from tests.cluster.institutions.market import CASH, Market, market_in
from tests.cluster.institutions.regulated import found
from tests.services.web.conftest import bearer, served

pytestmark = pytest.mark.slow
REGULATORS = ("--authority", "FSA", "--approver", "Court")
FREEZE = ("account", "orders", "issue", *REGULATORS, "--power", "freeze")


@pytest.fixture(scope="module")
def closed(tmp_path_factory):
    with market_in(tmp_path_factory.mktemp("closed")) as market:
        yield found(market, "--access", "restricted")


def token(market: Market, web, name: str) -> dict[str, str]:
    return bearer(web, KeyFile.load(market.home / name / f"keys/{name}.json").keypair, name)


def posted(market: Market) -> list:
    requests = market.at("FSA", "account", "approval", "list", "FSA")["requests"]
    return market.at("FSA", "draft", "list", "FSA")["drafts"] + requests


def test_a_client_cannot_read_the_posted_order_against_it(closed: Market, tmp_path) -> None:
    closed.at("FSA", *FREEZE, "--party", "Birch", "--draft", file := tmp_path / "freeze.draft")
    done = closed.tried("FSA", "draft", "post", file, "--by", "FSA", "--json")
    assert (done.code, "operators of nodes (A) can read" in done.talk) == (0, True), done.talk
    identifier = done.values["id"]
    for words in (("show", identifier), ("show", identifier[:8]), ("list", "FSA"), ("list", "Court")):
        assert closed.tried("Court", "draft", *words).code == 0
        assert closed.tried("Birch", "draft", *words).code != 0
    assert closed.at("Birch", "draft", "list", "Birch")["drafts"] == []
    tasks = closed.at("Birch", "party", "tasks", "Birch")
    assert tasks["lines"] == []

    def blocks(reader):
        heights = (tasks["height"] - 1, tasks["height"])
        return "".join(closed.tried(reader, "network", "block", "show", height, "--json").data for height in heights)

    assert ("draft" in blocks("Court"), "draft" in blocks("Birch")) == (True, False)
    with served(closed.folder("A")) as web:
        web.reach(tasks["height"])
        paths = [f"blocks/{tasks['height'] - back}/transactions" for back in (0, 1)] + ["orders", "parties/Court/tasks"]
        for name in ("Birch", "FSA"):
            paths += [f"posted-drafts?who={name}", f"parties/{name}/tasks", f"parties/{name}/events"]
        for reader, may_read in (("Court", True), ("Birch", False)):
            answers = [web.ask(f"/api/v1/{path}", **token(closed, web, reader)) for path in paths]
            assert not may_read or [response.status for response, _ in answers] == [200] * len(paths)
            text = b"".join(body for _, body in answers).decode()
            assert (identifier in text, "post_draft" in text) == (may_read, may_read)
    closed.at("Court", "draft", "sign", identifier, "Court")
    assert "order_stops" in closed.tried("Birch", "tx", "transfer", "Birch", "A", CASH, 1).data


@pytest.mark.parametrize(
    ("order", "reason"),
    [
        ((*FREEZE, "--party", "A"), "A runs or ran a node"),
        ((*FREEZE, "--account", "Audit"), "Audit is a regulator or an auditor"),
        ((*FREEZE, "--asset", CASH), "names no party"),
        (("account", "orders", "stop-market", *REGULATORS, "--expires", "1h"), "names no party"),
    ],
)
def test_an_order_that_its_target_can_read_needs_confirmation(closed: Market, tmp_path, order, reason) -> None:
    before = posted(closed)
    closed.at("FSA", *order, "--draft", file := tmp_path / "order.draft")
    post = ("draft", "post", file, "--by", "FSA")
    for words in (post, (*post, "--for-approval"), (*order, "--for-approval")):
        done = closed.tried("FSA", *words)
        assert (done.code, reason in done.talk) == (2, True), done.talk
    assert posted(closed) == before
    for words in (post, (*post, "--for-approval")):
        done = closed.tried("FSA", *words, "--accept-risk")
        assert (done.code, reason in done.talk) == (0, True), done.talk
    assert len(posted(closed)) == len(before) + 2


def test_the_library_refuses_a_draft_that_the_target_must_sign(closed: Market, caplog) -> None:
    freeze = "order", {"authority": "FSA", "approver": "Court", "power": "freeze", "party": "Birch"}
    fine = "transfer", {"source": "Birch", "target": "FSA", "asset": CASH, "amount": 1}
    with sync.connect(closed.home / "FSA") as ledger:
        draft = ledger.draft_of([freeze, fine])
        with pytest.raises(InvalidInput, match="Birch must sign"):
            ledger.post(draft, by="FSA")
        with accept_risk():
            identifier = ledger.post(draft, by="FSA").id
        ledger.decline(identifier, by="FSA")
    assert "the target can read" in caplog.text


def test_an_order_cannot_be_posted_field_by_field(closed: Market) -> None:
    with sync.connect(closed.home / "FSA") as ledger:
        order = ledger.operation("order", authority="FSA", approver="Court", power="freeze", party="A")
        fields = {"by": "FSA", "operations": [encode(order.values()).hex()]}
        with pytest.raises(InvalidInput, match="to its target"):
            ledger.do("post_draft", expires_ms="1h", **fields)
        with pytest.raises(InvalidInput, match="to its target"):
            ledger.do("add_approval_step", approval="5a" * 32, rest="00" * 32, **fields)


def post_by_http(market: Market, web, name: str, operation: str, **fields) -> tuple[int, dict]:
    body = json.dumps({"operations": [{"operation": operation, "fields": fields}]}).encode()
    response, answer = web.ask("/api/v1/drafts", "POST", body, **token(market, web, name))
    return response.status, json.loads(answer)


def test_a_node_stores_no_order_that_its_target_could_read_there(closed: Market) -> None:
    freeze = {"authority": "FSA", "approver": "Court", "power": "freeze"}
    with served(closed.folder("A")) as web:
        web.reach(1)
        for target in ({"party": "A"}, {"account": "Audit"}, {"asset": CASH}):
            assert post_by_http(closed, web, "FSA", "order", **freeze, **target)[1]["code"] == "risk_not_accepted"
        assert web.get("drafts", **token(closed, web, "FSA"))["lines"] == []
        assert post_by_http(closed, web, "FSA", "order", **freeze, party="Birch")[0] == 200


def test_a_drafted_change_of_keys_names_no_account_to_a_stranger(closed: Market) -> None:
    first, second = (Keypair.generate().checked_public_key for _ in range(2))
    present = KeyFile.load(closed.home / "Birch/keys/Birch.json").keypair.checked_public_key
    change = {"account": "Birch", "policy": f"1 of {present}, {second}"}
    with served(closed.folder("A")) as web:
        web.reach(1)
        status, problem = post_by_http(closed, web, "Elm", "set_policy", **change)
        assert (status, "may not read the keys" in problem["detail"]) == (403, True)
        assert post_by_http(closed, web, "Birch", "set_policy", **change)[0] == 200
        _, problem = post_by_http(closed, web, "Birch", "set_policy", account="Birch", policy=f"1 of {first}")
        assert (problem["code"], "would be locked" in problem["detail"]) == ("risk_not_accepted", True)


def put_court_in_custody(closed: Market) -> None:
    with sync.connect(closed.home / "FSA") as ledger:
        custody = {"account": "Court", "owner": "Court", "custodian": "Elm", "tier": "investor", "kind": "own"}
        draft = ledger.draft("register_account", **custody)
        for name in ("Court", "Elm"):
            draft = draft.sign(KeyFile.load(closed.home / name / f"keys/{name}.json").keypair)
        ledger.submit(draft).check()


def test_a_regulators_custodian_can_read_the_order_against_it(closed: Market) -> None:
    put_court_in_custody(closed)
    with sync.connect(closed.home / "FSA") as ledger:
        freeze = ledger.draft("order", authority="FSA", approver="Court", power="freeze", party="Elm")
        with pytest.raises(InvalidInput, match="Elm is a custodian"):
            ledger.post(freeze, by="FSA")
        with accept_risk():
            ledger.post(freeze, by="FSA")
    assert "party Elm" in " ".join(each["sentence"] for each in closed.at("Elm", "party", "tasks", "Court")["lines"])


def test_the_successor_of_an_expelled_custodian_can_read_the_order_against_it(market: Market, tmp_path) -> None:
    put_court_in_custody(found(market, "--access", "restricted"))
    changes = '{ do = "expel_member", member = "Elm" }, { do = "name_successor", member = "Elm", successor = "Birch" }'
    (proposal := tmp_path / "expel.toml").write_text(f'title = "Expel"\nchange = [{changes}]\n')
    for words in (
        ("make", proposal, "--by", "A"),
        ("vote", "1", "yes", "--by", "A"),
        ("show", "1", "--wait", "--timeout", "60"),
    ):
        market.at("A", "network", "proposal", *words)
    with sync.connect(market.home / "FSA") as ledger:
        freeze = ledger.draft("order", authority="FSA", approver="Court", power="freeze", party="Birch")
        with pytest.raises(InvalidInput, match="Birch succeeds a custodian"):
            ledger.post(freeze, by="FSA")
        with accept_risk():
            ledger.post(freeze, by="FSA")
    assert any("party Birch" in each["sentence"] for each in market.at("Birch", "party", "tasks", "Court")["lines"])


def test_an_open_network_refuses_posting_and_a_file_stays_private(market: Market, tmp_path) -> None:
    found(market, "--access", "open")
    with served(market.folder("A")) as web:
        web.reach(1)
        fields = {"authority": "FSA", "approver": "Court", "power": "freeze", "party": "Birch"}
        body = json.dumps({"operations": [{"operation": "order", "fields": fields}]}).encode()
        [warning] = web.post("drafts", body, **token(market, web, "FSA"))["warnings"]
        assert "this node's operator" in warning
        readers = (token(market, web, "Court"), token(market, web, "Birch"), {})
        assert [len(web.get("drafts", **each)["lines"]) for each in readers] == [1, 0, 0]

    drafted = market.tried("FSA", *FREEZE, "--party", "Birch", "--draft", file := tmp_path / "freeze.draft")
    assert ("give the file" in drafted.talk, "draft post" in drafted.talk) == (True, False)
    market.at("FSA", "draft", "sign", file, "FSA")
    market.at("Court", "draft", "sign", file, "Court")
    assert posted(market) == []
    market.at("Court", "draft", "send", file)
    assert "order_stops" in market.tried("Birch", "tx", "transfer", "Birch", "A", CASH, 1).data

    market.at("FSA", *FREEZE, "--party", "Birch", "--draft", file := tmp_path / "again.draft")
    done = market.tried("FSA", "draft", "post", file, "--by", "FSA")
    assert (done.code, "open network" in done.talk, posted(market)) == (2, True, [])


def test_a_guardian_who_cannot_check_the_other_accounts_accepts_the_risk(closed: Market) -> None:
    with sync.connect(closed.home / "Birch") as owner:
        owner.market.set_recovery(account="Birch", guardians="Elm", threshold=1, lock_hours=48).check()
    new = Keypair.generate().checked_public_key
    fields = {"account": "Birch", "guardians": "Elm", "policy": f"1 of {new}"}
    with sync.connect(closed.home / "Elm") as guardian, pytest.raises(InvalidInput, match="which you may not read"):
        guardian.market.start_recovery(**fields)
    with served(closed.folder("A")) as web:
        web.reach(1)
        assert post_by_http(closed, web, "Elm", "start_recovery", **fields)[0] == 403
    start = ("account", "recovery", "start", "Birch", "--by", "Elm", "--new-key", new)
    assert closed.tried("Elm", *start, "--json").values["code"] == "risk_not_accepted"
    assert closed.tried("Elm", *start, "--accept-risk=remaining-key").code == 0
