"""A command that has not done all that it was asked ends with a failure."""

import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

from p2pledger import sync
from p2pledger.client.access.consortium import MemberPlan, node_directory
from p2pledger.client.api.client import Client
from p2pledger.client.api.code import program_calls
from p2pledger.client.programs.compiler import TEMPLATE_FOLDER
from p2pledger.client.replica.entries import EntriesPruned
from p2pledger.client.replica.feed import Feed
from p2pledger.cluster import status
from p2pledger.engine.server.integrity.scrubbing import DAMAGE_KINDS, SCRUB_FILE
from p2pledger.engine.storage.holds import HOLDS_FOLDER, place_hold
from p2pledger.market.index.reader import IndexReader
from p2pledger.primitives.chain.transactions import Pay
from tests.cli.clerks import hire_clerks
from tests.cluster.institutions.market import KEEPER, issue_cash, market_in
from tests.engine.server.aged_network import grown
from tests.market.features.applications import probe
from tests.services.venues.files import directory_of

CASH = "CNY@ICBC"


@pytest.fixture(scope="module")
def cluster():
    with sync.Cluster(1, seed=7, processes=False) as running:
        yield running


@pytest.fixture
def run(cluster, p2pledger):
    return lambda *words: p2pledger(*words, "-d", cluster.directory)


def test_a_register_whose_pages_differ_in_height_is_not_printed(run, monkeypatch):
    words, holders = ("asset", "holders", CASH, "--csv"), Client.holders
    monkeypatch.setattr("p2pledger.cli.holdings.positions._CSV_PAGE", 2)

    def run_with_blocks_between(count):
        async def at_a_fixed_height(client, asset, *, after, limit):  # The cluster may make a block at any moment.
            return replace(await holders(client, asset, after=after, limit=limit), height=1 + count * bool(after))

        monkeypatch.setattr(Client, "holders", at_a_fixed_height)
        return run(*words)

    assert run_with_blocks_between(0).code == 0
    done = run_with_blocks_between(1)
    assert (done.code, done.data, "--at" in done.talk) == (1, "", True)


def test_entries_that_cannot_be_verified_are_printed_with_a_failure(run, monkeypatch):
    channel = ("--owner", "broker-2", "--channel", "notes")
    assert run("party", "channel", "open", *channel).code == 0
    assert run("party", "channel", "append", *channel, "--by", "broker-2", "--text", "first").code == 0

    async def pruned(feed):
        raise EntriesPruned("the first entries are gone")

    monkeypatch.setattr(Feed, "read", pruned)
    done = run("party", "channel", "entries", "broker-2", "notes")
    assert (done.code, "first" in done.data, "NOT VERIFIED" in done.talk) == (1, True, True)


def test_an_invitation_that_pins_no_block_is_not_written(run, tmp_path, monkeypatch):
    async def unproved(client):
        return None

    assert run("tx", "transfer", "broker-2", "broker-3", CASH, 1).code == 0
    monkeypatch.setattr(status, "verified_newest_header", unproved)
    assert (run("node", "invite", tmp_path / "network.json").code, list(tmp_path.iterdir())) == (1, [])


def test_the_repeat_of_a_rejected_request_fails(cluster, p2pledger, tmp_path):
    hire_clerks(cluster, tmp_path)
    payment = ("tx", "transfer", "broker-1", "broker-2", CASH, 5, "--once", "R-9", "--for-approval", "--json")
    request = p2pledger(*payment, "-d", tmp_path / "ann").values["id"]
    assert p2pledger("account", "approval", "reject", request, "-d", tmp_path / "ben").code == 0
    again = p2pledger(*payment, "-d", tmp_path / "ann")
    assert (again.code, again.values["status"]) == (1, "rejected")


def test_a_key_that_cannot_be_encrypted_as_asked_makes_no_directory(p2pledger, tmp_path):
    p2pledger("keys", "new", key := tmp_path / "plain.json")
    done = p2pledger(
        "node", "init", "Fir", "--kind", "client", "--member-key", key, "--encrypt", "-d", tmp_path / "fir"
    )
    assert (done.code, (tmp_path / "fir").exists()) == (2, False)


@pytest.mark.slow
def test_the_backup_of_a_damaged_node_is_written_with_a_failure(tmp_path):
    with market_in(tmp_path) as market:
        market.init("A", *KEEPER)
        market.found(["A"])
        market.start("A")
        market.healthy("A")
        issue_cash(market)
        market.stop("A")
        damage = {"kind": DAMAGE_KINDS[0], "height": 1, "why": "a flipped bit"}
        scrubbed = {"next_height": 0, "passed_s": 0, "findings": [damage]}
        (market.folder("A") / SCRUB_FILE).write_text(json.dumps(scrubbed))
        done = market.tried("A", "node", "backup", backup := tmp_path / "a.backup")
    assert (done.code, "a flipped bit" in done.talk, backup.exists()) == (1, True, True)


