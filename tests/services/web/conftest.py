"""A market that runs, and its HTTP interface, shared by the tests of a module."""

import json
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPResponse
from pathlib import Path
from queue import Queue
from typing import Any
from urllib.parse import urlsplit

import pytest
import trio

from p2pledger.client.access.keyfiles import KeyFile
from p2pledger.cluster.index_folder import folder_of
from p2pledger.primitives.keys import Keypair
from p2pledger.services.web.guard import Reach
from p2pledger.services.web.launcher import listening_on
from p2pledger.services.web.serving import serve
from p2pledger.services.web.tokens import Token
from p2pledger.sync import Cluster
from tests.polling import wait_until
from tests.services.web.market import MEMBERS, play

CND, CNY = "CND100000017@CSDC", "CNY@ICBC"
PREFIX = "/behind/a/prefix"
NAME = "explorer.test"
"""The browser takes this name for 127.0.0.1, and treats its pages as plain HTTP from elsewhere."""


@dataclass(frozen=True)
class Web:
    """A server on this machine; ``get`` asks it for a resource."""

    address: str
    pid: int = 0

    def ask(
        self, path: str, method: str = "GET", body: bytes | None = None, **headers: str
    ) -> tuple[HTTPResponse, bytes]:
        place = urlsplit(self.address)
        connection = HTTPConnection(place.hostname or "", place.port, timeout=60)
        try:
            named = {name.replace("_", "-"): value for name, value in headers.items()}
            connection.request(method, path, body, named)
            response = connection.getresponse()
            return response, response.read()
        finally:
            connection.close()

    def get(self, path: str, status: int = 200, **headers: str) -> Any:
        response, body = self.ask(f"/api/v1/{path}", **headers)
        assert response.status == status, body
        return json.loads(body)

    def post(self, path: str, body: bytes = b"", status: int = 200, method: str = "POST", **headers: str) -> Any:
        response, told = self.ask(f"/api/v1/{path}", method, body, **headers)
        assert response.status == status, told
        return json.loads(told)

    def reach(self, height: int) -> None:
        """Until the index has this height."""
        wait_until(
            lambda: json.loads(self.ask("/api/v1/status")[1]),
            lambda status: status.get("at", {"height": -1})["height"] >= height,
            interval_s=0.05,
        )


def key_file(cluster: Cluster, name: str) -> Path:
    return next(path for path in (cluster.directory / "keys").iterdir() if KeyFile.load(path).name == name)


def keypair(cluster: Cluster, name: str) -> Keypair:
    return KeyFile.load(key_file(cluster, name)).keypair


def bearer(web: Web, key: Keypair, name: str = "") -> dict[str, str]:
    """The header with a token of this key."""
    status, until_ms = web.get("status"), time.time_ns() // 1_000_000 + 3_600_000
    made = Token(bytes.fromhex(status["network_id"]), key.public_key, name, status["node"], until_ms)
    return {"Authorization": f"Bearer {made.signed(key)}"}


@contextmanager
def served(node: Path, *, port: int = 0, reach: Reach | None = None) -> Iterator[Web]:
    """The interface beside the node of this directory, in a thread."""
    told: Queue[Any] = Queue()

    async def run() -> None:
        ended = trio.Event()

        def listening(address: str) -> None:
            told.put((address, trio.lowlevel.current_trio_token(), ended))

        await serve(node, listening_on("127.0.0.1", port), listening, ended.wait, reach)

    def thread() -> None:
        try:
            trio.run(run)
        except BaseException as error:
            told.put(error)

    running = threading.Thread(target=thread)
    running.start()
    found = told.get()
    if isinstance(found, BaseException):
        raise found
    address, token, ended = found
    try:
        yield Web(address)
    finally:
        trio.from_thread.run_sync(ended.set, trio_token=token)
        running.join()


@contextmanager
def served_apart(directory: Path, *options: str) -> Iterator[Web]:
    """The same by ``p2pledger node web``. A process that copies a node's files loses its own SQLite locks on them."""
    command = [sys.executable, "-m", "p2pledger", "node", "web", "--port", "0", "--directory", str(directory), *options]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        try:
            yield Web(process.stderr.readline().split()[2].rstrip("/.,"), process.pid)
        finally:
            process.send_signal(signal.SIGINT)
            assert "Traceback" not in process.communicate()[1]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(validators=1, seed=7, processes=False, index=True) as running:
        yield running


@pytest.fixture(scope="module")
def web(cluster: Cluster) -> Iterator[Web]:
    with served(folder_of(cluster.directory)) as running:
        yield running


@pytest.fixture(scope="session")
def market() -> Iterator[Cluster]:
    """Four validators, each a process, with something of everything. Tests only add to it."""
    with Cluster(validators=4, seed=7, index=True, members=MEMBERS) as running:
        play(running)
        yield running


@pytest.fixture(scope="session")
def explorer(market: Cluster) -> Iterator[Web]:
    with served(folder_of(market.directory), reach=Reach.of([NAME], PREFIX, ())) as running:
        ledger = market.ledger("broker-7")
        running.reach(ledger.transfer("broker-7", "broker-8", CNY, "1").check().height)
        draft = ledger.draft(
            "trade", seller="broker-7", buyer="broker-1", security=CND, quantity=9, price=f"911.25 {CNY}"
        )
        running.post("drafts", draft.sign(keypair(market, "broker-7")).encode())
        yield running


@pytest.fixture(scope="session")
def objects(explorer: Web) -> dict[str, str]:
    """Things of that market that are named by their identifiers."""
    sales = explorer.get(f"parties/broker-1/events?asset={CND}")["lines"]
    trade = next(event for event in sales if event["change"] == "-100")
    return {
        "block": str(trade["height"]),
        "instruction": explorer.get("instructions?reference=SHORT-1&by=broker-3")["lines"][0]["line"]["id"],
        "contract": explorer.get("parties/broker-1/contracts")["lines"][0]["contract"],
        "repo": explorer.get("repos")["lines"][0]["repo"],
        "proposal": "1",
        "trading_order": explorer.get("parties/broker-8/trading-orders")["lines"][0]["order"],
        "order": explorer.get("orders")["lines"][0]["line"]["id"],
        "transaction": trade["transaction"],
        "draft": explorer.get("drafts?who=broker-1")["lines"][0]["id"],
    }
