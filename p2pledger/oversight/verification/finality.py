"""Builds the finality proof of a block from a node's store (simplex).

Each change of validators is proved under the state root of its time. A node records these proofs as it goes. Where one
is missing, as in the store of an earlier release, the chain is executed again, as in ``verify``.
"""

from __future__ import annotations

from contextlib import closing, suppress
from pathlib import Path
from typing import Final

from p2pledger.engine.directory.applications import allow_installed
from p2pledger.engine.ledger.finality import FinalityProof, ValidatorSetProof, build_validator_proof, check_finality
from p2pledger.engine.server.store.anchor import headers_to_certificate, stored_validator_proofs
from p2pledger.engine.server.store.store_copies import readable_store_directory
from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.engine.storage.store import Store
from p2pledger.oversight.verification.walk import closing_of, walk
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.votes import Certificate, VoteKind
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.responses.storage import Pruned

_HOLDER: Final = "p2pledger proof certificate"
_MAX_HEADERS: Final = 1_000


def finality_in(genesis: Genesis, folder: Path, node_key: bytes, height: int) -> FinalityProof:
    """Return the finality proof of the block at a height, from a node's directory. The node may be running."""
    with suppress(P2PLedgerError):  # The full check below names the cause.
        if (proof := _recorded(genesis, folder, node_key, height)) is not None:
            check_finality(proof.encode(), genesis.hash)
            return proof
    allow_installed(folder, genesis)
    with (
        readable_store_directory(folder, _HOLDER) as path,
        Store.open_read_only(path, network_id=genesis.network_id, node_key=node_key, name=_HOLDER) as store,
    ):
        return export_finality(genesis, store, height)


def _recorded(genesis: Genesis, folder: Path, node_key: bytes, height: int) -> FinalityProof | None:
    """Build a block's finality proof from stored certificates, without re-execution; None if they do not suffice."""
    with closing(FinalBlockReader(folder, genesis.network_id, node_key)) as finals:
        headers: list[bytes] = []
        for above in range(height, min(finals.newest_height(), height + _MAX_HEADERS) + 1):
            header = Block.decode(finals.block(above)).header
            headers.append(header.encode())
            if (certificate := finals.certificate(VoteKind.FINALISE, header.id)) is not None:
                turns = tuple(map(ValidatorSetProof.decode, finals.validator_proofs()[: max(0, header.epoch - 1)]))
                return FinalityProof(genesis.encode(), turns, tuple(headers), certificate)
    return None


def export_finality(genesis: Genesis, store: Store, height: int) -> FinalityProof:
    """Return the finality proof of one block, by its own certificate or by the next stored one above it.

    Raises InvalidInput if there is no certificate, and PeerFault if the store is damaged.
    """
    if genesis.engine != "simplex":
        raise InvalidInput(f"under {genesis.engine} blocks have no finality certificates", code="wrong_engine")
    final_height = store.load().height
    if height > final_height:
        raise InvalidInput(
            f"height {height} is not final in this store, which ends at height {final_height}", code="unknown_height"
        )
    if height < store.first_height:
        raise Pruned(f"block {height}", store.first_height)
    if height <= store.anchor_height:
        above, signed = headers_to_certificate(store, height)
        return FinalityProof(
            genesis.encode(), tuple(stored_validator_proofs(store, 2, signed.epoch)), above, signed.data
        )
    turns = list(stored_validator_proofs(store, 2, store.proved_epoch()))
    headers: list[Header] = []

    def proof(certificate: Certificate) -> FinalityProof:
        needed = max(0, certificate.epoch - 1)
        if len(turns) < needed:
            what = f"no finality certificate of epoch {len(turns) + 1} is stored here"
            raise InvalidInput(what, hint="Use the store of another node", code="no_certificate")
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
            turns.append(build_validator_proof(last.before.version, [header], last.certificate))
    closed = None if last is None else closing_of(genesis, store, last)
    if closed is None:
        raise InvalidInput(f"no finality certificate above height {height} is stored here", code="no_certificate")
    headers.extend(block.header for block in closed[0])
    return proof(closed[1])
