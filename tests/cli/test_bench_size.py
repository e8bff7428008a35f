"""``p2pledger bench size``: its answers for a fake cluster with known limits, and its real parts."""

import signal
import subprocess
import sys
from collections import Counter
from dataclasses import asdict, dataclass, field, replace
from itertools import combinations
from math import inf
from pathlib import Path
from xml.etree import ElementTree

import pytest

from p2pledger.client.access.consortium import Consortium, validator_names
from p2pledger.engine.network.topology import Topology
from p2pledger.lab.bench.capacity_vote import terms_to_vote
from p2pledger.lab.bench.early_end import FELL_BEHIND
from p2pledger.lab.bench.histogram import Histogram
from p2pledger.lab.bench.network_plan import NetworkPlan
from p2pledger.lab.bench.outage import most_central
from p2pledger.lab.bench.predict.trial import Silent
from p2pledger.lab.bench.results import Results
from p2pledger.lab.bench.runner import fresh_run
from p2pledger.lab.bench.settlement_run import Plan, trades_for
from p2pledger.lab.bench.size.links import has_latency, in_local_order, with_round_trips
from p2pledger.lab.sim.timed import Costs
from p2pledger.primitives.errors import P2PLedgerError
from tests.lab import registry
from tests.lab.bench.sample_results import MACHINE
from tests.lab.bench.surfaces import Surface

pytestmark = pytest.mark.slow

FILE_TRADE = "broker-1,broker-2,ZZ0000000008@CCDC,1,CNY@ICBC,1\n"


def rate_of(plan):
    return int(plan.arrivals.partition(":")[2])


@dataclass
class Network:
    """It makes 20 blocks a second, and carries ``peak`` trades a second for seconds and ``lasting`` for longer."""

    peak: int = 10_000
    lasting: int = 7_000
    floor_ms: int = 200
    best_interval_ms: int = 0
    change: object = lambda plan: {}
    plans: list = field(default_factory=list)
    overhead_s: float = 0.0
    """The time of a run beside its window. At 0, the clock stands still."""
    now_s: float = 0.0

    def run(self, kind, values, progress, options):
        self.plans.append(plan := Plan(**values))
        rate, parameters = rate_of(plan), plan.parameters
        uplink = Topology.parse(plan.network).uplink_bytes_per_s or inf
        carried = min(
            rate, self.peak if plan.seconds < 30 else self.lasting, uplink / 400, parameters["block_bytes"] * 20 / 460
        )
        signing_s = self.overhead_s * 1e-5 * rate * plan.seconds
        ends_early = options["ends_early"] and plan.seconds > 10 and carried < 0.75 * rate
        if self.overhead_s:
            self.now_s += self.overhead_s + signing_s + (10 if ends_early else plan.seconds)
        if ends_early:
            raise P2PLedgerError("the backlog grows", code=FELL_BEHIND)
        waiting_ms = abs(parameters["block_interval_ms"] - self.best_interval_ms)
        latency_ms = (self.floor_ms + waiting_ms) * (2 if kind == "outage" else 1)
        series = [(at, rate * at, carried * at) for at in range(int(plan.seconds) + 1)]
        return Surface(
            lambda _: latency_ms + 4_000 * (1 - carried / rate),
            block_bytes=carried * 460 // 20,
            cores=2 * carried / self.peak,
            bytes_per_s=400 * carried,
            change=lambda *_: {
                "committed_per_s": carried,
                "series": series,
                "signing_s": signing_s,
                **self.change(plan),
            },
        ).measure("", plan, inf) | ({} if plan.trace else {"nodes": [], "blocks": 20 * plan.seconds})


@pytest.fixture
def plots():
    """Lets the reports of a test have their plots."""


