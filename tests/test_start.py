"""Bounds the modules that a sandbox and a command load, since imports are most of their start.

``benchmarks/bench_start.py`` has the times. Before raising a bound, look for an import that belongs inside a function.
"""

import gc
import subprocess
import sys

import pytest

from p2pledger import sync
from p2pledger.primitives.garbage import bulk_import

SANDBOX = """
from p2pledger.validation import Sandbox
chain = Sandbox(["a", "b"], {"EUR@BANK": 5})
transfer = chain.operation("transfer", source="a", target="b", asset="EUR@BANK", amount=2)
chain.execute(chain.build([chain.sign([transfer], "a")]))
assert chain.balance("b", "EUR@BANK") == 7
"""
COMMAND = "from p2pledger.cli import main; main()"
REPORT = "import atexit, sys; atexit.register(lambda: print(*sys.modules))\n"


def modules_of(program, *arguments):
    done = subprocess.run([sys.executable, "-c", REPORT + program, *arguments], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()[-1].split()


def within(modules, *packages):
    return [name for name in modules if f"{name}.".startswith(tuple(f"{each}." for each in packages))]


def test_a_sandbox_loads_no_client_network_or_store():
    modules = modules_of(SANDBOX)
    assert within(modules, "trio", "ssl", "cryptography", "sqlite3") == []
    assert within(modules, *(f"p2pledger.engine.{each}" for each in ("network", "rpc", "server"))) == []
    assert len(within(modules, "p2pledger")) < 1_050


def test_holdings_loads_no_market_or_node():
    with sync.Cluster(1, seed=7, processes=False) as cluster:
        modules = modules_of(COMMAND, "holdings", "broker-1", "-d", cluster.directory)
    assert within(modules, "p2pledger.market", "p2pledger.engine.node", "p2pledger.cluster", "sqlite3", "rich") == []
    assert len(within(modules, "p2pledger")) < 300


@pytest.mark.parametrize("is_enabled", [True, False])
def test_a_bulk_import_leaves_the_collector_as_it_was(is_enabled):
    frozen = gc.get_freeze_count()
    (gc.enable if is_enabled else gc.disable)()
    try:
        with bulk_import():
            assert not gc.isenabled()
        assert (gc.isenabled(), bool(gc.get_freeze_count())) == (is_enabled, bool(frozen))
    finally:
        gc.enable()
