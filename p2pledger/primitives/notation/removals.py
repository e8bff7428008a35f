"""Parses the items that an amendment removes from a list, such as ``holidays="without 2030-10-03"``.

An item is named by its identity: a record's first field, such as its asset or its date. A list of such removals alone
keeps all other present items, also one that a colleague has just added. Items before them are the whole new list.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Set
from typing import Any

from p2pledger.primitives.codec import Fields, decode
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.notation.descriptions import PlainValue
from p2pledger.primitives.notation.operations import WITHOUT, format_value, list_items
from p2pledger.primitives.notation.parser import parse_field
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.schema.amendments import TermVersions, term_fields
from p2pledger.primitives.schema.fields import Field
from p2pledger.primitives.schema.schemas import ListOf, Record

type Removals = Mapping[str, Set[Any]]
"""The identities of the items to remove, by the name of their list."""


def split_removals(
    kind: type[Any], fields: Mapping[str, PlainValue], names: Names
) -> tuple[dict[str, PlainValue], Removals]:
    """Return an amendment's fields without their removals, and these. A list of removals alone is left out."""
    others, removals = dict(fields), {}
    for term in term_fields(kind):
        if term.name not in kind.amends.lists or WITHOUT not in str(fields.get(term.name)):
            continue
        assert isinstance(term, ListOf)
        items = list(list_items(term, fields[term.name], names))
        named = [str(each).strip().removeprefix(WITHOUT).strip() for each in items if _is_removal(each)]
        if not named:
            continue
        stated = items[: -len(named)]
        if any(map(_is_removal, stated)):
            hint = f"Put the items to remove last, and write '{WITHOUT}' before each"
            raise InvalidInput(f"an item of {term.name} follows a removal", hint=hint, code="bad_field")
        removals[term.name] = {parse_field(identity_field(term), each, names) for each in named}
        if stated:
            others[term.name] = stated
        else:
            del others[term.name]
    return others, removals


def _is_removal(item: PlainValue) -> bool:
    return isinstance(item, str) and item.lstrip().startswith(WITHOUT)


def remaining_items(kind: type[Any], removals: Removals, lists: Mapping[str, Any]) -> dict[str, tuple[Any, ...]]:
    """Return those of the present ``lists`` that have removals, without these items.

    Raises InvalidInput ``bad_field`` if no item remains, since an empty list may lift a restriction.
    """
    found = {}
    for term in term_fields(kind):
        if isinstance(term, ListOf) and term.name in removals and term.name in lists:
            found[term.name] = tuple([x for x in lists[term.name] if identity_of(term, x) not in removals[term.name]])
            if not found[term.name]:
                why, hint = "an empty list may lift a restriction", "To remove all items, give the empty list"
                raise InvalidInput(f"no item of {term.name} would remain", why=why, hint=hint, code="bad_field")
    return found


def require_present(kind: type[Any], removals: Removals, present: TermVersions, names: Names) -> None:
    """Raise InvalidInput ``bad_field`` for the removal of an item that its list does not have."""
    for at, term in enumerate(term_fields(kind)):
        if isinstance(term, ListOf) and term.name in removals:
            if absent := sorted(removals[term.name] - present_identities(term, [each[at] for each in present])):
                what = f"{format_value(identity_field(term), absent[0], names)} is not among the present {term.name}"
                raise InvalidInput(what, hint="'p2pledger market terms' shows the terms in force", code="bad_field")


def require_removed(amendment: Any, removals: Removals) -> None:
    """Raise InvalidInput ``bad_field`` if a list has an item that it also removes."""
    for term in term_fields(type(amendment)):
        if isinstance(term, ListOf) and term.name in removals:
            if any(identity_of(term, each) in removals[term.name] for each in getattr(amendment, term.name)):
                raise InvalidInput(f"an item of {term.name} is both given and removed", code="bad_field")


def present_identities(term: ListOf, versions: Iterable[bytes]) -> set[Any]:
    """Return the identities of the items in all encoded versions of a list."""
    found = set()
    for data in versions:
        if values := decode(data, limit_bytes=len(data), what=term.name):
            found |= {identity_of(term, each) for each in term.read(Fields((values,), what=term.name, count=1))}
    return found


def identity_field(term: ListOf) -> Field:
    return term.item.form[0] if isinstance(term.item, Record) else term.item


def identity_of(term: ListOf, item: Any) -> Any:
    return getattr(item, term.item.form[0].name) if isinstance(term.item, Record) else item
