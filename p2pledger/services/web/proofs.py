"""Proof files, which ``p2pledger proof verify`` checks without a node or any trust in this one."""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import partial
from typing import Annotated, Final

from p2pledger.cluster.proofs import fetch_holding_proof
from p2pledger.engine.ledger.finality import FinalityProof, ValidatorSetProof, check_finality
from p2pledger.engine.ledger.proofs import proved_keys, verify
from p2pledger.market.index.record_proofs import record_proof as proof_of_record
from p2pledger.market.proofs.holding_proof import HoldingProof, check_holding
from p2pledger.market.proofs.record_proof import check_record
from p2pledger.oversight.reports.trail.rows import RetiredLine, retired_lines
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError, PeerFault
from p2pledger.primitives.schema.field_types import Account, AssetName
from p2pledger.primitives.schema.schemas import within
from p2pledger.services.web.chain import BlockName, height_named
from p2pledger.services.web.read_context import ReadContext, refusals
from p2pledger.services.web.resources import Resource, do, read
from p2pledger.services.web.searching import instruction_named
from p2pledger.services.web.services import Errand, File

RecordName = Annotated[str, within(1, 160)]
_MAX_HEADERS: Final = 1_000
"""The maximum number of descendants that are searched for a finalisation certificate."""


async def holding_proof(errand: Errand, who: Account, asset: AssetName) -> File:
    """A proof of an account's holding, verifiable with the genesis hash."""

    def allow(context: ReadContext) -> None:
        context.require("the holdings of", who, asset)
        context.asset(asset)

    await errand.read_state(allow)
    client, genesis = await errand.desk.client(), errand.desk.genesis
    turns: tuple[ValidatorSetProof, ...] = ()
    if genesis.engine == "simplex":  # The next epoch may begin before the node has answered.
        soon = (await client.status()).final_height + genesis.parameters.epoch_blocks // 2
        turns = await errand.read_state(
            lambda context: errand.desk.turns.up_to(context, context.read.block.spec.epoch_of(soon))
        )
    try:
        data = await fetch_holding_proof(client, genesis, who, asset, turns)
        # An idle network never certifies its last state, but an earlier one with the same rows is as good.
        if errand.required_height and not await errand.read_state(partial(_has_proved_rows, data)):
            data = await fetch_holding_proof(client, genesis, who, asset, turns, least_height=errand.required_height)
    except PeerFault as fault:
        raise InvalidInput(str(fault), code=fault.code) from None
    shown = [proved_keys(row) for row in HoldingProof.decode(data).rows]
    await errand.read_state(lambda context: context.scope.require_proofs(shown))  # The node gave them to its operator.
    return File(f"{who.hex()[:16]}.proof", data)


def _has_proved_rows(data: bytes, context: ReadContext) -> bool:
    root = check_holding(data, None).finality.header.parent_state_root
    rows = [verify(root, row) for row in HoldingProof.decode(data).rows]
    return all(context.read.version.get(table, key) == value for table, key, value in rows)


async def block_proof(errand: Errand, block: BlockName) -> File:
    """A proof that a block is final, verifiable with the genesis hash (simplex)."""
    genesis = errand.desk.genesis
    height = await errand.read_state(lambda context: height_named(context, block))
    if genesis.engine != "simplex" or not height:
        why = (
            "the genesis block is agreed on, not signed by validators"
            if not height
            else f"under {genesis.engine} blocks have no finality certificates"
        )
        raise InvalidInput("this block has no finality proof", why=why, code="wrong_engine")
    client, headers = await errand.desk.client(), list[bytes]()
    newest = (await client.status()).final_height
    for above in range(height, min(newest, height + _MAX_HEADERS) + 1):
        answer = await client.block(above)
        header = Block.decode(answer.block).header
        headers.append(header.encode())
        if answer.finalisation:
            turns = await errand.read_state(partial(errand.desk.turns.up_to, epoch=header.epoch))
            data = FinalityProof(genesis.encode(), turns, tuple(headers), answer.finalisation).encode()
            check_finality(data, genesis.hash)
            return File(f"block-{height}.final", data)
    raise P2PLedgerError("the block has no finalisation certificate yet", hint="Ask again in a second", code="busy")


@dataclass(frozen=True, slots=True)
class RecordAnswer:
    """The rows of a retired record, first its own. ``signers`` have certified the block after its retirement."""

    rows: tuple[RetiredLine, ...]
    signers: tuple[str, ...]


def record(context: ReadContext, record: RecordName) -> RecordAnswer:
    """A record of any kind that has retired from the state, by its identifier; an instruction also by its reference."""
    found = check_record(_proof(context, record), context.past.genesis.hash)
    return RecordAnswer(tuple(retired_lines(found, context.scope.known(context.read.version))), found.finality.signers)


async def record_proof(errand: Errand, record: RecordName) -> File:
    """A proof of a retired record, verifiable with the genesis hash (simplex)."""
    return File("record.proof", await errand.read_state(lambda context: _proof(context, record)))


def _proof(context: ReadContext, name: str) -> bytes:
    identifier = (
        bytes.fromhex(name) if re.fullmatch("([0-9a-fA-F]{2}){32,80}", name) else instruction_named(context, name)
    )
    with refusals():
        return proof_of_record(context.past, context.scope, identifier)


_TAG: Final = "Proofs"
RESOURCES: Final[tuple[Resource, ...]] = (
    do("GET", "/proofs/holdings/{who}/{asset}", holding_proof, _TAG),
    do("GET", "/proofs/blocks/{block}", block_proof, _TAG),
    read("/records/{record}", record, _TAG),
    do("GET", "/proofs/records/{record}", record_proof, _TAG),
)
