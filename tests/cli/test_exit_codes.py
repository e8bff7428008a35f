"""A command that has not done all that it was asked ends with a failure."""

import json
from dataclasses import replace

import pytest

from p2pledger import sync
from p2pledger.client.api.client import Client
from p2pledger.client.replica.entries import EntriesPruned
from p2pledger.client.replica.feed import Feed
from p2pledger.cluster import status
from p2pledger.engine.server.scrubbing import DAMAGE_KINDS, SCRUB_FILE
from tests.cli.clerks import hire_clerks
from tests.cluster.institutions.market import KEEPER, issue_cash, market_in

CASH = "CNY@ICBC"


@pytest.fixture(scope="module")
def cluster():
    with sync.Cluster(1, seed=7, processes=False) as running:
        yield running


@pytest.fixture
def run(cluster, p2pledger):
    return lambda *words: p2pledger(*words, "-d", cluster.directory)


def test_a_register_whose_pages_differ_in_height_is_not_printed(run, monkeypatch):
    words, holders = ("asset", "holders", CASH, "--csv", "--limit", 2), Client.holders
    assert run(*words).code == 0

    async def with_a_block_between(client, asset, *, after, limit):
        page = await holders(client, asset, after=after, limit=limit)
        return replace(page, height=page.height + bool(after))

    monkeypatch.setattr(Client, "holders", with_a_block_between)
    done = run(*words)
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
