"""Prepares a pod's volume before each start: keys and genesis once, and the node's settings every time."""

import argparse
import hmac
import json
import subprocess
import sys
import tempfile
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

from p2pledger.client.access.cards import InstitutionCard
from p2pledger.client.access.consortium import has_genesis
from p2pledger.client.access.directory import is_institution
from p2pledger.client.access.founding import FoundingFile
from p2pledger.client.access.institution import Institution
from p2pledger.client.access.keyfiles import KeyFile
from p2pledger.client.access.network_file import NetworkFile
from p2pledger.engine.directory.config import CONFIG_FILE, KEY_FILE, load_config, write_keypair
from p2pledger.engine.directory.contacts import host_and_port
from p2pledger.engine.directory.restore_detection import mark_original
from p2pledger.engine.server.reading_key import hide_retired_keys, write_public_key, write_reading_key
from p2pledger.engine.storage.files import write_durably
from p2pledger.primitives.chain.genesis import founding_defaults
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.keys import Keypair

DIRECTORY = Path("/var/lib/p2pledger")
LEDGERS = Path("/var/lib/p2pledger-ledgers")
MOUNTS = Path("/run/p2pledger")
PLAN = json.loads((MOUNTS / "chart/plan.json").read_bytes())
NODE_PORT, METRICS_PORT, INDEX_PORT = 7400, 7401, 7410
FOUNDED_MS = 1_700_000_000_000
"""All pods of a test network must compute the same genesis."""


def p2pledger(*arguments: object) -> None:
    if code := subprocess.run(["p2pledger", *map(str, arguments)], check=False).returncode:
        sys.exit(code)


def prepare_institution() -> dict[str, Any]:
    """Create the keys or join the network, whichever is due. Return the settings that the node announces."""
    own, network = PLAN["institution"], MOUNTS / "chart/network.json"
    if not is_institution(DIRECTORY):
        if network.exists():
            sys.exit(
                "the volume has no keys. If it was lost, set maintenance=true and run 'p2pledger node restore'. "
                "A new institution is first installed without network.file"
            )
        if (MOUNTS / "pin").exists() or (MOUNTS / "token-pins").exists():
            # Restarts of this container would use up the attempts at a wrong PIN.
            sys.exit("set maintenance=true, and create the keys with 'p2pledger node init --module --token'")
        options = [f"--{name}={own[name]}" for name in ("kind", "address", "region")]
        options += [f"--role={role}" for role in own["roles"]] + [f"--register={code}" for code in own["registers"]]
        options += ["--encrypt"] * (MOUNTS / "passphrase").exists()
        options += [f"--member-key={MOUNTS}/member/member.json"] * (MOUNTS / "member").exists()
        p2pledger("node", "init", *options, "--", own["name"])
    card = Institution.load(DIRECTORY).card
    if (card.name, card.kind) != (own["name"], own["kind"]):
        sys.exit(f"the volume belongs to the {card.kind} {card.name}, not to the {own['kind']} {own['name']}")
    if not has_genesis(DIRECTORY):
        if network.exists():
            p2pledger("node", "join", network, f"--genesis-hash={PLAN['genesis_hash']}")
        else:  # The card may not have been sent yet.
            Institution(DIRECTORY, replace(card, address=own["address"], region=own["region"]).check()).save_card()
    for name, ledger in PLAN["ledgers"].items():
        key, directory = MOUNTS / f"ledger-{name}/member.json", LEDGERS / name
        if not is_institution(directory):
            p2pledger("node", "init", "--kind=client", f"--member-key={key}", "-d", directory, "--", ledger["member"])
        Institution.load(directory).import_member_key(key)
        p2pledger("node", "join", key.with_name("network.json"), "-d", directory)
    return {"address": own["address"], "region": own["region"]}


def derived(purpose: str) -> bytes:
    """Return a secret of the test network."""
    return hmac.digest((MOUNTS / "seed/seed").read_bytes(), purpose.encode(), "sha256")


