"""Two of four validators run the previous release, which lacks the newer views. The other two can answer."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from p2pledger import InvalidInput, Keypair, accept_risk, sync
from p2pledger.client.access.institution import Institution
from p2pledger.client.access.node_selection import other_endpoints
from tests.access.false_answers import Wire
from tests.access.offices import join_without_node
from tests.cli.conftest import p2pledger as p2pledger
from tests.client.api.market_calls import BOND, CASH

pytestmark = pytest.mark.slow
A, B = "broker-1", "broker-2"
NEWER_VIEWS = {"view instruction_entries", "view account_keys", "view amended_terms"}


@pytest.fixture
def ledger(p2pledger, tmp_path, monkeypatch, request):
    def lack_views(subjects, message):
        if subjects <= NEWER_VIEWS:
            return replace(message, code="unknown_view", result=("there is no such view",))
        return message

    with sync.Cluster(4, seed=7, processes=False, index=False, rules=9, directory=tmp_path / "net") as cluster:
        office = join_without_node(p2pledger, cluster, A, tmp_path / A)
        older = [endpoint.node_key for _, endpoint in other_endpoints(Institution.load(office))]
        older = older[: getattr(request, "param", 2)]
        Wire(monkeypatch).lies = dict.fromkeys(older, lack_views)
        with sync.connect(office) as connected:
            yield connected


def test_an_instruction_of_the_previous_release_is_not_entered_again(ledger):
    today = datetime.now(UTC).date()
    fields = {"by": A, "counterparty": B, "reference": "T-1", "legs": [f"{A},{B},{BOND},1", f"{B},{A},{CASH},10"]}
    fields |= {"trade_day": str(today), "settle_day": str(today + timedelta(2))}
    ledger.do("instruct", **fields, salt="07" * 16).check()  # That release drew a random salt.
    with pytest.raises(InvalidInput, match="was entered before"):
        ledger.do("instruct", **fields)


def test_a_leaked_key_is_removed(ledger):
    leaked = Keypair.from_seed(bytes(range(32))).checked_public_key
    ledger.do("set_policy", account=A, policy=f"1 of {A},{leaked}").check()
    assert ledger.do("set_policy", account=A, policy=f"1 of {A}").ok


@pytest.mark.parametrize("ledger", [3], indirect=True)
def test_checks_that_too_few_validators_can_make_refuse_the_call(ledger):
    today = str(datetime.now(UTC).date())
    fields = {"by": A, "counterparty": B, "reference": "T-1", "legs": [f"{A},{B},{BOND},1"]}
    with pytest.raises(InvalidInput, match="cannot check whether instruction T-1") as caught:
        ledger.do("instruct", **fields, trade_day=today, settle_day=today)
    assert (caught.value.code, "upgrade it" in caught.value.hint) == ("unknown_view", True)

    leaked = Keypair.from_seed(bytes(range(32))).checked_public_key
    ledger.do("set_policy", account=A, policy=f"1 of {A},{leaked}").check()
    with pytest.raises(InvalidInput, match="cannot check whether a removed key"):
        ledger.do("set_policy", account=A, policy=f"1 of {A}")
    with accept_risk("remaining-key"):
        assert ledger.do("set_policy", account=A, policy=f"1 of {A}").ok
