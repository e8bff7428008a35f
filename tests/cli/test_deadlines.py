"""Commands report a transaction's outcome also after its deadline, when the state has forgotten it."""

import pytest

from p2pledger.sync import Cluster

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("has_index", [False, True])
def test_a_settled_payment_is_shown_after_its_deadline(p2pledger, tmp_path, has_index):
    place = "--json", "-d", tmp_path / "cluster"
    with Cluster(1, seed=7, directory=tmp_path / "cluster", index=has_index, processes=False) as cluster:
        pay = "tx", "transfer", "broker-1", "broker-2", "CNY@ICBC"
        paid, refused = (p2pledger(*pay, amount, *place).values for amount in (1, 10**12))
        cluster.advance("10m")
        assert p2pledger(*pay, 2, *place).code == 0
        for sent, exit_code in (paid, 0), (refused, 1):
            shown = p2pledger("tx", "show", sent["id"], "--valid-until", sent["valid_until"], *place)
            assert (shown.code, shown.values["found"]) == (exit_code, True)
            assert (shown.values["height"], shown.values["reason"]) == (sent["height"], sent["reason"])
        unsent = p2pledger("tx", "show", "ab" * 32, "--valid-until", paid["valid_until"], *place[1:])
        assert (unsent.code, "can no longer become final" in unsent.talk) == (1, True)
