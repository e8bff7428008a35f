"""The networks that a release stored still open, give the same answers and settle trades. Its proofs still verify.

``recorder/networks.py`` describes the recordings.
"""

from functools import partial
from itertools import product
from pathlib import Path

import pytest

from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.text.dates import DAY_MS
from tests.cli.commands import Command
from tests.polling import wait_until
from tests.released.answers import answer_faults
from tests.released.history import NEWEST_RULES_OF, RELEASED
from tests.released.stored import ENGINES, MARKETS, facts_in, rewind_clocks, unpacked

EXPIRY_MS = 4_073_068_799_999
"""The expiry of the unmatched instruction that the earlier releases stored."""

SHARE = "CNE100000007@CSDC"
GROWING = frozenset({"height", "state_root"})
"""What differs where a chain goes on without trades."""
ONLY_AT_FULL_SIZE = {("8b1b3a8", "dpos"), *((release, "pow") for release in RELEASED[1:])}
"""The other cases run each engine, and for each release one that can fork. All chains are always replayed."""


def with_corrected_deadlines(answer):
    """Releases made an affirmation due at its expiry. It is due at its settlement date's cut-off, 20 days earlier."""
    if answer.get("schema") != "p2pledger.tasks/1":
        return answer
    lines = [
        line | {"deadline_ms": line["deadline_ms"] - 20 * DAY_MS} if line["deadline_ms"] == EXPIRY_MS else line
        for line in answer["lines"]
    ]
    return answer | {"lines": lines}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("release", "engine"),
    [
        pytest.param(*case, marks=[pytest.mark.full_size] if case in ONLY_AT_FULL_SIZE else [])
        for case in product(RELEASED, ENGINES)
    ],
)
@pytest.mark.usefixtures("retired_rules_everywhere")
def test_a_stored_cluster_opens_and_settles_on(engine: str, release: str, tmp_path: Path, p2pledger: Command) -> None:
    directory = unpacked(release, engine, tmp_path)
    place = ("--json", "--directory", directory)
    before = p2pledger("verify", *place).values
    assert before["ok"]
    if engine == "simplex" and Gate.UNMATCHED_WAIT_IS_LIMITED.applies(NEWEST_RULES_OF[release]):
        rewind_clocks(directory)  # Its unmatched instruction times out after 90 days.

    up = p2pledger("cluster", "up", "--detach", *place)
    assert up.code == 0, up.talk
    try:
        nodes = [node["name"] for node in up.values["nodes"]]
        assert [node["votes"] for node in up.values["nodes"]] == [True] * 4
        answers = facts_in(directory)["answers"]
        assert answers
        for command, told in answers.items():
            now = p2pledger(*command.split(), *place).values
            if engine != "simplex":
                told = {name: value for name, value in told.items() if name not in GROWING}
            assert not list(answer_faults(with_corrected_deadlines(told), now, command))

        sent = p2pledger("tx", "transfer", "broker-2", "broker-1", SHARE, 30, *place)
        assert sent.values["reason"] == "ok", sent.talk
        look = ("tx", "show", sent.values["id"], "--valid-until", sent.values["valid_until"], *place)
        for node in nodes:
            found = wait_until(partial(p2pledger, *look, "--node", node), lambda done: done.values["found"]).values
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


@pytest.mark.parametrize("release", RELEASED)
def test_stored_proofs_still_prove(release: str, p2pledger: Command, tmp_path: Path) -> None:
    directory = unpacked(release, "simplex", tmp_path)
    place, height = ("--json", "--directory", directory), facts_in(directory)["transfer"]["height"]
    certificate = p2pledger("verify", "--certificate", directory / "block.certificate", *place)
    assert (certificate.code, certificate.values["ok"], certificate.values["height"]) == (0, True, height)
    assert certificate.values["genesis_known"]
    proof = p2pledger("proof", "verify", directory / "bond.proof", "--amount", 999_950, *place)
    assert (proof.code, proof.values["ok"], proof.values["free"]) == (0, True, 999_950)
    assert p2pledger("proof", "verify", directory / "bond.proof", "--amount", 999_951, *place).code == 1


@pytest.mark.quick_cases("8b1b3a8-simplex", "fe8463c5-simplex")
@pytest.mark.parametrize("engine", ENGINES)
@pytest.mark.parametrize("release", RELEASED)
def test_a_stored_cluster_replays(engine: str, release: str, tmp_path: Path, p2pledger: Command) -> None:
    """``verify`` executes every block, and compares the roots with those in the next header."""
    directory = unpacked(release, engine, tmp_path)
    verified = p2pledger("verify", "--json", "--directory", directory).values
    assert [(node["verdict"], node["executed_from"]) for node in verified["nodes"]] == [("sound", 1)] * 4
    assert all(node["transactions"] for node in verified["nodes"])
    if engine == "simplex":
        kept = facts_in(directory)["answers"]["account positions broker-1"]
        assert {(node["height"], node["state_root"]) for node in verified["nodes"]} == {
            (kept["height"], kept["state_root"])
        }


@pytest.mark.quick_cases("fe8463c5-matching")
@pytest.mark.parametrize(("commit", "market"), [(commit, each) for commit in RELEASED[1:] for each in MARKETS[commit]])
def test_a_stored_market_replays_to_its_roots(commit: str, market: str, tmp_path: Path, p2pledger: Command) -> None:
    directory = unpacked(commit, market, tmp_path)
    kept = facts_in(directory)["verified"]
    verified = p2pledger("verify", "--json", "--directory", directory)
    assert (verified.code, kept["ok"]) == (0, True)
    assert not list(answer_faults(kept["nodes"], verified.values["nodes"], market))
