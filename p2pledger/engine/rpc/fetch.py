"""Fetches and verifies a block's finality proof from one node. PeerFault means that its answer is invalid."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final, TypeVar

import trio

from p2pledger.engine.ledger.finality import Finality, Turn
from p2pledger.engine.ledger.validator_chain import ValidatorChain
from p2pledger.engine.rpc.connection import RequestFailed, TimedOut
from p2pledger.engine.rpc.queries import NodeQueries
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.errors import PeerFault

__all__ = ["ANSWER_S", "fetch_certified", "fetch_finality", "fetch_turns", "in_time"]

_T = TypeVar("_T")

ANSWER_S: Final = 8.0
"""The timeout for one answer of a node."""
_TURNS_S: Final = 5.0
"""How long a node is given to obtain a validator-set proof that it lacks."""
_PAUSE_S: Final = 0.1
_MOST_HEADERS: Final = 1_024
"""The most blocks after a height that are searched for a finalisation."""
_HEADERS_AT_ONCE: Final = 16
"""The number of headers that must arrive within the timeout of one answer."""


async def in_time(answer: Awaitable[_T]) -> _T:
    """Limit the wait for an answer. Raises TimedOut if the node stays silent."""
    with trio.move_on_after(ANSWER_S):
        return await answer
    raise TimedOut(f"the node gave no answer in {ANSWER_S:g} s")


async def fetch_turns(
    client: NodeQueries, chain: ValidatorChain, epoch: int, keep: Callable[[Turn], None] = lambda turn: None
) -> None:
    """Fetch and verify validator-set proofs until ``chain`` reaches ``epoch``. ``keep`` gets each verified proof."""
    until_s = trio.current_time() + _TURNS_S
    while chain.epoch < epoch:
        try:
            answer = await in_time(client.turns(chain.epoch + 1))
        except RequestFailed as error:
            if error.code != "no_turns" or trio.current_time() > until_s:
                raise
            await trio.sleep(_PAUSE_S)
            continue
        for turn in map(Turn.decode, answer.turns[: epoch - chain.epoch]):
            chain.add(turn)
            keep(turn)
        until_s = trio.current_time() + _TURNS_S


async def fetch_finality(
    client: NodeQueries, chain: ValidatorChain, height: int, keep: Callable[[Turn], None] = lambda turn: None
) -> Finality:
    """Fetch and verify the header at a height. Raises RequestFailed ``pruned``, ``unknown_height`` or ``no_turns``."""
    headers, certificate, epoch = await fetch_certified(client, height)
    await fetch_turns(client, chain, epoch, keep)
    return chain.check(headers, certificate)


async def fetch_certified(client: NodeQueries, height: int) -> tuple[tuple[bytes, ...], bytes, int]:
    """Fetch the headers from a height up to the first with a finalisation.

    Return them, the finalisation and its epoch, unverified.
    """
    headers: list[bytes] = []

    async def climb() -> tuple[int, bytes] | None:
        for _ in range(_HEADERS_AT_ONCE):
            answer = await client.block(height + len(headers))
            header = Block.decode(answer.block).header
            if header.height != height + len(headers):
                raise PeerFault(
                    f"the node sent block {header.height} for height {height + len(headers)}", code="other_block"
                )
            headers.append(header.encode())
            if answer.finalisation:
                return header.epoch, answer.finalisation
        return None

    while len(headers) < _MOST_HEADERS:
        if found := await in_time(climb()):
            return tuple(headers), found[1], found[0]
    raise RequestFailed(f"the node has no finality certificate above height {height}", code="no_certificate")
