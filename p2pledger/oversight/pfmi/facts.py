"""The configuration at one height, and the evidence by which statements cite it.

A disclosure is published, so everything is read with the rights of a client without a key. In a closed network that
leaves the public views and tables, and the sums of public supplies.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any, Final

from p2pledger.engine.ledger.parameters_in_force import spec_in_force
from p2pledger.engine.ledger.tables import Asset
from p2pledger.market.conditions.instruments import is_mirror
from p2pledger.market.conditions.markets import MarketRow
from p2pledger.market.index.past import Past
from p2pledger.market.overview.views import response_of
from p2pledger.oversight.reports.period import reading_at
from p2pledger.primitives.codec import Value
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.responses.cross_ledger import LedgerLinkLine, LedgerLinks
from p2pledger.primitives.responses.governance import ProposalLine, Proposals, Rulebook
from p2pledger.primitives.responses.netting import NettingMarket
from p2pledger.primitives.responses.views import MoneyLine, MoneySupply

_MAX_NAMES: Final = 16


@dataclass(frozen=True, slots=True)
class Evidence:
    """The evidence for a statement of the disclosure: its source, the value found, and a command to check it."""

    source: str
    """The view, table, parameter or rule from which the value was read."""
    value: str
    command: str
    """The command that prints the value. Without ``--at`` it reads the newest state."""


@dataclass(frozen=True, slots=True)
class Statement:
    """A fact that follows from the ledger's state and rules."""

    text: str
    evidence: tuple[Evidence, ...]
    is_risk: bool = False
    """Whether the statement names a risk or a limitation. The disclosure's summary repeats such statements."""


def fact(text: str, *evidence: Evidence) -> Statement:
    return Statement(text, evidence)


def risk(text: str, *evidence: Evidence) -> Statement:
    return Statement(text, evidence, is_risk=True)


def listed(names: Iterable[str]) -> str:
    """Join up to 16 names with commas, followed by the count of any others; "none" for an empty list."""
    every = list(names)
    more = f" and {len(every) - _MAX_NAMES:,} more" if len(every) > _MAX_NAMES else ""
    return ", ".join(every[:_MAX_NAMES]) + more or "none"


def counted(number: int, noun: str) -> str:
    return f"{number:,} {noun}{'' if number == 1 else 's'}"


def entry_text(entry: Mapping[str, Any]) -> str:
    """Format a rulebook entry's values as text, leaving out empty values and public keys."""
    if set(entry) == {"value"}:
        return str(entry["value"])
    shown = {name: value for name, value in entry.items() if value not in ("", ()) and name != "key"}
    return "; ".join(f"{name} {value_text(value)}" for name, value in shown.items()) or "listed"


def value_text(value: object) -> str:
    """Return one value of a rulebook entry in words."""
    if isinstance(value, bool):
        return "yes" if value else "no"
    return (", ".join(value) if isinstance(value, tuple) else str(value)) or "none"


