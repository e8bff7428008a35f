"""What the library and the commands refuse to send, on networks of rules versions 9 and 10."""

from hashlib import sha256

import pytest

from p2pledger import Draft, InvalidInput, Keypair, accept_risk, sync
from p2pledger.primitives.names import genesis_account_id
from tests.client.api.market_calls import BOND, CASH, transfer_call

pytestmark = pytest.mark.slow
SHARE = "CNE100000007@CSDC"


@pytest.fixture(scope="module", params=[10, 9])
def cluster(request):
    options = {"processes": False, "index": False, "start": "2030-06-04T09:00+00:00", "rules": request.param}
    with sync.Cluster(1, seed=7, **options) as running:
        yield running


@pytest.fixture
def run(cluster, p2pledger):
    return lambda words: p2pledger(*words.split(), "-d", cluster.directory)


def code_of(call, *arguments, **fields):
    with pytest.raises(InvalidInput) as refusal:
        call(*arguments, **fields)
    return refusal.value.code


def hash_lock(ledger, secret, **terms):
    """Open a hash lock, and return the fields of its claim."""
    sides = {"account": "broker-1", "beneficiary": "broker-2", "asset": BOND, "amount": 1}
    opened = ledger.market.open_escrow(**sides, preimage_hash=sha256(secret).hexdigest(), **terms).check()
    return {"escrow": opened.made, "signers": "broker-2", "preimage": secret.hex()}


@pytest.mark.parametrize(
    ("terms", "changes"),
    [
        ({"expires_ms": "40s"}, {}),
        ({"expires_ms": "1d"}, {"preimage": b"the secret of another lock".hex()}),
        ({"expires_ms": "1d"}, {"escrow": "3c" * 32}),
        ({"expires_ms": "1d", "after_height": 10**9}, {}),
        ({"expires_ms": "1d", "after_ms": "1h"}, {}),
        ({"expires_ms": "1d", "signers": "CSDC", "threshold": 1}, {}),
    ],
)
def test_a_claim_that_may_fail_keeps_its_secret(cluster, terms, changes):
    ledger = cluster.ledger()
    claim = hash_lock(ledger, b"rosebud", **terms) | changes
    assert code_of(ledger.market.fulfil_escrow, **claim) == "risk_not_accepted"
    assert code_of(ledger.each_of, [("fulfil_escrow", claim)]) == "risk_not_accepted"
    assert code_of(ledger.submit, ledger.sign(ledger.draft("fulfil_escrow", **claim))) == "risk_not_accepted"


def test_no_route_publishes_the_secret_of_a_late_claim(cluster, run, tmp_path):
    ledger = cluster.ledger()
    claim = hash_lock(ledger, b"too late", expires_ms="1h")
    cluster.fast_forward("2h")
    signed = ledger.sign(ledger.draft_of([("fulfil_escrow", claim)]))
    signed.save(file := tmp_path / "claim.draft")
    assert code_of(ledger.submit, signed) == "risk_not_accepted"
    fulfil = "account escrow fulfil " + " ".join(f"--{name} {value}" for name, value in claim.items())
    for command in (fulfil, f"draft send {file}"):
        assert run(f"{command} --json").values["code"] == "risk_not_accepted"
        assert run(f"{command} --accept-risk exposed-secret --json").values["reason"] == "escrow_ended"


def test_a_claim_is_sent_alone_and_can_be_repeated(cluster):
    ledger = cluster.ledger()
    claim = hash_lock(ledger, b"in time", expires_ms="1h")
    call = "fulfil_escrow", claim
    assert code_of(ledger.all_of, [call, transfer_call()]) == "risk_not_accepted"
    assert code_of(ledger.post, ledger.draft_of([call]), by="broker-2") == "risk_not_accepted"
    first, again = (ledger.market.fulfil_escrow(**claim, once="claim-1").check() for _ in range(2))
    assert (again.id, again.is_repeat) == (first.id, True)


def key_refusal(ledger):
    """From rules version 10 on, the ledger refuses the key of a request. Before, the client does."""
    return "name_reused" if ledger.client.genesis.rules >= 10 else "other_route"


