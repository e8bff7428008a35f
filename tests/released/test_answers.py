"""Scripts read what commands answer with ``--json``: the earlier program and this one are asked the same, and compared.

Both ask one running network, which an earlier version stored. Also their refusals are the same: a script tells them
apart by their codes.
"""

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.cli.commands import Command
from tests.released.answers import answer_faults
from tests.released.history import RELEASED, environment_of, program_of
from tests.released.stored import facts_in, present_spelling, unpacked

BOND, SHARE = "CND100000017@CSDC", "CNE100000007@CSDC"

RUNNING = [
    "block show 5",
    "block show 999",
    "cluster logs VENUE-A --lines 1",
    "cluster ps",
    "delegates show",
    "fork show",
    "holdings broker-1",
    "holdings brokr-1",
    "instruction list",
    "instruction show {instruction}",
    "instruction simulate {instruction}",
    "investor broker-1 --as broker-1",
    "keys show simplex/keys/broker-1.json",
    f"look-through broker-1 {SHARE} --as CSDC",
    "money supply",
    "orders list",
    "orders table",
    f"permissions explain --who CCDC --what describe --asset {BOND}",
    "positions broker-3",
    f"proof holdings broker-1 {BOND} --out bond.proof",
    "proof verify bond.proof --amount 5000",
    "stake show broker-1",
    "tasks broker-2",
    "tx show {transfer[id]} --valid-until {transfer[valid_until]}",
    f"tx transfer broker-1 broker-2 {SHARE} 5 --simulate",
    f"tx transfer broker-1 broker-2 {SHARE} 999999999 --simulate",
    "validators show",
    "venue report VENUE-A",
]
"""What is asked while the nodes run. The releases refused ``verify`` there, which now works."""
RESTING = [
    "certificate --height 9 --out block.certificate",
    "verify --certificate block.certificate",
    "verify",
    "tasks A",
]
"""What is asked when they have ended."""
MEASURED = {
    "p2pledger.tx/1": ("id", "seconds"),
    "p2pledger.cluster.logs/1": ("lines",),
    "p2pledger.cluster.ps/1": ("cpu_s", "rss_mib", "time"),
}
"""Schema -> fields whose values differ from one time to the next."""

ASK = """
import functools, json, sys
import typer.testing
from typer.testing import CliRunner
from p2pledger.cli.app import app

# The runner would build all commands again for each question, which takes longer than the answer.
typer.testing._get_command = functools.cache(typer.testing._get_command)
answers = []
for question in json.load(sys.stdin):
    done = CliRunner().invoke(app, [*question.split(), "--json"])
    answers.append([done.exit_code, json.loads(done.stdout)])
json.dump(answers, sys.stdout)
"""


def ask(questions: list[str], program: Path, folder: Path) -> list[tuple[int, object]]:
    """Exit code and answer of each command, given by the package that lies in ``program``."""
    environment = {**os.environ, **environment_of(program), "P2PLEDGER_DIRECTORY": str(folder / "simplex")}
    command = [sys.executable, "-c", ASK]
    told = json.dumps(questions)
    done = subprocess.run(
        command, input=told, env=environment, cwd=folder, stdout=subprocess.PIPE, text=True, check=True
    )
    return [(code, without_measures(answer)) for code, answer in json.loads(done.stdout)]


def without_measures(answer: dict[str, Any]) -> dict[str, Any]:
    """The answer with the type of a value in the place of the value, where that differs from one time to the next."""
    measured = MEASURED.get(answer["schema"], ())
    text = json.dumps(answer)
    return dict(
        json.loads(
            text,
            object_hook=lambda item: {
                name: type(value).__name__ if name in measured else value for name, value in item.items()
            },
        )
    )


@pytest.mark.slow
@pytest.mark.parametrize("commit", RELEASED)
@pytest.mark.usefixtures("retired_rules_everywhere")
def test_commands_answer_as_they_did(
    commit: str, tmp_path: Path, p2pledger: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    earlier = program_of(commit)
    place = ("--directory", unpacked(commit, "simplex", tmp_path))
    facts = facts_in(place[1])

    def ask_here(question: str) -> tuple[int, object]:
        done = p2pledger(*present_spelling(question).split(), "--json", P2PLEDGER_DIRECTORY=str(place[1]))
        return done.code, without_measures(done.values)

    def compare(questions: list[str]) -> list[str]:
        answers = zip(questions, ask(questions, earlier, tmp_path), map(ask_here, questions), strict=True)
        return [fault for question, before, now in answers for fault in answer_faults([*before], [*now], question)]

    up = p2pledger("cluster", "up", "--detach", *place)
    assert up.code == 0, up.talk
    try:
        found = compare([each.format_map(facts) for each in RUNNING]) if commit == RELEASED[-1] else []
    finally:
        p2pledger("cluster", "down", *place)
    found += compare(RESTING)
    assert not found, "\n" + "\n".join(found)


@pytest.mark.parametrize(
    ("before", "now", "fault"),
    [
        ({"height": 1}, {"tip": 1}, "answer.height is gone"),
        ({"lines": [{"free": 1}]}, {"lines": [{"free": 2}]}, "answer.lines[0].free was 1 and is 2"),
        ({"lines": [1]}, {"lines": []}, "answer.lines was [1] and is []"),
        ({"ok": True}, {"ok": 1}, "answer.ok was True and is 1"),
    ],
)
def test_a_breach_of_an_answer_is_seen(before: object, now: object, fault: str) -> None:
    assert list(answer_faults(before, now)) == [fault]
    assert not list(answer_faults(before, {**before, "more": 1} if isinstance(before, dict) else before))
