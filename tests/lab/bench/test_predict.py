"""Predictions. A fake processor clock makes the simulations deterministic."""

import json
from dataclasses import asdict, replace
from functools import cache
from itertools import count

import pytest

from p2pledger.cli.measurement.predict import report_text
from p2pledger.engine.network.topology import Topology
from p2pledger.lab.bench.predict.calibration import cold_factor, measure_costs
from p2pledger.lab.bench.predict.capacity import Capacity, UnitCosts, capacity_of, unit_costs, with_batch_cost
from p2pledger.lab.bench.predict.placement import in_regions, names_of, placed
from p2pledger.lab.bench.predict.prediction import CapacityCheck, ClusterCheck, Prediction, Report, predict
from p2pledger.lab.bench.predict.trial import Sample, Setup, Silent, Trial
from p2pledger.lab.sim.timed import Costs, Usage
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError

TEN_MS = Setup(4, Topology.parse("[network]\nlatency_ms = 10"))
FREE = Costs()


@cache
def lone_trades(costs=FREE, step_ns=0, shared_cores=0):
    trial = Trial(TEN_MS, costs, Silent(), shared_cores=shared_cores, meter_ns=count(0, step_ns).__next__)
    trial.network.run_until(trial.network.now_us + 1_000_000)
    return trial.offer(1, 4, 0)


@pytest.mark.slow
def test_free_work_leaves_the_message_delays():
    sample = lone_trades()
    assert (sample.trades, sample.usage.batches, sample.usage.work_us) == (4, 4, 0)
    assert all(30 <= each <= 60 and each % 10 < 1 for each in sample.latencies_ms), sample.latencies_ms


@pytest.mark.slow
def test_both_votes_wait_for_the_disk():
    free, slow = lone_trades(), lone_trades(Costs(sync_waits_us=(20_000,)))
    assert all(late >= early + 40 for early, late in zip(free.latencies_ms, slow.latencies_ms, strict=True))


@pytest.mark.slow
def test_steps_sockets_cold_caches_and_shared_cores_each_add_latency():
    samples = [
        lone_trades(),
        lone_trades(step_ns=300_000),
        lone_trades(Costs(socket_us=300), step_ns=300_000),
        lone_trades(Costs(socket_us=300, cold_factor=3), step_ns=300_000),
        lone_trades(Costs(socket_us=300, cold_factor=3), step_ns=300_000, shared_cores=1),
    ]
    totals = [sum(sample.latencies_ms) for sample in samples]
    assert totals == sorted(set(totals))


def test_a_network_without_a_quorum_is_reported():
    apart = Topology.parse('[[links]]\nbetween = ["CCDC", "CSDC"]\ncut = true')
    with pytest.raises(P2PLedgerError, match="settled nothing"):
        Trial(Setup(2, apart), FREE, Silent(), meter_ns=lambda: 0)


def test_a_hundred_validators_spread_evenly_over_the_default_regions():
    topology = placed(in_regions(), names_of(100))
    assert [len(region.nodes) for region in topology.regions] == [20] * 5
    assert topology.link_shape("CCDC", "CSDC").latency_us == 8_800
    assert Topology.parse(topology.to_manifest()) == topology


def test_validators_inherit_the_places_and_links_of_a_manifest_s_nodes():
    manifest = Topology.parse(
        '[regions.paris]\nnodes = ["A", "B"]\n[regions.tokyo]\nnodes = ["C"]\nbandwidth_mbit = 8\n'
        '[[links]]\nbetween = ["A", "C"]\nlatency_ms = 500'
    )
    topology = placed(manifest, "uvwxyz")
    assert [region.nodes for region in topology.regions] == [tuple("uvwx"), tuple("yz")]
    assert [topology.link_shape(name, "z").latency_us for name in "uvwx"] == [500_000, 500_000, 109_800, 109_800]
    assert topology.uplink_rate("y") == 1_000_000
    assert placed(manifest, "CBA") == manifest


def sample(rate, batches, latency_ms=400.0):
    """One second in which 10 blocks cost 5 ms each, a batch 200 us, a trade 50 us, and the commits 30 ms."""
    work_us = 10 * 5_000 + batches * 200 + rate * 50
    usage = Usage(work_us, sync_us=30_000, commits_us=30_000, sent_bytes=rate * 500 * 6 / 7, batches=batches)
    return Sample(rate, [latency_ms], rate, 1.0, rate, 500, 10, usage)


