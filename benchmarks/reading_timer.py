"""Starts a market of ``reading_market.py``, and times commands and HTTP requests on it as a user would send them."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory, TemporaryFile
from typing import Final
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

COMMAND: Final = (sys.executable, "-m", "p2pledger")
_LONG_S: Final = 1.0
"""A question that takes longer is not repeated."""


@dataclass(frozen=True, slots=True)
class Answer:
    """The elapsed time and the bytes of an answer. ``peak_mib`` is that of a command's largest process."""

    seconds: float
    size: int
    refusal: str = ""
    peak_mib: float = 0.0


def time_text(seconds: float) -> str:
    return f"{seconds:.2f} s" if seconds >= 1 else f"{seconds * 1e3:.3g} ms"


@dataclass(frozen=True, slots=True)
class RunningMarket:
    """``scratch`` is the working directory of its commands."""

    directory: Path
    url: str
    scratch: Path

    def run(self, *arguments: str, limit_s: float = 3_600) -> Answer:
        """Run a command on this market."""
        return self.run_process(*COMMAND, *arguments, "-d", str(self.directory), limit_s=limit_s)

    def run_process(self, *arguments: str, limit_s: float = 3_600) -> Answer:
        with TemporaryFile() as output, TemporaryFile() as errors:
            began_s = time.perf_counter()
            streams = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": errors}
            with subprocess.Popen(arguments, cwd=self.scratch, **streams) as process:
                (timer := threading.Timer(limit_s, process.terminate)).start()
                try:
                    _, status, usage = os.wait4(process.pid, 0)
                finally:
                    timer.cancel()
            seconds = time.perf_counter() - began_s
            errors.seek(0)
            said = errors.read().decode(errors="replace").strip().rpartition("error: ")[2].partition("\n")[0][:80]
            refusal = "ended at the limit" if seconds >= limit_s else (said or "failed") if status else ""
            return Answer(seconds, output.tell(), refusal, usage.ru_maxrss / 1_024)

    def get(self, address: str, repeat: int = 1) -> Answer:
        """Request a route. Of repeated requests, return the median time."""
        answers = [self._get(address)]
        while len(answers) < repeat and answers[-1].seconds < _LONG_S:
            answers.append(self._get(address))
        return Answer(median(each.seconds for each in answers), answers[-1].size, answers[-1].refusal)

    def _get(self, address: str) -> Answer:
        opener, began_s = build_opener(ProxyHandler({})), time.perf_counter()
        try:
            with opener.open(f"{self.url}/api/v1/{address}") as response:
                size, refusal = len(response.read()), ""
        except HTTPError as error:
            with error:
                size, refusal = 0, json.load(error)["code"]
        return Answer(time.perf_counter() - began_s, size, refusal)


@contextmanager
def run_market(directory: Path) -> Iterator[RunningMarket]:
    where = "-d", str(directory := directory.resolve())
    with TemporaryDirectory(dir=directory.parent) as scratch:
        try:
            done = subprocess.run([*COMMAND, "cluster", "up", "--detach", *where], capture_output=True, check=False)
            if done.returncode or not (url := re.search(r"http://127\.0\.0\.1:\d+", str(done.stdout + done.stderr))):
                sys.exit(f"the market has not started: {done.stderr.decode()[-1_000:]}")
            market = RunningMarket(directory, url[0], Path(scratch))
            market.get("status")  # The first request starts the web process.
            yield market
        finally:
            subprocess.run([*COMMAND, "cluster", "down", *where], capture_output=True, check=False)
