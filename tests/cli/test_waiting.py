"""A command whose effect waits for somebody else says so, in its text and in its JSON."""

import json
import shlex
from datetime import UTC, datetime, timedelta

import pytest

from p2pledger import sync
from p2pledger.cli.shared.waiting import ALWAYS, DEPENDS
from p2pledger.client.access.consortium import MemberPlan
from p2pledger.primitives.notation.values import OPERATIONS_BY_NAME

BOND, CASH = "CND100000017@CSDC", "CNY@ICBC"


def test_the_tables_name_operations() -> None:
    assert {*ALWAYS, *DEPENDS} <= set(OPERATIONS_BY_NAME)


@pytest.mark.slow
def test_each_step_says_for_whom_it_waits(p2pledger, tmp_path) -> None:
    today = datetime.now(UTC).date()
    with sync.Cluster(1, seed=7, processes=False) as cluster:

        def run(line: str) -> str:
            done = p2pledger(*shlex.split(line), "--directory", cluster.directory)
            assert done.code == 0, done
            return done.data

        def waits(line: str) -> list[str]:
            return [each.removeprefix("waits for ") for each in run(line).splitlines() if each.startswith("waits for ")]

        legs = f"--legs 'broker-1,broker-2,{BOND},7; broker-2,broker-1,{CASH},700'"
        terms = f"--reference T-1 --trade-date {today} --settlement-date {today + timedelta(3)} {legs}"
        assert waits(f"instruction enter --by broker-1 --counterparty broker-2 {terms}") == [
            "broker-2 to affirm instruction T-1"
        ]
        assert waits(f"instruction enter --by broker-2 --counterparty broker-1 {terms}") == []
        hold = "instruction hold --instruction T-1 --by"
        assert waits(f"{hold} broker-2") == []
        assert waits(f"{hold} broker-1 --off") == ["broker-2 to release instruction T-1 from hold"]
        assert waits(f"{hold} broker-2 --off") == []

        cancel = "instruction cancel --instruction T-1 --by"
        [asked] = waits(f"{cancel} broker-1")
        assert asked.startswith("broker-2 to cancel too: instruction T-1 is not cancelled yet, and can still settle")
        assert json.loads(run(f"{cancel} broker-1 --json"))["waits_for"] == [asked]
        assert waits("instruction keep --instruction T-1 --by broker-2") == []
        draft = tmp_path / "cancel.draft"
        run(f"{cancel} broker-1 --draft {draft}")
        posted = json.loads(run(f"draft post {draft} --by broker-3 --json"))
        assert posted["waits_for"] == ["broker-1 to sign"]
        assert waits(f"draft sign {posted['id']} broker-1") == [asked]
        assert waits(f"{cancel} broker-2") == []

        assert waits("instruction allow-partial --by broker-1")
        quoted = f"--security {BOND} --money {CASH} --quantity 10 --expires 30m"
        assert waits(f"market board indicate --by broker-1 --side buy {quoted}") == [ALWAYS["post_indication"]]
        request = json.loads(run(f"market board request --by broker-1 --side buy {quoted} --dealers broker-2 --json"))
        answer = f"--answers {request['object']} --side sell --price 100 {quoted}"
        quote = json.loads(run(f"market board quote --by broker-2 {answer} --json"))
        assert [each["waits_for"][0].partition(":")[0] for each in (request, quote)] == [
            *("the dealers' quotes", "the other side")
        ]
        accepted = f"--quote {quote['object']} --security {BOND} --quantity 10"
        assert waits(f"market board accept --by broker-1 {accepted}") == []
        offer = f"--gives {BOND} --gives-amount 1 --takes {CASH} --takes-amount 99 --lots 1 --expires 30m"
        assert waits(f"market offer place --by broker-1 {offer}")[0].startswith("a taker")
        assert waits(f"market offer place --by broker-1 {offer} --simulate") == []
        escrow = f"--asset {CASH} --amount 1 --beneficiary broker-2 --after 10m --expires 30m"
        assert waits(f"account escrow open --by broker-1 {escrow}")[0].startswith("its fulfilment")
        assert waits(f"tx transfer broker-1 broker-2 {CASH} 1") == []


@pytest.mark.slow
def test_a_payment_waits_only_while_it_is_queued(p2pledger) -> None:
    members = [MemberPlan("PBOC", ("central_bank",), "PBOC"), MemberPlan("CMBC", ("bank",), "CMBC")]
    members.append(MemberPlan("AUDITOR", ("auditor",)))
    with sync.Cluster(1, seed=7, processes=False, members=members) as cluster, cluster.ledger() as ledger:
        for bank in ("PBOC", "CMBC"):
            ledger.do("define", asset=f"CNY@{bank}", kind="money", decimals=2, issuer=bank, name="Yuan").check()
        ledger.do("authorise_money", central_bank="PBOC", asset="CNY@PBOC", kind="base").check()
        for bank in ("ICBC", "CMBC"):
            terms = {"reserve_asset": "CNY@PBOC", "reserve_account": bank, "attestor": "AUDITOR"}
            terms |= {"central_bank": "PBOC", "kind": "bank", "greatest_age_ms": 3_600_000}
            ledger.do("authorise_money", asset=f"CNY@{bank}", **terms).check()
        ledger.do("issue", asset="CNY@PBOC", target="ICBC", amount=5).check()
        pay = f"money pay --payer broker-1 --payee broker-2 --source-asset {CASH} --target-asset CNY@CMBC --amount"
        paid, queued = (p2pledger(*pay.split(), amount, "-d", cluster.directory).data for amount in (5, 6))
        assert (paid.startswith("final"), "waits for" in paid) == (True, False)
        assert "waits for reserves of the payer's bank" in queued