@pytest.fixture
def network(monkeypatch, tmp_path, request):
    if "plots" not in request.fixturenames:  # As in the base installation. Drawing would take most of the time.
        monkeypatch.setitem(sys.modules, "matplotlib", None)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("p2pledger.lab.bench.machine.busy_cores", lambda: 0.0)
    monkeypatch.setattr("p2pledger.lab.bench.size.run.describe_machine", lambda _: MACHINE)
    monkeypatch.setattr("p2pledger.lab.bench.size.run.fresh_run", (fake := Network()).run)
    monkeypatch.setattr("p2pledger.lab.bench.size.budget.monotonic", lambda: fake.now_s)
    return fake


@pytest.fixture
def size(p2pledger, network):
    return lambda options="": p2pledger("bench", "size", *options.split())


def test_it_answers_in_80_columns_on_a_page_and_in_json(size, plots, p2pledger, monkeypatch):
    for module in "shared.fitting", "measurement.bench_size":
        monkeypatch.setattr(f"p2pledger.cli.{module}.terminal_width", lambda: 80)
    done = size("--out out --set epoch_blocks=500")
    assert (done.code, done.data.count("(measured")) == (0, 5)
    assert max(map(len, done.data.splitlines())) <= 80
    page = Path("out/report.html").read_text(encoding="utf-8")
    assert page.index("is met, even with") < page.index("--set block_interval_ms=1 ") < page.index("<svg")
    assert page.count("<svg") == 3
    assert "sustained: 6,000" in ElementTree.parse("out/latency.svg").getroot().itertext()
    found = p2pledger("bench", "rerun", "out", "--json").values
    assert (found["peak_per_s"], found["bottleneck"], found["useful_block_bytes"]) == (10_000, "processors", 2**18)
    assert [round(found[name]["p50_ms"]) for name in ("latency", "outage")] == [201, 402]


def test_its_defaults_are_those_of_a_new_network(size, network):
    found = size("--json").values
    usual = asdict(Consortium.make(list("ABCD"), seed=1).genesis.parameters)
    assert found["findings"]["Settings"].startswith("Keep the defaults")
    assert found["recommended"].items() <= usual.items()
    assert network.plans[0].parameters.items() <= usual.items()


@pytest.mark.parametrize(("lasting", "stated"), [(3_000, 2_600), (100, None)])
def test_a_rate_that_does_not_last_is_not_stated(size, network, lasting, stated):
    network.lasting = lasting
    held = size("--json").values["sustained"]
    assert (held and held["offered_per_s"]) == stated


@pytest.mark.parametrize(
    ("options", "objective", "words"),
    [
        ("--objective 100", "missed", "take longer"),
        ("--objective 210", "met", "only while all"),
        ("-n 3", "met", "only while all"),
        ("--rate 8123", "borderline", "above the sustained"),
        ("--rate 1000000", "missed", "does not carry"),
    ],
)
def test_the_goal_is_judged(size, options, objective, words):
    done = size(f"--json {options}")
    assert (done.code, done.values["objective"]) == (objective != "met", objective)
    assert words in done.values["verdict"]


@pytest.mark.parametrize("mbit", [5, 0.2])
def test_narrow_links_are_the_bottleneck(size, mbit):
    Path("links.toml").write_text(f"[network]\nbandwidth_mbit = {mbit}\n")
    found = size("--network links.toml --json").values
    assert found["bottleneck"] == "bandwidth"
    assert 0.6 < found["sustained"]["offered_per_s"] * 400 / (mbit * 125_000) <= 0.8


def test_all_runs_avoid_a_lucky_order_of_leaders(size, network):
    def distance_between_the_frankfurt_turns(seed):
        order = [seat.name for seat in Consortium.make(4, seed=seed).genesis.validator_set.members]
        return abs(order.index("CCDC") - order.index("VENUE-B"))

    size("--regions frankfurt,virginia,singapore --seed 8")
    (seed,) = {plan.seed for plan in network.plans}
    assert distance_between_the_frankfurt_turns(8) == 2 != distance_between_the_frankfurt_turns(seed)


@pytest.mark.parametrize("committed_per_s", [150, 100])
def test_one_stall_is_not_the_peak(size, network, committed_per_s):
    network.change = lambda plan: {"committed_per_s": committed_per_s} if len(network.plans) == 2 else {}
    assert size("--json").values["peak_per_s"] == 10_000


