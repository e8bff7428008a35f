"""Audit rules. A rule is a named query over the whole ledger, and each row that it returns is an exception."""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from p2pledger.engine.storage.files import read_input
from p2pledger.oversight.data.sql import Result
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import suggest_name
from p2pledger.primitives.text.saved_text import decode_text, parse_toml_file
from p2pledger.primitives.text.toml_tables import TomlTable

BUILT_IN: Final = Path(__file__).with_name("rules.toml")
_FIELDS: Final = ("sql", "description", "key")
_FORM: Final = """A rule is a line [its-name], and below it sql = "SELECT ..." (see 'p2pledger docs export-and-sql')"""


@dataclass(frozen=True, slots=True)
class Rule:
    """An audit rule: a named SQL query whose result rows are exceptions.

    ``key`` names the columns that identify the same exception across checks; empty means all columns.
    """

    name: str
    description: str
    sql: str
    key: tuple[str, ...]
    file: Path

    def findings(self, result: Result) -> Iterator[tuple[str, dict[str, Any]]]:
        """Yield (identifier, row) for each exception in the rule's query result.

        The identifier is a hash of the rule's name and the row's key columns, so it is stable across checks.
        """
        names = [column.name for column in result.columns]
        for column in self.key:
            if column not in names:
                what = f"the key of rule {self.name} names {column!r}, which its query does not return"
                raise InvalidInput(what, where=str(self.file), hint=suggest_name(column, names), code="bad_rule")
        for values in result.rows():
            row = dict(zip(names, values, strict=True))
            known_by = json.dumps([self.name, {name: row[name] for name in self.key or names}], sort_keys=True)
            yield hashlib.sha256(known_by.encode()).hexdigest(), row


def load_rules(files: Iterable[Path] = (), names: Iterable[str] = ()) -> list[Rule]:
    """Return the built-in audit rules and those in ``files``; with ``names``, only the named ones.

    Raises InvalidInput for an invalid, duplicate or unknown rule.
    """
    rules: dict[str, Rule] = {}
    for path in (BUILT_IN, *files):
        text = decode_text(read_input(path), str(path), code="bad_rule")
        tables = parse_toml_file(text, str(path), "a file of rules", code="bad_rule")
        if not tables:
            raise InvalidInput("the file has no rule", where=str(path), hint=_FORM, code="bad_rule")
        for name, fields in tables.items():
            if name in rules:
                what, hint = f"there is a rule {name} already", "Give this one another name"
                raise InvalidInput(what, where=str(path), hint=hint, code="bad_rule")
            rules[name] = _rule(name, fields, path)
    wanted = dict.fromkeys(names)
    for name in wanted:
        if name not in rules:
            raise InvalidInput(f"there is no rule {name!r}", hint=suggest_name(name, list(rules)), code="unknown_rule")
    return [rules[name] for name in wanted or rules]


def _rule(name: str, fields: Any, path: Path) -> Rule:
    def wrong(why: str) -> InvalidInput:
        return InvalidInput(f"{name!r} is not a rule", where=str(path), why=why, hint=_FORM, code="bad_rule")

    if not isinstance(fields, dict):
        raise wrong("it is not a TOML table")
    if not re.fullmatch(r"\w[\w-]{0,63}", name):
        raise wrong("a rule's name must have at most 64 letters, digits and hyphens")
    table = TomlTable(fields, str(path), f"rule {name}", code="bad_rule").check_keys(_FIELDS)
    sql, description = table.get("sql", str), table.get("description", str, "")
    return Rule(name, description, sql.strip(), tuple(table.get("key", list[str], [])), path)
