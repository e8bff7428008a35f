"""The protocol's page of row layouts, from the schemas of the state's rows."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from enum import Enum
from itertools import groupby
from pathlib import Path
from typing import Any

from p2pledger.engine.ledger.tables import Account, Asset, PartRow, ReplayRow, Table, TableRow
from p2pledger.market.catalogue import load_market
from p2pledger.market.conditions.limits import LimitRow
from p2pledger.market.conditions.order_effects import Attachment, OrderOver
from p2pledger.market.holdings.buckets import Spot
from p2pledger.primitives.market.credit import LimitKind
from p2pledger.primitives.schema.fields import Anything, Choice, Field, SigningPolicy, Word, added_members
from p2pledger.primitives.schema.schemas import (
    ListOf,
    Maybe,
    Operation,
    Record,
    Row,
    SchemaFields,
    schema_history_of,
    schema_of,
    walk_fields,
)
from scripts.generate import DOCS
from scripts.generate.markdown import page_text
from scripts.generate.protocol_tables import operation_link, table

INTRODUCTION = """\
These are the values of the state's rows, under all rules versions. [State](state.md) gives each table's key, and
links to the page that explains its fields. In a table with several *kinds* of rows, the kind is the first byte of
the key.

A row is an array of its *row version* and its fields. Row version 1 has the fields before the first mark, and each
mark such as **2** (rules 9) adds the fields of that row version, which that rules version introduced. A row is
written in the first row version that holds it: the fields that it leaves out are all zero, empty, false or nil. For
example, a leg is `[1, ...]` with four fields, and a leg that is a charge is `[2, ..., true]` with five.