@pytest.mark.slow
def test_a_deployment_whose_files_are_refused_fails(cluster, run, monkeypatch):
    def with_a_refused_second(prepared, _):
        return [[prepared.operation], [Pay(prepared.operation.by, bytes(32), 1)]]

    monkeypatch.setattr(program_calls.PreparedCall, "transactions", with_a_refused_second)
    done = run("program", "deploy", "broker-2", TEMPLATE_FOLDER / "blank.vy", CASH, "--json")
    assert (done.code, done.values["code"], "The files were refused" in done.talk) == (1, 0, True)


@pytest.mark.slow
def test_an_export_without_postings_and_a_held_index_fail(p2pledger, tmp_path, monkeypatch):
    with sync.Cluster(["CSDC"], seed=7, processes=False, index=True) as cluster:
        place, ledger = ("-d", cluster.directory), cluster.ledger()
        height = ledger.transfer("broker-1", "broker-2", CASH, 1).check().height
        list(ledger.events("broker-1", after=height - 1, until=height))
        assert p2pledger("report", "export", "all", "--out", tmp_path / "whole", *place).code == 0
        with monkeypatch.context() as patch:
            patch.setattr(IndexReader, "has_causes", lambda *_: False)
            done = p2pledger("report", "export", "all", "--out", tmp_path / "part", *place)
        assert (done.code, "postings is left out" in done.talk, any((tmp_path / "part").iterdir())) == (1, True, True)

        cluster.stop("CSDC")
        prune = "node", "storage", "prune-index", "CSDC", "--keep-days", 1, *place
        assert p2pledger(*prune).code == 0
        hold(node_directory(cluster.directory, "CSDC"), 1)
        done = p2pledger(*prune)
        assert (done.code, "the nightly export" in done.talk) == (1, True)


def hold(directory, height):
    (folder := directory / HOLDS_FOLDER / "nightly").mkdir(parents=True)
    place_hold(folder, "the nightly export", height)


@pytest.mark.slow
def test_pruning_that_an_export_holds_back_fails(p2pledger, tmp_path):
    hold(directory := grown(tmp_path).directory, 20)
    done = p2pledger("node", "storage", "prune", "node-1", "--keep", 15, "-d", directory)
    assert (done.code, "19 blocks pruned" in done.data, "the nightly export" in done.talk) == (1, True, True)


@pytest.mark.slow
def test_an_application_is_not_installed_without_a_node(p2pledger, tmp_path):
    with sync.Cluster(1, seed=7, processes=False, index=False, application=probe.Probe, members=["Ann"]) as cluster:
        (directory_of(cluster, tmp_path / "client", "Ann") / "nodes").unlink()
        install = "application", "install", f"{probe.__file__}:Probe", "-d"
        done = p2pledger(*install, tmp_path / "client")
        assert (done.code, "has no node" in done.talk) == (2, True)
        assert p2pledger(*install, cluster.directory).code == 0


@pytest.mark.slow
def test_a_rotation_fails_while_the_old_key_reads_a_pool(p2pledger):
    with sync.Cluster(1, seed=7, processes=False, index=False, members=[MemberPlan("CSRC", ("regulator",))]) as cluster:
        assert p2pledger("confidential", "enable", "CND100000017@CSDC", "CSRC", "-d", cluster.directory).code == 0
        done = p2pledger("keys", "rotate", "CSRC", "--overlap", 0, "--json", "-d", cluster.directory)
        assert (done.code, done.values["is_complete"], "it reads new notes" in done.talk) == (1, False, True)


@pytest.mark.parametrize(("measured_ms", "code"), [(12.0, 0), (None, 1)])
def test_a_prediction_whose_check_has_no_measurement_fails(p2pledger, monkeypatch, measured_ms, code):
    report = SimpleNamespace(cluster_checks=[SimpleNamespace(measured_p50_ms=measured_ms)])
    monkeypatch.setattr("p2pledger.lab.bench.predict.prediction.predict", lambda *_, **__: report)
    monkeypatch.setattr("p2pledger.cli.measurement.predict.report_text", lambda *_: "the figures")
    done = p2pledger("bench", "sim", "predict", "--check")
    assert (done.code, done.data.strip()) == (code, "the figures")
