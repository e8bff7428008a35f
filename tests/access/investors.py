"""A network with registered investors, who each have a directory with only their own key."""

import shutil
import time
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from p2pledger import KeyFile, Keypair, sync
from p2pledger.client.access.consortium import MemberPlan
from p2pledger.cluster.index_folder import folder_of
from p2pledger.services.web.guard import Reach
from tests.services.web.conftest import Web, bearer, keypair, served

NODE, CASH, SHARE = "CSDC", "CNY@ICBC", "US0378331005@CSDC"
OTHER = "Bartholomew"


@dataclass
class Investor:
    name: str
    key: Keypair
    account: bytes
    directory: Path

    @property
    def key_file(self):
        return self.directory / "keys" / f"{self.name}.json"


@dataclass
class Network:
    cluster: sync.Cluster
    admin: sync.Ledger
    web: Web
    folder: Path
    command: object

    def __post_init__(self):
        self.address, self.genesis = self.cluster.address(NODE), self.cluster.genesis

    def run(self, *words, code=0):
        done = self.command(*words)
        assert done.code == code, done.talk
        return done

    def do(self, operation, **fields):
        outcome = self.admin.do(operation, **fields).check()
        self.web.reach(outcome.height)
        return outcome

    def register(self, name, shares=0, **entry):
        directory = self.folder / name
        self.run("node", "init", name, "--kind", "client", "-d", directory)
        self.run("node", "join", self.folder / "network.json", "-d", directory)
        key = KeyFile.load(directory / "keys" / f"{name}.json").keypair
        account = self.do("open", opener=NODE, policy=f"1 of {key.public_key.hex()}").made
        entry = {"sponsor": NODE, "country": "NO", "roles": "investor", **entry}
        draft = self.admin.draft("register_party", party=account, name=name, **entry)
        self.admin.submit(draft.sign(key).sign(keypair(self.cluster, entry["sponsor"]))).check()
        self.do("transfer", source="broker-1", target=name, asset=CASH, amount=1_000)
        if shares:
            self.do("issue", asset=SHARE, target=name, amount=shares)
        return Investor(name, key, bytes.fromhex(account), directory)

    def token(self, investor):
        return bearer(self.web, investor.key, investor.name)

    def enact(self, change):
        made = self.do("propose", by=NODE, title="Access", options=[{"name": "yes", "changes": [change.encode()]}]).made
        self.do("cast_vote", by=NODE, proposal=made, ranking=[1])
        self.do("transfer", source="broker-8", target=NODE, asset=CASH, amount=1)  # The next block enacts it.

    def open_offering_and_vote(self, **election):
        now_ms = self.admin.clock_ms()
        terms = {"by": "CCDC", "closes_ms": now_ms + 9 * 86_400_000}
        today = time.strftime("%F", time.gmtime(now_ms / 1_000 + 8 * 3_600))
        vote = self.do("call_vote", **terms, question="Merge?", assets=[SHARE], record_day=today, **election).made
        self.cluster.fast_forward("2d")
        self.do("issue", asset=SHARE, target="CCDC", amount=500)
        terms |= {"withdraw_until_ms": now_ms + 7 * 86_400_000, "security": SHARE, "money": CASH, "quantity": 500}
        return self.do("open_offering", **terms, price="2", lot=1, method="pro_rata", registration="R-1").made, vote


@contextmanager
def investor_network(folder, command, *, is_closed=False, party_access=1, nodes=(NODE,), **overrides):
    members = [MemberPlan("admin", ("operator",)), *(MemberPlan(each, ("regulator",)) for each in ("CSRC", "court"))]
    members.append(MemberPlan("SSE", ("venue",)))
    overrides["party_access"] = party_access
    options = {"members": members, "overrides": overrides, "directory": folder / "net"}
    with (
        sync.Cluster(list(nodes), seed=7, processes=False, index=True, **options) as cluster,
        served(folder_of(cluster.directory), reach=Reach(members_only=True)) as web,
    ):
        network = Network(cluster, cluster.ledger("CSRC"), web, folder, command)
        network.run("node", "invite", folder / "network.json", "-d", cluster.directory)
        for keeper in ("CCDC", NODE) * is_closed:
            network.do("trust_issuer", by="CCDC", topic="readers", issuer=keeper, on=True)
            network.do("issue_claim", issuer=keeper, subject=keeper, topic="readers", value="entitled")
        assert web.get("status")["is_closed"] is is_closed
        network.do("define", asset=SHARE, kind="security", decimals=0, issuer="CCDC", name="Acme shares")
        yield network


def office_of(network, member):
    """Return a member's directory, which has no other key, and no access to a node's."""
    if (directory := network.folder / member).exists():
        return directory
    network.run("node", "init", member, "--kind", "client", "-d", directory)
    shutil.copy(network.cluster.directory / f"keys/{member}.json", directory / "keys")
    network.run("node", "join", network.folder / "network.json", "-d", directory)
    return directory
