"""What is handed in over HTTP: signed transactions, drafts that go from one signer to the next, and proofs."""

import json
from dataclasses import replace

import pytest

from p2pledger.client.access.consortium import load_genesis
from p2pledger.client.access.development import development_parameters
from p2pledger.client.api.drafting.drafts import Draft
from p2pledger.cluster.index_folder import folder_of
from p2pledger.engine.ledger.finality import check_finality
from p2pledger.market.proofs.holding_proof import check_holding
from p2pledger.primitives.market.drafts import PostDraft, SignDraft, encode_operations
from p2pledger.services.web import draft_store
from p2pledger.sync import Cluster
from tests.services.web.clients import signed
from tests.services.web.conftest import CND, CNY, Web, bearer, keypair, served_apart


def test_a_signed_transaction_is_simulated_submitted_and_found(cluster: Cluster, web: Web) -> None:
    data = signed(cluster, "12.50")
    assert web.post("simulations", data)["state"] == "simulated"
    done = web.post("transactions", data)
    assert (done["state"], done["code"]) == ("final", "ok")
    assert web.post("transactions", data)["height"] == done["height"], "once more does no harm"
    assert web.get(f"transactions/{done['id']}")["block"]["height"] == done["height"]


def test_who_lacks_what_is_told(cluster: Cluster, web: Web) -> None:
    done = web.post("transactions", signed(cluster, "99000000.00"))
    assert (done["state"], done["code"], done["refused_operation"]) == ("final", "insufficient_free", 0)
    [line] = done["short"]
    assert (line["name"], line["needed"]) == ("broker-1", "99000000.00")


def test_a_draft_goes_from_one_signer_to_the_next(cluster: Cluster, web: Web) -> None:
    legs = [
        {"operation": "transfer", "fields": {"source": "broker-1", "target": "broker-2", "asset": CND, "amount": "5"}},
        {"operation": "transfer", "fields": {"source": "broker-2", "target": "broker-1", "asset": CNY, "amount": "50"}},
    ]
    body = json.dumps({"operations": legs}).encode()
    for stranger in ({}, bearer(web, keypair(cluster, "broker-3"))):
        assert web.post("drafts", body, status=403, **stranger)["code"] == "not_entitled"
    made = web.post("drafts", body, **bearer(web, keypair(cluster, "broker-1")))
    assert [signer["account_name"] for signer in made["signers"]] == ["broker-1", "broker-2"]
    assert made["operations"][1]["fields"]["amount"] == "50.00"
    path = f"drafts/{made['id']}"
    assert web.post(f"{path}/submission", status=400)["code"] == "unsigned"

    # One signs in a page, by the message; the other on his machine, in the file.
    message = bytes.fromhex(made["message"])
    one, other = keypair(cluster, "broker-1"), keypair(cluster, "broker-2")
    wrong = web.post(f"{path}/signatures?key={one.public_key.hex()}&signature={other.sign(message).hex()}", status=400)
    assert wrong["code"] == "bad_signature"
    told = web.post(f"{path}/signatures?key={one.public_key.hex()}&signature={one.sign(message).hex()}")
    assert [signer["has_signed"] for signer in told["signers"]] == [True, False]
    assert [len(web.get(f"drafts?who={who}")["lines"]) for who in ("broker-1", "broker-2")] == [0, 1]
    _, file = web.ask(f"/api/v1/{path}/file")
    told = web.post("drafts", Draft.decode(file).sign(other).encode())
    assert (told["id"], told["is_complete"]) == (made["id"], True)

    done = web.post(f"{path}/submission")
    assert (done["state"], done["code"]) == ("final", "ok")
    assert web.get(path, status=404)["code"] == "unknown_draft"


def trade_of(cluster: Cluster, seller: str) -> Draft:
    return cluster.ledger(seller).draft(
        "trade", seller=seller, buyer="broker-6", security=CND, quantity=1, price=f"1 {CNY}"
    )


def test_the_ledger_says_who_has_to_sign_and_not_the_file(cluster: Cluster, web: Web) -> None:
    true, own = trade_of(cluster, "broker-5"), keypair(cluster, "broker-5")
    assert web.post("drafts", true.encode(), status=403)["code"] == "not_entitled"
    wrong = Draft(true.transaction, dict.fromkeys(true.asked, true.asked[true.transaction.fee_payer])).sign(own)
    assert not wrong.missing
    told = web.post("drafts", wrong.encode())
    assert [(one["account_name"], one["has_signed"]) for one in told["signers"]] == [
        ("broker-5", True),
        ("broker-6", False),
    ]
    path = f"drafts/{told['id']}"
    for stranger in ({}, bearer(web, keypair(cluster, "broker-3"))):
        web.post(path, status=403, method="DELETE", **stranger)
    web.post(path, method="DELETE", **bearer(web, keypair(cluster, "broker-6")))
    web.get(path, status=404)


def test_a_signature_for_a_posted_draft_shows_its_operations(cluster: Cluster, web: Web) -> None:
    trade, token = trade_of(cluster, "broker-5"), bearer(web, keypair(cluster, "broker-5"))
    body = trade.transaction
    post = PostDraft(body.fee_payer, body.salt, encode_operations(body.operations), 1)
    body = replace(body, operations=(SignDraft(post.id, post.by),))
    assert web.post("drafts", Draft(body, trade.asked).encode(), status=400, **token)["code"] == "unseen_draft"
    told = web.post("drafts", Draft(body, trade.asked, posted=[post]).encode(), **token)
    assert [one["operation"] for one in told["operations"]] == ["sign_draft", "transfer", "transfer"]
    web.post(f"drafts/{told['id']}", status=200, method="DELETE", **token)


