"""Write samples of the files that users store: ``python samples.py FILE.tar.xz``, under a release.

    cluster/      one validator with its index, a named cluster snapshot, the message inbox and the exceptions list
    pruned/       the same network with a pruned store and its anchor snapshot
    alpha/        an institution that founded a network; with its founding files, its backup and its session key
    newcomer/     a reader that has joined it by invitation.json, and has pinned the invitation's block
    founding/     signed founding files that state or omit the rules version and the access settings
    rotating/     one validator, and a member whose key rotation was interrupted while both keys are valid
    facts.json    identifiers and roots, as the release reported them

Drafts, outboxes, key files, proofs, exports and a token lie beside them. All keys are for tests only. The samples
hold real times and fresh keys, so no two runs give the same bytes. ``service_samples.py`` writes the other formats.
"""

# These are the module paths of the release: do not update them when modules move.
# isort: skip_file

import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tarfile
import tempfile
import time
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

import trio
from typer.testing import CliRunner

from p2pledger import sync
from p2pledger.client.access.founding import FoundingFile
from p2pledger.client.access.institution import Institution
from p2pledger.client.api.drafting.drafts import Draft
from p2pledger.client.api.sending.outbox import Outbox, OutboxEntry
from p2pledger.cli.app import app
from p2pledger.client.access.consortium import load_genesis
from p2pledger.client.access.keyfiles import KeyFile, development_keypair
from p2pledger.cluster.key_rotation import rotate_key
from p2pledger.engine.network.addressbook import AddressBook, Endpoint
from p2pledger.engine.directory.config import load_config, write_config
from p2pledger.engine.signers.external import ExternalSigner

BOND, CASH = "CND100000017@CSDC", "CNY@ICBC"
PASSPHRASE = "correct horse battery staple"
LEFT_OUT = ("*.log", "lock", "*-shm", "timings.bin")


def run(words, directory="cluster", code=0):
    done = CliRunner().invoke(app, [*shlex.split(words), "--json"], env={"P2PLEDGER_DIRECTORY": directory})
    assert done.exit_code == code, (words, done.output, done.exception)
    return json.loads(done.stdout)


def snapshot_often(node):
    write_config(replace(load_config(Path(node)), snapshot_every=5))


def write_keys(facts):
    keypair = development_keypair(1, "member", "alice")
    KeyFile("alice", keypair).save("plain.json")
    KeyFile("alice", keypair).save("encrypted.json", PASSPHRASE)
    command = ["python", "-m", "p2pledger.engine.signers.example", "plain.json"]
    KeyFile("alice", ExternalSigner(command, keypair.public_key, directory=Path())).save("external.json")
    values = json.loads(Path("external.json").read_text())
    values["signer"]["directory"] = "."  # The file has to work wherever it is unpacked.
    Path("external.json").write_text(json.dumps(values, indent=2))
    facts |= {"public_key": keypair.public_key.hex(), "passphrase": PASSPHRASE}


def write_address_book(facts):
    book = AddressBook(bytes(32))
    book.add_reported(Endpoint.of("127.0.0.2", 7400), Endpoint.of("127.0.0.1", 7400), 1_000)
    book.met(Endpoint.of("127.0.0.3", 7401), bytes(range(32)), 2_000)
    Path("addresses.bin").write_bytes(book.encode())


def write_drafts(facts):
    """``trade.draft`` has format 1 and one of two signatures. ``agree.draft`` has format 2: it signs a posted draft."""
    run(f"tx trade broker-3 broker-4 {BOND} 11 {CASH} 1100 --draft trade.draft")
    run("draft sign trade.draft broker-3")
    run(f"tx trade broker-5 broker-6 {BOND} 13 {CASH} 1300 --draft posted.draft")
    facts["posted"] = run("draft post posted.draft --by broker-5 --unsigned --deadline 8h")["id"]
    run(f"draft sign {facts['posted']} broker-6 --draft agree.draft")
    Path("posted.draft").unlink()


