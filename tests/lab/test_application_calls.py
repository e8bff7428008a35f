"""An application's workload: its flows, its mistakes, and the largest safe block."""

import pytest

from p2pledger.engine.directory.applications import read_application
from p2pledger.lab.application_calls import Workload
from p2pledger.lab.bench.safe_block import find_safe_block
from p2pledger.lab.workload_chain import WorkloadChain
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from tests.lab import registry
from tests.market.features.applications.files import write

pytestmark = pytest.mark.slow
SHORT_VIEW = Parameters(view_timeout_ms=200)
SMALL = """
from p2pledger.application import Call

class App(Application):
    @transaction
    def add(self, ctx: Context, amount: int) -> int:
        if amount < 0:
            raise Reject("negative")
        return amount + 1

    {declaration}

    @staticmethod
    def {name}(random, number=0):
        {body}
    {rest}
"""


def workload_of(kind, seed=1):
    return Workload(read_application(kind), seed)


def run_small(tmp_path, body, declaration="", name="workload"):
    rest = 'workload = staticmethod(lambda random, number: Call("add", amount=1))' * (name != "workload")
    source = SMALL.format(body=body, declaration=declaration, name=name, rest=rest)
    chain = WorkloadChain(workload_of(write(tmp_path / "a.py", source)), Parameters())
    return [chain.execute_full_block(1_000).usage.runs for _ in range(3)]


def test_each_flow_gets_its_own_results_and_signers():
    chain = WorkloadChain(workload_of(registry.Registry), Parameters())
    blocks = [chain.execute_full_block(10_000).usage.runs for _ in range(4)]
    flows = blocks[0]["propose", "ok"]
    assert (chain.setup_rounds, list(blocks[0])) == (1, [("propose", "ok")])
    assert sum(runs["approve", "rejected"] for runs in blocks[:3]) == -(-flows // 4)
    assert sum(runs["buy", "ok"] for runs in blocks) >= flows // 2
    assert not any(runs["buy", "rejected"] for runs in blocks)
    assert chain.balance("Mill", registry.CASH) == 2**61 // 5 - 650 * sum(runs["buy", "ok"] for runs in blocks)


def test_a_refusal_ends_only_its_flow(tmp_path):
    blocks = run_small(tmp_path, 'yield Call("add", amount=number % 2 - 1); assert number % 2')
    assert all(runs["add", "ok"] and runs["add", "rejected"] for runs in blocks)


@pytest.mark.parametrize(
    ("body", "options", "words"),
    [
        ('return Call("add", by="Nobody", amount=1)', {}, "'Nobody' is not in workload_members"),
        ('yield Call("add", amount=1, pay={"EUR@BANK": 1})', {}, "workload_assets"),
        ('yield Call("add", amount="1")', {}, "amount must be int"),
        ('yield Call("subtract")', {}, "no transaction 'subtract'"),
        ("yield 5", {}, "not a Call"),
        ("return (each for each in ())", {}, "yield from"),
        ("yield []", {}, "yields no call"),
        ('assert (yield Call("add", amount=1)) == 1', {}, "a.py, line 18"),
        ('yield Call("add", amount=-1)', {"name": "workload_setup"}, "negative"),
        ('return Call("add", amount=1)', {"name": "workload_setup"}, "must yield"),
        ("yield", {"declaration": 'workload_members = {"A": ["chief"]}'}, "list of roles"),
        ("yield", {"declaration": 'workload_members = ["A"]'}, "must be a dict"),
        ("yield", {"declaration": 'workload_assets = {"EUR@BANK": 19}'}, "0 to 18 decimals"),
    ],
)
def test_a_mistake_is_named(tmp_path, body, options, words):
    with pytest.raises(InvalidInput) as raised:
        run_small(tmp_path, body, **options)
    error = raised.value
    assert error.code == "bad_workload"
    assert words in f"{error.what} {error.where} {error.why} {error.hint}"


def test_a_running_network_needs_the_key_of_each_declared_member():
    with pytest.raises(InvalidInput, match="no key of Inspector, Forest"):
        workload_of(registry.Registry).use_network(["Office", "Farm", "Mill"], {}, 0)


@pytest.mark.parametrize("kind", [registry.Registry, registry.Unmetered])
def test_a_block_of_the_advised_size_takes_half_a_view_and_a_far_larger_one_does_not(kind):
    safe = find_safe_block(workload_of(kind), SHORT_VIEW)
    assert (safe.limited_by, safe.half_view_ms) == ("time", 100)
    chain = WorkloadChain(workload_of(kind, seed=2), SHORT_VIEW)
    assert sorted(chain.execute_full_block(safe.size_bytes).cpu_s for _ in range(3))[1] <= 0.1
    assert chain.execute_full_block(4 * safe.size_bytes).cpu_s > 0.1


def test_the_budget_of_steps_and_block_work_count():
    heavy = find_safe_block(workload_of(registry.Heavy), SHORT_VIEW)
    [method] = heavy.methods
    assert 30_000 < method.steps < 40_000
    assert 0 < heavy.calls - heavy.deferred <= 500_000 // 28_000 + 1
    assert heavy.cpu_ms < heavy.worst_ms <= 100
    limited = find_safe_block(workload_of(registry.Registry), Parameters(), block_work=20_000)
    assert limited.limited_by == "block_work"
    assert 19_000 < limited.work <= 20_000


def test_a_workload_without_a_success_has_no_safe_block():
    with pytest.raises(P2PLedgerError, match="no call of the workload has succeeded"):
        find_safe_block(workload_of(registry.Unsigned), Parameters(view_timeout_ms=80))
