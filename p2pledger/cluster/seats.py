"""The validators that a cluster's network has at present. Votes change them, so they may differ from the genesis.

A validator is *external* if the cluster does not run its node, as when an institution has joined by invitation.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import closing, suppress
from dataclasses import replace
from pathlib import Path

from p2pledger.client.access.added_nodes import cluster_nodes
from p2pledger.client.access.consortium import node_directory
from p2pledger.client.access.directory import NodeState
from p2pledger.engine.directory.config import SNAPSHOTS_FOLDER
from p2pledger.engine.directory.validators_file import load_validators
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.validators import Validator, Validators
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError


def recorded_validators(genesis: Genesis, folders: Iterable[Path]) -> Validators:
    """Return the newest validator set that one of these nodes has recorded, or else that of the genesis."""
    return _newest(map(load_validators, folders)) or genesis.validator_set


def external_validators(validators: Validators, own_keys: Iterable[bytes]) -> list[Validator]:
    own = set(own_keys)
    return sorted((seat for seat in validators.members if seat.key not in own), key=lambda seat: seat.name)


def with_seats(nodes: Iterable[NodeState], validators: Validators) -> tuple[NodeState, ...]:
    """Return the states with the nodes that have no seat marked as observers."""
    return tuple(
        node
        if validators.signer_index(bytes.fromhex(node.key)) is not None
        else replace(node, role="observer", votes=node.votes and False)
        for node in nodes
    )


def refuse_external(external: Iterable[Validator], what: str) -> None:
    """Raise InvalidInput ``external_validator`` with the message ``what``, if there is an external validator."""
    if names := ", ".join(seat.name or seat.key.hex()[:16] for seat in external):
        raise InvalidInput(
            what,
            why=f"the cluster does not run these validators: {names}",
            hint="Vote them out and stop them. 'p2pledger cluster add' adds a validator that the cluster runs",
            code="external_validator",
        )


def refuse_stored_external(directory: Path, genesis: Genesis, what: str) -> None:
    """Raise InvalidInput ``external_validator`` if a snapshot or a stopped cluster lacks one of its validators.

    ``what`` is the error message.
    """
    nodes = cluster_nodes(directory, genesis)
    folders = [node_directory(directory, name) for name in nodes]
    validators = _newest(map(load_validators, folders)) or _newest(_replayed(genesis, folder) for folder in folders)
    if validators is not None:
        refuse_external(external_validators(validators, (seat.key for seat in nodes.values())), what)


def _newest(sets: Iterable[Validators | None]) -> Validators | None:
    return max(filter(None, sets), key=lambda validators: validators.epoch, default=None)


def _replayed(genesis: Genesis, folder: Path) -> Validators | None:
    """Compute the validator set by replaying a node's store; None if the store cannot be read.

    This is needed for stores of earlier releases, which did not record the set.
    """
    from p2pledger.engine.node.epochs import Epochs
    from p2pledger.engine.node.replay import replay
    from p2pledger.engine.server.observability.journal import Journal
    from p2pledger.engine.server.store.archive import StoreArchive, load_recovery
    from p2pledger.engine.server.store.snapshots import load_newest_snapshot
    from p2pledger.engine.storage.snapshots import Snapshots
    from p2pledger.engine.storage.store import Store

    epochs, network_id = Epochs(genesis), genesis.network_id
    if epochs.has_single_epoch:
        return genesis.validator_set
    with (
        suppress(P2PLedgerError),
        Store.open_read_only(folder, network_id=network_id, node_key=None, name="a cluster that is restored") as store,
        closing(Journal(Path(os.devnull), level="critical")) as journal,
    ):
        snapshots = Snapshots(folder / SNAPSHOTS_FOLDER, network_id=network_id)
        chain, _ = replay(
            genesis, StoreArchive(store), load_newest_snapshot(store, snapshots, load_recovery(store), journal)
        )
        assert chain.root.outcome is not None
        return epochs.validators(chain.root.outcome.version, epochs.epoch_after(chain.root.block.height))
    return None
