"""The gateway follows the members' vote on ISO 20022 definitions, in both directions."""

import subprocess
import sys
from dataclasses import replace
from hashlib import sha256

import pytest

from p2pledger.client.access.consortium import Consortium
from p2pledger.client.api.client import Client
from p2pledger.engine.rpc.connection import TimedOut
from p2pledger.primitives.market.definitions import ISO20022_BYLAW
from p2pledger.services.face_values import SETTINGS_FILE
from p2pledger.sync import Cluster
from tests.oversight.reports.conftest import at_noon
from tests.services.iso20022.back_office import LOAN, Office, advance, enter_both

SCHEMA = """<schema xmlns="http://www.w3.org/2001/XMLSchema" targetNamespace="urn:iso:std:iso:20022:tech:xsd:{}">
<element name="Document"><complexType><sequence><any processContents="skip"/></sequence></complexType></element>
</schema>"""
"""It admits any content."""


def vote(office, node, proposal, number):
    (path := office.directory / "proposal.toml").write_text(proposal)
    for words in (("make", path, "--by", node), ("vote", number, "yes", "--by", node), ("show", number, "--wait")):
        done = office.run("network", "proposal", *words)
        assert done.code == 0, done.talk


def refusal(office, *words):
    done = office.run("message", "out", *words)
    assert (done.code, done.data) == (2, "")
    return " ".join(done.talk.split())


@pytest.mark.slow
def test_only_voted_versions_and_files_pass(tmp_path):
    with Cluster(1, seed=7, directory=tmp_path, processes=False) as cluster:
        office, folder = Office(tmp_path, at_noon(cluster)), tmp_path / "messages" / "xsd"
        office.enter("T0")
        folder.mkdir()
        files = [folder / f"{name}.xsd" for name in ("sese.023.001.11", "sese.024.001.13")]
        for path in files:
            path.write_text(SCHEMA.format(path.stem))
        proposal = office.run("network", "definitions", *files, has_directory=False).data
        vote(office, cluster.nodes[0], proposal, 1)
        listed = office.run("network", "rulebook", "--json").values["rules"]["definitions"]
        assert listed == {path.stem: {"sha256": [sha256(path.read_bytes()).hexdigest()]} for path in files}

        queued = office.send(office.file("T1"))
        assert "defines sese.023.001.11 by the file" in queued["reason"]
        assert "has no such file" in refusal(office, "rejection", queued["number"])
        (tmp_path / SETTINGS_FILE).write_text('schemas = "xsd"')
        assert office.run("message", "retry", "--all").code == 0
        assert "sese.024.001.13" in office.run("message", "out", "status", "T1-S").data
        other = office.send(office.file("T2", "sese.023.001.11", "sese.023.001.12"))
        assert other["reason"] == "sese.023.001.12 is not among the rulebook's message definitions"
        assert "semt.002.001.11 is not among" in refusal(office, "holdings", "broker-1")

        files[0].write_text(SCHEMA.format(files[0].stem).replace("<any ", '<any minOccurs="2" maxOccurs="2" '))
        assert "but the gateway's has" in office.send(office.file("T3"))["reason"]
        vote(office, cluster.nodes[0], office.run("network", "definitions", *files, has_directory=False).data, 2)
        assert "does not conform to the schema" in office.send(office.file("T3"))["reason"]

        removal = f'title = "No"\n[[change]]\ndo = "set_bylaw"\nname = "{ISO20022_BYLAW}"\ntext = ""'
        vote(office, cluster.nodes[0], removal, 3)
        assert "sese.024.001.12" in office.run("message", "out", "rejection", other["number"]).data
        assert office.run("message", "retry", other["number"]).code == 0
        vote(office, cluster.nodes[0], proposal, 4)
        office.out("status", "T1-S")
    assert "sese.024.001.13" in office.run("message", "out", "rejection", last_queued(office)).data
    (tmp_path / SETTINGS_FILE).write_text('schemas = "xsd"\nversions = ["sese.024.001.12"]')
    assert "sese.024.001.12 is not among" in refusal(office, "rejection", last_queued(office))


