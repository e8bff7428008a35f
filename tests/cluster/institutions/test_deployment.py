"""The manual's deployment: a validator behind a forwarder, on a disk of its own, started by the shipped unit."""

import json
import re
import select
import socket
import socketserver
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import pytest

from p2pledger import sync
from p2pledger.engine.directory.contacts import host_and_port
from tests.cluster.institutions.market import CASH, KEEPER, TIMEOUT_S, issue_cash, ok, pay
from tests.cluster.institutions.own_disk import PROGRAM, own_disk
from tests.cluster.institutions.units import get
from tests.polling import wait_until

pytestmark = pytest.mark.slow


@contextmanager
def forwarder(public: str, inner: str):
    """Pass TCP through, as NAT or a load balancer does."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            with suppress(OSError), socket.create_connection(host_and_port(inner)) as target:
                other = {self.request: target, target: self.request}
                for end in other:
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                while data := (source := select.select(other, [], [])[0][0]).recv(65_536):
                    other[source].sendall(data)

    class Server(socketserver.ThreadingTCPServer):
        allow_reuse_address = daemon_threads = True

    with Server(host_and_port(public), Handler) as server, ThreadPoolExecutor(1) as pool:
        pool.submit(server.serve_forever, 0.05)
        try:
            yield
        finally:
            server.shutdown()


@contextmanager
def paying(market):
    """A pays one unit after the other to D. Yield the list of final payments; each must succeed."""

    def pay_all():
        with sync.connect(market.home / "A", member="A") as ledger:
            while not stopping.wait(0.1):
                payments.append(ledger.do("transfer", source="A", target="D", asset=CASH, amount=1).check())

    stopping, payments = threading.Event(), []
    with ThreadPoolExecutor(1) as pool:
        payer = pool.submit(pay_all)
        try:
            yield payments
        finally:
            stopping.set()
        payer.result()


def metric(address: str, name: str) -> float:
    found = re.search(rf"(?m)^p2pledger_{name} (\S+)$", get(address, "/metrics")[1])
    return float(found[1]) if found else -1


def start_voting(market, disk, name, metrics):
    disk.start_unit(market, name)
    wait_until(lambda: get(metrics, "/health")[0] == 200 or market.nodes[name].poll() is not None)
    assert '"state": "voting"' in get(metrics, "/health")[1], market.said(name)


def test_a_validator_survives_a_drill_a_full_disk_and_a_lost_disk_under_trading(market):
    home, (public, inner, metrics) = market.home, (market.address() for _ in range(3))
    with own_disk(home / "disk", 200) as disk, forwarder(public, inner):
        addresses = "--address", public, "--listen", inner, "--metrics", metrics
        disk.ledger("node", "init", "D", "--role", "bank", "--index", *addresses)
        disk.shell("""sed -i 's/"snapshot_every": 2000/"snapshot_every": 10/' disk/nodes/D/config.json""")
        disk.shell("mkdir D && cp disk/card.toml D && cp disk/keys/D.json safe.json")
        for name in "ABC":
            market.init(name, *(KEEPER if name == "A" else ("--role", "bank")))
        market.draft(list("ABCD"), "--access", "restricted", "--set", "epoch_blocks=20")
        disk.ledger("network", "genesis", "sign", market.founding)
        signatures = [*map(market.sign, "ABC"), home / "D.signature"]
        ok("network", "genesis", "assemble", market.founding, *signatures, "--out", market.network)
        disk.ledger("node", "join", market.network)
        for name in "ABC":
            market.at(name, "node", "join", market.network)
        market.start(*"ABC")
        start_voting(market, disk, "D", metrics)
        market.healthy("A")
        issue_cash(market)
        market.at("A", "asset", "issue", "--asset", CASH, "--target", "A", "--amount", 10**6)

        with paying(market) as payments:
            wait_until(lambda: metric(metrics, "index_height") > 25)
            height = disk.ledger("node", "backup", "d.backup")["height"]
            drill = disk.ledger("node", "drill", "d.backup", "--member-key", "safe.json")
            assert (drill["ok"], drill["height"], drill["age_s"] < TIMEOUT_S) == (True, height, True)
            assert not list(home.glob(".*"))
            assert json.loads(get(metrics, "/health")[1])["sentence"] == "it takes part in consensus"

            wait_until(lambda: disk.fill() or market.nodes["D"].poll() is not None, interval_s=0.5)
            assert market.nodes["D"].returncode, market.said("D")
            disk.fill()
            assert disk.prune("D", 10) > 0
            start_voting(market, disk, "D", metrics)

            market.nodes["D"].kill()
            market.nodes["D"].wait()
            disk.shell("mount -t tmpfs -o size=200m,mode=700 none disk")
            disk.start_unit(market, "D")  # The machine boots with its new disk.
            assert market.nodes["D"].wait(TIMEOUT_S) == 3
            disk.ledger("node", "restore", "d.backup", "--member-key", "safe.json")
            disk.ledger("node", "recover", "--no-run")
            start_voting(market, disk, "D", metrics)

        market.stop("C")  # Now every quorum needs the new key.
        pay(market, "A", "A", "D", 1)
        height = market.at("A", "node", "status", "--no-compare")["height"]
        wait_until(lambda: metric(metrics, "index_height") >= height)
        for source in (), ("--at", height):  # The node, and its index.
            [holding] = disk.ledger("holdings", "D", *source)["holdings"]
            assert int(holding["free"]) == len(payments) + 1


def test_a_pruning_node_frees_a_full_disk_at_its_start_and_keeps_its_reserve(market):
    metrics = market.address()
    market.init("A", *KEEPER, "--metrics", metrics)
    market.found(["A"])
    market.set("A", snapshot_every=4)
    market.start("A")
    market.healthy("A")
    issue_cash(market)
    for _ in range(4):
        market.at("A", "asset", "issue", "--asset", CASH, "--target", "A", "--amount", 1)
    market.stop("A")
    market.set("A", keep_blocks=2)
    with own_disk(market.home / "disk", 100) as disk:
        disk.shell("cp -r --sparse=never A/. disk")
        disk.fill()
        assert disk.ledger("node", "storage", "show")["nodes"][0]["first_height"] == 1
        disk.start_unit(market, "A")
        assert market.nodes["A"].wait(TIMEOUT_S)  # These few blocks free too little for it to run.
        assert disk.ledger("node", "storage", "show")["nodes"][0]["first_height"] > 1
        assert int(disk.shell("du -m disk/nodes/A/reserve").split()[0]) == 64


def make_snapshots(market):
    market.init("A", *KEEPER)
    market.found(["A"])
    market.set("A", snapshot_every=4)
    market.start("A")
    market.healthy("A")
    issue_cash(market)
    for _ in range(4):
        market.at("A", "asset", "issue", "--asset", CASH, "--target", "A", "--amount", 1)
    market.stop("A")


def test_the_reserve_of_a_moved_node_still_lets_it_prune(market):
    make_snapshots(market)
    with own_disk(market.home / "disk", 200) as disk:
        disk.shell(f"cp -a --sparse=always A/. disk && {PROGRAM} node moved -d disk")
        disk.start_unit(market, "A")
        wait_until(lambda: "voting" in market.said("A"))
        market.stop("A")
        disk.fill()
        refusal = disk.tried(f"timeout 20 {PROGRAM} node run -d disk").talk
        assert ("node storage prune A --keep" in refusal, "Traceback" in refusal) == (True, False), refusal
        assert disk.prune("A", 2)


def test_pruning_names_the_index_that_holds_it_back(market):
    make_snapshots(market)
    market.set("A", index=True)  # Like an index that has ended, or has not caught up.
    done = market.tried("A", "node", "storage", "prune", "A", "--keep", 2)
    assert (done.code, "0 blocks pruned" in done.data) == (1, True)
    assert "the index has only reached height 0" in done.talk
