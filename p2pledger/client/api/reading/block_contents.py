"""Reads a block's transactions with their receipts, and the trades that resulted from offers and order books."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.primitives.chain.genesis import Genesis
    from p2pledger.primitives.chain.transactions import SignedTransaction
    from p2pledger.primitives.market.offers import PlaceOffer
    from p2pledger.primitives.responses.queries import BlockAnswer
    from p2pledger.primitives.responses.views import SettledLine


TransactionWithCode = tuple["SignedTransaction", int]
"""A transaction and its receipt code."""
_MAX_LOOKBACK_BLOCKS: Final = 10_000
"""How many earlier blocks are searched for an offer."""


async def fetch_unpruned_block(client: Client, height: int) -> BlockAnswer | None:
    """Return the block of a height, or None if the node has pruned it."""
    from p2pledger.engine.rpc.connection import RequestFailed

    try:
        return await client.block(height)
    except RequestFailed as error:
        if error.code != "pruned":
            raise
        return None


async def fetch_transactions(client: Client, genesis: Genesis, answer: BlockAnswer) -> list[TransactionWithCode]:
    """Return a block's transactions in order; in a closed network, those that the client may read."""
    from p2pledger import core
    from p2pledger.primitives.chain.blocks import Block
    from p2pledger.primitives.chain.parameters import limits_of
    from p2pledger.primitives.chain.transactions import SignedTransaction

    found: list[TransactionWithCode] = []
    block = Block.decode(answer.block)
    if block.digests and not answer.codes:
        first = 0
        while True:
            page = await client.transactions(block.height, first=first)
            found += [(SignedTransaction.decode(line.signed), line.code) for line in page.lines]
            first = page.next
            if not first:
                return found
    for digest in block.digests:
        columns = core.scan_batch(await client.batch(digest), genesis.network_id, limits_of(genesis.parameters))
        for index in range(columns.count):
            at = 4 * len(found)
            code = int.from_bytes(answer.codes[at : at + 2], "big")
            found.append((SignedTransaction.decode(columns.transaction(index)), code))
    return found


async def fetch_block_fills(client: Client, height: int) -> list[SettledLine] | None:
    """Return both legs of each order-book trade in a block, or None if no index has them."""
    from p2pledger.client.api.reading.retired import INDEX_UNAVAILABLE_CODES, open_history
    from p2pledger.engine.rpc.connection import RequestFailed
    from p2pledger.primitives.responses.views import Settled

    lines: list[SettledLine] = []
    try:
        async with open_history(client, height) as past:
            while page := (await past.view(Settled, "settled_fills", height, len(lines))).statement.lines:
                lines += page
    except RequestFailed as error:
        if error.code not in (*INDEX_UNAVAILABLE_CODES, "pruned", "index_behind"):
            raise
        return None
    return lines


async def fetch_taken_offers(
    client: Client, genesis: Genesis, height: int, ended: Sequence[TransactionWithCode], decimals: Mapping[bytes, int]
) -> list[SettledLine]:
    """Return both sides of each offer that was taken in a block.

    An offer leaves the state with its last lot, so earlier blocks are searched for the operation that placed it.
    """
    from p2pledger.primitives.market.board import AcceptQuote, SendQuote
    from p2pledger.primitives.market.offers import PlaceOffer, TakeOffer
    from p2pledger.primitives.responses.views import SettledLine

    def successful_operations(block: Sequence[TransactionWithCode]) -> list[object]:
        return [one for signed, code in block if not code for one in signed.transaction.operations]

    # An identifier can be used again, so a taking belongs to the last placement before it.
    placed: dict[bytes, PlaceOffer | SendQuote] = {}
    takings: list[tuple[TakeOffer | AcceptQuote, PlaceOffer | SendQuote | None]] = []
    for one in successful_operations(ended):
        if isinstance(one, PlaceOffer | SendQuote):
            placed[one.id] = one
        elif isinstance(one, TakeOffer | AcceptQuote):
            takings.append((one, placed.get(one.offer)))
    missing = {taking.offer for taking, offer in takings if offer is None}
    earlier: dict[bytes, PlaceOffer | SendQuote] = {}
    for before in range(height - 1, max(0, height - _MAX_LOOKBACK_BLOCKS), -1):
        if not missing or (below := await fetch_unpruned_block(client, before)) is None:
            break
        for one in reversed(successful_operations(await fetch_transactions(client, genesis, below))):
            if isinstance(one, PlaceOffer | SendQuote) and one.id in missing:
                earlier[one.id] = one
                missing.remove(one.id)
    lines: list[SettledLine] = []
    for taking, in_block in takings:
        offer = in_block or earlier.get(taking.offer)
        if isinstance(offer, SendQuote):
            offer = offer.offer(decimals[offer.security], decimals[offer.money])
        if offer is not None:
            for deliverer, receiver, asset, amount in (
                (offer.by, taking.by, offer.gives, offer.gives_amount),
                (taking.by, offer.by, offer.takes, offer.takes_amount),
            ):
                units = amount * (taking.lots if isinstance(taking, TakeOffer) else taking.lots_of(offer))
                lines.append(
                    SettledLine(
                        "offer",
                        taking.offer,
                        taking.offer.hex()[:8],
                        deliverer,
                        receiver,
                        asset,
                        decimals.get(asset, 0),
                        units,
                    )
                )
    return lines
