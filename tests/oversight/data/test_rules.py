"""Audit rules find what was planted, and the exceptions list forgets nothing."""

import shutil
from contextlib import closing
from pathlib import Path

import pytest

from p2pledger.engine.ledger.tables import Holding, Table
from p2pledger.oversight.data.exceptions import Acknowledgement, ExceptionsList
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_id, genesis_account_id
from tests.cli.commands import Command
from tests.market.index.contents import falsify
from tests.oversight.data.markets import BOND, FUND, node_of, rebuild_index

OWN = """
[broken]
sql = "delete from register"

["大额"]
key = ["party"]
sql = "select party, total from register where party like '%华泰柏瑞%' and total > 1000"
"""


@pytest.mark.slow
def test_each_rule_finds_its_case_and_acknowledgements_outlive_the_index(
    p2pledger: Command, market: Path, tmp_path: Path
) -> None:
    directory = shutil.copytree(market, tmp_path / "cluster")
    place, own = ("--directory", directory), tmp_path / "own.toml"
    wrong = asset_id(BOND) + genesis_account_id("auditor"), 9, Holding(0, 5).encode()
    falsify(node_of(directory) / "index", Table.HOLDINGS, wrong)
    own.write_text(OWN, "utf-16", newline="\r\n")
    done = p2pledger("audit", "check", "--rules", own, "--as", "auditor", "--json", *place)
    found = {line["rule"]: line["error"] or line["open"] for line in done.values["rules"]}
    others = {"unmatched-overdue": 2, "broken": "sql_writes", "fills-differ": 0}  # See reports/test_exchange.py.
    assert (done.code, found) == (2, {**dict.fromkeys(found, 1), **others})
    assert FUND in p2pledger("audit", "exceptions", "--rule", "大额", *place).data
    listed = p2pledger("audit", "exceptions", "--json", *place).values["exceptions"]
    said = "--by", "auditor", "--note", "已核对", *place
    assert p2pledger("audit", "acknowledge", listed[0]["id"], "nothing", *said).code == 2
    assert p2pledger("audit", "acknowledge", "--rule", "大额", *said).data == "1 exception acknowledged\n"
    chosen = [each["id"][:12] for each in listed[:-1] if "differ" not in each["rule"]]
    assert p2pledger("audit", "acknowledge", *chosen, *said).code == 0

    rebuild_index(node_of(directory))
    assert p2pledger("audit", "check", *place).code == 0
    after = p2pledger("audit", "exceptions", "--all", "--json", *place).values["exceptions"]
    assert [each["id"] for each in after] == [each["id"] for each in listed]
    for each in after:
        expected = ("cleared", []) if "differ" in each["rule"] else ("acknowledged", ["已核对"])
        assert (each["status"], [one["note"] for one in each["acknowledgements"]]) == expected
    assert p2pledger("audit", "check", "round-trip", "--list", tmp_path / "other.db", *place).code == 1
    assert p2pledger("audit", "check", "--as", "broker-1", "--json", *place).values["code"] == "not_entitled"


def test_an_exception_that_comes_back_is_open_again(tmp_path: Path) -> None:
    with closing(ExceptionsList(tmp_path / "list", b"network")) as found:
        found.record("rule", "", 1, [("abcdef", {"total": "1"})])
        found.acknowledge(["abcdef"], Acknowledgement("auditor", "seen", ""))
        assert found.record("rule", "", 2, [("abcdef", {"total": "2"})]) == {"acknowledged": 1}
        assert found.record("rule", "", 3, []) == {"cleared": 1}
        assert found.record("rule", "", 4, [("abcdef", {"total": "3"})]) == {"open": 1}
        assert [len(each.acknowledgements) for each in found.findings()] == [1]
    with pytest.raises(InvalidInput, match="another network"):
        ExceptionsList(tmp_path / "list", b"another")


@pytest.mark.parametrize(
    ("text", "talk"),
    [
        ("# none", "has no rule"),
        ("select 1", "line 1"),
        ('sql = "select 1"', "[its-name]"),
        ('[a]\nsqll = "select 1"', "Did you mean sql?"),
        ('[a]\nsql = "select 1"\nkey = 1', "key must be a list of strings"),
        ('[round-trip]\nsql = "select 1"', "another name"),
    ],
)
def test_a_wrong_file_of_rules_is_explained(p2pledger: Command, tmp_path: Path, text: str, talk: str) -> None:
    (tmp_path / "own.toml").write_text(text)
    done = p2pledger("audit", "rules", "--rules", tmp_path / "own.toml")
    assert (done.code, talk in done.talk, "own.toml" in done.talk) == (2, True, True), done.talk
