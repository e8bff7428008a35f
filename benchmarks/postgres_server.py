"""A temporary PostgreSQL server, which listens only on a socket in its own folder."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def postgres_server(programs: Path, schema: str) -> Iterator[Callable[..., str]]:
    """Start a server with this schema, and yield a function that runs one of its programs and returns the output."""
    user = "nobody" if os.geteuid() == 0 else None  # The server refuses to run as root.
    with tempfile.TemporaryDirectory() as folder:
        if user:
            shutil.chown(folder, user)

        def run(program: str, *words: str, text: str = "") -> str:
            options = {"cwd": folder, "user": user, "env": {"PGHOST": folder, "PGDATABASE": "postgres"}}
            command = [programs / program, *words]
            return subprocess.run(command, input=text, stdout=subprocess.PIPE, text=True, check=True, **options).stdout

        run("initdb", "--auth=trust", "register")
        run("pg_ctl", "start", "-D", "register", "-l", "log", "-o", f"-c listen_addresses='' -k '{folder}'")
        try:
            run("psql", "--set=ON_ERROR_STOP=1", text=schema)
            yield run
        finally:
            run("pg_ctl", "stop", "-D", "register")


def pgbench_rate(run: Callable[..., str], script: str, seconds: float, clients: Sequence[int] = (2, 8, 32)) -> float:
    """Return a script's runs a second under the best of these numbers of clients, which share the ``seconds``."""
    load = "--no-vacuum", "--protocol=prepared", "--file=-", f"--time={max(1, round(seconds / len(clients)))}"
    reports = [run("pgbench", *load, f"--client={count}", text=script) for count in clients]
    return max(float(re.findall(r"tps = ([\d.]+)", report)[0]) for report in reports)
