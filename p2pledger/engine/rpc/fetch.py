"""Fetches and verifies a block's finality proof from one node. PeerFault means that its answer is invalid."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

import trio

from p2pledger.engine.ledger.finality import Finality, ValidatorSetProof, require_child
from p2pledger.engine.ledger.validator_chain import ValidatorChain
from p2pledger.engine.rpc.connection import RequestFailed, TimedOut
from p2pledger.engine.rpc.queries import NodeQueries
from p2pledger.engine.rpc.read_ahead import ReadAhead
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.errors import PeerFault

RESPONSE_TIMEOUT_S: Final = 8.0
"""The timeout for one answer of a node."""
_VALIDATOR_PROOFS_TIMEOUT_S: Final = 5.0
"""How long a node is given to obtain a validator-set proof that it lacks."""
_PAUSE_S: Final = 0.1
_MAX_HEADERS: Final = 1_024
"""The most blocks after a height that are searched for a finalisation."""
_HEADER_BATCH_SIZE: Final = 16
"""The number of headers that must arrive within the timeout of one answer."""


async def await_with_timeout[T](answer: Awaitable[T]) -> T:
    """Limit the wait for an answer. Raises TimedOut if the node stays silent."""
    with trio.move_on_after(RESPONSE_TIMEOUT_S):
        return await answer
    raise TimedOut(f"the node gave no answer in {RESPONSE_TIMEOUT_S:g} s")


async def fetch_validator_proofs(
    client: NodeQueries,
    chain: ValidatorChain,
    epoch: int,
    keep: Callable[[ValidatorSetProof], None] = lambda turn: None,
) -> None:
    """Fetch and verify validator-set proofs until ``chain`` reaches ``epoch``. ``keep`` gets each verified proof.

    The proofs up to a pinned header count only together, once they have led to its validators.
    """
    if chain.epoch < chain.newest.epoch:
        trial, turns = chain.copy(), list[ValidatorSetProof]()
        await _extend(client, trial, chain.newest.epoch, turns.append)
        trial.require_validators_of(chain.newest)
        chain.changes, chain.epoch = trial.changes, trial.epoch
        for turn in turns:
            keep(turn)
    await _extend(client, chain, epoch, keep)


async def _extend(
    client: NodeQueries, chain: ValidatorChain, epoch: int, keep: Callable[[ValidatorSetProof], None]
) -> None:
    until_s = trio.current_time() + _VALIDATOR_PROOFS_TIMEOUT_S
    while chain.epoch < epoch:
        try:
            answer = await await_with_timeout(client.turns(chain.epoch + 1))
        except RequestFailed as error:
            if error.code != "no_turns" or trio.current_time() > until_s:
                raise
            await trio.sleep(_PAUSE_S)
            continue
        for turn in map(ValidatorSetProof.decode, answer.turns[: epoch - chain.epoch]):
            chain.add_proof(turn)
            keep(turn)
        until_s = trio.current_time() + _VALIDATOR_PROOFS_TIMEOUT_S


async def fetch_finality(
    client: NodeQueries,
    chain: ValidatorChain,
    height: int,
    keep: Callable[[ValidatorSetProof], None] = lambda turn: None,
) -> Finality:
    """Fetch and verify the header at a height. Raises RequestFailed ``pruned``, ``unknown_height`` or ``no_turns``."""
    headers, certificate, epoch = await fetch_certified_headers(client, height)
    await fetch_validator_proofs(client, chain, epoch, keep)
    finality = chain.check_finality(headers, certificate)
    chain.require_no_conflict(finality.header)
    if not chain.trusts_validators_of(finality.certified):
        await _tie_to_trusted(client, chain, finality.header)
    chain.advance(finality.header)
    return finality


async def _tie_to_trusted(client: NodeQueries, chain: ValidatorChain, old: Header) -> None:
    """Follow an old header's descendants to the newest trusted header, or to a certificate of its validators."""
    reader, header, trusted = ReadAhead(client, RESPONSE_TIMEOUT_S), old, chain.newest
    while header.height < trusted.height:
        answer = await reader.block(header.height + 1)
        parent, header = header, Block.decode(answer.block).header
        require_child(parent, header)
        if answer.finalisation and header.validators_hash == trusted.validators_hash:
            chain.check_finality([header.encode()], answer.finalisation)
            return
    if header.id != trusted.id:
        what = f"block {old.height} is not an ancestor of the trusted block {trusted.height}"
        raise PeerFault(what, code="untrusted_chain")


async def fetch_certified_headers(client: NodeQueries, height: int) -> tuple[tuple[bytes, ...], bytes, int]:
    """Fetch the headers from a height up to the first with a finalisation.

    Return them, the finalisation and its epoch, unverified.
    """
    headers: list[bytes] = []
    reader = ReadAhead(client, RESPONSE_TIMEOUT_S)

    async def fetch_until_finalised() -> tuple[int, bytes] | None:
        for _ in range(_HEADER_BATCH_SIZE):
            answer = await reader.block(height + len(headers))
            header = Block.decode(answer.block).header
            if header.height != height + len(headers):
                raise PeerFault(
                    f"the node sent block {header.height} for height {height + len(headers)}", code="other_block"
                )
            headers.append(header.encode())
            if answer.finalisation:
                return header.epoch, answer.finalisation
        return None

    while len(headers) < _MAX_HEADERS:
        if found := await await_with_timeout(fetch_until_finalised()):
            return tuple(headers), found[1], found[0]
    raise RequestFailed(f"the node has no finality certificate above height {height}", code="no_certificate")