def test_a_key_pays_once_whichever_route_comes_first(cluster, run):
    ledger = cluster.ledger()
    before, pay = ledger.holdings("broker-2")[CASH], f"tx transfer broker-1 broker-2 {CASH} 3 --json --once"
    call = "transfer", {"source": "broker-1", "target": "broker-2", "asset": CASH, "amount": 3}
    assert run(f"{pay} direct").code == 0
    assert run(f"{pay} direct --for-approval").values["code"] == "other_route"
    assert code_of(ledger.request_approval, [call], once="direct") == "other_route"
    request = ledger.request_approval([call], once="requested")
    for _ in ("pending", "executed"):
        refused = run(f"{pay} requested")
        assert (refused.code > 0, request.id.hex()[:16] in refused.data) == (True, True)
        with sync.connect(cluster.directory) as other:
            assert code_of(other.all_of, [call], once="requested") == key_refusal(ledger)
        request = ledger.approve(request)
    assert ledger.holdings("broker-2")[CASH] == before + 6
    ledger.reject(ledger.request_approval([call], once="rejected"))
    ledger.all_of([call], once="rejected").check()
    ledger.transfer("broker-3", "broker-2", CASH, 3, once="requested").check()


def test_a_second_program_finds_the_request_of_a_four_eyes_account(cluster, run):
    ledger = cluster.ledger()
    joint = ledger.market.open(opener="broker-5", policy="2 of broker-5, broker-6").check().made
    ledger.transfer("broker-5", joint, CASH, 9).check()
    ledger.do("register_account", account=joint, owner="broker-5", custodian="CSDC", tier="broker", kind="own").check()
    pay = f"tx raw transfer --source {joint} --target broker-2 --asset {CASH} --amount 1"
    assert run(f"{pay} --once k --for-approval").code == 0
    with sync.connect(cluster.directory) as other:
        assert code_of(other.transfer, joint, "broker-2", CASH, 1, once="k") == key_refusal(ledger)
        item = "transfer", {"source": joint, "target": "broker-2", "asset": CASH, "amount": 1, "once": "k"}
        if ledger.client.genesis.rules >= 10:
            assert other.each_of([item])[0].reason.title == "key_reused"
        else:
            assert code_of(other.each_of, [item]) == "other_route"
        other.transfer(joint, "broker-2", CASH, 1, once="another").check()


def test_a_recovery_leaves_no_stolen_key_in_the_partys_other_accounts(cluster, run):
    ledger, new = cluster.ledger(), Keypair.from_seed(b"after the theft".ljust(32)).checked_public_key
    second = ledger.market.open(opener="broker-7", policy="1 of broker-7").check().made
    ledger.do("register_account", account=second, owner="broker-7", custodian="CSDC", tier="broker", kind="own").check()
    for account in (second, "broker-7"):
        ledger.market.set_recovery(account=account, guardians="CCDC", threshold=1, lock_hours=48).check()
    start = f"account recovery start --by CCDC --new-key {new}"
    done = run(f"{start} broker-7")
    assert (done.code, second in done.talk) == (2, True)
    done = run(f"{start} {second}")
    assert (done.code, genesis_account_id("broker-7").hex() in done.talk) == (2, True)
    with accept_risk("remaining-key"):
        ledger.market.start_recovery(account="broker-7", guardians="CCDC", policy=f"1 of {new}").check()
    assert "would still sign" in " ".join(run("party tasks broker-7").data.split())
    assert [run(f"{start} {account}").code for account in (second, "broker-7")] == [0, 0]
    assert "would still sign" not in " ".join(run("party tasks broker-7").data.split())


def test_several_new_keys_need_their_threshold(cluster, run):
    cluster.ledger().market.set_recovery(account="broker-8", guardians="CCDC", threshold=1, lock_hours=48).check()
    keys = " ".join(f"--new-key {Keypair.from_seed(bytes([n]) * 32).checked_public_key}" for n in (1, 2))
    start = f"account recovery start broker-8 --by CCDC {keys}"
    assert run(f"{start} --json").values["code"] == "missing_field"
    assert run(f"{start} --keys-needed 2").code == 0
    assert cluster.ledger().recovery("broker-8").latest[0].threshold == 2


