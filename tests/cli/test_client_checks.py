"""The client protects a network of rules version 9, and refuses fractions on every network."""

import json

import pytest

from p2pledger import InvalidInput, P2PLedgerError, accept_risk, sync
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.notation.options import options_for
from p2pledger.primitives.responses.contract_texts import ContractTexts
from tests.market.features.contracts.contracts import option

BOND, RIGHTS = "CND100000017@CSDC", "US88160R1014@CSDC"
pytestmark = pytest.mark.slow


@pytest.fixture(scope="module", params=[9, 10])
def cluster(request):
    with sync.Cluster(1, seed=7, processes=False, index=False, start="2026-03-02", rules=request.param) as made:
        made.rules_version = request.param
        yield made


def test_only_rules_with_waiting_fixings_get_an_age_by_default(p2pledger, cluster, tmp_path):
    (file := tmp_path / "call.json").write_text(json.dumps({"terms": option()}))
    sides = "--by", "broker-1", "--with", "broker-2", "--publisher", "CSDC"
    done = p2pledger("contract", "agree", file, *sides, "--json", "-d", cluster.directory)
    assert done.code == 0, done
    found = cluster.ledger().client.view(
        ContractTexts, "contract_texts", bytes.fromhex(json.loads(done.data)["contract"])
    )
    assert decode_operation(found.statement.agreement).greatest_age == {9: 0, 10: 5}[cluster.rules_version]


def test_rights_that_make_fractions_need_a_rounding(cluster):
    market = cluster.ledger().market
    market.define(asset=RIGHTS, kind="security", decimals=0, issuer="CCDC", name="Rights").check()
    terms = {"by": "CCDC", "salt": bytes(16), "kind": "rights", "asset": BOND, "money": RIGHTS, "per": 10, "amount": 1}
    dates = {"record_day": "2026-03-10", "payment_day": "2026-03-11"}
    with pytest.raises(InvalidInput, match="makes fractions"):
        market.announce_action(**terms, **dates)
    with accept_risk("other-register"):
        market.announce_action(**terms, **dates, rounding="down").check()
        market.announce_action(by="CCDC", salt=bytes(16), payment_day="2026-03-12").check()


def test_no_hash_lock_opens_for_a_beneficiary_that_may_not_hold_the_asset(p2pledger, cluster):
    ledger = cluster.ledger()
    lock = {"account": "broker-1", "beneficiary": "broker-2", "asset": BOND, "amount": "5", "preimage_hash": "ab" * 32}
    ledger.market.open_escrow(**lock, expires_ms="1d").check()
    ledger.market.set_holder_rules(by="CSDC", asset=BOND, required="kyc").check()
    before = ledger.holdings("broker-1")[BOND]
    options = options_for("open_escrow", lock)
    done = p2pledger("account", "escrow", "open", *options, "--expires", "1d", "-d", cluster.directory)
    assert (done.code != 0, "kyc" in done.talk + done.data) == (True, True), done
    with pytest.raises(P2PLedgerError) as raised:
        ledger.market.open_escrow(**lock, expires_ms="1d").check()
    assert (raised.value.code, ledger.holdings("broker-1")[BOND]) == ("ineligible", before)


def test_a_repeated_dividend_is_refused_and_a_special_one_is_confirmed(p2pledger, cluster):
    line = "asset action announce --by CSDC --kind dividend --asset CNE100000007@CSDC --per 1 --money CNY@ICBC"

    def announce(*more):
        dates = "--record-date", "2026-04-14", "--payment-date", "2026-04-15"
        return p2pledger(*line.split(), *dates, *more, "-d", cluster.directory)

    assert announce("--amount", 2).code == 0
    assert "was announced before" in announce("--amount", 2).talk
    assert announce("--amount", 3).code == 2
    assert announce("--amount", 3, "--accept-risk=repeated-action").code == 0
