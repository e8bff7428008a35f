"""Splits a list or a record, in any of its notations, into parts that are not parsed yet."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.notation.descriptions import PlainValue, invalid_value_error, is_time_record
from p2pledger.primitives.notation.quoting import split
from p2pledger.primitives.notation.values import dates_to_iso_text
from p2pledger.primitives.schema.fields import Day
from p2pledger.primitives.schema.schemas import ListOf, Record, Row
from p2pledger.primitives.text.parsers import parse_json, reject_duplicate_keys

MARK: Final = "label"
"""The part of a leg that marks it as price or as charge (``leg_marks.py``)."""


def split_items(field: ListOf, plain: PlainValue) -> Sequence[PlainValue]:
    if isinstance(plain, str):
        if plain.lstrip().startswith("["):
            plain = _parse_json_field(field.name, plain)
        else:
            apart = ";" if isinstance(field.item, Record | Row) else ","
            if is_time_record(field.item) and all(" " in part.strip() for part in plain.split(",")):
                apart = "," if ";" not in plain else ";"
            plain = split(plain, apart) if plain.strip() else []
    if not isinstance(plain, Sequence) or isinstance(plain, bytes | str):
        raise invalid_value_error(field, plain)
    return plain


def split_record(field: Record | Row, plain: PlainValue) -> Mapping[str, PlainValue]:
    """Split a record's text or list into its parts by name.

    If its class has ``min_parts``, parts beyond that number may be missing or empty. If it has ``marks``, one of these
    words may follow its fields, and becomes the part ``label``.
    """
    name, form = field.name, field.form
    least = getattr(field.kind, "min_parts", len(form)) if isinstance(field, Record) else len(form)
    if isinstance(plain, str):
        if plain.lstrip().startswith(("{", "[")):
            plain = _parse_json_field(name, plain)
        else:
            plain = split(plain, ",")
            if all("=" in part.partition('"')[0] for part in plain):
                try:
                    plain = reject_duplicate_keys(
                        [(key, text) for key, _, text in (part.partition("=") for part in plain)]
                    )
                except ValueError as error:
                    raise InvalidInput(f"field {name} is not valid", why=str(error), code="bad_field") from None
    if isinstance(plain, Mapping):
        return plain
    if _ends_with_mark(field, plain):
        return dict(zip([*(part.name for part in form), MARK], plain, strict=True))
    if not isinstance(plain, Sequence) or isinstance(plain, bytes) or not least <= len(plain) <= len(form):
        listed = isinstance(plain, Sequence) and not isinstance(plain, bytes | str)
        shown = ",".join(str(part) for part in plain) if listed else str(plain)
        why = "commas separate its fields, so write amounts without commas" if listed and len(plain) > len(form) else ""
        hint = f"Its fields are {', '.join(part.name for part in form)}"
        raise InvalidInput(f"{shown[:80]!r} is not a valid {name}", why=why, hint=hint, code="bad_field")
    parts = enumerate(zip(form, plain, strict=False))
    return {part.name: value for at, (part, value) in parts if at < least or value != ""}


def _ends_with_mark(field: Record | Row, plain: PlainValue) -> bool:
    marks = getattr(field.kind, "marks", ()) if isinstance(field, Record) else ()
    has_further_part = isinstance(plain, list | tuple) and len(plain) == len(field.form) + 1
    return has_further_part and str(plain[-1]).strip().lower() in marks


def split_time_record(field: Record | Row, plain: PlainValue) -> PlainValue:
    """Split a record of dates and times into its named parts, given a blank-separated text or a file's timestamp."""
    plain = plain.isoformat(" ") if hasattr(plain, "hour") else dates_to_iso_text(plain)
    if not isinstance(plain, str) or "," in plain or "=" in plain or plain.lstrip().startswith("{"):
        return plain
    parts = plain.replace("T", " ").split() if type(field.form[0]) is Day else plain.split()
    if len(parts) > len(field.form):
        raise invalid_value_error(field, plain)
    return {part.name: text for part, text in zip(field.form, parts, strict=False)}


def _parse_json_field(name: str, text: str) -> PlainValue:
    try:
        return parse_json(text, make_object=reject_duplicate_keys)
    except ValueError as error:
        raise InvalidInput(f"field {name} is not JSON", why=str(error), code="bad_field") from None