@pytest.mark.parametrize(
    ("peak", "floor_ms", "rates"),
    [
        (11_000, 50, [200, 4_000, 16_000]),
        (5_000, 50, [200, 4_000, 16_000, 8_000]),
        (1_000, 50, [200, 4_000, 890, 1_800]),
        (500, 400, [200, 800]),
    ],
)
def test_the_load_rises_in_large_steps_while_trades_are_quick(size, network, peak, floor_ms, rates):
    network.peak, network.floor_ms = peak, floor_ms
    found = size("--json").values
    assert [row["offered_per_s"] for row in found["rows"] if row["phase"] == "load"] == rates
    assert found["peak_per_s"] == peak
    assert found["stages"]
    assert all(plan.trace for plan in network.plans if plan.stages)  # They need no run of their own.


def test_poor_parameters_are_improved_unless_they_are_fixed(size, network):
    poor = {"block_bytes": 70_000, "max_batch_bytes": 70_000, "block_interval_ms": 200}
    Path("genesis.bin").write_bytes(Consortium.make(list("ABCD"), seed=1, overrides=poor).genesis.encode())
    found = size("--from genesis.bin --json").values
    assert found["proposal"].endswith("--by A")
    assert all(each in found["proposal"] for each in ("block_bytes=4194304", "block_interval_ms=5"))
    assert (found["lost_validator"], round(found["before"]["p50_ms"])) == ("D", 400)
    assert found["before"]["phase"] == "before"
    assert all(found["recommended"].items() <= found[name].items() for name in ("latency", "sustained", "outage"))
    found = size("--from genesis.bin --set block_bytes=70000 --set block_interval_ms=200 --json").values
    assert (found["proposal"], found["bottleneck"]) == (None, "block size")


def test_ctrl_c_keeps_the_findings_so_far(size, network, monkeypatch):
    def interrupt(plan):
        if plan.seconds > 30:
            raise KeyboardInterrupt
        return {}

    monkeypatch.setattr("signal.signal", lambda *_: None)  # The command would ignore SIGINT from then on.
    monkeypatch.setattr("p2pledger.lab.bench.machine.busy_cores", lambda: 1_000.0)
    network.change = interrupt
    assert size("--out out").code == 130
    page = Path("out/report.html").read_text(encoding="utf-8")
    assert ("<b>partial</b>" in page, "within 201 ms" in page, "--set" in page) == (True, True, False)
    assert "other programs used" in page


def test_an_incorrect_run_gives_no_answer(size, network):
    network.change = lambda plan: {"faults": ("supply differs",)} if plan.parameters["block_bytes"] < 2**20 else {}
    done = size()
    assert (done.code, done.data, "supply differs" in done.talk) == (1, "", True)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--regions frankfort", "frankfurt"),
        ("--regions tokyo --network links.toml", "exclude each other"),
        ("--regions tokyo,tokyo,tokyo,london", "more than once"),
        ("--workload dvpp", "Did you mean dvp?"),
        ("-n 50 --workload market", "cannot be predicted"),
        ("-n 50 --measure", "1 to 40"),
        ("--set block_bytes=5", "limits are inconsistent"),
        ("--from nowhere", "no such file"),
    ],
)
def test_bad_input_is_refused_before_anything_is_written(size, tmp_path, options, message):
    assert message in size(options).talk
    assert list(tmp_path.iterdir()) == []


def test_an_institution_estimates_the_round_trips_between_its_peers():
    names = in_local_order(["A", "B", "CCDC", "down"])
    trips_us = {frozenset(("CCDC", "A")): 20_000, frozenset(("CCDC", "B")): 90_000}
    links = Topology.parse(with_round_trips(Topology(uplink_bytes_per_s=125_000), names, trips_us).to_manifest())
    delays_us = [links.link_shape("CSDC", name).latency_us for name in ("CCDC", "VENUE-A", "VENUE-B")]
    assert (delays_us, links.uplink_rate("CSDC")) == ([10_000, 45_000, 45_000], 125_000)
    assert most_central(links.nodes, links) == "CSDC"


