"""Frozen rules give the results of the released code, also for blocks that no recorded chain has."""

from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path

import pytest

import p2pledger
from p2pledger import core
from p2pledger.market.features.settlement.settling import rules
from p2pledger.market.features.settlement.timing import real_time
from tests.market.walk.tally import Tally
from tests.released.comparison import __main__ as comparison
from tests.released.comparison.matching import count_deals
from tests.released.comparison.release import open_release
from tests.released.comparison.walk import FROZEN_RULES, PLANS, command, walk
from tests.released.history import RELEASED, program_of

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not core.compiled, reason="the core is not compiled")]


@pytest.fixture(scope="module")
def release():
    with open_release() as opened:
        yield opened


def test_the_other_side_is_the_released_code(release):
    program = program_of(RELEASED[-1])
    assert [Path(file).is_relative_to(program) for file in release.files] == [True] * 3
    assert not Path(p2pledger.__file__).is_relative_to(program)
    assert release.rules_versions == FROZEN_RULES


def test_each_frozen_version_and_upgrade_gives_the_released_results(release):
    tally, versions = Tally(), set()
    for seed in range(len(PLANS)):
        stage = walk(seed, None, tally)
        if difference := release.find_difference(stage):
            pytest.fail(f"{difference}\n  {command(seed)}", pytrace=False)
        versions |= {block.header.protocol_version for block in stage.log}
    assert versions == set(FROZEN_RULES)
    # Transactions that need newer rules are left out, which must not empty the walk.
    entries = ("instruct", "affirm", "correct_instruction", "cancel")
    for operation in (*entries, "settle", "settle_part", "set_fail_rules", "execute_approved"):
        assert tally.succeeded[operation] >= 5, operation
    for reason in ("late", "too_early", "insufficient_free", "approval_ended", "already_done", "key_reused"):
        assert tally.refused[reason], reason
    for reason in ("retired", "before_window", "identifier_used", "ambiguous_affirmation"):
        assert tally.refused[reason], reason
    deals = count_deals(tally)
    for situation in ("paired", "linked", "conflicting", "rejected", "allocated", "retired"):
        assert deals[situation] >= 3, situation
    assert deals["linked with a place of trade"] >= 3
    assert deals["allocated with a linked side"]
    assert deals["settled with fees and a linked side"]


def test_a_removed_gate_is_reported_with_the_command_that_repeats_it(release, monkeypatch, capsys):
    def without_gate(books, context, row):
        return real_time.has_settled_early(books, replace(context, rules_version=7), row)

    monkeypatch.setattr(rules, "has_settled_early", without_gate)
    monkeypatch.setattr(comparison, "open_release", lambda: nullcontext(release))
    seed = next((seed for seed in range(5) if comparison.main(["--seeds", str(seed), "--rules", "6"])), None)
    report = capsys.readouterr().out
    assert "released instruction_closed at operation 0, rule ''; now ok" in report
    assert f"python -m tests.released.comparison --seeds {seed} --rules 6" in report
