"""A client imports no node. Each program runs in a fresh interpreter, against real nodes."""

import json
import subprocess
import sys

import pytest

from p2pledger import sync
from p2pledger.client.access.keyfiles import key_path
from tests.cluster.institutions.market import market_in

ALLOWED = (
    "_core",
    "_reference",
    "aio",
    "client",
    "core",
    "engine.forking",
    "engine.interruption",
    "engine.system",
    "primitives",
    "services.wrappers",
    "sync",
    "engine.application",  # The interface alone, by which the package root names the default application.
    "engine.directory",
    "engine.ledger.tables",
    "engine.rpc",
    "engine.signers",
    *(f"engine.network.{name}" for name in ("transport", "certificates", "events", "frames", "handshake")),
    "engine.network.shaping",
    *(f"engine.storage.{name}" for name in ("errors", "files", "lock", "scratch")),
)
PACKAGES = ("", "engine", "engine.ledger", "engine.network", "engine.storage", "services")

TRADING = """
    WAIT(ledger.transfer("broker-1", "broker-2", "CNY@ICBC", "1.00")).check()
    WAIT(ledger.trade("broker-2", "broker-1", "CND100000017@CSDC", 1, price="2.00 CNY@ICBC")).check()
    assert WAIT(ledger.holdings("broker-1"))["CND100000017@CSDC"] > 0
    WAIT(ledger.do("publish_value", by="broker-1", name="FIX", value="1", day="2026-03-02"))
    assert WAIT(ledger.votes("CND100000017@CSDC")) == []
    print(json.dumps(list(sys.modules)))
"""
AWAITING = "async def main():\n  async with connect(**OPTIONS) as ledger:" + TRADING.replace("WAIT(", "(await ")
PROGRAMS = {
    "sync": "from p2pledger.sync import connect\nwith connect(**OPTIONS) as ledger:" + TRADING.replace("WAIT", ""),
    "aio": f"import asyncio\nfrom p2pledger.aio import connect\n{AWAITING}asyncio.run(main())",
    "trio": f"import trio\nfrom p2pledger import connect\n{AWAITING}trio.run(main)",
}


def run(program):
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    return done.stdout


def within(module, *packages):
    return any(f"{module}.".startswith(f"{package}.") for package in packages)


def own(modules):
    return [name.partition(".")[2] for name in modules if within(name, "p2pledger")]


def fund(ledger, bank, depository):
    ledger.do("define", asset="CNY@ICBC", kind="money", decimals=2, issuer=bank, name="Yuan").check()
    ledger.do("define", asset="CND100000017@CSDC", kind="security", decimals=0, issuer=depository, name="Bond").check()
    ledger.do("issue", asset="CNY@ICBC", target="broker-1", amount=1_000).check()
    ledger.do("issue", asset="CND100000017@CSDC", target="broker-2", amount=1_000).check()


@pytest.fixture(scope="module")
def cluster():
    with sync.Cluster(1, seed=7, opening=False) as cluster:
        fund(cluster.ledger(), "ICBC", "CSDC")
        yield cluster


@pytest.fixture
def by_directory(cluster):
    return {"directory": str(cluster.directory), "member": "broker-1"}


@pytest.fixture
def by_host(cluster):
    host, port = cluster.address(cluster.nodes[0])
    keys = [str(key_path(cluster.directory / "keys", name)) for name in ("broker-1", "broker-2")]
    return {"host": host, "port": port, "genesis": str(cluster.directory / "genesis.bin"), "keys": keys}


@pytest.fixture
def by_institution(tmp_path):
    with market_in(tmp_path) as market:
        market.init("broker-1", "--role", "depository", "--role", "bank", "--register", "CSDC", "--register", "ICBC")
        market.init("broker-2", "--kind", "client", "--role", "broker")
        market.found(["broker-1", "broker-2"], "--set", "accredited_issuers=0")
        market.start("broker-1")
        market.healthy("broker-1")
        with sync.connect(tmp_path / "broker-1") as ledger:
            fund(ledger, "broker-1", "broker-1")
        other = key_path(tmp_path / "broker-2" / "keys", "broker-2")
        yield {"directory": str(tmp_path / "broker-1"), "keys": [str(other)]}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("program", "way"),
    [
        ("sync", "by_directory"),
        ("sync", "by_host"),
        ("sync", "by_institution"),
        ("aio", "by_directory"),
        ("trio", "by_host"),
    ],
)
def test_connecting_and_trading_import_no_node(request, program, way):
    options = request.getfixturevalue(way)
    everything = json.loads(run(f"import json, sys\nOPTIONS = {options!r}\n{PROGRAMS[program]}"))
    assert [name for name in own(everything) if name not in PACKAGES and not within(name, *ALLOWED)] == []
    assert "client.api.features.ballots" in own(everything)
    assert [name for name in everything if within(name, "sqlite3")] == []