def test_a_running_network_gives_its_round_trips(size, network, p2pledger, monkeypatch):
    monkeypatch.setattr("p2pledger.lab.bench.size.links.HEARTBEAT_INTERVAL_S", 0)
    Path("links.toml").write_text("[network]\nlatency_ms = 20\nbandwidth_mbit = 8\n")
    try:
        p2pledger("cluster", "up", "-n", 2, "--no-explorer", "--detach", "-d", "ours", "--network", "links.toml")
        assert "own round trips" in size("--from ours --json").values["note"]
    finally:
        p2pledger("cluster", "down", "-d", "ours")
    links = Topology.parse(network.plans[0].network)
    assert (links.link_shape("CCDC", "CSDC").latency_us >= 19_000, links.uplink_rate("CCDC")) == (True, 1_000_000)


def test_a_real_cluster_settles_without_one_validator():
    run = fresh_run("outage", asdict(Plan(arrivals="fixed:20", seconds=1, warmup_s=0, limit_s=60)), Silent())
    assert (run["faults"], run["committed"]) == ([], 20)
    assert [node["name"] for node in run["nodes"] if not node["wall_s"]] == ["VENUE-B"]


def test_more_validators_than_the_cores_allow_are_predicted(size, monkeypatch):
    monkeypatch.setattr("p2pledger.cli.measurement.bench_size._VALIDATORS_PER_CORE", 0)
    monkeypatch.setattr("p2pledger.lab.bench.size.predicted.measure_costs", lambda _: Costs())
    monkeypatch.setattr("p2pledger.lab.bench.predict.capacity._PROBES", ((5, 1.0), (100, 0.5), (1_000, 0.5)))
    Path("links.toml").write_text("[network]\nlatency_ms = 50\nbandwidth_mbit = 2\n")
    done = size("-n 5 --rate 1 --network links.toml --out out")
    assert (done.data.count("(predicted"), done.data.count("(measured")) == (5, 0)
    found = Results.open(Path("out")).summary
    assert (found["bottleneck"], found["outage"]["why"]) == ("bandwidth", "")
    assert found["latency"]["p50_ms"] > 150
    assert 100 < found["sustained"]["offered_per_s"] < 250_000 / (457 * 4 / 5)
    assert found["useful_block_bytes"] <= 2**16  # A tenth of a second of trades, twice.
    assert "measured on 4 local validators" in Path("out/report.html").read_text(encoding="utf-8")


def test_a_goal_that_only_short_runs_meet_is_missed(size, network):
    slow = {"latencies": Histogram.of(10_000_000, [3_500_000] * 100)}
    network.change = lambda plan: slow if plan.seconds > 30 else {}
    found = size("--rate 5900 --json").values
    assert (found["objective"], round(found["latency"]["p99_ms"], -2)) == ("missed", 3_500)


@pytest.mark.parametrize(("slow_from", "within_goal"), [(7_000, 6_000), (4_000, 3_000), (2_000, 1_000), (500, 200)])
def test_the_rate_within_the_goal_comes_from_a_long_run(size, network, slow_from, within_goal):
    slow = {"latencies": Histogram.of(10_000_000, [3_500_000] * 100)}
    network.change = lambda plan: slow if plan.seconds > 30 and rate_of(plan) >= slow_from else {}
    found = size("--json").values
    assert (found["within_goal"]["offered_per_s"], found["within_goal"]["seconds"]) == (within_goal, 60)
    assert ("Rate within the goal" in found["findings"]) == (within_goal < 6_000)
    assert ("block size", 2**22) in [(row["phase"], row["block_bytes"]) for row in found["rows"]]


@pytest.mark.parametrize("medians_ms", [(900, 100, 300), (300, 100, 900)])
def test_neither_tracing_nor_one_slow_minute_sets_the_latency(size, network, medians_ms):
    left = list(medians_ms)

    def change(plan):
        is_plain = rate_of(plan) == 200 and not (plan.trace or plan.stages)
        return {"latencies": Histogram.of(10_000_000, [1_000 * left.pop(0)] * 100)} if is_plain else {}

    network.change = change
    assert round(size("-n 3 --json").values["latency"]["p50_ms"], -1) == 300


