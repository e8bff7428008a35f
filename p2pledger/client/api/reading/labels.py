"""Fetches labels: the names of accounts and securities as people read them (``market/reading/labels.py``).

They depend on the session's reader.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator, Sequence
from dataclasses import fields, is_dataclass, replace
from functools import cache
from itertools import chain
from typing import Any, cast

from p2pledger.client.api.reading.queries import Queries
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.responses.labels import MAX_LABELS, Labels, assets_in
from p2pledger.primitives.schema.fields import Account, AssetName, Field
from p2pledger.primitives.schema.schemas import ListOf, Operation, Record, Row
lazy from p2pledger.primitives.notation.values import Names
lazy from p2pledger.primitives.responses.views import ShortLine


async def fetch_labels(client: Queries, identifiers: Iterable[bytes]) -> dict[bytes, str]:
    wanted, labels = sorted(set(identifiers)), dict[bytes, str]()
    for at in range(0, len(wanted), MAX_LABELS):
        answer = await client.view(Labels, "labels", tuple(wanted[at : at + MAX_LABELS]))
        labels |= {line.id: line.label for line in answer.statement.lines}
    return labels


async def fetch_refusal_labels(client: Queries, rule: str, short: Sequence[ShortLine] = ()) -> dict[bytes, str]:
    """Return the labels for a refusal's rule and shortfalls. A failed lookup must not hide the refusal."""
    try:
        return await fetch_labels(client, [*assets_in(rule), *identifiers_in(short)])
    except P2PLedgerError:
        return {}


async def names_with_labels(client: Queries, names: Names, subject: object) -> Names:
    """Return ``names`` with the labels of the accounts and assets in responses or operations."""
    labels = await fetch_labels(client, identifiers_in(subject))
    return replace(names, labels={**names.labels, **labels}) if labels else names


def identifiers_in(value: object) -> Iterator[bytes]:
    """Yield every value that may be an account or an asset.

    An operation is read by its schema, because its other bytes may be a secret that no node may learn yet.
    """
    if isinstance(value, Operation):
        for field in value.form:
            yield from _identifiers_of(field, getattr(value, field.name))
        return
    parts: Iterable[object] = ()
    if isinstance(value, bytes):
        if len(value) in (16, 32):
            yield bytes(value)  # A request takes no subclass, such as the Account of an application.
    elif isinstance(value, dict):
        parts = chain.from_iterable(value.items())
    elif isinstance(value, (list, tuple)):
        parts = value
    elif names := _field_names(cast("Hashable", type(value))):
        parts = [getattr(value, name) for name in names]
    for part in parts:
        if not isinstance(part, (int, str)):  # Most parts of a long list are.
            yield from identifiers_in(part)


@cache
def _field_names(kind: type[Any]) -> tuple[str, ...]:
    return tuple(each.name for each in fields(kind)) if is_dataclass(kind) and not issubclass(kind, Names) else ()


def _identifiers_of(field: Field, value: Any) -> Iterator[bytes]:
    if isinstance(field, Account | AssetName) and value:
        yield value
    elif isinstance(field, ListOf):
        for each in value:
            yield from _identifiers_of(field.item, each)
    elif isinstance(field, Record | Row) and value:
        for at, part in enumerate(field.form):
            yield from _identifiers_of(part, value[at] if type(value) is tuple else getattr(value, part.name))
