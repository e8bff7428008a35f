"""Makes the file that proves a holding (``market/proofs/holding_proof.py``) out of the answers of one node.

The node is not trusted: the file is verified, as its receiver would verify it, before it is returned.
"""

from __future__ import annotations

from typing import Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.engine.ledger.finality import FinalityProof, ValidatorSetProof
from p2pledger.engine.ledger.validator_chain import ValidatorChain
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.fetch import fetch_validator_proofs
from p2pledger.market.proofs.holding_proof import HoldingProof, check_holding, proved_owner, rows_to_prove
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError

_ATTEMPTS: Final = 100
"""The most requests while waiting for a node to reach the height to be proved."""
_PAUSE_S: Final = 0.05
"""The pause between two requests for the proof."""


async def fetch_holding_proof(
    client: Client,
    genesis: Genesis,
    account: bytes,
    asset: bytes,
    turns: tuple[ValidatorSetProof, ...] = (),
    *,
    least_height: int = 0,
) -> bytes:
    """Return the file that proves a holding in the newest certified state, at ``least_height`` or above.

    A state is certified by the next block, some milliseconds later, so this retries until then.

    ``turns`` are the validator-set proofs since the genesis, from a finality certificate of the same or a later epoch.
    Without them the node is asked. Raises InvalidInput ``wrong_engine`` or ``no_turns``, PeerFault ``unknown_holding``
    if the account or asset does not exist, and RequestFailed ``not_ready`` before the first block.
    """
    if genesis.engine != "simplex":
        raise InvalidInput(f"the {genesis.engine} engine has no finality certificates", code="wrong_engine")
    owner = account
    for attempt in range(_ATTEMPTS):
        try:
            answer = await client.proofs(rows_to_prove(account, owner, asset))
        except RequestFailed as error:
            if error.code != "not_ready" or attempt == _ATTEMPTS - 1:
                raise
            await trio.sleep(_PAUSE_S)
            continue
        if answer.height < least_height:
            await trio.sleep(_PAUSE_S)
            continue
        header = Block.decode(answer.block).header
        if (
            named := proved_owner(header.parent_state_root, account, answer.proofs)
        ) != owner:  # found out now, or it changed hands in between
            owner = named
            continue
        needed = max(0, header.epoch - 1)
        if len(turns) < needed:
            turns = await _validator_set_proofs_of(client, genesis, header.epoch)
        finality = FinalityProof(genesis.encode(), turns[:needed], (header.encode(),), answer.finalisation)
        data = HoldingProof(finality.encode(), account, asset, answer.proofs).encode()
        check_holding(data, genesis.hash)
        return data
    raise P2PLedgerError(
        f"no state at height {least_height} or later was certified before the timeout", code="not_ready"
    )


async def _validator_set_proofs_of(client: Client, genesis: Genesis, epoch: int) -> tuple[ValidatorSetProof, ...]:
    turns: list[ValidatorSetProof] = []
    try:
        await fetch_validator_proofs(client, ValidatorChain(genesis), epoch, turns.append)
    except RequestFailed as error:
        raise InvalidInput(
            f"the proof needs the validator set of epoch {epoch}",
            why=error.what,
            hint="Name a certificate of this epoch: p2pledger proof certificate writes one from a node's store",
            code="no_turns",
        ) from None
    return tuple(turns)