@pytest.mark.parametrize(("p99s_ms", "objective"), [((5_000, 200, 5_000), "missed"), ((200, 5_000, 200), "met")])
def test_the_goal_follows_the_majority_of_the_three_runs(size, network, p99s_ms, objective):
    left = list(zip((100, 105, 110), p99s_ms, strict=True))

    def change(plan):
        if rate_of(plan) != 200 or plan.trace or plan.stages or not left:
            return {}
        p50_ms, p99_ms = left.pop(0)
        return {"latencies": Histogram.of(10_000_000, [1_000 * p50_ms] * 95 + [1_000 * p99_ms] * 5)}

    network.change = change
    assert size("-n 3 --json --objective 1000").values["objective"] == objective


def test_the_requested_rate_is_held_if_no_higher_one_lasts(size, network):
    network.lasting = 1_000
    found = size("--json").values
    assert (found["objective"], found["sustained"]["offered_per_s"]) == ("met", 200)


def test_a_few_trades_in_flight_are_no_backlog(size, network):
    network.change = lambda plan: {"committed_per_s": 8.8} if plan.arrivals == "poisson:10" else {}
    found = size("--rate 10 --json").values
    assert (found["objective"], found["peak_per_s"]) == ("met", 10_000)


@pytest.mark.parametrize(("index_cores", "bottleneck"), [(0, "unknown"), (1.5, "processors")])
def test_idle_processors_are_not_the_bottleneck(size, network, index_cores, bottleneck):
    network.change = lambda plan: {"committed_per_s": min(rate_of(plan), 500), "cores": {"index": index_cores}}
    assert size("--json").values["bottleneck"] == bottleneck


def test_a_late_generator_is_named_beside_its_latency(size, network):
    network.change = lambda plan: {"lag_p99_ms": 150}
    assert "generator was late" in size("--json").values["findings"]["Latency"]


@pytest.mark.parametrize(("reason", "objective"), [("insufficient_free", "met"), ("expired", "missed")])
def test_refusals_are_stated_and_those_of_overload_miss_the_goal(size, network, reason, objective):
    half = {"submitted": 1_000, "committed": 500, "rejected": {reason: 500}}
    network.change = lambda plan: half | {"committed_per_s": min(rate_of(plan), network.peak) / 2}
    found = size("--rate 4000 --json").values
    assert found["objective"] == objective
    assert f"50% of the load ({reason})" in found["findings"]["Refusals"]


def test_a_workload_that_is_refused_altogether_says_why(size, network):
    network.change = lambda plan: {"committed": 0, "rejected": {"insufficient_free": 9}, "latencies": Histogram(1)}
    assert "insufficient_free" in size().talk


def test_a_workload_that_runs_out_leads_to_the_findings_so_far(size, network):
    Path("few.csv").write_text("seller,buyer,asset,quantity,money,price\n" + 3 * FILE_TRADE)
    network.change = lambda plan: trades_for(plan, 4) if plan.seconds > 30 else {}
    talk = size("--workload file:few.csv --out out").talk
    assert ("only 3 trades" in talk, "--seconds" in talk, "out/report.html" in talk) == (True, False, True)


@pytest.mark.parametrize("topic", ["Sustained rate", "Largest useful block"])
def test_an_interrupted_search_states_no_result(size, network, monkeypatch, topic):
    def interrupt(plan):
        is_at_held_rate = rate_of(plan) == 4_000 and not plan.trace
        if is_at_held_rate and (topic == "Sustained rate" or plan.parameters["block_bytes"] == 2**17):
            raise KeyboardInterrupt
        return {}

    monkeypatch.setattr("signal.signal", lambda *_: None)
    network.change, network.lasting, network.floor_ms, network.best_interval_ms = interrupt, 5_000, 20, 20
    assert size("--out out").code == 130
    findings = Results.open(Path("out")).summary["findings"]
    assert topic not in findings
    assert "block_interval_ms=20" in findings["Settings"]


