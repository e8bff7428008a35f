"""Services that only read, under the mounts of their systemd units, and across a rotation of the member's key."""

import os
import re
import shlex
import subprocess
import sys
from contextlib import closing, contextmanager

import pytest
import trio

from p2pledger import KeyFile, Keypair, sync
from p2pledger.client.access.institution import Institution
from p2pledger.engine.directory.config import load_keypair
from p2pledger.engine.server.reading_key import renew_reading_key, write_reading_key
from p2pledger.engine.signers import session_keys
from p2pledger.market.index.past import Past
from p2pledger.oversight.verification.node_checks import node_checks
from tests.cli.commands import environment
from tests.cluster.institutions.alerts import DEPLOY
from tests.cluster.institutions.market import KEEPER, TIMEOUT_S, issue_cash, market_in, pay
from tests.cluster.institutions.units import INSTALLED, get
from tests.polling import wait_until

pytestmark = pytest.mark.slow


@contextmanager
def unit(market, file, *options, command=""):
    """Run a unit's commands in a mount namespace with its bound and inaccessible paths."""
    text = (DEPLOY / f"{file}.service").read_text().replace("/var/lib/p2pledger", str(market.home / "A"))
    text = re.sub(r"--metrics \S+", "", text.replace(INSTALLED, f"{sys.executable} -m p2pledger"))

    def values(name):
        return re.findall(f"^{name}=-?(.*)", text, re.MULTILINE)

    steps = [f"mount -t tmpfs none {path}" for path in values("InaccessiblePaths")]
    steps += [f"mount --bind {paths.replace(':', ' ')}" for paths in values("BindReadOnlyPaths")]
    steps += [*values("ExecStartPre"), f"exec {command or values('ExecStart')[0]} {shlex.join(map(str, options))}"]
    words = ["unshare", "--map-root-user", "--mount", "sh", "-ec", "\n".join(steps)]
    with (
        (market.home / f"{file}.out").open("wb") as log,
        subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment()) as process,
    ):
        try:
            yield process
        finally:
            process.terminate()


@pytest.fixture(scope="module")
def market(tmp_path_factory):
    if subprocess.run(["sh", "-c", "unshare --map-root-user --mount true"], check=False).returncode:
        assert os.environ.get("CI") != "true", "CI needs user namespaces"
        pytest.skip("no user namespaces here")
    with market_in(tmp_path_factory.mktemp("reading")) as market:
        market.init("A", *KEEPER, "--index")
        market.init("B", "--kind", "client", "--role", "broker")
        market.found(["A", "B"])
        with unit(market, "p2pledger"):
            market.healthy("A")
            issue_cash(market)
            yield market


@pytest.mark.parametrize("file", ["p2pledger-web", "p2pledger-export"])
def test_a_reading_service_sees_no_key_that_transacts(market, file):
    seeds = [each.seed.hex() for each in Institution.load(market.home / "A").keypairs()]
    with unit(market, file, "-e", seeds[0], "-e", seeds[1], market.home / "A", command="grep -rl") as search:
        code, lines = search.wait(TIMEOUT_S), market.said(file).splitlines()
    # The running node may rename a temporary file between its listing and its search.
    assert [line for line in lines if not re.fullmatch("grep: .*/nodes/A/.*: No such file or directory", line)] == []
    assert code == (2 if lines else 1)


@pytest.mark.parametrize("file", ["p2pledger-web", "p2pledger-export"])
def test_a_reading_service_does_not_start_beside_a_key_that_it_cannot_hide(market, file):
    text = (DEPLOY / f"{file}.service").read_text().replace("/var/lib/p2pledger", str(market.home / "A"))
    [guard] = re.findall("^ExecStartPre=(.*)", text, re.MULTILINE)
    assert subprocess.run(shlex.split(guard), capture_output=True, check=False).returncode == 1


def test_doctor_shows_the_lag_of_the_index(market):
    def index_checks():
        return [(each["found"], each["advice"]) for each in node_checks(market.home / "A") if each["name"] == "index"]

    wait_until(index_checks, [("A: 0 blocks behind", "")].__eq__)


def test_the_web_process_reaches_its_node_with_the_session_key(market):
    address = market.address()
    with unit(market, "p2pledger-web", "--port", 0, "--metrics", address):
        wait_until(lambda: get(address, "/ready")[0], lambda found: found == 200)


