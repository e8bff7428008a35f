"""Builds the finality proof of a block from a node's store (simplex).

Each change of validators is proved under the state root of its time, and a store keeps only the newest states. So the
chain is executed again, as in ``verify``.
"""

from __future__ import annotations

from p2pledger.ledger.finality import FinalityProof, turn_of
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.votes import Certificate
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.responses.storage import Pruned
from p2pledger.server.anchor import headers_to_certificate, stored_turns
from p2pledger.storage.store import Store
from p2pledger.verification.walk import closing_of, walk


def export_finality(genesis: Genesis, store: Store, height: int) -> FinalityProof:
    """The proof for one final block: by its own certificate, or by the next one above that is stored.

    InvalidInput where there is none, PeerFault where the store is damaged.
    """
    if genesis.engine != "simplex":
        raise InvalidInput(f"under {genesis.engine} nobody signs that a block is final", code="wrong_engine")
    final_height = store.load().height
    if height > final_height:
        raise InvalidInput(
            f"height {height} is not final here: the store ends at {final_height}", code="unknown_height"
        )
    if height < store.first_height:
        raise Pruned(f"block {height}", store.first_height)
    if height <= store.anchor_height:
        above, signed = headers_to_certificate(store, height)
        return FinalityProof(genesis.encode(), tuple(stored_turns(store, 2, signed.epoch)), above, signed.data)
    turns = list(stored_turns(store, 2, store.proved_epoch()))
    headers: list[Header] = []

    def proof(certificate: Certificate) -> FinalityProof:
        needed = max(0, certificate.epoch - 1)
        if len(turns) < needed:
            what = f"no finalisation of epoch {len(turns) + 1} is stored here"
            raise InvalidInput(what, hint="Take the store of another node", code="no_certificate")
        encoded = tuple(header.encode() for header in headers)
        return FinalityProof(genesis.encode(), tuple(turns[:needed]), encoded, certificate.encode())

    last = None
    for last in walk(genesis, store):
        header = last.block.header
        if last.block.height >= height:
            headers.append(header)
            if last.certificate is not None:
                return proof(last.certificate)
        if header.epoch == len(turns) + 1 and last.certificate is not None:
            # The first finalisation of an epoch shows who validates in the next one.
            turns.append(turn_of(last.before.version, [header], last.certificate))
    closed = None if last is None else closing_of(genesis, store, last)
    if closed is None:
        raise InvalidInput(f"no finalisation above height {height} is stored here", code="no_certificate")
    headers.extend(block.header for block in closed[0])
    return proof(closed[1])
