"""The explorer that ``cluster up`` and ``demo`` bring along."""

import json
import os
import re
import signal
import socket
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from tests.services.web.conftest import Web, served_apart

pytestmark = pytest.mark.slow

COMMAND = (sys.executable, "-m", "p2pledger")


def test_cluster_up_prints_an_address_that_answers_until_it_is_down(tmp_path: Path) -> None:
    def cluster(*words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([*COMMAND, "cluster", *words], cwd=tmp_path, capture_output=True, text=True, check=True)

    said = cluster("up", "--detach", "--validators", "1", "--seed", "7").stderr
    try:
        [address] = re.findall(r"^explorer: (http://127.0.0.1:\d+/)$", said, re.MULTILINE)
        assert json.loads(cluster("ps", "--json").stdout)["explorer"] == address
        assert b"app.js" in Web(address).ask("/")[1]
        assert Web(address).get("parties")["lines"]
    finally:
        cluster("down")
    with pytest.raises(ConnectionRefusedError):
        Web(address).ask("/")
    try:
        assert f"explorer: {address}" in cluster("up", "--detach").stderr
    finally:
        cluster("down")
    with socket.create_server(("127.0.0.1", urlsplit(address).port)):
        try:
            assert re.findall(r"^explorer: (.*)$", cluster("up", "--detach").stderr, re.MULTILINE) not in (
                [],
                [address],
            )
        finally:
            cluster("down")


def test_the_demonstration_does_too() -> None:
    words = ("demo", "--validators", "1", "--seconds", "120", "--rate", "2")
    with subprocess.Popen([*COMMAND, *words], stderr=subprocess.PIPE, text=True) as demo:
        try:
            address = next(line.split()[1] for line in demo.stderr if line.startswith("explorer: "))
            assert Web(address).get("blocks")["lines"]
        finally:
            demo.terminate()
            assert "Traceback" not in demo.communicate()[1]


def test_sighup_does_not_end_the_web_process(cluster) -> None:
    with served_apart(cluster.directory) as web:
        os.kill(web.pid, signal.SIGHUP)
        assert web.get("validators/health")["unheard"] == []