async def test_the_session_key_is_renewed(market, monkeypatch, autojump_clock):
    async def run_at_once(work, folder, **options):
        work(folder)

    folder, start_ms = market.home / "A/nodes/A", session_keys._now_ms()
    monkeypatch.setattr(session_keys, "_now_ms", lambda: start_ms + int(1_000 * trio.current_time()))
    monkeypatch.setattr(trio.to_thread, "run_sync", run_at_once)  # The clock would jump while a thread works.
    with trio.move_on_after(8 * 86_400):
        await renew_reading_key(folder, pytest.fail)
    assert session_keys.load(folder / "session.key", load_keypair(folder).public_key)


def test_a_members_followed_export_loses_no_row_at_a_rotation(market):
    parquet = pytest.importorskip("pyarrow.parquet")
    options = "movements", "--as", "A", "--out", market.home / "lake"

    def amounts():
        files = (market.home / "lake").glob("movements/**/*.parquet")
        return {abs(row["amount"]) for file in files for row in parquet.read_table(file).to_pylist()}

    with sync.connect(market.home / "A") as ledger:
        ledger.do("trust_issuer", by="A", topic="readers", issuer="A", on=True).check()
        ledger.do("issue_claim", issuer="A", subject="A", topic="readers", value="entitled").check()
    pay(market, "A", "A", "B", 3)
    with unit(market, "p2pledger-export", *options, "--every", 1) as export:
        wait_until(lambda: 3 in amounts() or export.poll())
        assert export.poll() is None, market.said("p2pledger-export")
        market.at("A", "keys", "rotate", "--overlap", 0)
        pay(market, "A", "A", "B", 5)
        assert export.wait(TIMEOUT_S) not in (0, 3)  # So systemd restarts it.
        assert "does not sign for A" in market.said("p2pledger-export")
    with unit(market, "p2pledger-export", *options, "--once") as export:
        assert export.wait(TIMEOUT_S) == 0, market.said("p2pledger-export")
    assert {3, 5} <= amounts()


def test_a_clerks_followed_export_ends_at_its_withdrawal(market):
    pytest.importorskip("pyarrow.parquet")
    home, lake, clerk = market.home / "A", market.home / "clerks-lake", Keypair.generate()
    own = KeyFile.load(home / "keys/A.json").keypair.public_key.hex()
    wait_until((home / "nodes/A/index/index.db").exists)
    with sync.connect(home) as ledger, closing(Past.beside(home / "nodes/A")) as past:
        ledger.do("trust_issuer", by="A", topic="readers", issuer="A", on=True)
        ledger.do("issue_claim", issuer="A", subject="A", topic="readers", value="entitled").check()
        added = ledger.do("set_policy", account="A", policy=f"1 of {own}, {clerk.checked_public_key}").check()
        wait_until(lambda: past.index.height, lambda found: found >= added.height)
        KeyFile("clerk", clerk).save(home / "keys/clerk.json")
        command = [sys.executable, "-m", "p2pledger", "report", "export", "movements", "--follow", "--every=1"]
        command += ["--as=clerk", "--out", lake, "-d", home]
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, env=environment()) as export:
            try:
                wait_until(lambda: any(lake.glob("movements/**/*.parquet")))
                ledger.do("set_policy", account="A", policy=f"1 of {own}").check()
                assert "does not sign for clerk" in export.communicate(timeout=TIMEOUT_S)[1]
            finally:
                export.terminate()


def test_a_reading_service_sees_no_retired_node_key(market, tmp_path):
    with market_in(tmp_path) as other:
        other.init("A", *KEEPER)
        other.found(["A"])
        old = load_keypair(folder := tmp_path / "A/nodes/A")
        other.at("A", "node", "rekey", "--yes")
        assert KeyFile.load(next(folder.glob("retired-*/node.key"))).keypair.public_key == old.public_key
        write_reading_key(folder)
        assert session_keys.load(folder / "session.key", load_keypair(folder).public_key)[1].is_client_only
        (tmp_path / "A/.node").symlink_to(folder)
        with unit(other, "p2pledger-web", old.seed.hex(), tmp_path / "A", command="grep -rl") as search:
            assert (search.wait(TIMEOUT_S), other.said("p2pledger-web")) == (1, "")


def test_the_start_of_a_pod_keeps_a_rotated_key(market, tmp_path):
    """The chart imports a relay's Secret, and joins its network again, at each start."""
    file = Institution.load(market.home / "B").member_key_file
    (secret := tmp_path / "member.json").write_bytes(file.read_bytes())
    new = market.at("B", "keys", "rotate", "--overlap", 0)["public_key"]
    Institution.load(market.home / "B").import_member_key(secret)
    assert KeyFile.load(file).keypair.public_key.hex() == new
    joined = market.tried("B", "node", "join", market.network)
    assert (joined.code, "another key" in joined.talk) == (0, False)
