"""Turns the marks on an instruction's legs into its field ``labels``.

A leg's schema is fixed, so an operation lists the labels of its legs apart. Users write each one beside its leg:

    bob,agent,CNY@ICBC,700,price
    {"giver": "bob", "taker": "agent", "asset": "CNY@ICBC", "amount": "700", "label": "price"}

A leg without a mark is a delivery then. The ledger refuses a money leg with that label.
"""

from __future__ import annotations

from collections.abc import Mapping

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.notation.descriptions import PlainValue
from p2pledger.primitives.notation.quoting import quote_names
from p2pledger.primitives.notation.splitting import MARK, split_items, split_record
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.schema.schemas import ListOf, Record, SchemaFields


def with_marks_as_labels(
    form: SchemaFields, fields: Mapping[str, PlainValue], names: Names
) -> Mapping[str, PlainValue]:
    """Return an operation's fields with the marks of its legs moved to ``labels``; unchanged if it has no marks.

    Raises InvalidInput ``bad_field`` if the operation takes no labels, or if they are given twice.
    """
    field = next((each for each in form if each.name == "legs"), None)
    if not isinstance(field, ListOf) or not isinstance(field.item, Record):
        return fields
    text = str(fields["legs"]).lower()
    if not any(word in text for word in (MARK, *getattr(field.item.kind, "marks", ()))):  # Most have none.
        return fields
    legs = _split_legs(field, field.item, fields["legs"], names)
    marks = [leg.pop(MARK, None) for leg in legs]
    if all(mark in (None, "") for mark in marks):
        return {**fields, "legs": legs} if legs else fields
    if all(each.name != "labels" for each in form):
        hint = "Enter an instruction with marked legs in one operation"
        raise InvalidInput("these legs cannot be marked as price or charge", hint=hint, code="bad_field")
    if fields.get("labels"):
        raise InvalidInput("the legs are marked twice", hint="Omit the field labels", code="bad_field")
    return {**fields, "legs": legs, "labels": ["delivery" if mark in (None, "") else mark for mark in marks]}


def _split_legs(field: ListOf, leg: Record, plain: PlainValue, names: Names) -> list[dict[str, PlainValue]]:
    """Split legs as the parser does, which quotes party names only if it must. Return none if they are not valid."""

    def with_quotes(text: PlainValue) -> PlainValue:
        return quote_names(text, names.names_within(text)) if isinstance(text, str) else text

    for attempt in (plain, [*map(with_quotes, plain)] if isinstance(plain, list) else with_quotes(plain)):
        try:
            return [dict(split_record(leg, item)) for item in split_items(field, attempt)]
        except InvalidInput:
            continue
    return []