UNITS = UnitCosts(5_000, 200, 50, batches_per_s=30, link_bytes=500, growth_s=0.0)


def test_the_probes_give_the_unit_costs():
    found = unit_costs(sample(5, 5), sample(280, 200), sample(3_500, 210))
    assert asdict(found) == pytest.approx(asdict(UNITS))


def test_a_burst_at_full_size_corrects_the_time_per_batch():
    found = with_batch_cost(replace(UNITS, batch_us=900), sample(100, 100), sample(1_200, 1_000))
    assert (found.block_us, found.batch_us) == pytest.approx((5_000, 200), rel=0.01)


@pytest.mark.parametrize(
    ("setup", "growth_s", "expected", "limit"),
    [
        (Setup(30), 0.0, (900_000 - 30 * 30 * 200) / 50, "processor"),
        (Setup(100), 0.0, (900_000 - 100 * 30 * 200) / 50, "processor"),
        (Setup(7, Topology(uplink_bytes_per_s=1_000_000)), 0.0, 900_000 / (500 * 6 / 7), "uplink"),
        (Setup(7, parameters={"block_bytes": 300_000}), 0.0, 0.9 * 10 * 300_000 / 500, "block_bytes"),
        (Setup(30, parameters={"max_block_batches": 50}), 0.0, 0.9 * 10 * 50, "max_block_batches"),
        (Setup(30), 0.001, 100 + 1_000, "latency objective"),
    ],
)
def test_the_model_names_the_first_limit(setup, growth_s, expected, limit):
    capacity = capacity_of(setup, sample(100, 100), replace(UNITS, growth_s=growth_s), 800)
    assert (capacity.trades_per_s, capacity.limited_by) == (pytest.approx(expected, abs=1), limit)


def test_a_missed_objective_gives_no_capacity():
    assert capacity_of(Setup(30), sample(100, 100), UNITS, 399) == Capacity(0, "latency objective", {})


def test_the_cold_factor_explains_the_real_processor_time():
    usage = Usage(work_us=1_000, cold_us=400)
    assert (cold_factor(1_600, usage), cold_factor(900, usage)) == (2.5, 1.0)


@pytest.mark.parametrize(
    "arguments",
    [
        {"validators": [30, 0]},
        {"validators": [201]},
        {"rate": 0},
        {"seconds": 61},
        {"objective_ms": -1},
        {"runs": 0},
        {"parameters": {"block_byte": 1}},
    ],
)
def test_bad_arguments_are_refused_before_anything_runs(arguments):
    with pytest.raises(InvalidInput):
        predict(**arguments)


def test_an_unknown_region_gets_a_suggestion():
    with pytest.raises(InvalidInput) as refused:
        in_regions(["frankfort"])
    assert "frankfurt" in refused.value.hint


def test_the_report_shows_errors_and_missing_figures():
    capacity = Capacity(12_345, "processor", {"processor": 12_345})
    report = Report(
        FREE,
        UNITS,
        (Prediction(30, 410.2, 600.0, 8.0, 0.2, capacity), Prediction(100, None, None, 1.0, 1.0, Capacity(0, "", {}))),
        (ClusterCheck(4, 250.0, 270.0, 300.0, -0.1, 400.0, 450.0), ClusterCheck(7, 1.0, 2.0, None, None, 3.0, None)),
        CapacityCheck(4, capacity, 700.0, 13_717, 13_000, 0.055),
        load_average=3.0,
    )
    text = report_text(report, 100, 1_500)
    assert all(part in text for part in ("12,300", "-10 %", "error +6 %", "did not settle", "ran late", "not idle"))
    assert json.loads(json.dumps(asdict(report)))["predictions"][1]["p99_ms"] is None


@pytest.mark.slow
def test_calibration_measures_real_sockets_a_real_store_and_real_validators():
    costs = measure_costs(Silent())
    assert min(costs.socket_us, costs.socket_byte_ns, costs.commit_us) > 0
    assert len(costs.sync_waits_us) > 20
    assert costs.cold_factor >= 1
