"""Each operator command that writes files is interrupted by SIGTERM and by SIGKILL, and then repeated.

The signal comes at the command's first write, its second, and then at every fifth. At full size it comes at each.
"""

import json
import re
import shutil
import signal
import subprocess
import sys
from contextlib import chdir
from itertools import chain, count
from pathlib import Path

import pytest

from p2pledger.client.access.institution import Institution
from p2pledger.engine.server.safety_stop import record_stop
from tests.cli.commands import environment
from tests.cluster.institutions.market import CASH, KEEPER, issue_cash, market_in, ok, p2pledger
from tests.polling import wait_until
from tests.sizes import sized

pytestmark = [
    pytest.mark.slow,
    pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL], ids=["TERM", "KILL"]),
]

COMMANDS = {
    "keys new": "keys new new.json",
    "keys encrypt": "keys encrypt B/keys/B.json --new-passphrase-file passphrase",
    "init": "node init N -d N --address 127.0.0.1:7400",
    "genesis draft": "network genesis draft new.toml A/card.toml --name new",
    "genesis sign": "network genesis sign founding.toml -d A --out new.signature",
    "genesis assemble": "network genesis assemble founding.toml A.signature --out new.json",
    "join": "node join network.json -d B",
    "backup": "node backup new.backup -d A",
    "drill": "node drill a.backup",
    "restore": "node restore a.backup -d N --member-key A/keys/A.json",
    "rekey": "node rekey --yes -d A",
    "recover": "node recover -d lost",
    "moved": "node moved -d A",
    "prune": "node storage prune A --keep 2 -d A",
    "prune-index": "node storage prune-index A --keep-days 1 -d A",
    "clear-stop": "node clear-stop --yes -d stopped",
    "restart report": "network restart report new.report --yes -d A",
    "restart propose": "network restart propose new.restart r.report --validator R/card.toml --accept-risk -d R",
    "restart sign": "network restart sign draft.restart --out new.approval --accept-risk -d R",
    "restart assemble": "network restart assemble draft.restart r.approval --out new.restart -d R",
    "restart accept": "network restart accept signed.restart --accept-risk -d R",
}
PASSPHRASE = "a long test passphrase"
REMAINS = re.compile(r"\.partial|scratch|\.unfinished")


@pytest.fixture(scope="module")
def interrupt():
    words = [sys.executable, Path(__file__).with_name("interrupter.py")]
    with subprocess.Popen(
        words,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        env=environment(P2PLEDGER_PASSPHRASE=PASSPHRASE),
    ) as helper:

        def interruptions(words, directory, number, reset=lambda: None):
            """Yield after each interrupted run, until the command ends before its signal."""
            for step in chain([0], count(1, sized(5, full=1))):
                reset()
                print(json.dumps([words, str(directory), number, step]), file=helper.stdin, flush=True)
                code, output = json.loads(helper.stdout.readline())
                assert not re.search("Traceback|internal error", output), output
                if code != -number:
                    assert step, output
                    return
                if number == signal.SIGTERM:
                    assert "interrupted" in output
                    assert not [name for name in names_in(directory) if REMAINS.search(name)]
                yield

        yield interruptions


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    """The stopped validator A, its backup, its kept files in lost/, its restart in R/, and the newcomer B."""
    with market_in(home := tmp_path_factory.mktemp("files")) as market, chdir(home):
        market.init("A", *KEEPER, "--index")
        market.init("B", "--role", "bank")
        market.found(["A"])
        market.set("A", snapshot_every=4)
        market.start("A")
        market.healthy("A")
        issue_cash(market)
        for _ in range(4):
            market.at("A", "asset", "issue", "--asset", CASH, "--target", "A", "--amount", 1)
        wait_until(lambda: market.tried("A", "holdings", "A", "--at", 9).code == 0)
        market.stop("A")
        Path("passphrase").write_text(PASSPHRASE)
        (market.folder("A") / "reserve").unlink()  # It is slow to copy.
        market.at("A", "node", "backup", "a.backup")
        shutil.copytree("A", "lost", ignore=shutil.ignore_patterns("nodes"))
        shutil.copytree("A", "R", ignore=shutil.ignore_patterns("index"))
        shutil.copytree("R", "stopped")
        record_stop(market.folder("stopped"), "foreign_state_root", "a test")
        for command in (
            "report r.report --yes",
            "propose draft.restart r.report --validator R/card.toml --accept-risk",
            "sign draft.restart --out r.approval --accept-risk",
            "assemble draft.restart r.approval --out signed.restart",
        ):
            market.at("R", "network", "restart", *command.split())
        yield home


def names_in(directory):
    """Return all files and folders, except retired keys, which have random names, and SQLite's own files."""
    names = {str(path.relative_to(directory)) for path in directory.rglob("*")}
    return {name for name in names if "retired-" not in name and not name.endswith(("-wal", "-shm"))}


@pytest.mark.parametrize("name", COMMANDS)
def test_an_interrupted_command_can_be_repeated(files, interrupt, tmp_path, monkeypatch, name, number):
    def reset():
        shutil.rmtree(work, ignore_errors=True)
        shutil.copytree(files, work)

    def run():
        with chdir(work):
            done = p2pledger(*words, *(() if name in ("moved", "clear-stop") else ["--json"]))
        return done.values["code"] if done.code else "ok"

    monkeypatch.setenv("P2PLEDGER_PASSPHRASE", PASSPHRASE)
    work, words = tmp_path / "work", COMMANDS[name].split()
    reset()
    result, expected = run(), names_in(work)
    assert result == ("no_quorum" if name == "recover" else "ok")  # A sole validator gets only as far as its new key.
    old_key = (files / "A/nodes/A/node.key").read_bytes()
    for _ in interrupt(words, work, number, reset):
        has_finished = names_in(work) == expected
        assert run() in (result, *(("exists", "key_exists", "foreign_directory") if has_finished else ()))
        assert names_in(work) == expected
        assert all(path.stat().st_size for path in work.glob("new.*"))
        assert old_key in [path.read_bytes() for path in (work / "A").rglob("node.key")]
        for card in work.glob("*/nodes/../card.toml"):
            institution = Institution.load(card.parent)
            keys = [keypair.public_key.hex() for keypair in institution.keypairs()]
            assert keys == [institution.card.member_key, institution.card.node_key]
        if name in ("restore", "rekey", "prune"):
            ok("verify", "-d", work / ("N" if name == "restore" else "A"))


def test_commands_beside_a_running_node_can_be_repeated(market, interrupt, number):
    market.init("A", *KEEPER)
    market.found(["A"])
    market.start("A")
    market.healthy("A")
    issue_cash(market)
    (out := market.home / "out").mkdir()
    for command in "node invite new", "node backup new", "keys rotate --overlap 0":
        words = [*command.split(), "-d", str(market.home / "A")]
        for _ in interrupt(words, out, number, lambda: (out / "new").unlink(missing_ok=True)):
            with chdir(out):
                if not (out / "new").exists():
                    ok(*words)
                elif "backup" in words:
                    ok("node", "drill", "new")
            assert names_in(out) <= {"new"}
    assert not [name for name in names_in(market.home / "A/keys") if name.endswith((".partial", ".next"))]
    market.at("A", "asset", "issue", "--asset", CASH, "--target", "A", "--amount", 1)