@pytest.mark.parametrize("count", [4, 7])
def test_one_slow_link_stays_one_slow_link(size, network, count):
    Path("links.toml").write_text('[[links]]\nbetween = ["CCDC", "CSDC"]\nlatency_ms = 40\n')
    assert size(f"-n {count} --network links.toml").code == 0
    links = Topology.parse(network.plans[0].network)
    pairs = combinations(validator_names(count), 2)
    assert [pair for pair in pairs if links.link_shape(*pair).latency_us] == [("CCDC", "CSDC")]


def test_one_narrow_uplink_does_not_replace_the_round_trips():
    assert not has_latency(Topology.parse('[regions.branch]\nnodes = ["CCDC"]\nbandwidth_mbit = 5\n'))
    assert has_latency(Topology.parse("[regions.tokyo]\n[regions.london]\n"))


def test_the_proposal_has_all_terms_of_elastic_capacity(size, network):
    Path("<b>.bin").write_bytes(Consortium.make(4, seed=1).genesis.encode())
    proposal = size("--from <b>.bin --set elastic=1 --json --out out").values["proposal"]
    voted = terms_to_vote(network.plans[-1].parameters, network.plans[-1].cluster_parameters())
    assert [name for name, value in voted.items() if f"--set {name}={value} " not in proposal] == []
    assert "<b>.bin" not in Path("out/report.html").read_text(encoding="utf-8")


@pytest.mark.parametrize(("count", "halts"), [(5, True), (6, False)])
def test_a_network_cannot_lose_a_third_of_its_weight(size, count, halts):
    genesis = Consortium.make(count, seed=1).genesis
    seats = tuple(replace(seat, weight=1 + (seat.name == "CSDC")) for seat in genesis.validators)
    Path("genesis.bin").write_bytes(replace(genesis, validators=seats).encode())
    found = size("--from genesis.bin --json").values
    assert ("even with one validator lost" in found["verdict"]) != halts
    assert ("halts without CSDC" in found["findings"]["One validator lost"]) == halts


def test_a_member_without_a_seat_is_not_told_to_propose(size, p2pledger, monkeypatch):
    p2pledger("node", "init", "Broker", "--kind", "client", "-d", "broker")
    plan = NetworkPlan(4, "", {"block_interval_ms": 200}, "the genesis", tuple("ABCD"), dict.fromkeys("ABCD", 1))
    monkeypatch.setattr("p2pledger.lab.bench.network_plan.plan_network", lambda *_: plan)
    done = size("--from broker --json")
    assert done.values["proposal"].endswith("--by A")
    assert "no node in broker reports round trips" in done.talk


def test_a_long_run_that_missed_the_goal_gets_no_second_try(size, network):
    slow = iter([{"latencies": Histogram.of(10_000_000, [3_500_000] * 100)}])
    network.change = lambda plan: next(slow, {}) if plan.seconds > 30 else {}
    found = size("--rate 6000 --json").values
    assert (found["sustained"]["offered_per_s"], found["objective"], found["within_goal"]) == (6_000, "missed", None)


@pytest.mark.parametrize("overhead_s", [2, 7, 14])
@pytest.mark.parametrize("lasting", [7_000, 3_000])
def test_a_slow_machine_keeps_the_budget_and_names_rough_figures(size, network, overhead_s, lasting):
    network.overhead_s = overhead_s
    network.lasting = lasting
    found = size("--json").values
    assert network.now_s <= (300 if lasting == 7_000 else 360)  # After failed holds, one more must judge the goal.
    assert found["objective"] == "met"
    assert (found["sustained"]["seconds"] < 60) == ("Sustained rate" in found["rough"])
    assert bool(found["rough"]) == (overhead_s > (7 if lasting == 7_000 else 2))
    assert all(topic in found["findings"]["Rough figures"] for topic in found["rough"])


