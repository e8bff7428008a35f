"""Commands, reports and the explorer on a market whose first blocks are pruned."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from p2pledger.client.access.consortium import node_directory
from p2pledger.engine.directory.config import load_config, write_config
from p2pledger.engine.server.disk_usage import usage_of
from p2pledger.engine.server.store.pruning import prune_directory
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.sync import Cluster
from tests.cli.commands import Command
from tests.engine.server.aged_network import grown
from tests.services.web.conftest import Web, key_file, served
from tests.services.web.market import BOND, CASH, MEMBERS, play

pytestmark = pytest.mark.slow


@dataclass(frozen=True)
class Market:
    cluster: Cluster
    web: Web
    first: int
    """The oldest height that its index answers for."""


@pytest.fixture(scope="module")
def pruned(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Market]:
    directory = tmp_path_factory.mktemp("pruned") / "cluster"
    short = Parameters(epoch_blocks=10)
    with Cluster(3, seed=7, directory=directory, members=MEMBERS, parameters=short, processes=False) as cluster:
        folder = node_directory(directory, cluster.nodes[0])
        play(cluster)
    write_config(replace(load_config(folder), snapshot_every=20))
    with Cluster(directory=directory, processes=False) as cluster:
        cluster.ledger("broker-1").trade("broker-1", "broker-2", BOND, 77, price=f"7777 {CASH}").check()
    assert prune_directory(folder, 1)
    with Cluster(directory=directory, processes=False, index=True) as cluster, served(folder) as web:
        web.reach(cluster.ledger("broker-1").transfer("broker-1", "broker-2", CASH, "1").check().height + 1)
        yield Market(cluster, web, usage_of(folder).first_height + 1)


@pytest.mark.parametrize(
    "words",
    [
        "holdings broker-1 --at",
        "report transactions --from",
        "report fails --from",
        "report venues --from",
        "audit trail broker-1 --proof TMP/trail --from",
        "report export movements --format csv --out TMP/tables --from",
        "account follow broker-1 --until now --after",
    ],
)
def test_a_command_is_told_the_first_height_and_answered_there(
    p2pledger: Command, pruned: Market, words: str, tmp_path: Path
) -> None:
    asked, place = words.replace("TMP", str(tmp_path)).split(), ("-d", pruned.cluster.directory)
    refused, answered = p2pledger(*asked, 3, *place), p2pledger(*asked, pruned.first, *place)
    assert refused.code == 2
    assert f"from height {pruned.first} on" in refused.talk
    assert answered.code == 0, answered.talk


def test_the_explorer_shows_what_is_kept_and_names_the_first_height(pruned: Market) -> None:
    web = pruned.web
    page = web.get("blocks")
    assert page["lines"][-1]["height"] == pruned.first
    for path in ("blocks/3", page["next"].removeprefix("/api/v1/"), "parties/broker-1?at=3"):
        assert f"from height {pruned.first} on" in web.get(path, 410)["detail"]
    assert [line["change"] for line in web.get(f"parties/broker-1/events?asset={BOND}")["lines"]] == ["-77"]
    for path in ("instructions/SETTLED-1", "instructions/SHORT-1", f"blocks/{pruned.first}", "reports/fails"):
        web.get(path)
    web.get("validators/activity")
    assert web.ask(f"/api/v1/proofs/blocks/{pruned.first}")[0].status == 200


def test_the_light_client_needs_a_genesis_a_key_and_an_address(
    p2pledger: Command, pruned: Market, tmp_path: Path
) -> None:
    cluster, state = pruned.cluster, ("--state", tmp_path / "light.state")
    files = "--genesis", cluster.directory / "genesis.bin", "--key", key_file(cluster, "broker-1"), *state
    far = *files, "--node", f"127.0.0.1:{cluster.ps()[0].port}"
    assert p2pledger("proof", "light", "header", *far, "--json").values["epoch"] > 2
    assert "is final" in p2pledger("proof", "light", "header", pruned.first, "-d", cluster.directory, *state).data
    proved = p2pledger(
        "proof", "holdings", "broker-1", BOND, "-d", cluster.directory, "--out", tmp_path / "p", "--json"
    )
    assert (
        p2pledger("proof", "light", "holding", "broker-1", BOND, *far, "--json").values["free"] == proved.values["free"]
    )
    assert "Check the spelling" in p2pledger("proof", "light", "holding", "borker-1", BOND, *far).talk
    assert p2pledger("proof", "light", "header", *files, "--node", "no port").code == 2
    wrong_pin = f"{pruned.first}:{'0' * 64}"
    assert "Confirm --trusted-block" in p2pledger("proof", "light", "header", *far, "--trusted-block", wrong_pin).talk


def test_a_running_node_is_shown_and_not_pruned(p2pledger: Command, pruned: Market) -> None:
    place = "-d", pruned.cluster.directory
    node, *_ = p2pledger("node", "storage", "show", *place, "--json").values["nodes"]
    assert (node["kind"], node["first_height"]) == ("full", pruned.first - 1)
    assert "after a pruned block" in p2pledger("network", "block", "show", node["first_height"], *place).data
    assert "Stop the node first" in p2pledger("node", "storage", "prune", node["name"], "--keep", 1, *place).talk


def test_a_stopped_node_is_pruned(p2pledger: Command, tmp_path: Path) -> None:
    assert "there is no node here" in p2pledger("node", "storage", "show", "-d", tmp_path).talk
    place = "-d", grown(tmp_path).directory
    assert "archive" in p2pledger("node", "storage", "show", *place).data
    assert p2pledger("node", "storage", "prune", "node-7", "--keep", 20, *place).code == 2
    assert p2pledger("node", "storage", "prune", "node-1", "--keep", 20, *place, "--json").values["freed_bytes"] > 0
    assert "0 blocks pruned" in p2pledger("node", "storage", "prune", "node-1", "--keep", 20, *place).data
