"""What an earlier version stored opens: its clusters say what they said, and settle on; its proofs still prove.

A folder of the public data holds what a release left behind: ``clusters.tar.gz``, three networks as ``cluster down``
left them; ``expected/``, what commands answered before; a certificate and the proof of a holding. From e67925b
on, ``markets.tar.gz`` holds a network for each large feature, with the output of ``verify``.
"""

import json
import re
from collections.abc import Iterator
from itertools import product
from pathlib import Path

import pytest

from tests.cli.commands import Command
from tests.released.history import RELEASED
from tests.released.stored import unpacked
from tests.released.surface import answer_faults

SHARE = "CNE100000007@CSDC"
COMMANDS = {"block": ("block", "show")}
"""Words of the commands whose answers are kept, where they are not the first word of the file's name."""
GROWING = frozenset({"height", "state_root"})
"""What differs where a chain goes on without trades."""
PATIENCE = 500
"""How often a node is asked for a trade that another one has told to be final."""
ONLY_AT_FULL_SIZE = {("8b1b3a8", "dpos"), ("e67925b", "pow"), ("8f7fdf91", "pow")}
"""The other cases run each engine, and for each release one that can fork. All chains are always replayed."""
MARKETS = {
    "e67925b": ("governance", "repo", "contracts", "netting", "credit", "fails"),
    "8f7fdf91": ("repos", "exchange", "corporate-actions", "offerings", "confidential", "your-company"),
}


@pytest.fixture(params=RELEASED)
def release(request: pytest.FixtureRequest, shared_data: Path) -> Path:
    """The folder of what one release left behind."""
    return shared_data / "released" / str(request.param)


def kept_answers(release: Path, engine: str) -> Iterator[tuple[tuple[str, ...], dict[str, object]]]:
    """Each command that was asked of this cluster, and its JSON object: positions-broker-1-pow.json."""
    for path in sorted((release / "expected").glob("*.json")):
        told = re.fullmatch(r"([a-z]+)-(.+?)(?:-(dpos|pow))?", path.stem)
        assert told, path
        if (told[3] or "simplex") == engine:
            yield (*COMMANDS.get(told[1], (told[1],)), told[2]), json.loads(path.read_text(encoding="utf-8"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("release", "engine"),
    [
        pytest.param(*case, marks=[pytest.mark.full_size] if case in ONLY_AT_FULL_SIZE else [])
        for case in product(RELEASED, ("simplex", "dpos", "pow"))
    ],
    indirect=["release"],
)
def test_a_stored_cluster_opens_and_settles_on(engine: str, release: Path, tmp_path: Path, p2pledger: Command) -> None:
    place = ("--json", "--directory", unpacked(release, engine, tmp_path))
    before = p2pledger("verify", *place).values
    assert before["ok"]

    up = p2pledger("cluster", "up", "--detach", *place)
    assert up.code == 0, up.talk
    try:
        nodes = [node["name"] for node in up.values["nodes"]]
        assert [node["votes"] for node in up.values["nodes"]] == [True] * 4
        answers = list(kept_answers(release, engine))
        assert answers
        for command, told in answers:
            now = p2pledger(*command, *place).values
            if engine != "simplex":
                told = {name: value for name, value in told.items() if name not in GROWING}
            assert not list(answer_faults(told, now, " ".join(command)))

        sent = p2pledger("tx", "transfer", "broker-2", "broker-1", SHARE, 30, *place)
        assert sent.values["reason"] == "ok", sent.talk
        look = ("tx", "show", sent.values["id"], "--valid-until", sent.values["valid_until"], *place)
        for node in nodes:
            seen = (p2pledger(*look, "--node", node).values for _ in range(PATIENCE))
            found = next((values for values in seen if values["found"]), None)
            assert found is not None, f"{node} does not know the trade"
            assert (found["height"], found["reason"]) == (sent.values["height"], "ok")
            held = p2pledger("holdings", "broker-1", "--node", node, *place).values["holdings"]
            assert {line["asset"]: line["free"] for line in held}[SHARE] == 1_000_000 - 100 + 30
    finally:
        down = p2pledger("cluster", "down", *place)
    assert down.code == 0

    after = p2pledger("verify", *place).values
    assert after["ok"]
    for old, new in zip(before["nodes"], after["nodes"], strict=True):
        assert new["transactions"] == old["transactions"] + 1


def test_stored_proofs_still_prove(release: Path, p2pledger: Command, tmp_path: Path) -> None:
    place = ("--json", "--directory", unpacked(release, "simplex", tmp_path))
    certificate = p2pledger("verify", "--certificate", release / "block-9.certificate", *place)
    assert (certificate.code, certificate.values["ok"], certificate.values["height"]) == (0, True, 9)
    assert certificate.values["genesis_known"]
    proof = p2pledger("proof", "verify", release / "bond.proof", "--amount", 999_950, *place)
    assert (proof.code, proof.values["ok"], proof.values["free"]) == (0, True, 999_950)
    assert p2pledger("proof", "verify", release / "bond.proof", "--amount", 999_951, *place).code == 1


@pytest.mark.parametrize("engine", ["simplex", "dpos", "pow"])
def test_a_stored_cluster_replays(engine: str, release: Path, tmp_path: Path, p2pledger: Command) -> None:
    """``verify`` executes every block, and compares the roots with those in the next header."""
    verified = p2pledger("verify", "--json", "--directory", unpacked(release, engine, tmp_path)).values
    assert [(node["verdict"], node["executed_from"]) for node in verified["nodes"]] == [("sound", 1)] * 4
    assert all(node["transactions"] for node in verified["nodes"])
    if engine == "simplex":
        [kept] = (told for command, told in kept_answers(release, engine) if command == ("positions", "broker-1"))
        assert {(node["height"], node["state_root"]) for node in verified["nodes"]} == {
            (kept["height"], kept["state_root"])
        }


@pytest.mark.parametrize(("commit", "market"), [(commit, each) for commit in RELEASED[1:] for each in MARKETS[commit]])
def test_a_stored_market_replays_to_its_roots(
    commit: str, market: str, shared_data: Path, tmp_path: Path, p2pledger: Command
) -> None:
    directory = unpacked(shared_data / "released" / commit, market, tmp_path, "markets.tar.gz")
    kept = json.loads((directory / "verified.json").read_text(encoding="utf-8"))
    verified = p2pledger("verify", "--json", "--directory", directory)
    assert (verified.code, kept["ok"]) == (0, True)
    assert not list(answer_faults(kept["nodes"], verified.values["nodes"], market))
