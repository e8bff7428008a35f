"""The schemas and facts with which a browser builds and decodes the transactions that it signs."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import cache
from typing import Annotated, Any, Final

from p2pledger.engine.ledger.tables import Party
from p2pledger.market.features.settlement.views.instruction_views import sending_broker
from p2pledger.primitives.chain.transactions import all_operations
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.amendments import AMENDED_TERMS_VIEW, MAX_QUERY_BYTES
from p2pledger.primitives.responses.keys import DraftLine
from p2pledger.primitives.responses.matching import InstructionTerms
from p2pledger.primitives.responses.signing import KeyNameLine, RecordSummary
from p2pledger.primitives.schema.amendments import key_fields, term_fields
from p2pledger.primitives.schema.field_types import Account, AssetName, Reference
from p2pledger.primitives.schema.fields import Blob, Choice, Field
from p2pledger.primitives.schema.schemas import ListOf, Record, Row, operation_name, within
from p2pledger.services.web.read_context import MAX_OWNERS, ReadContext, TooLong
from p2pledger.services.web.resources import Resource, read

_References = Annotated[tuple[Reference, ...], within(0, 50)]
_Amendment = Annotated[bytes, Blob("amendment", 2, 1 + MAX_QUERY_BYTES)]


@dataclass(frozen=True, slots=True)
class AccountPolicy:
    """An account. ``policy`` is null unless the reader may read the account.

    ``broker`` is given for a sub-account whose owner a closed network hides, if it has sent a side of an open trade
    that the reader may see.
    """

    account: bytes
    policy: Policy | None
    key_names: tuple[KeyNameLine, ...] = ()
    broker: bytes = b""


@dataclass(frozen=True, slots=True)
class AssetDecimals:
    asset: bytes
    decimals: int
    is_money: bool = False


@dataclass(frozen=True, slots=True)
class PresentTerms:
    """The ``versions`` of the view ``amended_terms``, in hexadecimal. ``id`` is the amendment as it was asked for."""

    id: str
    versions: tuple[tuple[str, ...], ...]


@dataclass(frozen=True, slots=True)
class LookupAnswer:
    """The records that exist, and that the reader may see."""

    accounts: tuple[AccountPolicy, ...]
    assets: tuple[AssetDecimals, ...]
    instructions: tuple[InstructionTerms, ...]
    drafts: tuple[DraftLine, ...]
    records: tuple[RecordSummary, ...] = ()
    amendments: tuple[PresentTerms, ...] = ()


@dataclass(frozen=True, slots=True)
class OwnParties:
    """``is_complete`` is false if the network has too many parties to search them all."""

    parties: tuple[bytes, ...]
    is_complete: bool


def lookup(
    context: ReadContext,
    accounts: Annotated[tuple[Account, ...], within(0, 50)] = (),
    assets: Annotated[tuple[AssetName, ...], within(0, 50)] = (),
    instructions: _References = (),
    drafts: _References = (),
    records: _References = (),
    amendments: Annotated[tuple[_Amendment, ...], within(0, 50)] = (),
) -> LookupAnswer:
    """The names, policies, decimals and terms of the records that operations refer to; up to 50 of each kind.

    An amendment is named by its operation's code, as one byte, and the encoded array of its key fields.
    """
    books = context.read.books

    def visible(view: str, identifiers: Iterable[bytes]) -> tuple[Any, ...]:
        found = []
        for each in identifiers:
            with suppress(InvalidInput):
                found.append(context.view(view, each))
        return tuple(found)

    rows = {each: books.account(each) if context.scope.may_read(each) else None for each in accounts}
    return LookupAnswer(
        tuple(
            [
                AccountPolicy(each, row.policy, context.view("key_names", each).lines)
                if row
                else AccountPolicy(each, None, broker=sending_broker(context.read, each))
                for each, row in rows.items()
            ]
        ),
        tuple(
            [
                AssetDecimals(each, asset.decimals, asset.kind is AssetKind.MONEY)
                for each in assets
                if (asset := books.asset(each))
            ]
        ),
        visible("instruction_terms", instructions),
        visible("posted_draft", drafts),
        context.view("record_summaries", records).lines if records else (),
        tuple(_present_terms(context, amendments)),
    )


def _present_terms(context: ReadContext, amendments: Iterable[bytes]) -> Iterator[PresentTerms]:
    for each in amendments:
        if found := context.visible(AMENDED_TERMS_VIEW, False, each[0], each[1:]):
            yield PresentTerms(each.hex(), tuple([tuple(map(bytes.hex, version)) for version in found.versions]))


def own_parties(context: ReadContext) -> OwnParties:
    """The parties whose signing policy has the token's key, such as a clerk's firm."""
    books, found = context.limited(MAX_OWNERS).read.books, dict.fromkeys(context.scope.parties())
    with suppress(TooLong):
        for party, _ in books.rows(Party):
            if (
                (row := books.account(party))
                and context.scope.key in dict(row.policy.keys)
                and context.scope.may_read(party)
            ):
                found[party] = None
        return OwnParties(tuple(found), True)
    return OwnParties(tuple(found), False)


@cache
def schemas_script() -> str:
    """Return the module ``schemas.js``, with the fields of every operation."""
    schemas = [
        {"code": code, "name": operation_name(kind), "fields": list(map(_describe_field, kind.form))}
        | ({"amends": _describe_amendment(kind)} if kind.amends else {})
        for code, kind in all_operations().items()
    ]
    return f"export default {json.dumps(schemas, separators=(',', ':'))};\n"


def _describe_amendment(kind: type[Any]) -> dict[str, Any]:
    key, terms = ([field.name for field in fields] for fields in (key_fields(kind), term_fields(kind)))
    return {"key": key, "terms": terms, "lists": kind.amends.lists}


def _describe_field(field: Field) -> dict[str, Any]:
    described: dict[str, Any] = {"name": field.name, "kind": type(field).__name__}
    match field:
        case Record() | Row():
            described["fields"] = list(map(_describe_field, field.form))
        case ListOf():
            described["item"] = _describe_field(field.item)
        case Choice():
            described["members"] = {int(each): each.name.lower() for each in field.members}
    return described | {name: value for name in ("of", "zero") if (value := getattr(field, name, ""))}


RESOURCES: Final[tuple[Resource, ...]] = (
    read("/lookup", lookup, "Submission"),
    read("/own-parties", own_parties, "Members"),
)
