"""The schemas and facts with which a browser builds and decodes the transactions that it signs."""

from __future__ import annotations

import json
from collections.abc import Iterable
from contextlib import suppress
from functools import cache
from typing import Annotated, Any, Final

from p2pledger.engine.ledger.tables import Party
from p2pledger.primitives.chain.transactions import all_operations
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.keys import DraftLine
from p2pledger.primitives.responses.matching import InstructionTerms
from p2pledger.primitives.responses.signing import KeyNameLine, RecordSummary
from p2pledger.primitives.schema.field_types import Account, AssetName, Reference
from p2pledger.primitives.schema.fields import Choice, Field
from p2pledger.primitives.schema.schemas import ListOf, Record, Row, operation_name, within
from p2pledger.services.web.read_context import MAX_OWNERS, ReadContext, TooLong
from p2pledger.services.web.resources import Resource, read

_References = Annotated[tuple[Reference, ...], within(0, 50)]


@dataclass(frozen=True, slots=True)
class AccountPolicy:
    """An account. ``policy`` is null unless the reader may read the account."""

    account: bytes
    policy: Policy | None
    key_names: tuple[KeyNameLine, ...] = ()


@dataclass(frozen=True, slots=True)
class AssetDecimals:
    asset: bytes
    decimals: int
    is_money: bool = False


@dataclass(frozen=True, slots=True)
class LookupAnswer:
    """The records that exist, and that the reader may see."""

    accounts: tuple[AccountPolicy, ...]
    assets: tuple[AssetDecimals, ...]
    instructions: tuple[InstructionTerms, ...]
    drafts: tuple[DraftLine, ...]
    records: tuple[RecordSummary, ...] = ()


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
) -> LookupAnswer:
    """The names, policies, decimals and terms of the records that operations refer to; up to 50 of each kind."""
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
                else AccountPolicy(each, None)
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
    )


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
        for code, kind in all_operations().items()
    ]
    return f"export default {json.dumps(schemas, separators=(',', ':'))};\n"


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