def write_outbox(facts):
    """``T-1`` is final. ``T-2`` was signed and kept, but never sent. A second outbox has a repeat of ``T-1``."""
    with sync.connect("cluster", outbox="broker.outbox") as ledger:
        settled = ledger.transfer("broker-7", "broker-8", BOND, 17, once="T-1").check()
    with sync.connect("cluster", outbox="repeat.outbox") as ledger:
        assert ledger.transfer("broker-7", "broker-8", BOND, 17, once="T-1").is_repeat
    run(f"tx transfer broker-7 broker-8 {BOND} 19 --draft unsent.draft")
    run("draft sign unsent.draft broker-7")
    draft, outbox = Draft.load("unsent.draft"), Outbox(Path("broker.outbox"))
    trio.run(outbox.store, [OutboxEntry.from_signed(draft.signed, "T-2")])
    outbox.close()
    Path("unsent.draft").unlink()
    facts["outbox"] = {"T-1": settled.id.hex(), "T-2": draft.id.hex(), "height": settled.height}


def write_cluster(facts):
    run("cluster up --detach --no-explorer -n 1 --seed 7 --index")
    try:
        facts["trade"] = run(f"tx trade broker-1 broker-2 {BOND} 50 {CASH} 5012.50")
        run("cluster snapshot traded")
        CliRunner().invoke(app, ["message", "example", "--out", "sell.xml"])
        run("message in sell.xml --as broker-1")
        Path("broken.xml").write_text("<Document>cut off")
        run("message in broken.xml --as broker-1", code=1)
        write_drafts(facts)
        write_outbox(facts)
        run("audit check", code=1)
        run("audit acknowledge --rule free-delivery --by auditor --note gift")
        run(f"audit trail {BOND.partition('@')[0]} --proof bond.trail")
        run(f"report export register --asset {BOND} --proofs --out register")
        run("report export ledger --out ledger")
        facts["light"] = run(f"proof light holding broker-2 {BOND} --state light.state")
        facts["light_pin"] = run("node invite cluster-invitation.json")["trusted_block"]
        Path("cluster-invitation.json").unlink()
        run(f"proof light holding broker-2 {BOND} --state pinned.state --trusted-block {facts['light_pin']}")
        run("network validators propose seats.json --weight CCDC=2")
        run("network validators approve seats.json CCDC")
        facts["token"] = {**run("node web token --as broker-1"), "made_ms": time.time_ns() // 10**6}
    finally:
        run("cluster down")
    [facts["cluster"]] = run("verify")["nodes"]

    shutil.copytree("cluster", "pruned", ignore=shutil.ignore_patterns("index", "messages", "snapshots", "audit-*"))
    write_config(replace(load_config(Path("pruned/nodes/CCDC")), snapshot_every=5, index=False))
    run("cluster up --detach --no-explorer", "pruned")
    try:
        for _ in range(8):
            run(f"tx transfer broker-1 broker-2 {BOND} 1", "pruned")
    finally:
        run("cluster down", "pruned")
    run("node storage prune CCDC --keep 1", "pruned")
    [facts["pruned"]] = run("verify", "pruned")["nodes"]
    assert facts["pruned"]["first_height"] > 1


def free_address():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return f"127.0.0.1:{probe.getsockname()[1]}"


@contextmanager
def running_node(directory, patches="", stop_signal=signal.SIGTERM):
    """``patches`` is Python code that runs in the node's process first."""
    program = f"{patches}\nimport runpy\nrunpy.run_module('p2pledger', run_name='__main__')"
    command = [sys.executable, "-c", program, "node", "run", "--session-key", "-d", directory]
    with subprocess.Popen(command) as node:
        try:
            run("node status --wait 120", directory)
            yield
        finally:
            node.send_signal(stop_signal)


def write_institution(facts):
    run(f"node init Alpha --address {free_address()} --region frankfurt --role depository --register CSD", "alpha")
    settings = "--set epoch_blocks=100 --set idempotency_days=7 --access restricted --set accredited_issuers=0"
    run(f"network genesis draft founding.toml alpha/card.toml --name bonds {settings}")
    run("network genesis sign founding.toml", "alpha")
    run("network genesis assemble founding.toml Alpha.signature --out network.json")
    run("node join network.json", "alpha")
    snapshot_often("alpha/nodes/Alpha")
    with running_node("alpha"):
        asset = "--asset DE0005140008@CSD"
        run(f"asset define {asset} --kind security --decimals 0 --issuer Alpha --name Bond", "alpha")
        for _ in range(5):
            run(f"asset issue {asset} --target Alpha --amount 100", "alpha")
        facts["trusted_block"] = run("node invite invitation.json", "alpha")["trusted_block"]
    run("node init Newcomer --kind reader", "newcomer")
    run("node join invitation.json", "newcomer")
    run("node backup alpha.backup", "alpha")
    [facts["alpha"]] = run("verify", "alpha")["nodes"]


def write_founding_files(facts):
    """Each has its signature, and the network file that they give. Some lack lines, as a hand-written file may."""
    access = "starts_closed|accredited_issuers|party_access"
    variants = {
        "default": ("", ""),
        "restricted": ("--access restricted", ""),
        "no-rules": ("--access open", "rules"),
        "no-access": ("", access),
        "no-rules-or-access": ("", f"rules|{access}"),
    }
    run(f"node init Beta --address {free_address()} --role depository --register CSD", "founder")
    Path("founding").mkdir()
    facts["founding"] = {}
    for name, (options, omitted) in variants.items():
        stem, file = f"founding/{name}", Path(f"founding/{name}.toml")
        run(f"network genesis draft {file} founder/card.toml --name {name} {options}")
        text, count = re.subn(rf"(?m)^({omitted}) = .*\n", "", file.read_text())
        assert count == len(re.findall(r"\w+", omitted))
        file.write_text(text)
        founder = Institution.load(Path("founder"))  # The command refuses to sign a file that omits these lines.
        signature = FoundingFile.load(file).sign_as_founder(founder.card, founder.keypairs())
        Path(f"{stem}.signature").write_bytes(signature.encode())
        run(f"network genesis assemble {file} {stem}.signature --out {stem}.json")
        run("node init Client --kind client", "client")
        run(f"node join {stem}.json", "client")
        facts["founding"][name] = load_genesis(Path("client")).hash.hex()
        shutil.rmtree("client")
    shutil.rmtree("founder")


def write_rotation(facts):
    def interrupt(step):
        if "has the new key" in step:
            raise KeyboardInterrupt

    def public_key():
        return KeyFile.load("rotating/keys/broker-1.json").keypair.public_key.hex()

    with sync.Cluster(1, seed=7, brokers=2, directory="rotating", processes=False):
        old_key = public_key()
        with suppress(KeyboardInterrupt):
            rotate_key(Path("rotating"), "broker-1", report=interrupt)
    assert Path("rotating/keys/broker-1.json.next").exists()
    facts["rotation"] = {"old_key": old_key, "new_key": public_key()}


def anonymous(entry):
    if any(Path(entry.name).match(pattern) for pattern in LEFT_OUT):
        return None
    entry.uid = entry.gid = entry.mtime = 0
    entry.uname = entry.gname = ""
    return entry


def write_archive(target, *writers):
    with tempfile.TemporaryDirectory() as scratch:
        os.chdir(scratch)
        facts = {}
        for write in writers:
            write(facts)
        for state in (*Path().glob("**/cluster.json"), *Path().glob("**/hold.json")):
            state.write_text(state.read_text().replace(f"{Path.cwd()}/", ""))
        Path("facts.json").write_text(json.dumps(facts, indent=2))
        with tarfile.open(target, "w:xz") as archive:
            for path in sorted(Path().iterdir()):
                archive.add(path, filter=anonymous)
    print(f"{target.name}: {target.stat().st_size:,} bytes")


if __name__ == "__main__":
    writers = write_keys, write_address_book, write_rotation, write_cluster, write_institution, write_founding_files
    write_archive(Path(sys.argv[1]).resolve(), *writers)
