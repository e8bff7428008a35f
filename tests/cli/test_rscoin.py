"""The commands of RSCoin, on the ledger that its demonstration leaves, with the same mintettes."""

import contextlib
import json
import signal
import subprocess
import sys
from types import SimpleNamespace

import pytest
import trio

from p2pledger import KeyFile
from p2pledger.client.access.consortium import load_genesis
from p2pledger.engine.server.hosting.children import module_command
from p2pledger.primitives.market.rscoin import MintetteAddress, scheme_id
from p2pledger.primitives.names import asset_id
from p2pledger.services.rscoin.committee import committee_of
from p2pledger.services.rscoin.protocol import Refusal, Request, Verb
from tests.cli.conftest import running_cluster
from tests.cluster.nodes import sized_nodes
from tests.polling import wait_until

MONEY = "CNY@PBOC"
DIES_AFTER = """
import os, runpy, signal, sys
from p2pledger.services.rscoin.committee import Committee
name = sys.argv.pop(1)
step = getattr(Committee, name)
async def fatal(*arguments, **more):
    await step(*arguments, **more)
    os.kill(os.getpid(), signal.SIGKILL)
setattr(Committee, name, fatal)
runpy.run_module("p2pledger", run_name="__main__")
"""


async def refusal_of_seal(directory, mintette, key_file):
    """Ask to seal a period that does not exist. Only the bank learns that."""
    address = MintetteAddress(bytes.fromhex(mintette["key"]), "127.0.0.1", mintette["port"])
    period = SimpleNamespace(scheme=scheme_id(load_genesis(directory).network_id, asset_id(MONEY)), mintettes=[address])
    async with committee_of(period, KeyFile.load(key_file).keypair) as committee:
        return (await committee.ask(address, Request(Verb.SEAL, bytes(32)))).refusal


@pytest.mark.slow
def test_the_demonstration_and_the_commands(p2pledger, tmp_path):
    directory = tmp_path / "cluster"
    with sized_nodes():
        played = p2pledger("demo", "--scenario", "rscoin", "-n", 2, "--seed", 7, "--json", "-d", directory)
    assert played.code == 0, played.talk

    def run(*words, code=0):
        done = p2pledger("money", "rscoin", *words, "--json", "-d", directory)
        assert done.code == code, done.talk
        return json.loads(done.data)

    def kill(step, *words):
        command = [sys.executable, "-c", DIES_AFTER, step, "money", "rscoin", *words, "-d", str(directory)]
        assert subprocess.run(command, check=False, timeout=120).returncode == -signal.SIGKILL

    with running_cluster(directory), contextlib.ExitStack() as stack:
        processes = []
        for at, mintette in enumerate(run("show", MONEY)["mintettes"][:3]):
            words = (
                MONEY,
                str(directory / f"rscoin/mintette-{at}"),
                "--port",
                str(mintette["port"]),
                "-d",
                str(directory),
            )
            command = module_command("p2pledger", "money", "rscoin", "mintette", *words)
            processes.append(stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True)))
            stack.callback(processes[-1].kill)
        assert all("@127.0.0.1:" in each.stdout.readline() for each in processes)
        paying = "pay", "broker-1", "broker-2", MONEY, "70.25"
        kill("settle", *paying)
        receipt = run(*paying)["receipt"]
        assert run("receive", "broker-2", MONEY, receipt)["amount"] == "70.25"
        assert run("receive", "broker-2", MONEY, __file__, code=2)["code"] == "bad_receipt"
        assert run("pay", "broker-1", "broker-2", MONEY, "300", code=2)["code"] == "insufficient_notes"
        run("redeem", "broker-2", MONEY, "100")
        issuing = "issue", "broker-1", MONEY, "0.25", "--once", "I-1"
        assert run(*issuing) == run(*issuing)
        kill("seal", "close", "PBOC", MONEY)
        closing = run("close", "PBOC", MONEY, "--receipt", receipt, code=1)
        assert (closing["payments"], len(closing["silent"]), closing["total"]) == (2, 1, "600.25")
        assert len(run("resume", "PBOC", MONEY, code=1)["unreached"]) == 1
        assert run("collect", "broker-2", MONEY)["amount"] == "100.00"
        assert run("balance", "broker-1", MONEY)["spendable"] == "300.00"
        rotating = "keys", "rotate", "--overlap", 0, "--json", "-d", directory
        rotations = [p2pledger(*rotating, name) for name in ("PBOC", "broker-1")]
        assert [(each.code, "it owns RSCoin notes" in each.talk) for each in rotations] == [(0, False), (1, True)]
        former, retired = (each.values["retired"] for each in rotations)
        receipt = run("pay", "broker-1", "broker-1", MONEY, "300", "--key", retired)["receipt"]
        assert run("receive", "broker-1", MONEY, receipt)["amount"] == "300.00"
        # They obey the bank's new key.
        wait_until(lambda: len(run("resume", "PBOC", MONEY, code=1)["unreached"]), lambda count: count == 1)
        wait_until(
            lambda: trio.run(refusal_of_seal, directory, mintette, former), lambda found: found is Refusal.NOT_THE_BANK
        )
        assert trio.run(refusal_of_seal, directory, mintette, directory / "keys/PBOC.json") is Refusal.WRONG_PERIOD
        assert run("end", "PBOC", MONEY)["ends_ms"] == run("balance", "broker-1", MONEY)["ends_ms"] > 0
        assert p2pledger("money", "rscoin", "show", MONEY, "-d", directory).data.count("conflicting_votes") == 3
