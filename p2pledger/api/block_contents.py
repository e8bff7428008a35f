"""Reads a block's transactions with their receipts, and the trades that resulted from accepted offers."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from p2pledger.api.client import BlockAnswer, Client
    from p2pledger.primitives.chain.genesis import Genesis
    from p2pledger.primitives.chain.transactions import SignedTransaction
    from p2pledger.primitives.market.offers import PlaceOffer
    from p2pledger.primitives.responses.views import SettledLine

__all__ = ["Ended", "kept_block", "taken_in", "transactions_of"]

Ended = tuple["SignedTransaction", int]
"""A transaction, and the code with which it ended."""
_BLOCKS_BACK: Final = 10_000
"""In so many blocks an offer is looked for."""


async def kept_block(client: Client, height: int) -> BlockAnswer | None:
    """Return the block of a height, or None if the node has pruned it."""
    from p2pledger.api.client import RequestFailed

    try:
        return await client.block(height)
    except RequestFailed as error:
        if error.code != "pruned":
            raise
        return None


async def transactions_of(client: Client, genesis: Genesis, answer: BlockAnswer) -> list[Ended]:
    """Return a block's transactions in order; in a closed network, those that the client may read."""
    from p2pledger import core
    from p2pledger.primitives.chain.blocks import Block
    from p2pledger.primitives.chain.parameters import limits_of
    from p2pledger.primitives.chain.transactions import SignedTransaction

    found: list[Ended] = []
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


async def taken_in(
    client: Client, genesis: Genesis, height: int, ended: Sequence[Ended], decimals: Mapping[bytes, int]
) -> list[SettledLine]:
    """Return both sides of each offer that was taken in a block.

    An offer leaves the state with its last lot, so earlier blocks are searched for the operation that placed it.
    """
    from p2pledger.primitives.market.board import AcceptQuote, SendQuote
    from p2pledger.primitives.market.offers import PlaceOffer, TakeOffer
    from p2pledger.primitives.responses.views import SettledLine

    executed = (one for signed, code in ended if not code for one in signed.transaction.operations)
    takings = [one for one in executed if isinstance(one, TakeOffer | AcceptQuote)]
    missing = {taking.offer for taking in takings}
    offers: dict[bytes, PlaceOffer] = {}
    oldest = max(0, height - _BLOCKS_BACK)
    while missing and height > oldest:
        for signed, code in ended:
            for placed in signed.transaction.operations:
                if not code and isinstance(placed, PlaceOffer | SendQuote) and placed.id in missing:
                    if isinstance(placed, SendQuote):
                        offers[placed.id] = placed.offer(decimals[placed.security], decimals[placed.money])
                    else:
                        offers[placed.id] = placed
                    missing.remove(placed.id)
        height -= 1
        if missing and height > oldest:
            if (below := await kept_block(client, height)) is None:
                break
            ended = await transactions_of(client, genesis, below)
    lines: list[SettledLine] = []
    for taking in takings:
        offer = offers.get(taking.offer)
        if offer is not None:
            for giver, taker, asset, amount in (
                (offer.by, taking.by, offer.gives, offer.gives_amount),
                (taking.by, offer.by, offer.takes, offer.takes_amount),
            ):
                units = amount * (taking.lots if isinstance(taking, TakeOffer) else taking.lots_of(offer))
                lines.append(
                    SettledLine(
                        "offer",
                        taking.offer,
                        taking.offer.hex()[:8],
                        giver,
                        taker,
                        asset,
                        decimals.get(asset, 0),
                        units,
                    )
                )
    return lines
