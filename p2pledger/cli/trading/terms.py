"""p2pledger market terms: show the terms that an amendment would replace."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.output import command, echo, emit
from p2pledger.cli.shared.views import CurrentQuery
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.primitives.notation.values import Names


@command
def terms(
    operation: Annotated[
        str, typer.Argument(metavar="OPERATION", help="The operation or governance change that sets the terms.")
    ],
    key: Annotated[
        list[str] | None, typer.Argument(metavar="FIELD=VALUE", help="The fields that identify the record.")
    ] = None,
    *,
    query: CurrentQuery,
) -> None:
    """Show the terms in force of any record that can be amended. Exit code 1 if there is no such record.

    \b
    Examples: p2pledger market terms set_calendar name=CSDC
              p2pledger market terms set_holder_rules asset=CND100000017@CSDC
    """
    from p2pledger.client.api.drafting.drafts import field_rows, format_columns
    from p2pledger.primitives.notation.operations import format_fields
    from p2pledger.primitives.schema.amendments import key_fields, term_fields

    kind = _amendment_named(operation)
    fields = {name.replace("-", "_"): value for name, _, value in (each.partition("=") for each in key or ())}
    if len(fields) < len(key or ()) or not all("=" in each for each in key or ()):
        raise InvalidInput("give each field once, as FIELD=VALUE", code="usage")

    async def fetch(client: Queries, names: Names) -> list[dict[str, Any]]:
        schema = (*key_fields(kind), *term_fields(kind))
        found = await _fetch_versions(client, kind, fields, names)
        return [
            format_fields(tuple([each for each in schema if each.name in one]), one, names)
            | ({"status": status} if status else {})
            for one, status in found
        ]

    versions, _ = query.read(fetch)
    if not versions:
        echo("there is no such record")
    if query.as_json:
        emit("p2pledger.terms/1", {"versions": versions})
    elif versions:
        print("\n\n".join(format_columns(list(field_rows(each))) for each in versions))
    if len(versions) > 1:
        echo("A pending change or later business gives the record several versions.")
    if not versions:
        raise SystemExit(1)


def _amendment_named(name: str) -> type[Any]:
    from p2pledger.primitives.market.changes import CHANGES, change_name
    from p2pledger.primitives.notation.values import OPERATIONS_BY_NAME

    kinds: dict[str, type[Any]] = {**OPERATIONS_BY_NAME, **{change_name(each): each for each in CHANGES.values()}}
    amendments = {known: kind for known, kind in kinds.items() if kind.amends}
    if (kind := amendments.get(name.replace("-", "_"))) is None:
        hint = f"Give one of {', '.join(sorted(amendments))}"
        raise InvalidInput(f"{name[:80]!r} does not amend a record", hint=hint, code="usage")
    return kind


async def _fetch_versions(
    client: Queries, kind: type[Any], fields: dict[str, str], names: Names
) -> list[tuple[dict[str, Any], str]]:
    """Return the key and the terms of each version of a record, with its status if it is a link that is not open.

    A term without a valid value is left out.
    """
    from contextlib import suppress

    from p2pledger.client.api.preparing.references import expand_references
    from p2pledger.market.conditions.cross_ledger import LinkStatus
    from p2pledger.primitives.codec import Fields, decode, encode
    from p2pledger.primitives.errors import PeerFault
    from p2pledger.primitives.notation.amendments import parse_key
    from p2pledger.primitives.responses.amendments import AMENDED_TERMS_VIEW, AmendedTerms
    from p2pledger.primitives.schema.amendments import key_fields, term_fields
    from p2pledger.primitives.schema.schemas import Operation, operation_name

    key_form, is_operation = key_fields(kind), issubclass(kind, Operation)
    key_names = [field.name for field in key_form]
    given: dict[str, Any] = fields
    if is_operation:
        given, names = await expand_references(client, names, operation_name(kind), fields)
    key = parse_key(kind, given, names) if fields.keys() <= {*key_names} else None
    if key is None:
        hint = f"Give {' '.join(f'{name}=VALUE' for name in key_names)}"
        raise InvalidInput("these fields do not identify a record", hint=hint, code="usage")
    encoded = encode(tuple([field.encode(value) for field, value in zip(key_form, key, strict=True)]))
    answer = await client.view(AmendedTerms, AMENDED_TERMS_VIEW, not is_operation, kind.code, encoded)
    form, versions = term_fields(kind), []
    for version in answer.statement.versions:
        values = dict(zip(key_names, key, strict=True))
        for term, data in zip(form, version, strict=False):
            with suppress(PeerFault):  # Such as a founder's empty country.
                stored = decode(data, limit_bytes=len(data), what=term.name)
                values[term.name] = term.read(Fields((stored,), what=term.name, count=1))
        status = LinkStatus.OPEN
        for state in version[len(form) :]:
            parts = Fields(decode(state, limit_bytes=len(state), what="state"), what="state", count=2)
            status = LinkStatus(parts.integer("status", most=max(LinkStatus)))
        versions.append((values, "" if status is LinkStatus.OPEN else status.name.lower()))
    return versions
