"""Finds settled transactions in a node's blocks, and collects the proofs of their settlement.

An index tells the height at once. Without one, the search goes back block by block, as far as the node keeps them.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Final

import trio

from p2pledger import core
from p2pledger.client.api.client import Client
from p2pledger.client.api.reading.block_contents import fetch_transactions, fetch_unpruned_block
from p2pledger.client.api.reading.index import Earlier
from p2pledger.client.api.reading.retired import open_history
from p2pledger.client.api.reading.transaction_lookup import outcomes_from_index
from p2pledger.client.confidential.opening import Settlement, StateRows, legs_in, notes_of, policies_set_by
from p2pledger.client.light.client import proofs_when_ready
from p2pledger.engine.ledger.finality import ValidatorSetProof
from p2pledger.engine.ledger.receipts import Receipt
from p2pledger.engine.ledger.validator_chain import ValidatorChain
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.fetch import (
    RESPONSE_TIMEOUT_S,
    await_with_timeout,
    fetch_certified_headers,
    fetch_validator_proofs,
)
from p2pledger.market.proofs.holding_proof import proved_row
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.chain.transactions import Transaction
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.confidential import NoteLine

MAX_BLOCKS_BACK: Final = 10_000

LocatedTransaction = tuple[int, Transaction]
"""A height, and a transaction that settled at it."""


class PastBlocks:
    """A node's history. ``validator_proofs`` collects the validator-set proofs that the returned proofs need.

    Raises InvalidInput ``wrong_engine`` or ``not_entitled``, and PeerFault if the node lies.
    """

    def __init__(self, client: Client) -> None:
        self._client = client
        self._chain = ValidatorChain(client.genesis)
        self._transactions_by_height: dict[int, list[Transaction]] = {}
        self.validator_proofs: list[ValidatorSetProof] = []

    async def transaction(self, identifier: bytes) -> LocatedTransaction:
        """Return a settled transaction with legs. Raises InvalidInput ``unknown_transaction``."""
        _, outcomes = await outcomes_from_index(self._client, (identifier,))
        start = outcomes[identifier].height if identifier in outcomes else await self._client.final_height()
        found = await self._search(start, lambda each: each.id == identifier, only_there=bool(outcomes))
        if found is None or not legs_in(found[1]):
            raise InvalidInput(
                f"no confidential transaction {identifier.hex()[:16]} has settled in the blocks of this node",
                hint=f"Ask a node that keeps all blocks. One older than {MAX_BLOCKS_BACK:,} blocks needs an index",
                code="unknown_transaction",
            )
        return found

    async def find_note_origin(self, asset: bytes, note: bytes, spent_height: int) -> LocatedTransaction | None:
        """Return the transaction that made a note, or None if its block is out of reach."""

        async def creation_height(past: Earlier) -> int:
            past.of = await past.resolve_moment(spent_height - 1)
            return (await past.view(NoteLine, "note", asset, note)).statement.created_height

        return await self._search(
            await self._search_start_height(creation_height, spent_height), lambda each: note in notes_of(each)
        )

    async def find_policy_change(
        self, account: bytes, signers: Sequence[bytes], height: int
    ) -> LocatedTransaction | None:
        """Return a transaction up to a height that gave an account a policy which these keys satisfy."""

        async def in_force_since(past: Earlier) -> int:
            async def policy_at(at: int) -> Policy | None:
                past.of = await past.resolve_moment(at)
                with suppress(RequestFailed):  # The account did not exist yet.
                    return Policy.decode((await past.party(account)).policy)
                return None

            high = height
            while high and (wanted := await policy_at(high)):
                low = 1
                while low < high:
                    middle = (low + high) // 2
                    low, high = (low, middle) if await policy_at(middle) == wanted else (middle + 1, high)
                if wanted.satisfied_by(signers):
                    return high
                high -= 1
            return 0

        def sets_policy(each: Transaction) -> bool:
            return any(holder == account and policy.satisfied_by(signers) for holder, policy in policies_set_by(each))

        return await self._search(await self._search_start_height(in_force_since, height), sets_policy)

    async def prove_settlement(self, height: int, transaction: Transaction) -> Settlement:
        """Return the proof that a transaction settled at a height."""
        client, genesis = self._client, self._client.genesis
        answer = await client.block(height)
        block = Block.decode(answer.block)
        ids = b""
        for digest in block.digests:
            ids += core.scan_batch(await client.batch(digest), genesis.network_id, limits_of(genesis.parameters)).ids
        receipts = [
            Receipt(ids[8 * at : 8 * at + 32], *divmod(int.from_bytes(answer.codes[at : at + 4], "big"), 1 << 16))
            for at in range(0, len(answer.codes), 4)
        ]
        identifier = transaction.id
        index = next((at for at, each in enumerate(receipts) if each.id == identifier and each.succeeded), 0)
        path = core.merkle_proof([receipt.encode() for receipt in receipts], index)
        with trio.move_on_after(RESPONSE_TIMEOUT_S):  # The receipts stand in the next header, a moment later.
            while await client.next_block(height) <= height:
                await trio.lowlevel.checkpoint()
        headers, certificate, epoch = await fetch_certified_headers(client, height + 1)
        await fetch_validator_proofs(client, self._chain, epoch, self.validator_proofs.append)
        header = block.header.encode()
        return Settlement(transaction.encode(), header, headers, certificate, index, len(receipts), tuple(path))

    async def prove_rows(self, places: Sequence[tuple[int, bytes]]) -> tuple[StateRows, list[bytes | None]]:
        """Return the proofs of up to 64 rows (table, key) in the newest certified state, and the verified rows."""
        answer = await await_with_timeout(proofs_when_ready(self._client, places))
        header = Block.decode(answer.block).header
        await fetch_validator_proofs(self._client, self._chain, header.epoch, self.validator_proofs.append)
        self._chain.accept([header.encode()], answer.finalisation)
        rows = [proved_row(header.parent_state_root, *each) for each in zip(answer.proofs, places, strict=True)]
        return StateRows(header.encode(), answer.finalisation, answer.proofs), rows

    async def _search_start_height(self, fetch: Callable[[Earlier], Awaitable[int]], height: int) -> int:
        """Return the height at which to start a search: an index's answer to ``fetch``, or else ``height``."""
        with suppress(RequestFailed):
            async with open_history(self._client, height) as past:
                return await fetch(past)
        return height

    async def _search(
        self, start: int, matches: Callable[[Transaction], bool], *, only_there: bool = False
    ) -> LocatedTransaction | None:
        for height in range(start, max(0, start - (1 if only_there else MAX_BLOCKS_BACK)), -1):
            if height not in self._transactions_by_height:
                if (answer := await fetch_unpruned_block(self._client, height)) is None:
                    return None
                if not answer.codes and Block.decode(answer.block).digests:
                    what = "an opening needs whole blocks, which this closed network does not let you read"
                    hint = "Ask the regulator, or read with a validator's node key"
                    raise InvalidInput(what, hint=hint, code="not_entitled")
                ended = await fetch_transactions(self._client, self._client.genesis, answer)
                settled = (signed.transaction for signed, code in ended if not code)
                self._transactions_by_height[height] = [
                    each for each in settled if legs_in(each) or any(policies_set_by(each))
                ]
            for transaction in filter(matches, self._transactions_by_height[height]):
                return height, transaction
        return None
