"""The released schemas never change: of operations, governance changes, rows, enumerations, parameters and terms.

``released_schemas.txt`` describes them as rules version ``RELEASED`` has them. Whatever a later version adds must say
so (`rules_version`, `since`, `limit_raised`, `added_in`, ``LATER_TERMS``), and is then left out of the description.

python -m tests.market.test_released_schemas     rewrites the file; run it only when a rules version is released
"""

import dataclasses
import struct
from enum import IntEnum
from pathlib import Path
from typing import Annotated

import p2pledger.market.application  # noqa: F401  (it imports every kind of row)
from p2pledger.engine.ledger.parameters_in_force import CapacityTerms
from p2pledger.engine.ledger.tables import Account, Asset, PartRow, ReplayRow, TableRow
from p2pledger.market.contracts.terms import KINDS, LATER_TERMS
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.transactions import OPERATIONS
from p2pledger.primitives.chain.work import cost_tables
from p2pledger.primitives.market.changes import CHANGES, change_name
from p2pledger.primitives.schema.fields import ANY_SIZE, Anything, Choice, Weight, Word, added_in, added_members
from p2pledger.primitives.schema.schemas import (
    ListOf,
    Maybe,
    Record,
    Row,
    limit_raised,
    operation_name,
    schema_of,
    since,
    within,
)

RELEASED = 9
PINNED = Path(__file__).with_name("released_schemas.txt")


def described(form, enumerations):
    return ", ".join(
        f"{field.name} {shape_text(field, enumerations)}{f' since {field.since}' * (field.since > 1)}"
        for field in form
        if field.since <= RELEASED
    )


def shape_text(field, enumerations):
    raised = "".join(f" >{limit} since {version}" for limit, version in field.former_limits if version <= RELEASED)
    match field:
        case Record() | Row():
            return f"({described(field.form, enumerations)})"
        case Maybe():
            return f"{shape_text(field.item, enumerations)} or nil"
        case Anything() | Weight():
            return type(field).__name__.lower()
        case Choice() | Word():
            added = added_members(field.kind)
            members = [f"{one.name}={one.value}" for one in field.kind if added.get(one.name, 1) <= RELEASED]
            enumerations.add(f"enumeration {field.kind.__name__}: {' '.join(members)}")
            return (
                field.kind.__name__ + (f"<={field.shape_in(RELEASED)[2]}" if isinstance(field, Choice) else "") + raised
            )
        case ListOf():
            most = min([field.most, *[limit for limit, version in field.former_limits if version > RELEASED]])
            text = f"{'ascending' if field.ascending else 'list'}:{field.least}:{most}"
            return f"{text.removesuffix(f':0:{ANY_SIZE}')}{raised} [{shape_text(field.item, enumerations)}]"
    text = ":".join(map(str, field.shape_in(RELEASED)))
    return text.removesuffix(f":0:{ANY_SIZE}").removesuffix(f":0:{2**64 - 1}") + raised


def subclasses(kind):
    return {each for child in kind.__subclasses__() for each in (child, *subclasses(child))}


def closed_lines(enumerations):
    """What a transaction can name. An additional line would be valid under the released version."""
    for code, kind in OPERATIONS.items():
        if kind.exists_in(RELEASED):
            work = struct.unpack_from(">II", cost_tables(RELEASED), 8 * code)
            head = f"operation {code:3} {operation_name(kind)} since {kind.rules_version}, work {work}"
            yield f"{head}: {described(kind.form, enumerations)}"
    for code, kind in CHANGES.items():
        if kind.rules_version <= RELEASED:
            yield f"change {code:2} {change_name(kind)}: {described(schema_of(kind), enumerations)}".rstrip()
    for kind in (Parameters, CapacityTerms):
        yield f"parameters: {described(schema_of(kind), enumerations)}"
    for name, kind in KINDS.items():
        if LATER_TERMS.get(name, 1) <= RELEASED:
            choices = [each for each in kind.choices if LATER_TERMS.get(f"{name}={each}", 1) <= RELEASED]
            yield " ".join(["term", f"{name}:", kind.name + "s" * kind.is_list, *choices])


def row_lines(enumerations):
    rows = {kind for kind in subclasses(TableRow) if kind.__module__.startswith("p2pledger.")}
    for kind in rows | {Account, Asset, ReplayRow}:
        if hasattr(kind, "table") and "__dataclass_fields__" in vars(kind) and "__slots__" in vars(kind):
            part = f".{kind.kind}" if issubclass(kind, PartRow) else ""
            yield f"row {int(kind.table):2}{part}: {described(schema_of(kind), enumerations)}".rstrip()


def present():
    enumerations = set()
    closed = set(closed_lines(enumerations))
    return closed, closed | set(row_lines(enumerations)) | enumerations


def test_the_released_schemas_are_unchanged():
    pinned = set(PINNED.read_text().splitlines())
    closed, lines = present()
    assert sorted(pinned - lines) == [], f"these changed under rules version {RELEASED}; mark what a later one adds"
    assert sorted(closed - pinned) == [], f"these are new, but valid under rules version {RELEASED}"


def test_only_growth_that_names_its_version_leaves_the_description_unchanged():
    def text(sides=("BUY",), added=(), **inner):
        side = added_in(RELEASED + 1, *added)(IntEnum("Side", sides, start=0))
        fields = {"side": side, "name": Annotated[str, within(1, 8)], **inner}
        nested, enumerations = dataclasses.make_dataclass("Inner", fields.items()), set()
        return described(schema_of(dataclasses.make_dataclass("Outer", [("all", tuple[nested, ...])])), enumerations)

    assert text(("BUY", "SELL")) != text() == text(("BUY", "SELL"), added=["SELL"])
    assert text(more=int) != text() == text(more=Annotated[int, since(RELEASED + 1)])
    longer = Annotated[str, within(1, 9)]
    assert text(name=longer) != text() == text(name=Annotated[longer, limit_raised(8, RELEASED + 1)])


if __name__ == "__main__":
    PINNED.write_text("\n".join([*sorted(present()[1]), ""]))
