"""Checks whether this machine can run nodes, for ``p2pledger node doctor``."""

from __future__ import annotations

import os
import platform
import shutil
import socket
import ssl
import sys
import tempfile
import time
from pathlib import Path
from statistics import median
from typing import Any, Final

from p2pledger import core
from p2pledger.engine import system
from p2pledger.engine.network.transport.sessions import MAX_SESSIONS
from p2pledger.engine.server.hosting.open_files import NEEDED_FILES, open_file_limits
from p2pledger.engine.server.loop.resources import processor_count
from p2pledger.primitives.errors import InvalidInput

_REFERENCE_CORE_ADVICE: Final = (
    "nodes run far slower, and not at all with an application; install a C compiler and install p2pledger again"
)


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
    tls = ssl.HAS_TLSv1_3
    add("tls 1.3", tls, ssl.OPENSSL_VERSION, "" if tls else "this Python's OpenSSL is too old")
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