def prepare_test_member(number: int, *, has_node: bool) -> InstitutionCard:
    """Found the test network from its seed, as every pod does, and make the directory of one founder."""
    network, cards, keys = PLAN["test_network"], [], []
    for index, host in enumerate(network["hosts"]):
        member, node = (Keypair.from_seed(derived(f"{purpose} {index}")) for purpose in ("member", "node"))
        public, address = (member.public_key.hex(), node.public_key.hex()), f"{host}:{NODE_PORT}"
        cards.append(
            InstitutionCard(f"member-{index}", "validator", ("depository",), *public, address, registers=(f"R{index}",))
        )
        keys.append((member, node))
    head = {"name": network["name"], "time_ms": FOUNDED_MS, "rules": network["rules"]}
    supported = founding_defaults("consortium", "simplex", network["rules"], None)
    defaults = {name: value for name, value in network["defaults"].items() if name in supported}
    founding = FoundingFile.make(head, defaults | network["parameters"], cards)
    signatures = {key.public_key: key.sign(founding.message) for pair in keys for key in pair}
    card, (member, node) = cards[number], keys[number]
    if not has_node:
        card = replace(card, kind="client", node_key="", address="")
    if not is_institution(DIRECTORY):
        with tempfile.TemporaryDirectory() as folder:
            KeyFile(card.name, member).save(file := Path(folder, "member.json"))
            Institution.make(DIRECTORY, card, member_key=file)
    institution = Institution(DIRECTORY, card)
    if not has_genesis(DIRECTORY):
        if has_node:
            write_keypair(institution.node_folder, node)
            mark_original(institution.node_folder)
        institution.save_card()
        institution.join(NetworkFile.from_founding(founding, signatures), {})
    elif institution.network().genesis.hash != founding.genesis.hash:
        sys.exit("a test network cannot change its validators, parameters, rules or seed: uninstall it first")
    return card


def configure(listen: str, announced: dict[str, Any]) -> None:
    """Write config.json anew, so that a setting which is taken out of the values returns to its default."""
    folder, (host, port) = Institution.load(DIRECTORY).node_folder, host_and_port(listen)
    before = json.loads((folder / CONFIG_FILE).read_bytes())
    values = {name: before[name] for name in ("schema", "name", "read_only", "degree", "seeds") if name in before}
    values |= PLAN["settings"] | announced | {"listen_host": host, "listen_port": port}
    values["metrics"] = f"{listen.rpartition(':')[0]}:{METRICS_PORT}"
    if values.get("index"):
        values["index_port"] = INDEX_PORT
    with tempfile.TemporaryDirectory() as trial:  # Bad settings must not reach the volume, where they would be kept.
        Path(trial, CONFIG_FILE).write_text(text := json.dumps(values, indent=2) + "\n")
        try:
            load_config(Path(trial))
        except P2PLedgerError as error:
            error.where = "node.settings"
            raise
    write_durably(folder / CONFIG_FILE, text.encode())


def write_public_keys(folder: Path) -> None:
    """Write key files that cannot sign. Services that only read see them in place of the real ones."""
    (folder / "keys").mkdir(exist_ok=True)
    places = {path: folder / "keys" / path.name for path in DIRECTORY.glob("keys/*.json")}
    for source, target in (places | {Institution.load(DIRECTORY).node_folder / KEY_FILE: folder / KEY_FILE}).items():
        key = KeyFile.load(source)
        write_public_key(target, key.name, key.keypair.public_key)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--listen", required=True)
    parser.add_argument("--pod", required=True)
    parser.add_argument("--session-key", action="store_true")
    options = parser.parse_args()
    if "test_network" in PLAN:
        announced = {"address": prepare_test_member(int(options.pod.rpartition("-")[2]), has_node=True).address}
    else:
        announced = prepare_institution()
    configure(options.listen, announced)
    hide_retired_keys(Institution.load(DIRECTORY).node_folder)
    if options.session_key:  # The services start together with the node.
        write_reading_key(Institution.load(DIRECTORY).node_folder)
    if (MOUNTS / "public").exists():
        write_public_keys(MOUNTS / "public")


def run(program: Callable[[], None]) -> None:
    try:
        program()
    except P2PLedgerError as error:
        sys.exit(f"error: {error}")


if __name__ == "__main__":
    run(main)
