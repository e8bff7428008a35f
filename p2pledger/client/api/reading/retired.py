"""Fetches records that have retired from the state, from a node's index."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, nullcontext, suppress
from typing import Final

import trio

from p2pledger.client.api.reading.index import TOO_FEW_INDEXES, Earlier, borrow_index
from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.views.base import Viewed
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.rpc.connection import NodeRefused, RequestFailed
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.codec import Value
from p2pledger.primitives.responses.history import (
    UNKNOWN_RECORD_CODES,
    UNKNOWN_TRADING_ORDER,
    Moment,
    RetiredPart,
    Retirement,
    encode_record_proof,
    validator_proofs_needed,
)
from p2pledger.primitives.responses.identifiers import IdentifierLine, Identifiers
from p2pledger.primitives.responses.views import InstructionLine, InstructionList, Settled

INDEX_TIMEOUT_S: Final = 15.0
"""How long to wait for an index that is starting, or has not reached the last retirement."""
_PAUSE_S: Final = 0.1
_MAX_PROOF_PARTS: Final = 4_096
INDEX_UNAVAILABLE_CODES: Final = ("no_index", "cannot_connect", TOO_FEW_INDEXES)
"""The error codes that ``open_history`` raises if no index is available, or none that can be confirmed."""


async def fetch_retention_status(client: Queries) -> Retirement:
    """Return the retention period, and the last block that retired records."""
    return (await Queries.view(client, Retirement, "retirement")).statement


@asynccontextmanager
async def open_history(client: Queries, height: int) -> AsyncIterator[Earlier]:
    """Open the newest state of an index that has reached a height.

    Raises RequestFailed ``no_index``, ``too_few_indexes``, ``cannot_connect`` or ``index_behind``.
    """

    async def wait_for_height(past: Earlier) -> Moment:
        if past._trusts_node:
            while (reached := (await past.index_status()).height) < height:  # noqa: ASYNC110 (another process)
                await trio.sleep(_PAUSE_S)
        else:  # The indexes must agree on the block, and one of them must not choose it or hold it up.
            reached = max(height, client.seen_height)
        while (moment := await past.resolve_moment(reached)).height < reached:  # noqa: ASYNC110 (another process)
            await trio.sleep(_PAUSE_S)
        return moment

    async with AsyncExitStack() as stack:
        with trio.move_on_after(INDEX_TIMEOUT_S) as waiting:
            try:
                past = await stack.enter_async_context(borrow_index(client, wait_for_height))
            except (CannotConnect, NodeRefused) as error:
                raise RequestFailed(
                    "no node with a history index answers", why=str(error), code="cannot_connect"
                ) from None
        if waiting.cancelled_caught:
            what = f"the answer needs the history up to height {height}, and no index has reached that height"
            raise RequestFailed(what, hint="Ask again when it has caught up", code="index_behind")
        yield past


async def fetch_retired_view[T](
    client: Queries, refusal: RequestFailed, kind: type[T], name: str, arguments: tuple[Value, ...]
) -> Viewed[T]:
    """Ask an index for the view of a record that the client's node does not have.

    Raises the node's ``refusal`` if no index can be asked, or if none has the record.
    """
    is_trading_order = refusal.code == UNKNOWN_TRADING_ORDER
    if height := client.seen_height if is_trading_order else (await fetch_retention_status(client)).height:
        try:
            async with open_history(client, height) as past:
                return await past.view(kind, name, *arguments)
        except RequestFailed as error:
            if error.code not in (*INDEX_UNAVAILABLE_CODES, *UNKNOWN_RECORD_CODES):
                raise
            if error.code in UNKNOWN_RECORD_CODES:
                if refusal.code != "retired":
                    raise
                what = "the record is finished and was retired from the state, and the history index does not have it"
                hint = "Ask a node whose index reaches further back (--node)"
                raise RequestFailed(what, why=error.what, hint=hint, code="retired") from None
            refusal.why = error.what
    raise refusal


async def fetch_settled_movements(client: Queries, answer: Viewed[Settled], skip: int) -> Viewed[Settled]:
    """Return a block's settled movements.

    The node's ``answer`` is used unless records of that block may have retired; then an index is asked.
    """
    height, last = answer.statement.height, await fetch_retention_status(client)
    if not 0 < height < last.height:
        return answer
    with suppress(RequestFailed):  # A pruned block counts as old.
        if Block.decode((await client.block(height)).block).header.time_ms > last.until_ms:
            return answer
    try:
        async with open_history(client, height) as past:
            past.of = await past.resolve_moment(height)
            return await past.settled(height, skip=skip)
    except RequestFailed as error:
        if error.code not in INDEX_UNAVAILABLE_CODES:
            raise
        what = f"the records that settled at height {height} may have been retired from the state"
        raise RequestFailed(what, why=error.what, hint="Ask a node with an index", code="retired") from None


async def retired_instructions(client: Queries, text: str, party: bytes, by: bytes) -> list[InstructionLine] | None:
    """Return the retired instructions whose reference is ``text``, or whose identifier begins with it.

    Returns None if no index can be asked, or if a pruned one finds none.
    """
    if not (height := (await fetch_retention_status(client)).height):
        return []
    try:
        async with nullcontext(client) if isinstance(client, Earlier) else open_history(client, height) as past:
            lines = list((await past.view(InstructionList, "retired_instructions", text, party, by)).statement.lines)
            return None if not lines and (await past.resolve_moment(0)).height else lines
    except RequestFailed as error:
        if error.code not in (*INDEX_UNAVAILABLE_CODES, "pruned"):
            raise
        return None


async def past_identifiers(client: Queries, kind: str, digits: str) -> list[IdentifierLine] | None:
    """Return the retired records, the transactions or the blocks with these first digits; None if no index answers."""
    height = client.seen_height if kind == "trading_order" else (await fetch_retention_status(client)).height
    if not height and kind not in ("transaction", "block"):
        return []
    try:
        async with nullcontext(client) if isinstance(client, Earlier) else open_history(client, height) as past:
            return list((await past.view(Identifiers, "past_identifiers", kind, digits)).statement.lines)
    except RequestFailed as error:
        if error.code not in (*INDEX_UNAVAILABLE_CODES, "pruned"):
            raise
        return None


async def fetch_record_proof(client: Queries, identifier: bytes) -> bytes:
    """Return the file that proves a retired record of any kind, unchecked.

    Raises RequestFailed ``unknown_record``, ``not_entitled``, ``wrong_engine``, or a code of ``open_history``.
    """
    parts: list[RetiredPart] = []
    async with open_history(client, (await fetch_retention_status(client)).height) as past:
        while not parts or (parts[-1].next and len(parts) < _MAX_PROOF_PARTS):
            parts.append(await past.record_proof_part(identifier, len(parts)))
    turns, needed = list[bytes](), validator_proofs_needed(parts)
    while len(turns) < needed:
        turns += (await client.turns(len(turns) + 2)).turns
    return encode_record_proof(identifier, client.genesis.encode(), turns, parts)
