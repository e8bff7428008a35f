"""Every list takes --csv, and a spreadsheet can read the result."""

import inspect
import re
from types import CodeType

import pytest
from typer.main import get_command

from p2pledger.cli.app import app
from scripts.generate.commands import commands_of
from tests.cli.commands import Command
from tests.cli.market import BOND, Place, instruct, rows_of

NO_LISTS = {
    "they act, and report the result": "cluster up, cluster kill, cluster restart, cluster down, cluster restore, "
    "application call, cluster add, link up, link earmark, link refuse, link finish, "
    "confidential income, import, captable import, audit check, audit acknowledge, verify, node doctor, report costs, "
    "network validators propose, network validators approve, market venue apply, market venue conformance",
    "they describe one thing": "application show, company ballot show, company campaign show, "
    "market offer pay, contract text, contract agree, contract service, link status, "
    "program show, program trace, program verify, "
    "asset show, instruction show, contract show, contract diff, contract status, node status, "
    "network rulebook, network readers show, network capacity, network block show, network fork compare",
}
"""Commands that print a table, but no list of records."""
GROUPS_WITHOUT_LISTS = ("bench ", "cluster fault ", "network genesis ", "network restart ")


def prints_table(function, seen) -> bool:
    """Whether a function, or one of the command line that it calls, makes a table."""

    def names_in(code):
        inner = (name for each in code.co_consts if isinstance(each, CodeType) for name in names_in(each))
        return {*code.co_names, *inner}

    function = inspect.unwrap(function)
    names = names_in(function.__code__)
    called = {each for name in names if inspect.isfunction(each := function.__globals__.get(name))} - seen
    seen |= called
    return bool(names & {"table", "listing", "print_list", "print_lines"}) or any(
        each.__module__.startswith("p2pledger.cli") and prints_table(each, seen) for each in called
    )


@pytest.mark.slow
def test_every_list_takes_csv() -> None:
    root, without = get_command(app), set()
    for path, command, _ in commands_of(root, root.context_class(root), "p2pledger"):
        takes_csv = {"--csv", "--format"} & {option for each in command.params for option in each.opts}
        if not takes_csv and (path.endswith(" list") or prints_table(command.callback, set())):
            without.add(path.removeprefix("p2pledger "))
    exempt = {name.strip() for names in NO_LISTS.values() for name in names.split(",")}
    assert {name for name in without if not name.startswith(GROUPS_WITHOUT_LISTS)} == exempt, (
        "use list_command and print_list"
    )


def test_csv_and_json_exclude_each_other(p2pledger: Command) -> None:
    assert rows_of(p2pledger, "instruction", "codes")[0].keys() == {"code", "meaning"}
    assert p2pledger("instruction", "codes", "--csv", "--json").values["code"] == "usage"


def test_the_flows_of_a_contract_are_one_list(p2pledger: Command, tmp_path) -> None:
    (file := tmp_path / "loan.json").write_text(p2pledger("contract", "example", "PAM").data)
    rows = rows_of(p2pledger, "contract", "flows", file)
    assert (rows[0]["event"], rows[-1]["event"], float(rows[-1]["notional"])) == ("IED", "MD", 0)


@pytest.mark.slow
def test_csv_has_all_pages_whole_identifiers_plain_numbers_and_no_formula(p2pledger: Command, place: Place) -> None:
    made = {instruct(p2pledger, place, "broker-4", "broker-6", "=1+1", f"{n}.00", "2099-03-02") for n in (1, 2, 3)}
    rows = rows_of(p2pledger, "instruction", "list", "--reference", "=1+1", "--limit", 2, *place)
    assert {(row["instruction"], row["reference"], row["settles"]) for row in rows} == {
        (each, "'=1+1", "2099-03-02") for each in made
    }
    assert made <= {row["instruction"] for row in rows_of(p2pledger, "market", "venue", "report", "broker-4", *place)}
    told = p2pledger("asset", "holders", BOND, "--json", *place).values["holders"]
    rows = rows_of(p2pledger, "asset", "holders", BOND, "--limit", 3, *place)
    assert [(row["account"], row["free"]) for row in rows] == [(each["account"], str(each["free"])) for each in told]
    deadlines = {row["until"] for row in rows_of(p2pledger, "party", "tasks", "broker-6", *place)} - {""}
    assert deadlines
    assert all(re.fullmatch(r"\d{4}-\d\d-\d\dT[\d:.]+Z", each) for each in deadlines)
    for words in ("cluster ps", "node storage show", "network validators show", "network validators attendance"):
        assert len(rows_of(p2pledger, *words.split(), *place)) == 2
    totals = p2pledger("money", "supply", "--json", *place).values["totals"]
    rows = rows_of(p2pledger, "money", "supply", "--totals", *place)
    assert [row["currency"] for row in rows] == [each["currency"] for each in totals] != []
    assert rows_of(p2pledger, "party", "parked", "broker-1", *place) == []
