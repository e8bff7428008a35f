"""Parses an amendment, which keeps the present value of each term that it does not name (``schema/amendments.py``)."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from p2pledger.primitives.codec import Fields, decode
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.notation.descriptions import PlainValue, defaults_of
from p2pledger.primitives.notation.omissions import require_stated_terms
from p2pledger.primitives.notation.parser import parse_field, parse_with_kept, require_known_fields
from p2pledger.primitives.notation.removals import remaining_items, require_present, require_removed, split_removals
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.schema.amendments import TermVersions, changed_terms, key_fields, term_fields
from p2pledger.primitives.schema.fields import Account, Field
from p2pledger.primitives.schema.schemas import Operation, operation_name, schema_of
from p2pledger.primitives.text.dates import time_text

_EXPIRY: Final = "until_ms"


def parse_key(kind: type[Any], fields: Mapping[str, PlainValue], names: Names) -> tuple[Any, ...] | None:
    """Return the key of the record that these fields amend; None if they lack a part of it, as for a random salt."""
    require_known_fields(tuple(fields), [field.name for field in schema_of(kind)])
    defaults = defaults_of(kind)
    if any(field.name not in fields and field.name not in defaults for field in key_fields(kind)):
        return None
    return tuple(
        [
            parse_field(field, fields[field.name], names) if field.name in fields else defaults[field.name]
            for field in key_fields(kind)
        ]
    )


def parse_amendment[AmendmentT](
    kind: type[AmendmentT],
    fields: Mapping[str, PlainValue],
    names: Names,
    salt: bytes,
    present: TermVersions,
    now_ms: int,
) -> AmendmentT:
    """Build an amendment from the named fields and the ``present`` terms, without its guard fields.

    Raises InvalidInput ``missing_field`` for an omitted term whose present value cannot be kept, or ``bad_field``.
    """
    try:
        stated, removals = split_removals(kind, fields, names)
        require_present(kind, removals, present, names)
        kept = _kept_terms(kind, stated, present, now_ms)
        _require_some_term(kind, fields, kept)
        kept |= remaining_items(kind, removals, kept)
        amendment: AmendmentT = parse_with_kept(kind, stated, names, salt, kept)
        require_removed(amendment, removals)
        _require_same_basis(amendment, kept, present)
        if isinstance(amendment, Operation):
            require_stated_terms(amendment, {**kept, **stated}, names.decimals)
    except InvalidInput as error:
        if issubclass(kind, Operation):
            error.where = ", ".join(filter(None, (operation_name(kind), error.where)))
        raise
    return amendment


def _kept_terms(
    kind: type[Any], fields: Mapping[str, PlainValue], present: TermVersions, now_ms: int
) -> dict[str, Any]:
    omitted = [(at, term) for at, term in enumerate(term_fields(kind)) if present and term.name not in fields]
    kept = {term.name: _kept_value(term, {version[at] for version in present}) for at, term in omitted}
    if 0 < kept.get(_EXPIRY, 0) < now_ms:
        raise _missing_term(_EXPIRY, f"the present terms expired at {time_text(kept[_EXPIRY])}")
    return kept


def _require_same_basis(amendment: Any, kept: Mapping[str, Any], present: TermVersions) -> None:
    """Refuse to keep a term whose meaning depends on another that changes."""
    changed = changed_terms(amendment, present)
    for dependent, basis in amendment.amends.depends:
        if basis in changed and kept.get(dependent):
            raise _missing_term(dependent, f"its present value was set for the former {basis}")


def _kept_value(term: Field, encoded: set[bytes]) -> Any:
    if len(encoded) > 1:
        raise _missing_term(term.name, "a pending change or later business has left it without a single value")
    [data] = encoded
    with suppress(PeerFault):
        return term.read(Fields((decode(data, limit_bytes=len(data), what=term.name),), what=term.name, count=1))
    raise _missing_term(term.name, "the record has no valid value for it")  # Such as a founder's empty country.


def _require_some_term(kind: type[Any], fields: Mapping[str, PlainValue], kept: Mapping[str, Any]) -> None:
    """Refuse an amendment that only names its record and its sender, and so would change nothing."""
    defaults = defaults_of(kind)
    accounts = {field.name for field in schema_of(kind) if isinstance(field, Account)}
    senders = (accounts & {*kind.amends.own}) - defaults.keys()  # An optional one, such as a venue, is a change.
    if fields.keys() <= {*kind.amends.key, *senders}:
        if in_force := [name for name, value in kept.items() if name not in defaults or value != defaults[name]]:
            raise InvalidInput(
                "the amendment names no term",
                why=f"it would keep {', '.join(in_force)}",
                hint="Name the terms to change. To remove a term, give it an empty value or 0, or 'any' for a limit",
                code="missing_field",
            )


def _missing_term(name: str, why: str) -> InvalidInput:
    return InvalidInput(f"the amendment cannot keep {name}", why=why, hint=f"Give {name} too", code="missing_field")
