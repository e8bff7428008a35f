"""The members of a founded network, each with only its own keys, upgrade its rules with one command each."""

import json
import os
import signal
import subprocess
import sys
from contextlib import ExitStack

import pytest

from p2pledger.client.access.founding import FoundingFile
from p2pledger.primitives.chain.genesis import founding_defaults
from p2pledger.primitives.chain.versions import NEWEST_RULES
from tests.cli.commands import environment
from tests.cluster.institutions.market import CASH, KEEPER, TIMEOUT_S, Market, issue_cash, ok, pay
from tests.polling import wait_until
from tests.released.history import RELEASED, environment_of, program_of
from tests.retired_rules import retired_rules_allowed

pytestmark = pytest.mark.slow

NAMES = "ABCD"


def write_founding(market, rules):
    for name in NAMES:
        market.init(name, *(KEEPER if name == "A" else ("--role", "broker")))
    market.draft(list(NAMES))
    parameters = founding_defaults("consortium", "simplex", rules, None) | {"epoch_blocks": 6}
    drafted = FoundingFile.load(market.founding)
    head = {"name": "m", "time_ms": drafted.time_ms, "rules": rules}
    market.founding.write_text(FoundingFile.make(head, parameters, drafted.members).annotated_text)


def start_network(market, rules):
    write_founding(market, rules)
    with retired_rules_allowed():
        signatures = [market.sign(name) for name in NAMES]
    ok("network", "genesis", "assemble", market.founding, *signatures, "--out", market.network)
    for name in NAMES:
        market.at(name, "node", "join", market.network)
    market.start(*NAMES)


def test_retired_rules_are_not_signed(market: Market) -> None:
    write_founding(market, 8)
    refusal = market.tried("A", "network", "genesis", "sign", market.founding, "--accept-risk", "--json")
    assert refusal.values["code"] == "old_rules"


@pytest.mark.parametrize("rules", [1, pytest.param(3, marks=pytest.mark.full_size), 5])
def test_each_member_runs_one_command(market: Market, rules: int) -> None:
    start_network(market, rules)
    for name in NAMES:
        notice = market.healthy(name)["rules_notice"]
        assert "business is refused" in notice
        assert "After the vote, wait for the height" in notice
    with retired_rules_allowed():
        issue_cash(market)
    assert market.tried("A", "tx", "transfer", "A", "B", CASH, 1, "--json").values["code"] == "old_rules"

    command = [sys.executable, "-m", "p2pledger", "network", "rules", "upgrade", "--wait", "--json", "-d"]
    runs = [subprocess.Popen([*command, market.home / x], stdout=subprocess.PIPE, env=environment()) for x in "ABC"]
    try:
        answers = [json.loads(each.communicate(timeout=TIMEOUT_S)[0]) for each in runs]
    finally:
        for each in runs:
            each.kill()
            each.wait()
    assert [each.get("in_force") for each in answers] == [NEWEST_RULES] * 3, answers

    pay(market, "A", "A", "B", 7)
    wait_until(lambda: not market.healthy("D")["rules_notice"])  # A quorum was enough.
    assert market.at("D", "network", "rules", "upgrade")["in_force"] == NEWEST_RULES
    assert [line["free"] for line in market.at("B", "holdings", "B")["holdings"]] == [7]


def test_members_wait_for_those_whose_command_was_interrupted(market: Market) -> None:
    start_network(market, 1)
    for name in NAMES:
        market.healthy(name)
    with ExitStack() as stack:

        def start_upgrade(name):
            command = [sys.executable, "-m", "p2pledger", "network", "rules", "upgrade", "-d", market.home / name]
            with (market.home / f"{name}.upgrade").open("w") as out:
                run = stack.enter_context(subprocess.Popen(command, stdout=out, stderr=out, env=environment()))
            stack.callback(run.kill)
            return run

        def wait_for_line(name, text):
            wait_until(lambda: text in (market.home / f"{name}.upgrade").read_text())

        for name in "BC":
            run = start_upgrade(name)
            wait_for_line(name, "still to sign")
            run.send_signal(signal.SIGHUP)
            run.wait(TIMEOUT_S)
        runs = [start_upgrade(name) for name in "AD"]
        wait_for_line("A", "still to run or repeat it: B, C\n")
        assert [each.poll() for each in runs] == [None, None]
        runs.append(start_upgrade("B"))
        assert [each.wait(TIMEOUT_S) for each in runs] == [0, 0, 0]
    wait_until(lambda: not market.healthy("C")["rules_notice"])


def test_a_member_learns_that_its_node_is_too_old(market: Market) -> None:
    earlier = environment_of(program_of(RELEASED[-2]))
    for words in (
        ("node", "init", "A", "-d", "A", "--address", market.address(), *KEEPER),
        ("network", "genesis", "draft", market.founding, "A/card.toml", "--name", "m"),
        ("network", "genesis", "sign", market.founding, "-d", "A", "--out", "A.signature"),
        ("network", "genesis", "assemble", market.founding, "A.signature", "--out", market.network),
        ("node", "join", market.network, "-d", "A"),
    ):
        subprocess.run(
            [sys.executable, "-m", "p2pledger", *words], cwd=market.home, env=os.environ | earlier, check=True
        )
    market.start("A", **earlier)
    wait_until(lambda: market.tried("A", "holdings", "A", "--json").values["code"] == "release_too_old")
    market.stop("A")
    assert "its last logged event is 'ended'" in market.tried("A", "node", "status").talk
