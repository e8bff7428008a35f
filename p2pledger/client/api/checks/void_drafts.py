"""Finds out early that a reorganisation has voided a draft, which the ledger refuses only at its last signature."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.drafts import StampDraft
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.schema.fields import AssetName, Field
from p2pledger.primitives.schema.forms import ListOf, Operation, Record, Row

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries


async def require_present_units(client: Queries, operations: Sequence[Operation]) -> None:
    """Raise InvalidInput ``draft_ended`` if a stamped draft predates a mandatory reorganisation of an asset in it."""
    *others, stamp = operations
    if not isinstance(stamp, StampDraft):
        return
    assets = {asset for each in others for field in each.form for asset in _assets_in(field, getattr(each, field.name))}
    for asset in sorted(assets):
        if kind := await _find_reorganisation(client, asset, stamp.made_ms):
            what = f"the draft is void after the {kind.replace('_', ' ')} of {asset_text(asset)}"
            raise InvalidInput(what, why="it counts the former units", hint="Make a new draft", code="draft_ended")


def _assets_in(field: Field, value: Any) -> Iterator[bytes]:
    if isinstance(field, AssetName) and value:
        yield value
    elif isinstance(field, ListOf):
        for item in value:
            yield from _assets_in(field.item, item)
    elif isinstance(field, Record) and value:
        for part in field.form:
            yield from _assets_in(part, getattr(value, part.name))
    elif isinstance(field, Row):
        for part, item in zip(field.form, value, strict=True):
            yield from _assets_in(part, item)


async def _find_reorganisation(client: Queries, asset: bytes, after_ms: int) -> str:
    """Return the kind of a mandatory reorganisation that has taken effect after this time, or ""."""
    try:
        for line in (await client.actions(asset)).statement.lines:
            if line.status == "paid" and line.kind.upper() not in ActionKind.__members__:
                found = (await client.reorganisation(line.action)).statement
                if found.status == "done" and not found.is_elective and found.effective_ms > after_ms:
                    return found.kind
    except RequestFailed as error:
        if error.code not in ("unknown_asset", "not_entitled"):  # The draft may define the asset.
            raise
    return ""