@pytest.mark.parametrize("overhead_s", [4, 7, 10, 14])
def test_the_block_size_is_measured_within_the_budget(size, network, overhead_s):
    network.overhead_s = overhead_s
    found = size("--json").values
    assert network.now_s <= 300
    assert "Largest useful block" not in found["rough"]
    needed_bytes = found["sustained"]["offered_per_s"] * 460 / 20
    assert needed_bytes <= found["useful_block_bytes"] < 2 * needed_bytes


def test_the_page_names_arguments_as_the_command_does(size):
    size("--regions tokyo,london --objective 900 --set epoch_blocks=500 --out out")
    arguments = Path("out/report.html").read_text(encoding="utf-8").partition("<h2>Arguments")[2]
    for option, value in ("--regions", "tokyo,london"), ("--objective", "900 ms"), ("--set", "epoch_blocks=500"):
        assert f"<td>{option}</td><td>{value}</td>" in arguments
    assert not any(word in arguments for word in ("may shorten", "is predicted", "indispensable"))


def test_an_explicit_hold_extends_the_budget(size, network):
    network.overhead_s = 2
    network.lasting = 5_000
    found = size("--hold 600 --json").values
    assert (found["sustained"]["offered_per_s"], found["sustained"]["seconds"], found["rough"]) == (4_000, 600, {})


def test_the_goal_is_judged_even_without_time(size, network):
    network.overhead_s = 100
    found = size("--budget 60 --rate 1000 --json").values
    assert (found["objective"], found["latency"]["offered_per_s"]) == ("met", 1_000)
    assert "lost" not in found["verdict"]
    assert {"Peak rate", "Sustained rate", "One validator lost", "Latency"} <= set(found["rough"])


def test_a_lack_of_time_is_not_blamed_on_a_hidden_limit(size, network):
    network.overhead_s = 14
    found = size("--budget 60 --json").values
    assert (found["peak_per_s"], found["bottleneck"]) == (200, "unknown")
    assert "other programs" not in found["findings"]["Bottleneck"]
    assert "Bottleneck" in found["rough"]


def test_a_short_sizing_marks_its_lower_bounds_and_estimates(size, network):
    network.overhead_s = 14
    network.change = lambda plan: {"committed_per_s": 189} if plan.trace else {}
    found = size("--budget 60 --json").values
    assert found["peak_per_s"] == found["sustained"]["offered_per_s"] == 200
    assert "200 or more" in found["findings"]["Sustained rate"]
    assert "(estimated)" in found["findings"]["Largest useful block"]


def test_the_first_latency_is_not_credited_to_later_settings(size, network, monkeypatch):
    def interrupt(plan):
        if rate_of(plan) > 200:
            raise KeyboardInterrupt
        return {}

    monkeypatch.setattr("signal.signal", lambda *_: None)
    network.change, network.floor_ms, network.best_interval_ms = interrupt, 20, 20
    assert size("--out out").code == 130
    summary = Results.open(Path("out")).summary
    assert summary["latency"]["block_interval_ms"] == 1
    assert "block_interval_ms=20" in summary["findings"]["Settings"]
    assert "latency is for the starting parameters" in summary["findings"]["Settings"]


def test_sigterm_leaves_the_first_finding_and_a_page(tmp_path, monkeypatch):
    (scratch := tmp_path / "scratch").mkdir()
    monkeypatch.setenv("TMPDIR", str(scratch))
    as_background_job = ["sh", "-c", 'trap "" INT; exec "$@"', "sh", sys.executable, "-m", "p2pledger"]
    command = [*as_background_job, "bench", "size", "-n", "1", "--rate", "20", "--out", str(tmp_path / "out")]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        assert any(line.startswith("Latency. At 20 trades a second") for line in process.stderr)
        process.send_signal(signal.SIGTERM)
        process.send_signal(signal.SIGTERM)
        rest = process.stderr.read()
    assert (process.returncode, "Traceback" in rest) == (130, False)
    assert "At 20 trades a second" in (tmp_path / "out/report.html").read_text(encoding="utf-8")
    assert list(scratch.iterdir()) == []