def test_one_party_cannot_fill_the_tray(cluster: Cluster, web: Web, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(draft_store, "MAX_DRAFTS_EACH", 1)
    first, second, other = (
        trade_of(cluster, who).sign(keypair(cluster, who)) for who in ("broker-7", "broker-7", "broker-8")
    )
    web.post("drafts", first.encode())
    assert web.post("drafts", second.encode(), status=429)["code"] == "too_many_drafts"
    web.post("drafts", other.encode())
    web.reach(cluster.ledger("broker-6").submit(first.sign(keypair(cluster, "broker-6"))).check().height)
    web.post("drafts", second.encode())  # The first has settled by another way, and made room.
    [file] = folder_of(cluster.directory).glob(f"drafts/*/{other.id.hex()}.draft")
    file.write_bytes(b"damaged")
    assert [line["id"] for line in web.get("drafts?who=broker-6")["lines"]] == [second.id.hex()]


@pytest.mark.parametrize(
    ("path", "body", "code"),
    [
        ("transactions", b"", "malformed"),
        ("transactions", b"\x93\x01\x02\x03", "malformed"),
        ("drafts", b"PK\x03\x04", "not_a_draft"),
        ("drafts", b"p2pledger draft\r\n", "damaged_draft"),
        ("drafts", b"{}", "malformed"),
        ("drafts", b'{"operations": [{"operation": "transfr", "fields": {}}]}', "unknown_operation"),
        ("drafts", b'{"operations": [{"operation": "transfer", "fields": {"amount": 1.5}}]}', "bad_field"),
        ("drafts", b"[" * 100_000, "malformed"),
    ],
)
def test_what_cannot_be_handed_in_is_told_why(cluster: Cluster, web: Web, path: str, body: bytes, code: str) -> None:
    assert web.post(path, body, status=400, **bearer(web, keypair(cluster, "broker-1")))["code"] == code


def test_proofs_hold_for_whoever_knows_the_genesis(cluster: Cluster, web: Web) -> None:
    genesis = load_genesis(cluster.directory)
    response, data = web.ask(f"/api/v1/proofs/holdings/broker-3/{CND}")
    assert response.getheader("Content-Disposition", "").endswith('.proof"')
    assert check_holding(data, genesis.hash).free == 1_000_000
    _, data = web.ask("/api/v1/proofs/blocks/2")
    assert check_finality(data, genesis.hash).header.height == 2


@pytest.mark.slow
def test_proofs_hold_in_later_epochs_and_after_a_restore() -> None:
    short = replace(development_parameters("consortium", "simplex", 1), epoch_blocks=8)
    with (
        Cluster(1, seed=7, processes=False, index=True, parameters=short) as cluster,
        served_apart(cluster.directory) as web,
    ):
        genesis, opened = load_genesis(cluster.directory), cluster.snapshot()
        for units in (1, 2):
            cluster.restore(opened)
            ledger = cluster.ledger("broker-1")
            done = [ledger.transfer("broker-1", "broker-2", CND, units).check() for _ in range(20)]
            web.reach(done[-1].height)
            response, data = web.ask(f"/api/v1/proofs/holdings/broker-3/{CND}")
            assert response.status == 200, data
            assert check_holding(data, genesis.hash).finality.header.epoch >= 2
            assert check_finality(web.ask("/api/v1/proofs/blocks/19")[1], genesis.hash).header.epoch == 2
            assert web.get(f"transactions/{done[-1].id.hex()}")["code"] == "ok"


@pytest.mark.slow
def test_a_draft_names_an_asset_that_was_defined_a_moment_ago(cluster: Cluster, web: Web) -> None:
    token = bearer(web, keypair(cluster, "broker-1"))
    for asset in ("CHF@ICBC", "NOK@ICBC", "SEK@ICBC"):
        cluster.ledger("ICBC").market.define(asset=asset, kind="money", decimals=2, issuer="ICBC", name=asset).check()
        fields = {"source": "broker-1", "target": "broker-2", "asset": asset, "amount": "50"}
        body = json.dumps({"operations": [{"operation": "transfer", "fields": fields}]}).encode()
        assert web.post("drafts", body, **token)["operations"][0]["fields"]["amount"] == "50.00"


@pytest.mark.slow
def test_a_draft_of_a_booked_trade_needs_to_be_declared_separate(cluster: Cluster, web: Web) -> None:
    ledger, legs = cluster.ledger(), f"broker-1,broker-2,{CND},7; broker-2,broker-1,{CNY},70"
    terms = {"by": "broker-1", "counterparty": "broker-2", "trade_day": "2026-01-05", "settle_day": "2099-01-05"}

    def draft(salt: bytes) -> Draft:
        fields = terms | {"legs": legs, "salt": salt * 16}
        made = ledger.operation("instruct", **fields)
        affirmation = {"instruction": made.id, "account": "broker-2", "legs": made.digest}
        return ledger.draft_of([("instruct", fields), ("affirm", affirmation)])

    posted = ledger.post(draft(b"a"), by="broker-1")
    path = f"drafts/{web.post('drafts', ledger.sign(draft(b'b')).encode())['id']}/submission"
    assert web.post(path, status=400)["code"] == "already_booked"
    assert web.post(f"{path}?separate=true")["code"] == "ok"
    ledger.decline(posted.id, by="broker-1")
