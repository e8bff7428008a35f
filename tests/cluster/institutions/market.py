"""Institutions as their operators make and run them: by commands, each in a directory of its own."""

import json
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from typer.testing import CliRunner

from p2pledger.cli.app import app
from p2pledger.cli.usage import narrowed
from p2pledger.client.access.founding import FoundingFile
from p2pledger.primitives.chain.versions import NEWEST_RULES
from tests.cli.commands import Done, environment
from tests.polling import wait_until

TIMEOUT_S = 90
_SHOWN_LINES = 30
CASH = "EUR@BANK"
KEEPER = ("--role", "bank", "--role", "depository", "--register", "BANK")


def p2pledger(*arguments: object) -> Done:
    """One command, in this process."""
    words, unset = [str(item) for item in arguments], {"P2PLEDGER_DIRECTORY": None, "P2PLEDGER_DEBUG": None}
    result = CliRunner().invoke(narrowed(app, words), words, env=unset, catch_exceptions=False)
    return Done(result.exit_code, result.stdout, result.stderr)


def ok(*arguments: object) -> dict[str, Any]:
    done = p2pledger(*arguments, "--json")
    assert done.code == 0, done.talk + done.data
    return done.values


class Market:
    def __init__(self, home: Path, stack: ExitStack) -> None:
        self.home = home
        self.founding, self.network = home / "founding.toml", home / "network.json"
        self.nodes: dict[str, subprocess.Popen[bytes]] = {}
        self._stack = stack

    def address(self) -> str:
        """A port that stays ours: a socket that is bound and does not listen keeps others off, and lets a node in."""
        held = self._stack.enter_context(socket.socket())
        held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        held.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{held.getsockname()[1]}"

    def at(self, who: str, *arguments: object) -> dict[str, Any]:
        return ok(*arguments, "-d", self.home / who)

    def tried(self, who: str, *arguments: object) -> Done:
        return p2pledger(*arguments, "-d", self.home / who)

    def init(self, name: str, *more: object) -> dict[str, Any]:
        """An index costs a process, so only the nodes that ask for one keep it."""
        more = more if "--index" in more else (*more, "--no-index")
        return self.at(
            name, "node", "init", name, "--listen" if "--kind" in more else "--address", self.address(), *more
        )

    def draft(self, names: list[str], *more: object) -> None:
        ok(
            "network",
            "genesis",
            "draft",
            self.founding,
            *(self.home / name / "card.toml" for name in names),
            "--name",
            "m",
            *more,
        )

    def sign(self, name: str, file: Path | None = None) -> Path:
        file, out = file or self.founding, self.home / f"{name}.signature"
        is_older = FoundingFile.load(file).rules < NEWEST_RULES
        self.at(name, "network", "genesis", "sign", file, "--out", out, *["--accept-risk=old-rules"] * is_older)
        return out

    def found(self, names: list[str], *more: object) -> None:
        self.draft(names, *more)
        ok("network", "genesis", "assemble", self.founding, *map(self.sign, names), "--out", self.network)
        for name in names:
            assert self.at(name, "node", "join", self.network)["proposal"] is None

    def folder(self, who: str) -> Path:
        [folder] = (self.home / who / "nodes").iterdir()
        return folder

    def set(self, who: str, **settings: object) -> dict[str, Any]:
        path = self.folder(who) / "config.json"
        values = json.loads(path.read_text()) | settings
        if settings:  # A command in another thread could read the file while it is empty.
            path.write_text(json.dumps(values))
        return values

    def start(self, *names: str, verb: str = "run", python: str = sys.executable, **variables: str) -> None:
        for name in names:
            command = [python, "-m", "p2pledger", "node", verb, "-d", self.home / name]
            with (self.home / f"{name}.out").open("wb") as talk:
                self.nodes[name] = subprocess.Popen(
                    command, stdin=subprocess.DEVNULL, stderr=talk, env=environment(**variables)
                )

    def said(self, name: str) -> str:
        return (self.home / f"{name}.out").read_text()

    def healthy(self, name: str) -> dict[str, Any]:
        done = self.tried(name, "node", "status", "--wait", TIMEOUT_S, "--json")
        assert done.code == 0, done.talk + done.data + self.said(name)
        return done.values

    def stop(self, name: str) -> None:
        self.nodes[name].terminate()
        assert self.nodes[name].wait(TIMEOUT_S) == 0, self.said(name)


@contextmanager
def market_in(home: Path) -> Iterator[Market]:
    with ExitStack() as stack:
        market = Market(home, stack)
        try:
            yield market
        finally:
            for node in market.nodes.values():
                node.kill()
                node.wait()
            for path in (home / f"{name}.out" for name in market.nodes):
                if path.exists():  # Pytest shows this if the test has failed.
                    print(f"--- {path.name}", *path.read_text(errors="replace").splitlines()[-_SHOWN_LINES:], sep="\n")
            for reserve in home.glob("*/nodes/*/reserve"):  # Pytest keeps its folders, and each of these has 64 MiB.
                reserve.unlink()


def get(market: Market, who: str, path: str, method: str = "GET") -> tuple[int, str]:
    with closing(HTTPConnection(market.set(who)["metrics"], timeout=TIMEOUT_S)) as connection:
        connection.request(method, path)
        response = connection.getresponse()
        return response.status, response.read().decode()


def issue_cash(market: Market) -> None:
    market.at(
        "A", "asset", "define", "--asset", CASH, "--kind", "money", "--decimals", 0, "--issuer", "A", "--name", "e"
    )
    market.at("A", "asset", "issue", "--asset", CASH, "--target", "A", "--amount", 100)


def pay(market: Market, directory: str, giver: str, taker: str, amount: int) -> None:
    market.at(directory, "tx", "transfer", giver, taker, CASH, amount)


def vote_in(market: Market, who: str, voters: str) -> None:
    file = market.home / who / "admission.toml"
    number = market.at(voters[0], "network", "proposal", "make", file, "--by", voters[0])["number"]
    for voter in voters:
        wait_until(lambda: market.tried(voter, "network", "proposal", "show", number).code == 0)  # noqa: B023
        market.at(voter, "network", "proposal", "vote", number, "yes", "--by", voter)
    market.at(voters[0], "network", "proposal", "show", number, "--wait")