@pytest.mark.parametrize(("options", "is_safe"), [("", True), ("--set block_bytes=1048576", False)])
def test_no_block_above_the_safe_one_is_recommended(size, network, options, is_safe):
    done = size(f"--application {registry.__file__}:Unmetered --set view_timeout_ms=100 --out out --json {options}")
    found, safe = done.values, done.values["safe_block"]
    assert safe["cpu_ms"] <= safe["half_view_ms"] == 50
    assert (found["recommended"]["block_bytes"] <= safe["size_bytes"]) == is_safe
    assert ("is not safe" in found["findings"]["Largest safe block"]) != is_safe
    assert ("max_batch_bytes" in found["genesis_options"]) == is_safe
    for plan in network.plans:
        plan.cluster_parameters().check()
    assert "<td>stretch</td>" in Path("out/report.html").read_text(encoding="utf-8")


@pytest.mark.parametrize("options", ["", "--set block_interval_ms=1"])
@pytest.mark.parametrize(("floor_ms", "tried_ms"), [(40, 10), (200, 100)])
def test_a_new_network_tries_the_batch_delays_that_could_win(size, network, options, floor_ms, tried_ms):
    network.floor_ms = floor_ms
    settings = size(f"{options} --json").values["findings"]["Settings"]
    delays = {plan.parameters["batch_delay_ms"] for plan in network.plans}
    assert "delays were not clearly faster" in settings
    assert tried_ms in delays
    assert (10 in delays) == (floor_ms == 40), "20 ms less cannot cut a median of 200 ms by a fifth"


def latencies_by_delay(figures_ms):
    """Give light loads the median and p99 of their batch delay. Any other delay has 200 and 210 ms."""

    def change(plan):
        p50_ms, p99_ms = figures_ms.get(plan.parameters["batch_delay_ms"], (200, 210))
        latencies = Histogram.of(10_000_000, [1_000 * p50_ms] * 90 + [1_000 * p99_ms] * 10)
        return {"latencies": latencies} if rate_of(plan) <= 200 else {}

    return change


def test_a_small_gain_is_taken_if_it_meets_a_missed_goal(size, network):
    network.change = latencies_by_delay({10: (185, 195)})
    found = size("--objective 200 --json").values
    assert (found["recommended"]["batch_delay_ms"], found["objective"]) == (10, "met")


def test_a_pair_that_meets_the_goal_is_preferred_to_a_lower_median(size, network):
    network.change = latencies_by_delay({10: (100, 400), 100: (185, 195)})
    found = size("--objective 200 --json").values
    assert (found["recommended"]["batch_delay_ms"], found["objective"]) == (100, "met")


def test_a_pair_that_saves_too_little_for_a_distant_goal_is_not_tried(size, network):
    """The pair (5, 10) saves 16 ms. The median is 201 ms, and the goal for the p99 is 100 ms."""
    assert size("--objective 100 --json").values["objective"] == "missed"
    assert 10 not in {plan.parameters["batch_delay_ms"] for plan in network.plans}


def test_a_missed_goal_leaves_as_much_time_to_confirm_a_clear_winner(size, network):
    """The budget has time for four runs of the settings. The pair (80, 100) cuts the median by two fifths."""
    network.overhead_s, network.change = 8, latencies_by_delay({100: (120, 130)})
    found = [size(f"--objective {objective_ms} --json").values for objective_ms in (1_000, 100)]
    assert [each["recommended"]["batch_delay_ms"] for each in found] == [100, 100]


def test_a_clear_winner_is_taken_if_a_narrow_one_fails_its_second_run(size, network):
    runs = Counter()

    def change(plan):
        runs[plan.parameters["batch_delay_ms"]] += 1
        return latencies_by_delay({10: (190, 195 if runs[10] == 1 else 205), 100: (100, 205)})(plan)

    network.change = change
    found = size("--objective 200 --json").values
    assert found["recommended"]["batch_delay_ms"] == 100, found["findings"]["Settings"]