@pytest.mark.slow
def test_a_vote_rejects_nothing_that_has_entered(tmp_path, monkeypatch):
    execute = Client.execute_intents

    async def lose_outcome(self, *arguments):
        await execute(self, *arguments)
        raise TimedOut("no answer")

    with Cluster(1, seed=7, directory=tmp_path, processes=False) as cluster:
        office = Office(tmp_path, at_noon(cluster))
        with monkeypatch.context() as patch:
            patch.setattr(Client, "execute_intents", lose_outcome)
            assert office.run("message", "in", office.file("LOST"), "--as", "broker-1").code
        for name in ("RESENT", "CANCELLED"):
            office.enter(name)
        assert office.cancel("CANCELLED-S", "broker-1")["outcome"] == "entered"
        (schema := tmp_path / "other.xsd").write_text(SCHEMA.format("sese.023.001.12"))
        vote(office, cluster.nodes[0], office.run("network", "definitions", schema, has_directory=False).data, 1)

        def resend(path):
            path.write_text(path.read_text() + "\n")
            return office.send(path)

        assert office.send(office.file("LOST"))["outcome"] == "duplicate"
        assert resend(office.file("RESENT"))["outcome"] == "duplicate"
        assert resend(tmp_path / "cancel.xml")["outcome"] == "duplicate"
        for line in (office.send(office.file("NEW")), office.cancel("RESENT-S", "broker-1")):
            assert "is not among the rulebook's" in line["reason"]
        changed = office.send(office.file("RESENT", ">RESENT<", ">OTHER<"))
        assert changed["outcome"] == "queued"


def last_queued(office):
    return office.lines("message", "queue")[-1]["number"]


def test_a_file_that_defines_no_supported_message_is_refused(tmp_path):
    office = Office(tmp_path, None)
    for name, text in (
        ("a.xsd", SCHEMA.format("head.001.001.02")),
        ("b.xsd", "\xff"),
        ("c.xml", "<fix/>"),
        ("d.xsd", ""),
        ("e.xml", ""),
    ):
        if text:
            (tmp_path / name).write_text(text)
        done = office.run("network", "definitions", tmp_path / name, has_directory=False)
        assert (done.code, done.data, name in done.talk) == (2, "", True)


@pytest.mark.slow
@pytest.mark.usefixtures("retired_rules")
def test_a_malformed_bylaw_of_older_rules_is_reported(tmp_path):
    with Cluster(1, seed=7, directory=tmp_path, processes=False, rules=8, overrides={"epoch_blocks": 8}) as cluster:
        office, text = Office(tmp_path, at_noon(cluster)), f"sese.023.001.11=abc sese.020.001.08={'a' * 64}"
        change = f'[[change]]\ndo = "set_bylaw"\nname = "{ISO20022_BYLAW}"\ntext = "{text}"'
        vote(office, cluster.nodes[0], f'title = "Typo"\n{change}', 1)
        assert office.run("network", "rules", "upgrade", "--wait").code == 0
        command = [sys.executable, "-m", "p2pledger", "message", "in", office.file("T1"), "-d", tmp_path]
        command += "--as", "broker-1"
        done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert "not VERSION=SHA256, so only these apply: sese.020.001.08" in done.stderr
    assert "sese.023.001.11 is not among" in done.stdout


@pytest.mark.slow
@pytest.mark.parametrize("ending", ["", "\n"], ids=["same bytes", "other bytes"])
def test_a_vote_rejects_no_instruction_that_has_settled_and_left_the_duplicate_window(ending):
    parameters = replace(Consortium.make(1).genesis.parameters, retention_days=1, duplicate_window_days=1)
    with Cluster(1, seed=7, processes=False, parameters=parameters) as cluster:
        office = Office(cluster.directory, at_noon(cluster))
        enter_both(office, "OLD", 1, 2, *LOAN)
        cluster.ledger().market.settle(by="broker-1", instruction="OLD").check()
        for _ in range(2):
            advance(cluster, 4)
        assert office.send(office.file("OLD", *LOAN))["outcome"] == "duplicate"
        (folder := cluster.directory / "messages" / "xsd").mkdir()
        files = [folder / f"{name}.xsd" for name in ("sese.023.001.12", "sese.024.001.12")]
        for path in files:
            path.write_text(SCHEMA.format(path.stem))
        (cluster.directory / SETTINGS_FILE).write_text('schemas = "xsd"')
        proposal = office.run("network", "definitions", *files, has_directory=False).data
        vote(office, cluster.nodes[0], proposal, 1)
        path = office.file("OLD", *LOAN)
        path.write_text(path.read_text() + ending)
        line = office.send(path)
        assert line["outcome"] == "duplicate", office.run("message", "out", "rejection", line["number"])
