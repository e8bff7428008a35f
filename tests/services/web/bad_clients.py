"""Sends malformed, slow and abandoned requests to ``p2pledger node web``, and bad messages to ``p2pledger message in``.

    python -m tests.services.web.bad_clients --seconds 600 --seed 1

It starts both itself, on loopback and under a memory limit, and fails unless they keep serving good input. The seed
fixes what each client sends; how the clients interleave is up to the machine.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections import Counter, deque
from contextlib import suppress
from datetime import UTC, datetime
from itertools import count
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

import trio

from p2pledger.engine.server.hosting.http_server import MAX_CONNECTIONS
from p2pledger.services.iso20022.example import example
from p2pledger.services.iso20022.inbox import FOLDER
from p2pledger.sync import Cluster
from tests.polling import wait_until
from tests.services.web.conftest import Web

CLIENTS = 6
TIMEOUT_S = 120
PATHS = ("/api/v1/status", "/api/v1/parties?limit=2", "/api/v1/live?after=0", "/api/v1/openapi.json", "/", "/%00")
POSTED = ("/api/v1/drafts", "/api/v1/transactions", "/api/v1/simulations")
CHUNKED = "Transfer-Encoding: chunked"


def head(line: str, *headers: str) -> bytes:
    return "\r\n".join([f"{line} HTTP/1.1", "Host: localhost", *headers, "", ""]).encode()


def mutated(random: Random, data: bytes) -> bytes:
    changed = bytearray(data)
    for _ in range(random.randint(1, 4)):
        at = random.randrange(len(changed))
        changed[at : at + random.randint(0, 3)] = random.randbytes(1) * random.choice((1, 1, 1, 2, 5_000))
    return bytes(changed)


def bad_request(random: Random) -> bytes:
    get, post, size = f"GET {random.choice(PATHS)}", f"POST {random.choice(POSTED)}", 2 ** random.randint(1, 20)
    body = random.choice((b"[", b'{"a":', b"9", b"\x91", b"\xff")) * (size // 5 + 1)
    return random.choice(
        (
            head(get),
            head(get) * 20,
            random.randbytes(size),
            mutated(random, head(get, "Authorization: Bearer abc", "Range: bytes=0-1", "Last-Event-ID: 1-00-1")),
            head(get, "Connection: Upgrade, HTTP2-Settings", "Upgrade: h2c", "HTTP2-Settings: x"),
            head(get, "Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13"),
            b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + random.randbytes(30),
            head(random.choice(("CONNECT localhost:1", "OPTIONS *", "GET http://localhost/", "HEAD /api/v1/live"))),
            head(f"GET /{'a' * size}"),
            head(get, *["A: b"] * (size // 8)),
            head("GET /", f"Range: bytes={'0-0,' * (size // 64)}0-1"),
            head(get, CHUNKED) + b"4\r\nabcd\r\n" * 30 + b"0\r\n\r\n",
            head(post, CHUNKED) + mutated(random, b"1\r\na\r\n" * (size // 8 + 1) + b"0\r\n\r\n"),
            head(post, f"Content-Length: {len(body)}") + body,
            head(post, f"Content-Length: {len(body) + 1}", "Expect: 100-continue") + body,
            head(post, f"Content-Length: {random.choice(('-1', '9' * 30, '1, 2', '2000000'))}") + body,
        )
    )


def bad_message(random: Random, good: bytes) -> bytes:
    size = random.choice((10, 300, 20_000))
    distinct = "".join(f"<n{number}/>" for number in range(size))
    attributes = " ".join(f'p:n{number}=""' for number in range(size))
    entities = "".join(f'<!ENTITY e{level} "{f"&e{level - 1};" * 10}">' for level in range(1, 10))
    return random.choice(
        (
            mutated(random, good),
            good[: random.randrange(len(good))],
            random.randbytes(size * 20),
            good.replace(b"SELL-1", b"<a>" * size + b"</a>" * size),
            good.replace(b"5012.50", b"9" * size * 10),
            good.replace(b"UTF-8", random.choice((b"punycode", b"zlib", b"rot13", b"cp037"))) + b"-" + b"a" * size,
            f'<a xmlns="{"u" * random.choice((256, 50_000))}">{distinct}</a>'.encode(),
            f'<a xmlns:p="{"u" * random.choice((256, 20_000))}" {attributes}/>'.encode(),
            f'<!DOCTYPE a [<!ENTITY e0 "a">{entities}]><a>&e9;</a>'.encode(),
        )
    )


class Run:
    """``counts`` is the report."""

    def __init__(self, directory: Path, scratch: Path, seed: int, memory_mib: int) -> None:
        self.directory, self.scratch, self.seed, self.memory_mib = directory, scratch, seed, memory_mib
        self.counts: Counter[str] = Counter()
        self.held: deque[trio.SocketStream] = deque()
        self.port = 0
        self.until_s = 0.0

    def command(self, *arguments: str | Path) -> list[str]:
        # glibc reserves 64 MiB of address space for each thread's arena, which the limit would count.
        limited = f'ulimit -v {self.memory_mib * 1_024} && MALLOC_ARENA_MAX=2 exec "$@"'
        program = [sys.executable, "-m", "p2pledger", *map(str, arguments), "--directory", str(self.directory)]
        return ["sh", "-c", limited, "sh", *program]

    def rounds(self):
        """Count until the time is over, and at least once."""
        for number in count():
            yield number
            if time.monotonic() > self.until_s:
                return

    def hold(self, stream: trio.SocketStream) -> None:
        """Leave a connection open and unread. There are more of these than the server keeps."""
        self.held.append(stream)
        if len(self.held) > MAX_CONNECTIONS + 64:
            self.held.popleft().socket.close()

    async def send_bad_requests(self, client: int) -> None:
        random = Random(f"{self.seed} {client}")
        for _ in self.rounds():
            data, manner = bad_request(random), random.choice(("read", "read", "abandoned", "slow", "held"))
            if manner != "read" and random.random() < 0.5:
                data = data[: random.randrange(len(data))]
            stream, answer = await trio.open_tcp_stream("127.0.0.1", self.port), b""
            with trio.move_on_after(1), suppress(trio.BrokenResourceError):
                await stream.send_all(data[:-8] if manner == "slow" else data)
                if manner == "read":
                    answer = await stream.receive_some()
                for byte in data[-8:] if manner == "slow" else ():
                    await trio.sleep(0.02)
                    await stream.send_all(bytes([byte]))
            assert not answer.startswith(b"HTTP/1.1 500"), f"status 500 for {data[:300]!r}"
            self.hold(stream) if manner in ("slow", "held") else stream.socket.close()
            self.counts[f"bad requests, {manner}"] += 1
            await trio.sleep(0.02)

    async def fill_the_server(self) -> None:
        for _ in self.rounds():
            for _ in range(MAX_CONNECTIONS + 8):
                self.hold(await trio.open_tcp_stream("127.0.0.1", self.port))
                self.counts["silent connections"] += 1
            await trio.sleep(max(0, min(30, self.until_s - time.monotonic())))

    def ask_good_requests(self) -> None:
        web = Web(f"http://127.0.0.1:{self.port}")
        for _ in self.rounds():
            for path in ("/api/v1/status", "/api/v1/parties", "/"):
                began_s = time.monotonic()
                while (status := web.ask(path)[0].status) == 503 and time.monotonic() < began_s + TIMEOUT_S:
                    self.counts["good requests told to retry"] += 1
                    time.sleep(1)
                assert status == 200, f"status {status} for {path}"
                self.counts["good requests served"] += 1
                took_ms = round(1_000 * (time.monotonic() - began_s))
                self.counts["slowest good request, ms"] = max(self.counts["slowest good request, ms"], took_ms)
            time.sleep(0.2)

    def send_messages(self) -> None:
        random, folder = Random(f"{self.seed} messages"), self.scratch / "messages"
        good = example(datetime.now(UTC).date().isoformat())
        folder.mkdir()
        for number in self.rounds():
            for name in range(20):
                (folder / f"bad-{name}.xml").write_bytes(bad_message(random, good))
            (folder / "good.xml").write_bytes(good.replace(b"SELL-1", b"GOOD-%d" % number))
            command = self.command("message", "in", folder, "--as", "broker-1")
            done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S)
            output = done.stdout + done.stderr
            assert done.returncode == 1, output
            assert re.search(f"GOOD-{number}.*entered", output), output
            assert max(map(len, output.splitlines())) < 2_500, output
            self.counts.update({"bad messages": 20, "good messages entered": 1})
            shutil.rmtree(self.directory / FOLDER)  # Or a long run fills the exceptions queue.

    async def load(self) -> None:
        try:
            async with trio.open_nursery() as nursery:
                for client in range(CLIENTS):
                    nursery.start_soon(self.send_bad_requests, client)
                nursery.start_soon(self.fill_the_server)
                nursery.start_soon(trio.to_thread.run_sync, self.ask_good_requests)
                nursery.start_soon(trio.to_thread.run_sync, self.send_messages)
                try:
                    await trio.sleep(max(0, self.until_s - time.monotonic()))
                finally:
                    self.until_s = 0.0  # After a failure, this ends the threads.
        finally:
            for stream in self.held:
                stream.socket.close()


def run(seconds: float, seed: int, memory_mib: int = 1_024) -> Counter[str]:
    """Return what was sent and served. AssertionError if good input was not served, or a process logged a fault."""
    with Cluster(validators=1, seed=7, processes=False, index=True) as cluster, TemporaryDirectory() as scratch:
        job, log = Run(cluster.directory, Path(scratch), seed, memory_mib), Path(scratch, "web.log")
        with log.open("w") as output, subprocess.Popen(job.command("node", "web", "--port", "0"), stderr=output) as web:
            try:

                def find_address() -> re.Match[str] | None:
                    assert web.poll() is None, log.read_text()
                    return re.search(r"http://127\.0\.0\.1:(\d+)\D", log.read_text())

                found = wait_until(find_address)
                job.port, job.until_s = int(found[1]), time.monotonic() + seconds
                trio.run(job.load)
                job.ask_good_requests()
                [peak_kib] = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{web.pid}/status").read_text())
                job.counts["peak memory of the server, MiB"] = int(peak_kib) // 1_024
                wait_until(lambda: len(os.listdir(f"/proc/{web.pid}/fd")), lambda open_files: open_files <= 64)
                web.send_signal(signal.SIGTERM)
                web.wait(TIMEOUT_S)
            finally:
                web.kill()
                print(log.read_text()[:20_000], end="", file=sys.stderr)
        assert "Traceback" not in log.read_text(), "the server logged a fault"
    return job.counts


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=600)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--memory-mib", type=int, default=1_024, help="address space of each process")
    for what, number in sorted(run(**vars(parser.parse_args())).items()):
        print(f"{number:>9,}  {what}")
