"""Runs every snippet, and prints its steps and the state root after it. Other interpreters run this module."""

import json
import sys
import tempfile
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

from p2pledger.engine.directory.applications import genesis_entry
from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.applications.running import CALL_STEPS, code_in_force, run
from p2pledger.market.rule import Refused
from p2pledger.primitives.applications.metering.meter import Meter
from p2pledger.validation import Sandbox
from tests.market.features.applications import snippets
from tests.market.features.applications.grain.silo import Silo

HEAD = "import contextlib, functools, json, re\nfrom p2pledger.application import *\n"
HUGE = 30_000_000_000_000
ARGUMENTS = {
    **dict.fromkeys([*snippets.ORDINARY, *snippets.ORDERED, *snippets.STATEFUL, *snippets.UNREPEATABLE], 100),
    **dict.fromkeys(snippets.ENDLESS, HUGE),
}
LOT = {"serial": "L1", "tonnes": "2.50", "harvested": "2026-08-01", "inspected": "2026-08-02T12:00:00+02:00"}
LOT |= {"origin": {"farm": "Åby"}, "readers": ["alice", "bob"], "shares": {"bob": 10**30}, "samples": ["-0.1"]}
TYPED_CALLS = {
    "lodge": {"lot": LOT},
    "ship_in": {"serial": "L1"},
    "authorise": {"agent": "bob", "buyer": "bob", "purpose": "sell", "tokens": 2**200},
}
METHODS = {body: f"run_{number}" for number, body in enumerate(ARGUMENTS)}


def create_sandbox(folder, **options):
    (path := Path(folder) / "snippets_application.py").write_text(HEAD + snippets.application_of(ARGUMENTS))
    return Sandbox(["alice"], application=f"{path}:App", **options)


def call(sandbox, body):
    return sandbox.call(METHODS[body], by="alice", n=ARGUMENTS[body]).value


def count_steps(sandbox, body):
    books, meter = Books(sandbox.state), Meter(CALL_STEPS)
    code = code_in_force(books, sandbox._place)
    try:
        run(books, sandbox._place, code, code.methods[METHODS[body]], {"n": ARGUMENTS[body]}, meter, 1_024)
    except Refused as refusal:
        return [meter.spent, refusal.reason.title]
    return [meter.spent, "ok"]


def record_transcript(python):
    """Return each snippet's steps, result and root, on the network that was founded in this version of Python."""

    def name_python(*arguments):
        return replace(genesis_entry(*arguments), python=python)

    with tempfile.TemporaryDirectory() as folder, patch("p2pledger.lab.sandbox.genesis_entry", name_python):
        sandbox, lines = create_sandbox(folder, check_determinism=False), {}
        for body, n in ARGUMENTS.items():
            steps = count_steps(sandbox, body)
            sandbox.execute(sandbox.build([sandbox.sign_call(METHODS[body], by="alice", n=n)]))
            lines[body] = [*steps, sandbox.state.root().hex()]
        silo = Sandbox(["alice", "bob"], application=Silo, check_determinism=False)
        for method, arguments in TYPED_CALLS.items():
            silo.call(method, by="alice", **arguments)
            lines[method] = [silo._outcome.application_usage.steps[method], "ok", silo.state.root().hex()]
        return lines


if __name__ == "__main__":
    print(json.dumps(record_transcript(sys.argv[1])))
