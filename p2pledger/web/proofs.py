"""Files that prove something to whoever asks no node and believes nobody; ``p2pledger proof verify`` checks them."""

from __future__ import annotations

from functools import partial
from typing import Final

from p2pledger.cluster.proofs import fetch_holding_proof
from p2pledger.ledger.finality import FinalityProof, Turn, check_finality
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError, PeerFault
from p2pledger.primitives.schema.field_types import Account, AssetName
from p2pledger.web.chain import BlockName, height_named
from p2pledger.web.read_context import Look
from p2pledger.web.resources import Resource, do
from p2pledger.web.services import Errand, File

__all__ = ["RESOURCES"]

_MOST_HEADERS: Final = 1_000
"""Blocks above one among which a finalisation is looked for."""


async def holding_proof(errand: Errand, who: Account, asset: AssetName) -> File:
    """A file that proves what an account holds of an instrument, to whoever knows the genesis."""

    def allow(look: Look) -> None:
        look.require("the holdings of", who, asset)
        look.asset(asset)

    await errand.look(allow)
    client, genesis = await errand.desk.client(), errand.desk.genesis
    turns: tuple[Turn, ...] = ()
    if genesis.engine == "simplex":  # The next epoch may begin before the node has answered.
        soon = (await client.status()).final_height + genesis.parameters.epoch_blocks // 2
        turns = await errand.look(lambda look: errand.desk.turns.up_to(look, look.read.place.spec.epoch_of(soon)))
    try:
        data = await fetch_holding_proof(client, genesis, who, asset, turns)
    except PeerFault as fault:
        raise InvalidInput(str(fault), code=fault.code) from None
    return File(f"{who.hex()[:16]}.proof", data)


async def block_proof(errand: Errand, block: BlockName) -> File:
    """A file that proves a block final, to whoever knows the genesis (simplex)."""
    genesis = errand.desk.genesis
    height = await errand.look(lambda look: height_named(look, block))
    if genesis.engine != "simplex" or not height:
        why = "the genesis is agreed on" if not height else f"under {genesis.engine} nobody signs it"
        raise InvalidInput("there is no such proof", why=why, code="wrong_engine")
    client, headers = await errand.desk.client(), list[bytes]()
    newest = (await client.status()).final_height
    for above in range(height, min(newest, height + _MOST_HEADERS) + 1):
        answer = await client.block(above)
        header = Block.decode(answer.block).header
        headers.append(header.encode())
        if answer.finalisation:
            turns = await errand.look(partial(errand.desk.turns.up_to, epoch=header.epoch))
            data = FinalityProof(genesis.encode(), turns, tuple(headers), answer.finalisation).encode()
            check_finality(data, genesis.hash)
            return File(f"block-{height}.final", data)
    raise P2PLedgerError("its finalisation is not there yet", hint="Ask again in a second", code="busy")


_TAG: Final = "Proofs"
RESOURCES: Final[tuple[Resource, ...]] = (
    do("GET", "/proofs/holdings/{who}/{asset}", holding_proof, _TAG),
    do("GET", "/proofs/blocks/{block}", block_proof, _TAG),
)
