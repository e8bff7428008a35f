"""The example services pay each invoice once, under real servers, while their workers and a validator are killed."""

import json
import os
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from decimal import Decimal
from functools import partial
from http.client import HTTPConnection, HTTPException

import pytest

from p2pledger import sync
from tests.example_programs import REPOSITORY
from tests.sizes import sized

pytestmark = pytest.mark.slow
FOLDER = REPOSITORY / "examples" / "service"
SERVERS = {
    "uvicorn": "payments_fastapi:app --workers 3 --no-access-log --fd {}",
    "gunicorn": "payments_flask:app --preload --workers 3 --threads 8 --bind fd://{}",
}
INVOICES, KILLS = sized((300, 4), full=(2_000, 12))
MONEY = "CNY@ICBC"


@contextmanager
def serve(server, directory, log, *more):
    environment = os.environ | {
        "P2PLEDGER_DIRECTORY": str(directory),
        "PYTHONPATH": str(FOLDER),
        "HOME": str(log.parent),
    }
    with socket.create_server(("127.0.0.1", 0)) as listener, log.open("w") as output:
        command = [sys.executable, "-m", server, *SERVERS[server].format(listener.fileno()).split(), *more]
        options = {"cwd": log.parent, "env": environment, "pass_fds": [listener.fileno()], "start_new_session": True}
        with subprocess.Popen(command, stderr=output, **options) as process:
            try:
                yield listener.getsockname()[1]
                process.terminate()
                process.wait(60)
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)


def request(port, invoice, amount, payee="broker-2"):
    body = json.dumps({"payee": payee, "amount": str(amount)})
    with closing(HTTPConnection("127.0.0.1", port, timeout=90)) as connection:
        connection.request("PUT", f"/payments/INV-{invoice}", body, {"Content-Type": "application/json"})
        response = connection.getresponse()
        return response.status, json.loads(response.read())


def workers_in(log):
    return map(int, re.findall(r"(?:Started server process \[|worker with pid: )(\d+)", log.read_text()))


def put(port, invoice, amount, failures):
    """Repeat a request until its outcome is known, as the guide tells callers to."""
    deadline_s = time.monotonic() + 120
    while time.monotonic() < deadline_s:
        try:
            status, answer = request(port, invoice, amount)
            if status != 503:
                return status, answer
            failures[answer["code"]] += 1
        except OSError, HTTPException:
            failures["no response"] += 1
        time.sleep(0.1)
    raise AssertionError(f"invoice {invoice} has no outcome: {failures}")


@pytest.mark.parametrize("server", sized(["gunicorn"], full=SERVERS))
def test_each_invoice_is_paid_once(server, tmp_path):
    generator, log, failures, killed = random.Random(3), tmp_path / "server.log", Counter(), set()
    amounts = [Decimal(100 + number).scaleb(-2) for number in range(INVOICES)]
    # Two copies of a request race, and the third comes at any time.
    times = [(at, number) for number in range(INVOICES) for at in (number, number, generator.uniform(0, INVOICES))]
    requests, answers = [number for _, number in sorted(times)], defaultdict(list)
    with sync.Cluster(4, seed=7) as cluster, serve(server, cluster.directory, log) as port:
        ledger = cluster.ledger("broker-2")
        opening = ledger.holdings("broker-2")[MONEY]
        with ThreadPoolExecutor(24) as pool:
            size = len(requests) // KILLS
            for turn in range(KILLS):
                part, node = requests[turn * size : (turn + 1) * size], cluster.nodes[turn % 4]
                futures = [pool.submit(put, port, number, amounts[number], failures) for number in part]
                futures[size // 3].result()
                killed.add(oldest := next(each for each in workers_in(log) if each not in killed))
                os.kill(oldest, signal.SIGKILL)
                cluster.kill(node)
                for number, future in zip(part, futures, strict=True):
                    answers[number].append(future.result())
                cluster.restart(node)
        assert put(port, 0, "999.00", failures)[1]["code"] == "name_reused"
        assert put(port, "large", "99000000.00", failures) == (409, {"code": "insufficient_free"})
        ledger.read_barrier()
        assert ledger.holdings("broker-2")[MONEY] - opening == sum(amounts)
        for number in range(INVOICES):
            outcome = ledger.find_outcome("broker-1", f"INV-{number}")
            statuses, bodies = zip(*answers[number], strict=True)
            assert bodies == ({"transaction": outcome.id.hex(), "height": outcome.height},) * 3
            assert sorted(statuses) in ([200, 200, 200], [200, 200, 201])
    assert failures, "no kill interrupted a request"
    print(
        f"{server}: {INVOICES:,} invoices, {KILLS} kills of a worker and a validator, repeated after {dict(failures)}"
    )


@pytest.mark.parametrize("server", SERVERS)
def test_workers_that_start_during_an_outage_ask_for_a_repeat(server, tmp_path):
    directory, log = tmp_path / "cluster", tmp_path / "server.log"
    cluster = partial(sync.Cluster, 1, seed=7, directory=directory, processes=False, index=False)
    with cluster() as running, serve(server, directory, log, "--workers", "2") as port:
        status, paid = request(port, 1, 5)
        assert status == 201
        running.close()
        state = directory / "cluster.json"  # It names this process, so the cluster would count as running.
        hidden = state.rename(tmp_path / state.name)
        for worker in workers_in(log):
            os.kill(worker, signal.SIGKILL)
        try:
            answer = request(port, 1, 5)
        except ConnectionError:  # A dying worker took it.
            answer = request(port, 1, 5)
        assert answer == (503, {"code": "not_running"})
        hidden.rename(state)
        with cluster():
            assert request(port, 1, 5) == (200, paid)
            for terms in (1, 6), (2, "1,5"), (2, 5, ""), (2, 5, "nobody"), (2, 5, "broker-2/nobody"):
                assert request(port, *terms)[0] == 422, terms


def test_the_examples_own_tests_pass_in_a_folder_of_their_own(tmp_path):
    folder = shutil.copytree(FOLDER, tmp_path / "service")
    done = subprocess.run([sys.executable, "-m", "pytest", "-q"], cwd=folder, capture_output=True, text=True)
    assert "3 passed" in done.stdout, done.stdout
