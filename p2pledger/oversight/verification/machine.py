"""Checks whether this machine can run nodes, for ``p2pledger node doctor``."""

from __future__ import annotations

import os
import platform
import shutil
import socket
import sqlite3
import ssl
import sys
import tempfile
import time
from contextlib import closing, suppress
from pathlib import Path
from statistics import median
from typing import Any, Final

from cryptography.exceptions import UnsupportedAlgorithm

from p2pledger import core
from p2pledger.engine import system
from p2pledger.engine.network.certificates import NodeCertificate
from p2pledger.engine.network.transport.sessions import MAX_SESSIONS
from p2pledger.engine.server.hosting.open_files import NEEDED_FILES, open_file_limits
from p2pledger.engine.server.loop.resources import processor_count
from p2pledger.primitives.errors import InvalidInput

_REFERENCE_CORE_ADVICE: Final = (
    "nodes run far slower, and not at all with an application; install a C compiler and install p2pledger again"
)
_TLS_ADVICE: Final = (
    "sessions need TLS 1.3 with Ed25519 certificates. Allow ed25519 in the SignatureAlgorithms of OpenSSL's "
    "configuration, or name another configuration in OPENSSL_CONF"
)
_SQLITE_ADVICE: Final = "use a Python with SQLite 3.32 or newer, such as conda-forge's"
_NEWEST_SQL: Final = """
CREATE TABLE sample (name TEXT PRIMARY KEY, amount INTEGER) WITHOUT ROWID;
INSERT INTO sample VALUES ('a', 1) ON CONFLICT (name) DO UPDATE SET amount = iif(amount, excluded.amount, 0);
SELECT row_number() OVER (ORDER BY name) FROM sample WHERE (name, amount) > ('', 0);
VACUUM INTO ':memory:';
"""
"""One use of each newer feature of SQLite that the stores need."""


def _run_newest_sql() -> None:
    with closing(sqlite3.connect(":memory:")) as database:
        database.executescript(_NEWEST_SQL)


def _shake_hands() -> None:
    """Open a TLS session in memory with a node's certificate, under this machine's policy. Raises ssl.SSLError."""
    certificate, to_server, to_client = NodeCertificate.fresh(), ssl.MemoryBIO(), ssl.MemoryBIO()
    client = certificate.client_context.wrap_bio(to_client, to_server)
    server = certificate.server_context.wrap_bio(to_server, to_client, server_side=True)
    for end in (client, server) * 2:  # The second round answers a request for another key share.
        with suppress(ssl.SSLWantReadError):
            end.do_handshake()
    client.do_handshake()
    server.do_handshake()


def check_machine(directory: Path) -> list[dict[str, Any]]:
    """Check whether this machine can run nodes. The disk is measured in ``directory``.

    Return a dict for each check, with the keys ``name``, ``ok``, ``found`` and ``advice``.
    """
    checks: list[dict[str, Any]] = []

    def add(name: str, ok: bool, found: str, advice: str = "") -> None:
        checks.append({"name": name, "ok": ok, "found": found, "advice": advice})

    add(
        "python",
        sys.version_info >= (3, 15),
        f"{platform.python_version()} on {platform.system()} {platform.machine()}",
    )
    slow = "" if core.compiled else _REFERENCE_CORE_ADVICE
    add("core", True, core.description(), slow)
    compiler = shutil.which(os.environ.get("CC", "gcc")) or shutil.which("cc")
    add("compiler", True, compiler or "none", "" if compiler or core.compiled else "needed to build the compiled core")
    for name, version, attempt, advice in (
        ("tls 1.3", ssl.OPENSSL_VERSION, _shake_hands, _TLS_ADVICE),
        ("sqlite", f"SQLite {sqlite3.sqlite_version}", _run_newest_sql, _SQLITE_ADVICE),
    ):
        try:
            attempt()
            add(name, True, version)
        except (ssl.SSLError, ValueError, UnsupportedAlgorithm, sqlite3.Error) as error:
            add(name, False, f"{version}: {error}", advice)
    _, most_files = open_file_limits()
    add(
        "open files",
        most_files >= NEEDED_FILES,
        f"{'any number' if most_files == float('inf') else f'{most_files:,.0f}'} allowed, {NEEDED_FILES:,} needed",
        ""
        if most_files >= NEEDED_FILES
        else f"a node with {MAX_SESSIONS:,} sessions would run out of them; raise the hard limit (ulimit -Hn, or "
        "LimitNOFILE of its service)",
    )
    add("processors", True, str(processor_count()))
    if not directory.is_dir():
        raise InvalidInput(f"{directory} is not a directory", code="no_directory")
    try:
        syncs = []
        with tempfile.TemporaryFile(dir=directory) as file:
            for _ in range(20):
                file.write(b"\0" * 4096)
                file.flush()
                begun = time.perf_counter()
                system.sync_file(file.fileno())
                syncs.append((time.perf_counter() - begun) * 1000)
        middle = median(syncs)
        slow_disk = "every vote waits for the disk: expect slower finality" if middle > 20 else ""
        add("disk fsync", True, f"p50 {middle:.2f} ms, max {max(syncs):.2f} ms in {directory}", slow_disk)
        free = shutil.disk_usage(directory).free / 2**30
        add("disk space", free > 0.5, f"{free:.1f} GiB free", "" if free > 0.5 else "make room")
    except OSError as error:
        add("disk fsync", False, f"{directory}: {error.strerror}", "choose a writable directory")
    try:
        with socket.socket() as listener:
            listener.bind(("127.0.0.1", 0))
            add("ports", True, f"127.0.0.1:{listener.getsockname()[1]} is free to listen on")
    except OSError as error:
        add("ports", False, str(error), "nodes listen on 127.0.0.1")
    sane = time.time() > 1_700_000_000
    add("clock", sane, time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime()), "" if sane else "set the clock")
    return checks
