"""Finds out that a reorganisation has voided a draft.

The ledger refuses a stamped draft only at its last signature, and one without a stamp not at all.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from p2pledger.client.api.checks.open_actions import fetch_open_actions
from p2pledger.client.api.reading.transaction_lookup import fetch_block_time_ms
from p2pledger.client.risks import Risk, confirm_risk
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.chain.validity import CALL_VALIDITY_S, first_valid_ms, is_deadline, is_long_lived
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.market.approvals import AddApprovalStep
from p2pledger.primitives.market.drafts import PostDraft, StampDraft
from p2pledger.primitives.market.trading import EnterTradingOrder
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.queries import ViewAnswer
from p2pledger.primitives.responses.trading import BookLine
from p2pledger.primitives.schema.fields import AssetName, Field
from p2pledger.primitives.schema.schemas import ListOf, Operation, Record, Row

if TYPE_CHECKING:
    from p2pledger.client.api.reading.shared_reads import SharedReads
    from p2pledger.primitives.chain.transactions import Transaction


async def require_present_units(client: SharedReads, operations: Sequence[Operation]) -> None:
    """Raise InvalidInput ``draft_ended`` if a stamped draft predates a mandatory reorganisation of an asset in it."""
    *others, stamp = operations
    if isinstance(stamp, StampDraft):
        reorganised_ms, event = await _fetch_last_reorganisation(client, others)
        if stamp.made_ms < reorganised_ms:
            what = f"the draft is void after {event}"
            raise InvalidInput(what, why="it counts the former units", hint="Make a new draft", code="draft_ended")


async def confirm_unstamped_units(client: SharedReads, body: Transaction) -> None:
    """Raise InvalidInput ``risk_not_accepted`` if a draft without a stamp may predate such a reorganisation."""
    if event := await find_later_reorganisation(client, body):
        [receipt] = (await client.lookup([(body.valid_until, body.id)])).lines
        if receipt is None:  # Otherwise sending it again only reports its outcome.
            confirm_risk(
                Risk.STALE_DRAFT,
                f"the draft may be older than {event}, and would count in the new units",
                "Make a new draft",
            )


async def find_later_reorganisation(client: SharedReads, body: Transaction) -> str:
    """Return the description of a reorganisation of a transaction's assets that may be newer than it, or "".

    Without a stamp it is dated by its ``valid_until``, so one with an unusually short validity looks older than it is.
    """
    reorganised_ms, event = await _fetch_last_reorganisation(client, body.operations)
    return event if reorganised_ms and await _fetch_made_ms(client, body) < reorganised_ms else ""


async def find_reorganisation_since(client: SharedReads, operations: Sequence[Operation], made_ms: int) -> str:
    """Return the description of a reorganisation of the operations' assets after a time, or ""."""
    reorganised_ms, event = await _fetch_last_reorganisation(client, operations)
    return event if made_ms < reorganised_ms else ""


async def _fetch_made_ms(client: SharedReads, body: Transaction) -> int:
    stamp, valid_until = body.operations[-1], body.valid_until
    if isinstance(stamp, StampDraft):
        return stamp.made_ms
    if is_deadline(valid_until):
        return first_valid_ms(valid_until) if is_long_lived(valid_until) else valid_until - 1_000 * CALL_VALIDITY_S
    return await fetch_block_time_ms(client, max(0, valid_until - client.genesis.parameters.replay_window))


async def _fetch_last_reorganisation(client: SharedReads, operations: Sequence[Operation]) -> tuple[int, str]:
    """Return the time and a description of the last change of the units of any asset in the operations, or (0, "")."""
    operations = [*_with_nested(operations)]
    assets = [x for each in operations for field in each.form for x in _assets_in(field, getattr(each, field.name))]
    assets += await _fetch_securities(client, {each.book for each in operations if isinstance(each, EnterTradingOrder)})
    changes = [
        (found.reorganised_ms, f"the {found.reorganisation.replace('_', ' ')} of {asset_text(asset)}")
        for asset, found in (await fetch_open_actions(client, assets)).items()
        if found.reorganisation
    ]
    return max(changes, default=(0, ""))


def _with_nested(operations: Iterable[Operation]) -> Iterator[Operation]:
    """Yield operations, each followed by those of the draft or the approval step that it stores."""
    for operation in operations:
        yield operation
        if isinstance(operation, PostDraft | AddApprovalStep):
            with suppress(PeerFault):  # The ledger refuses a malformed one.
                yield from _with_nested(map(decode_operation, operation.operations))


async def _fetch_securities(client: SharedReads, books: Iterable[bytes]) -> list[bytes]:
    """Return the securities of those order books that exist. A trading order names only its book."""
    securities = []
    for answer in await client.read_shared(ViewAnswer, [("view", ("book_terms", (book,))) for book in books]):
        if not isinstance(answer, RequestFailed):
            securities.append(unpack(BookLine, answer.statement).security)
        elif answer.code != "unknown_book":
            raise answer
    return securities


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
