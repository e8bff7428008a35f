"""A repeated or outdated command says what has happened before."""

from datetime import UTC, datetime, timedelta

import pytest

from p2pledger import InvalidInput, sync
from tests.client.api.market_calls import BOND, CASH, transfer_call

pytestmark = pytest.mark.slow
SHARE = "DE0007164600@CSDC"


@pytest.fixture
def cluster():
    with sync.Cluster(1, seed=7, processes=False, index=False) as running:
        market = running.ledger().market
        market.define(asset=SHARE, kind="security", decimals=0, issuer="broker-8", name="Share").check()
        market.issue(asset=SHARE, target="broker-1", amount=100).check()
        yield running


@pytest.fixture
def run(cluster, p2pledger):
    return lambda *words: p2pledger(*words, "-d", cluster.directory)


def day(days):
    return str(datetime.now(UTC).date() + timedelta(days))


def test_a_repeated_instruction_names_the_first_and_its_status(run):
    legs = f"broker-1,broker-2,{BOND},7; broker-2,broker-1,{CASH},700"
    enter = "instruction", "enter", "--by", "broker-1", "--counterparty", "broker-2", "--legs", legs
    enter += "--trade-date", day(0), "--settlement-date", day(2)
    first = run(*enter, "--own-reference", "A-9", "--json").values["object"]
    assert f"instruction {first[:16]} is unmatched" in run(*enter, "--own-reference", "A-9").talk
    assert run("instruction", "cancel", "--by", "broker-1", "--instruction", "A-9").code == 0
    assert f"instruction {first[:16]} is cancelled" in run(*enter, "--own-reference", "A-9").talk
    assert run(*enter, "--own-reference", "A-10").code == 0
    assert [run(*enter, "--reference", each).code for each in ("T-1", "T-1", "t-1", "7", "07")] == [0, 1, 0, 0, 0]


def test_a_draft_that_is_sent_again_is_a_repeat_and_its_posting_no_task(cluster, run, tmp_path):
    ledger, file = cluster.ledger(), tmp_path / "sale.draft"
    draft = ledger.draft_of([transfer_call()])
    ledger.post(draft, by="broker-2")
    assert "sign_draft" in run("party", "tasks", "broker-1", "--json").data
    ledger.sign(draft).save(file)
    assert [run("draft", "send", file, "--json").values["is_repeat"] for _ in range(2)] == [False, True]
    assert "sign_draft" not in run("party", "tasks", "broker-1", "--json").data


def test_a_draft_from_before_a_split_is_neither_signed_nor_posted(cluster, run, tmp_path):
    ledger, file = cluster.ledger(), tmp_path / "early.draft"
    other = ledger.draft_of([transfer_call()])
    ledger.draft_of([transfer_call(asset=SHARE, amount=5)]).save(file)
    split = {"kind": "split", "asset": SHARE, "outturns": f"{SHARE},2,1", "record_day": day(2)}
    ledger.market.announce_reorganisation(by="broker-8", **split).check()
    cluster.fast_forward(timedelta(days=6))
    for words in ("sign", file, "broker-1"), ("post", file, "--by", "broker-2"):
        assert run("draft", *words, "--json").values["what"] == f"the draft is void after the split of {SHARE}"
    for draft in other, ledger.draft_of([transfer_call(asset=SHARE, amount=5)]):
        assert ledger.post(draft, by="broker-2").status == "open"


def test_a_funded_payment_is_not_funded_again(cluster, run):
    market = cluster.ledger().market
    terms = {"kind": "dividend", "asset": SHARE, "per": 1, "money": CASH, "amount": "1.02"}
    action = market.announce_action(by="broker-8", record_day=day(1), payment_day=day(20), **terms).check().made
    cluster.fast_forward(timedelta(days=6))
    fund = "asset", "action", "fund", "--action", action[:8], "--money", CASH, "--amount", "51.00"
    assert [run(*fund).code for _ in range(3)] == [0, 0, 2]
    with pytest.raises(InvalidInput, match="fully funded"):
        market.fund_action(action=action, money=CASH, amount="102.00")