def test_adding_a_holiday_erases_no_other(cluster, run):
    market, name = cluster.ledger().market, {"by": "CSDC", "name": "XTST"}
    hours = {"opening_minute": "08:00", "settlement_minute": "12:00", "cut_off_minute": "17:00", "late": "move"}
    market.set_calendar(**name, **hours, zone="UTC", weekend="", holidays="2020-01-01,2030-10-03").check()
    assert code_of(market.set_calendar, **name, holidays="2030-11-01") == "risk_not_accepted"
    amend = "market calendar set --by CSDC --name XTST --holidays"
    assert "would drop 2030-10-03" in run(f"{amend} 2030-11-01").talk
    assert run(f"{amend} 2030-10-03,2030-11-01").code == 0
    assert run(f"{amend} 2030-11-01 --accept-risk dropped-item").code == 0
    market.set_calendar(**name, holidays="2030-11-01,2030-11-04,2030-11-05").check()
    assert code_of(market.set_calendar, **name, holidays="2030-11-04,without 2030-11-01") == "risk_not_accepted"
    market.set_calendar(**name, holidays="without 2030-11-01").check()
    assert len(cluster.ledger().operation("set_calendar", **name, late="move").holidays) == 2


def test_the_signers_of_a_repo_agree_to_its_amounts(cluster, run, tmp_path):
    ledger, day = cluster.ledger(), "2030-06-04"
    market, file = ledger.market, tmp_path / "repo.draft"
    terms = {
        "seller": "broker-3",
        "buyer": "broker-4",
        "kind": "pledged_repo",
        "asset": BOND,
        "units": 7,
        "money": CASH,
    }
    eligible = f"{BOND},10%;{SHARE},50%"
    market.agree_repo_terms(by="broker-3", other="broker-4", money=CASH, eligible=eligible, publishers="CSDC").check()
    assert code_of(market.open_repo, **terms) == "missing_field"
    assert code_of(ledger.draft_of, [("open_repo", {**terms, "rate": "2%"})]) == "no_price"
    with pytest.raises(InvalidInput, match=f"there is no usable price: {BOND} of "):
        ledger.draft_of([("open_repo", {**terms, "rate": "2%"})])
    for asset, price in (BOND, "80"), (SHARE, "25"):
        market.publish_value(by="CSDC", name=asset, day=day, value=price).check()
    options = " ".join(f"--{name} {value}" for name, value in terms.items())
    assert run(f"repo open {options} --rate 2% --draft {file}").code == 0
    market.correct_value(by="CSDC", name=BOND, day=day, value="120", reason="mistyped").check()
    before = ledger.holdings("broker-4")[CASH]
    ledger.submit(ledger.sign(draft := Draft.load(file))).check()
    cluster.fast_forward("1d")
    assert before - ledger.holdings("broker-4")[CASH] == 504  # 7 x 80 x 90 %
    substitution = ledger.operation("substitute_repo", repo=draft.transaction.operations[0].id.hex(), asset=SHARE)
    assert substitution.units == 41  # 504 / 12.50, rounded up


def test_a_published_percentage_is_refused_before_it_is_sent(cluster, run):
    refused = run("market publish-value --by CSDC --name SHIBOR-3M --date 2030-01-02 --value 99.5% --json")
    assert (refused.code, refused.values["code"]) == (2, "bad_field")
    rate = {"who": "CSDC", "name": "SHIBOR-3M", "day": "2030-01-02"}
    assert code_of(cluster.ledger().publish_price, **rate, price="1.8%") == "bad_field"


def test_the_day_of_a_price_is_not_guessed(cluster):
    ledger, close = cluster.ledger(), {"who": "CSDC", "name": "NEW-YORK-CLOSE", "price": "41.5"}
    assert code_of(ledger.publish_price, **close) == "missing_field"
    assert ledger.publish_price(**close, day="today UTC").ok
