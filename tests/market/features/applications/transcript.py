"""Runs every snippet, and prints its steps, its outcome and a hash of its value and of the store.

``transcript.json`` is that output. A snippet's line never changes: add those of new snippets with

    python -m tests.market.features.applications.transcript > tests/market/features/applications/transcript.json
"""

import json
import tempfile
from hashlib import sha256
from pathlib import Path

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.features.applications.running import CALL_STEPS, code_in_force, run
from p2pledger.market.rule import Refused
from p2pledger.primitives.applications.metering.meter import Meter
from p2pledger.validation import Sandbox
from tests.market.features.applications import snippets
from tests.market.features.applications.grain.silo import Silo

HEAD = "import contextlib, functools, json, re\nfrom p2pledger.application import *\n"
STORE_KIND = 32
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


def run_snippet(sandbox, body):
    """Return a snippet's steps, its outcome and its encoded value. The state stays as it is."""
    books, meter = Books(sandbox.state), Meter(CALL_STEPS)
    code = code_in_force(books, sandbox._place)
    try:
        value = run(books, sandbox._place, code, code.methods[METHODS[body]], {"n": ARGUMENTS[body]}, meter, 1_024)
    except Refused as refusal:
        return meter.spent, refusal.reason.title, b""
    return meter.spent, "ok", value


def count_steps(sandbox, body):
    return list(run_snippet(sandbox, body)[:2])


def hash_result(sandbox, value=b""):
    """The state root would also change with the genesis, and so with each new snippet."""
    rows = sandbox.state.scan(Table.PROGRAMS, bytes([STORE_KIND]), limit=10_000)
    return sha256(repr((value, [tuple(map(bytes, row)) for row in rows])).encode()).hexdigest()[:16]


def record_transcript():
    with tempfile.TemporaryDirectory() as folder:
        sandbox, lines = create_sandbox(folder, check_determinism=False), {}
        for body, n in ARGUMENTS.items():
            steps, outcome, value = run_snippet(sandbox, body)
            after = sandbox.copy()
            after.execute(after.build([after.sign_call(METHODS[body], by="alice", n=n)]))
            lines[body] = f"{steps} {outcome} {hash_result(after, value)}"
        silo = Sandbox(["alice", "bob"], application=Silo, check_determinism=False)
        for method, arguments in TYPED_CALLS.items():
            silo.call(method, by="alice", **arguments)
            lines[method] = f"{silo._outcome.application_usage.steps[method]} ok {hash_result(silo)}"
        return lines


if __name__ == "__main__":
    print(json.dumps(record_transcript(), indent=0))