A field without a type is an unsigned integer of up to 64 bits. `[x, ...]` is a list, and `[x, y]` an array of fixed
length. Unless its page says otherwise, `bytes` has 32 bytes for an account, a key, a digest or an identifier, 16 for
an asset, and 4 for a register. It is empty where there is none. A `policy` is [an account's](encoding.md).

The rows 1 to 5 of ENGINE depend on the engine, and are under [Elections](chain-engines.md#elections). From rules
version 9 on, new rows of INSTRUCTIONS, LEGS and AFFIRMATIONS are stored inside [trades'
records](trade-record.md#stored-rows)."""


@dataclass(frozen=True)
class Layout:
    """A type of row. ``counts`` has the number of its ``fields`` in each row version."""

    table: Table
    kinds: tuple[int, ...]
    name: str
    fields: SchemaFields
    counts: tuple[int, ...]


def reordered(row: type, names: str) -> SchemaFields:
    by_name = {field.name: field for field in schema_of(row)}
    return tuple(by_name[name] for name in names.split())


def hand_coded_layouts() -> Iterator[Layout]:
    """Yield the layouts of the rows whose codecs differ from their declarations."""
    *holds, attached = schema_of(OrderOver)
    flat = Row("attachment", (*schema_of(Spot), *reordered(Attachment, "amount reserved")))
    assert isinstance(attached, ListOf)
    for row, fields in (
        (Account, reordered(Account, "flags policy")),
        (Asset, reordered(Asset, "flags kind decimals issuer issued redeemed name")),
        (OrderOver, (*holds, replace(attached, item=flat))),
    ):
        yield Layout(row.table, (), row.__name__, fields, (len(fields),))
    yield Layout(ReplayRow.table, (), ReplayRow.__name__, schema_of(ReplayRow), (3, 4, 5))


def subclasses(kind: type[Any]) -> set[type[Any]]:
    return {each for child in kind.__subclasses__() for each in (child, *subclasses(child))}


def layouts() -> list[Layout]:
    """Return the layouts of all rows, by table and kind."""
    load_market()  # It defines the rows of all features.
    found = list(hand_coded_layouts())
    for row in subclasses(TableRow):
        # A dataclass with slots replaces its undecorated class, which stays listed as a subclass.
        if row.__module__.startswith("p2pledger.") and {"__dataclass_fields__", "__slots__"} <= vars(row).keys():
            kinds = tuple(map(int, LimitKind)) if row is LimitRow else (row.kind,) if issubclass(row, PartRow) else ()
            found.append(Layout(row.table, kinds, row.__name__, schema_of(row), schema_history_of(row).counts))
    return sorted(found, key=lambda layout: (layout.table, layout.kinds))


def type_names(fields: list[Field]) -> dict[type, str]:
    """Name the nested records and enumerations. A name that several have is qualified by its module."""
    kinds = {field.kind for field in fields if isinstance(field, Record | Choice | Word)}
    names = [kind.__name__ for kind in kinds]
    return {
        kind: kind.__name__ if names.count(kind.__name__) == 1 else f"{module_of(kind)}.{kind.__name__}"
        for kind in kinds
    }


def module_of(kind: type) -> str:
    folder, module = kind.__module__.split(".")[-2:]
    return folder if module in ("rows", "rules") else module


def type_text(field: Field, names: dict[type, str]) -> str:
    match field:
        case Record() | Choice() | Word():
            return names[field.kind]
        case ListOf():
            return f"[{type_text(field.item, names)}, ...]"
        case Row():
            return f"[{', '.join(part_text(part, names) for part in field.form)}]"
        case Maybe():
            return f"{type_text(field.item, names)} or nil"
        case SigningPolicy():
            return "policy"
        case Anything():
            return "any"
    match field.shape:
        case ("number", *_):
            return "integer"
        case ("switch",):
            return "boolean"
        case ("bytes", least, most) if least == most:
            return f"bytes ({most})"
        case ("bytes or nothing", width):
            return f"bytes (0 or {width})"
        case (("bytes" | "text") as name, *_):
            return str(name)
    raise TypeError(f"field {field.name}: no notation is known for {type(field).__name__}")


def field_text(field: Field, names: dict[type, str]) -> str:
    text = type_text(field, names)
    return field.name if text == "integer" else f"{field.name}: {text}"


def part_text(part: Field, names: dict[type, str]) -> str:
    """The parts of a plain tuple have no names of their own."""
    return type_text(part, names) if part.name == "item" else field_text(part, names)


def fields_text(fields: SchemaFields, counts: tuple[int, ...], names: dict[type, str], *, numbered: bool) -> str:
    """List the fields, with a mark before each group that a later schema adds."""
    groups = []
    for version, (start, end) in enumerate(zip((0, *counts), counts, strict=False), 1):
        listed = f"`{', '.join(field_text(field, names) for field in fields[start:end])}`" if end else "none"
        number = f"**{version}** " if numbered and version > 1 else ""
        rules = f"(rules {fields[start].since}) " if version > 1 and fields[start].since > 1 else ""
        groups.append(number + rules + listed)
    return "; ".join(groups)


def members_text(kind: type[Enum]) -> str:
    added = added_members(kind)
    if issubclass(kind, str):
        return "the texts " + ", ".join(f'"{member.value}"' for member in kind)
    return ", ".join(
        f"{member.value} {member.name.lower()}" + (f" (rules {added[member.name]})" if member.name in added else "")
        for member in kind
    )


def lines() -> Iterator[str]:
    rows = layouts()
    names = type_names([field for layout in rows for field, _ in walk_fields(layout.fields)])
    assert len(set(names.values())) == len(names), "two nested types have one name"

    def cells(layout: Layout) -> tuple[str, str]:
        return layout.name, fields_text(layout.fields, layout.counts, names, numbered=True)

    yield from ("## Tables with one kind of row", "")
    yield from table(("table", "class", "fields"), [(row.table.name, *cells(row)) for row in rows if not row.kinds])
    for shared, parts in groupby([row for row in rows if row.kinds], key=lambda row: row.table):
        yield from ("", f"## {shared.name}", "")
        yield from table(("kind", "class", "fields"), [(", ".join(map(str, row.kinds)), *cells(row)) for row in parts])

    records, enumerations = [], []
    for kind, name in sorted(names.items(), key=lambda item: (item[0].__name__, item[1])):
        if issubclass(kind, Enum):
            enumerations.append((name, members_text(kind)))
        elif issubclass(kind, Operation):
            records.append((name, f"those of {operation_link(kind)}, without its code"))
        else:
            records.append((name, fields_text(schema_of(kind), schema_history_of(kind).counts, names, numbered=False)))
    yield from ("", "## Nested records", "")
    yield "A nested record is an array of its fields, without a row version. It too leaves out unused later fields."
    yield from ("", *table(("record", "fields"), records))
    yield from ("", "## Enumerations", "", *table(("enumeration", "values"), enumerations))


def files() -> dict[Path, str]:
    return {DOCS / "reference/protocol/rows.md": page_text("Row layouts", INTRODUCTION, lines())}
