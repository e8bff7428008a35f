"""Turns a node's backup into the first state of a sandbox, whose keys stand in for the network's."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from p2pledger import core
from p2pledger.cluster.backups import describe_backup, restore
from p2pledger.engine.directory.applications import Applications, allow_applications, allow_installed
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table, ValidatorsRow
from p2pledger.engine.server.state_store import StateStore
from p2pledger.engine.storage.scratch import scratch_directory
from p2pledger.market.holdings import queries
from p2pledger.market.serving.environment import find_obstacle
from p2pledger.oversight.verification.rehearsal import load_final_state
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.errors import BadConfiguration, InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.policies import Policy


def load_backup(path: Path, application: Applications, *, installed: bool) -> tuple[Genesis, Block, core.Version]:
    """Return a backup's genesis, its newest block and the state after it. Raises like ``restore``.

    The code in the backup is run only with ``installed``.
    """
    _, size_bytes = describe_backup(path)
    with scratch_directory(path.parent, size_bytes) as scratch:
        institution, height = restore(path, scratch / "restored")
        genesis, folder = institution.node_genesis(), institution.node_folder
        if not height or genesis.engine != "simplex":
            what = "a sandbox needs the backup of a simplex network, with at least one block"
            raise BadConfiguration(what, where=str(path), code="bad_backup")
        allow_applications(genesis, application)
        if installed:
            allow_installed(folder, genesis)
        block, state = load_final_state(folder, genesis, StateStore.temporary(path.parent))
        if genesis.application and (missing := find_obstacle(state, genesis, is_certified=True)):
            missing.hint = "Give every version as application=, or pass installed=True if you trust the backup"
            raise missing
        return genesis, block, state


def find_accounts(state: core.Version, names: list[str]) -> dict[str, bytes]:
    """Return the accounts of parties by name. Raises InvalidInput ``unknown_account``."""
    found = {party.name: account for account, party in queries.parties(state) if party.name in names}
    if unknown := [name for name in names if name not in found]:
        raise InvalidInput(f"the backup has no party {unknown[0]!r}", code="unknown_account")
    return found


def replace_keys(state: core.Version, validator: Validator, keys: Mapping[bytes, Keypair]) -> core.Version:
    """Return the state with only this validator, and with each of these accounts under its one key."""
    with state.branch() as branch:
        branch.delete_prefix(Table.VALIDATORS, b"")
        books = Books(branch)
        books.put_seats(0, ValidatorsRow((validator,)))
        for account, keypair in keys.items():
            row = books.account(account)
            assert row is not None, "a party has its account"
            books.put_account(account, replace(row, policy=Policy.of(keypair.public_key)))
        books.post(branch)
        return branch.commit()
