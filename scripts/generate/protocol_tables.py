"""The tables of the protocol that are generated from the code; `tables.py` writes them.

Some tables have columns that only a person can write. The code then decides which rows exist, and the other cells are
kept from the page. A new row gets `UNDESCRIBED` in those cells, which fails the test until it is replaced.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.rulebook import ARTICLES
from p2pledger.market.holdings.buckets import FACTS
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.overview.views import AUDIENCES
from p2pledger.primitives.chain.transactions import OPERATIONS
from p2pledger.primitives.chain.versions import RULES_VERSIONS, Gate
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.schema.schemas import Operation, operation_name, schema_versions
from scripts.generate.operations import place_of

UNDESCRIBED = "(describe this)"


def table(header: Sequence[str], rows: Iterable[Sequence[object]]) -> list[str]:
    lines = [f"| {' | '.join(map(str, row))} |" for row in (header, *rows)]
    return [lines[0], "|" + "---|" * len(header), *lines[1:]]


def described(page_table: str, header: Sequence[str], rows: Sequence[Sequence[str]]) -> list[str]:
    """Complete each row with the cells that follow it in the page's present table."""

    def completed(row: Sequence[str]) -> str:
        start = f"| {' | '.join(row)} |"
        present = (line for line in page_table.splitlines() if line.startswith(start))
        return next(present, start + f" {UNDESCRIBED} |" * (len(header) - len(row)))

    return [*table(header, []), *map(completed, rows)]


def operation_link(kind: type[Operation]) -> str:
    return f"[{kind.code} {operation_name(kind)}](../{place_of(kind)})"


def extensions(kind: type[Operation], version: int) -> Iterator[str]:
    """The changes that a rules version made to the schema of an older operation."""
    for field in kind.form:
        if field.since == version:
            yield f"new field `{field.name}`"
        elif version in schema_versions((field,)):
            yield f"higher limit for `{field.name}`"


def operations_by_version() -> list[str]:
    kinds = [kind for _, kind in sorted(OPERATIONS.items())]
    rows = []
    for version in RULES_VERSIONS:
        added = [operation_link(kind) for kind in kinds if kind.rules_version == version]
        extended = [
            f"{operation_link(kind)}: {changes}"
            for kind in kinds
            if kind.rules_version < version and (changes := ", ".join(extensions(kind, version)))
        ]
        rows.append((version, ", ".join(added) or "none", "; ".join(extended) or "none"))
    return table(("version", "new operations", "extended operations"), rows)


def articles() -> list[str]:
    rows = []
    for article in ARTICLES:
        who = [*article.roles, *(["the register's depository"] if article.keeper else [])] or ["any signer"]
        rows.append((article.name, ", ".join(article.operations), ", ".join(who), "yes" if article.fixed else "no"))
    return table(("article", "operations", "who may", "fixed"), rows)


def numbered(members: Iterable[Table | DueKind]) -> list[tuple[str, str]]:
    return [(str(member.value), member.name) for member in sorted(members)]


GENERATED: dict[str, Callable[[], Iterable[str]]] = {
    "operations-by-version": operations_by_version,
    "gates": lambda: table(
        ("since version", "gate", "difference"), [(gate.since, gate.name, gate.description) for gate in Gate]
    ),
    "buckets": lambda: table(
        ("number", "bucket", "the units are"),
        [(bucket.value, bucket.name.lower(), FACTS[bucket].what) for bucket in Bucket],
    ),
    "articles": articles,
}
"""Tables that come from the code alone, by the name that marks them in a page."""

DESCRIBED: dict[str, Callable[[str], Iterable[str]]] = {
    "state-tables": lambda held: described(held, ("table", "name", "key", "rules"), numbered(Table)),
    "scheduled-tasks": lambda held: described(held, ("kind", "name", "task", "cost"), numbered(DueKind)),
    "views": lambda held: described(
        held, ("view", "arguments", "response"), [(f"`{name}`",) for name in sorted(AUDIENCES)]
    ),
}
"""Tables with hand-written columns. Each function takes the table as the page holds it."""
