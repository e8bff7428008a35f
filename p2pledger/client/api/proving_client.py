"""The part of the client that records a node's claims, and proves them before a transaction is signed."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import TYPE_CHECKING, TypeVar

import trio

from p2pledger.client.api.claims import Claims
from p2pledger.client.api.shared_reads import SharedReads
from p2pledger.engine.network.transport import Session
from p2pledger.engine.rpc.failover import read_with_retry
from p2pledger.engine.rpc.staleness import IgnoreStaleness
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.responses.queries import AssetsAnswer
from p2pledger.primitives.schema.forms import Operation

if TYPE_CHECKING:
    from p2pledger.primitives.notation.values import Names

_NamesT = TypeVar("_NamesT", bound="Names")


class ProvingClient(SharedReads):
    """It trusts every node until ``_use_claims`` says otherwise, since its caller has given all the addresses."""

    def __init__(self, session: Session, genesis: Genesis) -> None:
        super().__init__(session, genesis)
        self._claims = Claims(genesis)
        self._proof_lock = trio.Lock()

    def _use_claims(self, claims: Claims) -> None:
        self._claims = claims
        self._begin_session()

    def _begin_session(self) -> None:
        self._claims.add_session(self.node.node_key)

    def _with_claims(self, names: _NamesT) -> _NamesT:
        """Return a resolver that records its results as claims. Use it for all names that were read from a node."""
        return replace(names, claims=self._claims)

    async def assets(self, *, after: bytes = b"", limit: int = 1_000) -> AssetsAnswer:
        """Return a page of assets, ordered by identifier. ``after`` is the previous page's last asset."""
        answer = await super().assets(after=after, limit=limit)
        for line in answer.lines:
            self._claims.add_decimals(line.asset, line.decimals)
        return answer

    async def _prove_operations(self, operations: Iterable[Operation], timeout_s: float = 60.0) -> None:
        """Prove the claims about the accounts and assets in these operations. Call it before signing them."""
        if self._claims.needs_proofs:
            await self._prove_identifiers([operation.values() for operation in operations], timeout_s)

    async def _prove_identifiers(self, values: Iterable[object], timeout_s: float = 60.0) -> None:
        """Prove the claims about the accounts and assets among these values. Raises as ``prove_claims`` does.

        ``timeout_s`` limits the wait for a lost node, and for all proofs together.
        """
        claims, values = self._claims, list(values)
        if not claims.about(values):
            return
        from p2pledger.client.api.claim_proofs import prove_claims

        async def prove() -> None:
            async with self._proof_lock:  # Concurrent calls mostly need the same proofs.
                with IgnoreStaleness():
                    await prove_claims(self, claims, claims.about(values))

        await read_with_retry([self], prove, timeout_s)
