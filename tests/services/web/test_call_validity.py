"""A call over HTTP is either as brief as one of the library or has a stamp, so it cannot outlive a split."""

import json
import time
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from p2pledger import InvalidInput
from p2pledger.client.api.drafting.drafts import Draft
from p2pledger.cluster.index_folder import folder_of
from p2pledger.primitives.chain.validity import SHORT_LEAD_MS
from p2pledger.primitives.market.drafts import StampDraft
from p2pledger.sync import Cluster
from tests.market.features.applications.files import write
from tests.services.web.conftest import bearer, keypair, served

pytestmark = pytest.mark.slow
COUNTER = """
class App(Application):
    @transaction
    def count(self, ctx: Context) -> None:
        ctx.store["count"] = ctx.store.get("count", 0) + 1
"""
VAULT = """
class App(Application):
    @transaction
    def deposit(self, ctx: Context) -> None:
        ctx.accept("DE0007164600@CSDC", 1)
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    application = write(tmp_path_factory.mktemp("counter") / "counter.py", COUNTER)
    with Cluster(1, application=application, brokers=3, processes=False, index=True) as running:
        policy = "2 of broker-2, broker-3 version 2"
        running.ledger().market.set_policy(account="broker-2", policy=policy).check()
        yield running


@pytest.mark.parametrize(
    ("signers", "query", "is_brief"),
    [(["broker-1"], "", True), (["broker-1"], "?as_draft=true", False), (["broker-2", "broker-3"], "", False)],
)
def test_a_call_is_brief_or_stamped_and_keeps_its_key(cluster, web, signers, query, is_brief):
    keys = [keypair(cluster, name) for name in signers]
    body = json.dumps({"by": signers[0], "method": "count", "once": f"key{query}"}).encode()
    outcomes = []
    for _ in range(2):
        draft = web.post(f"application/calls{query}", body, **bearer(web, keys[0]))
        _, file = web.ask(f"/api/v1/drafts/{draft['id']}/file")
        for key in keys:
            signature = key.sign(bytes.fromhex(draft["message"]))
            web.post(f"drafts/{draft['id']}/signatures?key={key.public_key.hex()}&signature={signature.hex()}")
        outcomes.append(web.post(f"drafts/{draft['id']}/submission"))
    assert [each["code"] for each in outcomes] == ["ok", "already_done"]
    assert (draft["valid_until"] < 1_000 * time.time() + SHORT_LEAD_MS) == is_brief
    assert isinstance(Draft.decode(file).transaction.operations[-1], StampDraft) != is_brief
    web.reach(outcomes[0]["height"])
    assert web.get(f"application/results/{outcomes[0]['id']}")["values"] == [None]


def test_a_file_of_calls_that_lasts_a_day_needs_its_stamp(cluster):
    ledger = cluster.ledger("broker-1")
    draft = ledger.draft("call_application", by="broker-1", method="count", arguments="90")
    draft.transaction = replace(draft.transaction, operations=draft.transaction.operations[:-1])
    with pytest.raises(InvalidInput, match="no stamp"):
        ledger.sign(draft)


@pytest.mark.parametrize(("rules", "minutes"), [(9, 24 * 60), (10, 6)])
def test_a_new_call_can_pay_in_a_share_after_its_split(tmp_path, rules, minutes):
    share, application = "DE0007164600@CSDC", write(tmp_path / "vault.py", VAULT)
    options = {"brokers": 3, "processes": False, "rules": rules, "start": "2020-03-02"}
    with Cluster(1, application=application, **options) as cluster, served(folder_of(cluster.directory)) as web:
        market, key = cluster.ledger().market, keypair(cluster, "broker-1")
        market.define(asset=share, kind="security", decimals=0, issuer="broker-2", name="Share").check()
        market.issue(asset=share, target="broker-1", amount=10).check()
        split = {"kind": "split", "outturns": f"{share},2,1", "record_day": "2020-03-02"}
        market.announce_reorganisation(by="broker-2", asset=share, **split).check()
        cluster.fast_forward(datetime(2020, 3, 3, tzinfo=UTC) + timedelta(minutes=minutes))
        assert cluster.ledger().holdings("broker-1")[share] == 20
        body = json.dumps({"by": "broker-1", "method": "deposit", "pay": {share: "1"}}).encode()
        draft = web.post("application/calls", body, **bearer(web, key))
        signature = key.sign(bytes.fromhex(draft["message"]))
        web.post(f"drafts/{draft['id']}/signatures?key={key.public_key.hex()}&signature={signature.hex()}")
        assert web.post(f"drafts/{draft['id']}/submission")["code"] == "ok"
