"""The explorer of a founded network needs a token, also on its own machine."""

import os
import re
import subprocess
import sys
from contextlib import contextmanager

import pytest

from tests.cli.commands import environment
from tests.cluster.institutions.market import KEEPER, Market, issue_cash
from tests.market.features.applications.files import CACHED, write
from tests.services.web.conftest import Web


@contextmanager
def explorer(directory, channel):
    """Yield the server and what it has printed to a terminal or a pipe."""
    reading, writing = channel()
    command = [sys.executable, "-m", "p2pledger", "node", "web", "--port=0", "-d", directory]
    with subprocess.Popen(command, stderr=writing, env=environment()) as process, open(reading) as output:
        os.close(writing)
        try:
            printed = output.readline() + output.readline()
            if "link" in printed:
                printed += output.readline()
            yield Web(re.search(r"http://[\d.:]+", printed)[0]), printed
        finally:
            process.terminate()
            process.wait()


@pytest.mark.slow
def test_an_open_network_needs_a_token_which_only_a_terminal_gets(market: Market) -> None:
    market.init("A", *KEEPER, "--index")
    market.found(["A"], "--access", "open")
    market.start("A")
    market.healthy("A")
    issue_cash(market)
    with explorer(market.home / "A", os.openpty) as (web, printed):
        assert web.get("parties/A/positions", 401)["code"] == "no_member"
        token = re.search(rf"{web.address}/#token=(\S+)", printed)[1]
        assert web.get("status", Authorization=f"Bearer {token}")["reader"] == "A"
        web.get("parties/A/positions", Authorization=f"Bearer {token}")
    with explorer(market.home / "A", os.pipe) as (web, printed):
        assert "node web token" in printed
        assert "#token" not in printed


@pytest.mark.slow
def test_only_the_token_of_the_node_reads_everything_in_a_closed_network(market: Market) -> None:
    market.init("A", *KEEPER, "--index")
    market.found(["A"], "--application", application := write(market.home / "app.py", CACHED), "--accept-risk")
    market.at("A", "application", "install", application)
    market.start("A")
    market.healthy("A")
    with explorer(market.home / "A", os.pipe) as (web, _):
        for who, status in ("A", 403), ("node A", 200):
            token = market.at("A", "node", "web", "token", "--as", who)["token"]
            for path in "application/events", "application/store":
                web.get(path, status, Authorization=f"Bearer {token}")