class Facts:
    """The publicly readable state of a network after one block, with helpers that cite it as evidence."""

    def __init__(self, past: Past, height: int) -> None:
        self.height, self.read = height, reading_at(past, height, past.reader())
        block = self.read.block
        self.read.block = replace(block, spec=spec_in_force(block.spec, self.read.version, block.rules_version))
        self.rules: dict[str, dict[str, dict[str, Any]]] = {}
        """The rulebook's values, by section and then by entry name."""
        for line in self.view(Rulebook, "rulebook").lines:
            self.rules.setdefault(line.section, {})[line.name] = dict(line.facts)
        self.engine: str = self.rules["network"]["engine"]["value"]

    def view[T](self, kind: type[T], name: str, *arguments: Value) -> T:
        response = response_of(self.read, name, arguments)
        assert isinstance(response, kind), "a view has one type of response"
        return response

    def pages[T](self, kind: type[T], name: str, start: Value = b"") -> list[T]:
        """Return all pages of a view whose only argument is its cursor."""
        pages: list[Any] = [self.view(kind, name, start)]
        while pages[-1].next:
            pages.append(self.view(kind, name, pages[-1].next))
        return pages

    def section(self, name: str) -> dict[str, dict[str, Any]]:
        return self.rules.get(name, {})

    def parameter(self, name: str) -> int:
        return int(self.section("parameters").get(name, {}).get("value", 0))

    def with_role(self, role: str) -> list[str]:
        """Return the members that hold a role, unless they are expelled or it is suspended."""
        suspended = {name for name, each in self.section("unconfirmed_offices").items() if role in each["suspended"]}
        members = self.section("members").items()
        return [name for name, each in members if role in each["roles"] and not (each["expelled"] or name in suspended)]

    def has(self, operation: str) -> bool:
        """Return whether the rules version in force has the operation with this name."""
        return any(operation in each["operations"] for each in self.section("articles").values())

    @cached_property
    def securities(self) -> dict[str, bool]:
        """Maps each security's name to whether it only mirrors an external register."""
        books = self.read.books
        return {
            asset_text(key): is_mirror(books, key) for key, row in books.rows(Asset) if row.kind is AssetKind.SECURITY
        }

    @cached_property
    def monies(self) -> tuple[MoneyLine, ...]:
        return tuple(self.view(MoneySupply, "money_supply").lines)

    @cached_property
    def markets(self) -> tuple[NettingMarket, ...]:
        """The markets that settle net."""
        markets = (self.view(NettingMarket, "netting", row.name) for _, row in self.read.books.rows(MarketRow))
        return tuple(market for market in markets if market.mode != "gross")

    @cached_property
    def cleared_markets(self) -> tuple[NettingMarket, ...]:
        return tuple(market for market in self.markets if any(market.central_counterparty))

    @cached_property
    def foreign_links(self) -> tuple[LedgerLinkLine, ...]:
        """The links to other ledgers, except closed ones without open trades."""
        lines = self.view(LedgerLinks, "ledger_links").lines
        return tuple(line for line in lines if line.status != "closed" or line.open)

    @cached_property
    def proposals(self) -> tuple[ProposalLine, ...]:
        return tuple(line for page in self.pages(Proposals, "proposals", 0) for line in page.lines)

    # Evidence

    def cite(self, source: str, value: str, *words: str, has_at: bool = True) -> Evidence:
        at = ("--at", str(self.height)) if has_at else ()
        return Evidence(source, value, shlex.join(("p2pledger", *words, *at)))

    def cite_rulebook(self, source: str, value: str) -> Evidence:
        return self.cite(f"rulebook, {source}", value, "network", "rulebook")

    def cite_entry(self, section: str, name: str) -> Evidence:
        entry = self.section(section).get(name)
        return self.cite_rulebook(f"{section}: {name}", "not set" if entry is None else entry_text(entry))

    def cite_section(self, section: str) -> Evidence:
        entries = (f"{name} ({entry_text(entry)})" for name, entry in self.section(section).items())
        return self.cite_rulebook(section, listed(entries))

    def cite_parameters(self, *names: str) -> Evidence:
        values = (f"{name} {self.section('parameters').get(name, {}).get('value', 'not set')}" for name in names)
        return self.cite_rulebook("parameters", ", ".join(values))

    def cite_role(self, role: str) -> Evidence:
        return self.cite_rulebook(f"members with the role {role}", listed(self.with_role(role)))

    def cite_rule(self, operation: str) -> Evidence:
        """Return evidence for an operation's built-in behaviour: the rules version, and the article that permits it."""
        name, article = next(each for each in self.section("articles").items() if operation in each[1]["operations"])
        roles = f", for the roles {listed(article['roles'])}" if article["roles"] else ""
        value = f'rules version {self.read.block.rules_version}, article "{name}"{roles}'
        return self.cite_rulebook(f"operation {operation}", value)

    def cite_market(self, market: NettingMarket, value: str) -> Evidence:
        return self.cite(f"view netting, {market.market}", value, "netting", "show", market.market)

    def cite_count(self, table: str, condition: str, count: int) -> Evidence:
        """Cite the number of rows of an SQL table that meet a condition."""
        query = f"select count(*) from {table} where {condition}"
        return self.cite(f"table {table}, where {condition}", str(count), "report", "sql", query)

    def cite_query(self, table: str, query: str, value: str) -> Evidence:
        return self.cite(f"table {table}", value, "report", "sql", query)
