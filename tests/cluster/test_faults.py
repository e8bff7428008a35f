"""What was asked to go wrong: who is concerned, and how it is told to people."""

from __future__ import annotations

import json

import pytest

from p2pledger.cluster.faults import Faults
from p2pledger.cluster.local import Cluster
from p2pledger.primitives.errors import InvalidInput
from tests.cluster.votes import CASH, pay

NODES = ("CCDC", "CSDC", "VENUE-A", "VENUE-B")


def test_one_group_is_cut_off_from_all_others() -> None:
    faults = Faults()
    faults.cut([["VENUE-A"]], NODES)
    assert faults.strangers_of("VENUE-A") == ["CCDC", "CSDC", "VENUE-B"]
    assert faults.strangers_of("CCDC") == ["VENUE-A"]
    assert list(faults.sentences()) == ["partition VENUE-A | CCDC,CSDC,VENUE-B"]


def test_several_groups_are_cut_off_from_each_other_and_whoever_is_in_none_reaches_all() -> None:
    faults = Faults()
    faults.cut([["CCDC"], ["CSDC", "VENUE-A"]], NODES)
    assert faults.strangers_of("CCDC") == ["CSDC", "VENUE-A"]
    assert faults.strangers_of("VENUE-A") == ["CCDC"]
    assert faults.strangers_of("VENUE-B") == []


def test_nobody_stands_on_two_sides() -> None:
    with pytest.raises(InvalidInput, match="CCDC cannot be on two sides"):
        Faults().cut([["CCDC"], ["CSDC", "CCDC"]], NODES)


def test_a_delay_lies_in_both_directions() -> None:
    faults = Faults()
    faults.delay("CCDC", "CSDC", 20)
    faults.delay("CSDC", "VENUE-A", 30)
    assert faults.delays_from("CSDC") == {"CCDC": 20, "VENUE-A": 30}
    assert faults.delays_from("CCDC") == {"CSDC": 20}
    assert faults.delays_from("VENUE-B") == {}
    faults.delay("CSDC", "CCDC", 0)
    assert list(faults.sentences()) == ["delay CSDC VENUE-A 30 ms more"]


def test_every_fault_has_a_sentence() -> None:
    faults = Faults()
    faults.bandwidth("CCDC", 2.5)
    faults.bandwidth("CSDC", 0)
    faults.skew("VENUE-A", -400)
    faults.skew("VENUE-B", 86_400_000.0)
    assert list(faults.sentences()) == [
        "bandwidth CCDC 2.5 Mbit/s",
        "bandwidth CSDC without a bound",
        "skew VENUE-A -400 ms",
        "skew VENUE-B +86400000 ms",
    ]


@pytest.mark.parametrize("amount", [-1.0, float("nan"), float("inf")])
def test_amounts_that_make_no_sense_are_refused(amount: float) -> None:
    for ask in (lambda: Faults().delay("a", "b", amount), lambda: Faults().bandwidth("a", amount)):
        with pytest.raises(InvalidInput):
            ask()
    with pytest.raises(InvalidInput):
        Faults().skew("a", amount * 1e12)
    with pytest.raises(InvalidInput, match="itself"):
        Faults().delay("a", "a", 1)


def test_losses_of_nodes_and_links_combine() -> None:
    faults = Faults()
    faults.loss("CCDC", 10)
    faults.loss("CSDC", 50, to="CCDC")
    assert faults.losses_from("CCDC", NODES) == pytest.approx({"CSDC": 0.55, "VENUE-A": 0.1, "VENUE-B": 0.1})
    assert faults.losses_from("VENUE-A", NODES) == {"CCDC": 0.1}
    assert list(faults.sentences()) == ["loss CCDC 10 %", "loss CCDC CSDC 50 %"]
    assert Faults.of_json(json.loads(json.dumps(faults.as_json()))) == faults
    faults.loss("CCDC", 0)
    faults.loss("CCDC", 0, to="CSDC")
    assert faults == Faults() == Faults.of_json({"groups": [], "delays_ms": [], "bandwidths_mbit": {}, "skews_ms": {}})
    for percent, to in ((51, ""), (-1, ""), (float("nan"), ""), (1, "CCDC")):
        with pytest.raises(InvalidInput):
            faults.loss("CCDC", percent, to)


@pytest.mark.slow
async def test_loss_delays_payments_and_loses_none() -> None:
    async with Cluster(2, seed=7, processes=False) as cluster:
        cluster.loss("CSDC", 30)
        assert cluster.faults == ("loss CSDC 30 %",)
        times_ms = [(await pay(cluster, 1)).time_ms for _ in range(5)]
        assert times_ms[-1] - times_ms[0] >= 200, "at least one retransmission timeout"
        cluster.heal()
        assert cluster.faults == ()
        assert (await (await cluster.ledger()).holdings("broker-1"))[CASH] == 10_000_000 - 5
