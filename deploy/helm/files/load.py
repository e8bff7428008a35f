"""One generator of the test network's job. Other options go to ``p2pledger bench load``.

Pods start minutes apart, so no start time can be fixed in advance. The first generator accepts a connection from each
other one, names the start of each run when all are ready, and at the end merges their results.
"""

import argparse
import json
import os
import signal
import socket
import subprocess
import sys
import time
from contextlib import closing, suppress
from http.client import HTTPConnection
from multiprocessing import AuthenticationError
from multiprocessing.connection import Connection, answer_challenge, deliver_challenge

from prepare import DIRECTORY, METRICS_PORT, PLAN, derived, p2pledger, prepare_test_member, run

from p2pledger.engine.directory.contacts import host_and_port
from p2pledger.engine.network.transport.listening import listening_socket

RESULTS = DIRECTORY / "results"
LEAD_S = 5
"""From the last generator's readiness to the start."""


def wait_until_ready(host: str) -> None:
    print(f"waiting for {host}", flush=True)
    while True:
        with suppress(OSError), closing(HTTPConnection(host, METRICS_PORT, timeout=10)) as connection:
            connection.request("GET", "/ready")
            if connection.getresponse().status == 200:
                return
        time.sleep(1)


def accept_others(host: str, port: int, count: int) -> list[Connection]:
    print(f"waiting for {count} other generators", flush=True)
    others: list[Connection] = []
    with listening_socket(host, port) as listener:
        while len(others) < count:
            other = Connection(listener.accept()[0].detach())
            with suppress(OSError, EOFError, AuthenticationError):
                if other.poll(10) and other.recv_bytes(16) == b"generator":
                    deliver_challenge(other, derived("load"))
                    others.append(other)
    return others


def call_first(host: str, port: int) -> Connection:
    print(f"waiting for {host}", flush=True)
    while True:
        with suppress(OSError, EOFError):
            first = Connection(socket.create_connection((host, port)).detach())
            first.send_bytes(b"generator")
            answer_challenge(first, derived("load"))
            return first
        time.sleep(1)


def agree_start(peers: list[Connection], *, is_first: bool) -> str:
    if not is_first:
        peers[0].send_bytes(b"ready")
        return peers[0].recv_bytes().decode()
    for other in peers:
        other.recv_bytes()
    start = f"{time.time() + LEAD_S:.3f}"
    for other in peers:
        other.send_bytes(start.encode())
    return start


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--generators", type=int, required=True)
    parser.add_argument("--first", required=True)
    parser.add_argument("--listen", required=True)
    options, passed = parser.parse_known_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))  # A container's first process would ignore it.
    index, (host, port) = int(os.environ["JOB_COMPLETION_INDEX"]), host_and_port(options.listen)
    member = prepare_test_member(index, has_node=False).name
    peers = [call_first(options.first, port)] if index else accept_others(host, port, options.generators - 1)
    for validator in PLAN["test_network"]["hosts"]:
        wait_until_ready(validator)

    own = RESULTS / "0"
    command = ["p2pledger", "bench", "load", *passed, f"--node={member}", f"--out={own}", "--start=-"]
    command.append(f"--generator={index + 1}/{options.generators}")
    with subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as load:
        try:
            for line in load.stderr:
                print(line, end="", file=sys.stderr)
                if line.startswith("ready"):
                    print(agree_start(peers, is_first=not index), file=load.stdin, flush=True)
        except BaseException:
            load.kill()
            raise
    if load.returncode not in (0, 1) or not own.exists():  # An incorrect run has results, and fails the merge.
        sys.exit(load.returncode)
    if index:
        files = {str(path.relative_to(own)): path.read_text() for path in own.rglob("*.json")}
        peers[0].send_bytes(json.dumps(files).encode())
        return
    for number, other in enumerate(peers, start=1):
        for name, text in json.loads(other.recv_bytes()).items():
            (path := RESULTS / str(number) / name).parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
    folders = sorted(RESULTS.iterdir())
    p2pledger("bench", "merge", *folders, "--out", RESULTS / "table")
    p2pledger("bench", "merge", *folders, "--out", RESULTS / "json", "--json")


if __name__ == "__main__":
    try:
        run(main)
    except EOFError, ConnectionError:
        sys.exit("another generator has failed: see its log")
