"""One tiny workload three ways: equal holdings, and the counts that the injected statements give."""

from dataclasses import replace
from functools import partial

import pytest
import trio

from p2pledger.lab.bench.costs import comparison
from p2pledger.lab.bench.costs.findings import Claim, Falsehood, unreconciled
from p2pledger.lab.bench.costs.registers import settle_by_custody_transfer
from p2pledger.lab.sim.baseline import BONDS, CASH, custody_transfer, sales
from tests.cli.commands import Command
from tests.cluster.nodes import sized_nodes


@pytest.fixture(scope="module")
def found() -> comparison.Comparison:
    with sized_nodes():
        return trio.run(partial(comparison.compare, 30, seed=7, validators=4, rate_per_s=100))


def replay(monkeypatch: pytest.MonkeyPatch, result: comparison.Comparison) -> None:
    async def compare(*_, **__) -> comparison.Comparison:
        return result

    monkeypatch.setattr(comparison, "compare", compare)


def test_units_in_transit_are_a_break_of_their_bond_only() -> None:
    [sale] = sales(7, 1)
    assert [unreconciled(totals) for totals in custody_transfer([sale]).closes] == [{sale.isin}]
    model = settle_by_custody_transfer([sale])
    assert (model.breaks, model.reconciliations, model.routine_steps) == (1, len(BONDS), 2)


@pytest.mark.slow
def test_the_ledgers_own_checks_expose_the_false_statements(found: comparison.Comparison) -> None:
    registrar, consortium, model = (
        {(each.party, each.statement): each.noticed_by for each in way.injections} for way in found.ways.values()
    )
    unbacked = "ICBC", Falsehood.MONEY
    assert {case for case, check in consortium.items() if not check} == {unbacked}
    assert {case for case, check in registrar.items() if not check} == {unbacked, ("CCDC", Falsehood.BALANCE)}
    assert {party for (party, _), check in model.items() if not check} == {"CCDC", "CSDC", "ICBC"}
    assert consortium["CCDC", Falsehood.BALANCE] == "the proof fails: too_few_signers"
    assert registrar["CSDC", Falsehood.BALANCE] == "the proof fails: bad_signature"
    assert consortium["CCDC", Falsehood.DELIVERY] == "the nodes refuse it: unauthorised"
    assert consortium["CCDC", Falsehood.BONDS] == "the size of the issue"
    undecided = [[each.claim for each in way.disputes if not each.is_decided] for way in found.ways.values()]
    assert undecided == [[Claim.OTHER_BALANCE], [], list(Claim)]


@pytest.mark.slow
def test_the_report_marks_each_figure_and_shows_where_the_registrar_wins(
    found: comparison.Comparison, p2pledger: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    replay(monkeypatch, found)
    done = p2pledger("report", "costs", "--json")
    assert (done.code, done.values["problems"]) == (0, [])
    figures = {each["key"]: each for each in done.values["figures"]}
    bases = {(way, cell["basis"]) for each in figures.values() for way, cell in each["cells"].items() if cell}
    assert bases == {("registrar", "measured"), ("consortium", "measured"), ("two_registers", "modelled")}
    for key, values, winner in (("rule_steps", [2, 4], "registrar"), ("outage_steps", [1, 0], "consortium")):
        assert [cell["value"] for cell in figures[key]["cells"].values() if cell] == values
        assert figures[key]["winner"] == winner
    assert figures["burst_bytes"]["winner"] == "registrar"
    assert figures["breaks"]["cells"]["consortium"]["value"] == 0 < figures["breaks"]["cells"]["two_registers"]["value"]
    assert "with equal final holdings" in p2pledger("report", "costs").data


@pytest.mark.slow
def test_one_fen_of_difference_fails_the_comparison(
    found: comparison.Comparison, p2pledger: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    way = found.ways["consortium"]
    wrong = replace(way, holdings={**way.holdings, (CASH, "broker-3"): way.holdings[CASH, "broker-3"] + 1})
    replay(monkeypatch, replace(found, ways={**found.ways, "consortium": wrong}))
    done = p2pledger("report", "costs")
    assert (done.code, done.data) == (1, "")
    assert "consortium: final holdings differ from two_registers, such as broker-3's CNY@ICBC" in done.talk
