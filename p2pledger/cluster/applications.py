"""Installs an application on a cluster's nodes, and upgrades it by their vote."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.access.consortium import load_genesis, node_directory
from p2pledger.client.access.institution import stored_nodes
from p2pledger.client.api.client import Client
from p2pledger.client.api.code.application_upgrades import wait_for_upgrade
from p2pledger.cluster.nodes import Nodes
from p2pledger.cluster.voting import open_voters
from p2pledger.engine.directory.applications import (
    allow_installed,
    find_installed,
    install_application,
    require_application,
    require_proposable,
)
from p2pledger.engine.directory.config import GENESIS_FILE
from p2pledger.primitives.applications.code import ApplicationCode, allow_code
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.errors import BadConfiguration, P2PLedgerError
from p2pledger.primitives.market.changes import UpgradeApplication

_NEW_DIRECTORY_HINT: Final = "Choose a new directory, or: p2pledger cluster down --purge"


def try_setup(genesis: Genesis, code: ApplicationCode) -> None:
    """Run the application's ``setup`` before a network is founded with it. Raises BadConfiguration if it fails."""
    from p2pledger.market.execution.genesis_state import genesis_state  # Other clusters need no rules here.

    allow_code(genesis.network_id, code)
    genesis_state(genesis)


def install_on_nodes(directory: Path, code: ApplicationCode) -> list[str]:
    """Install a version on all nodes of a cluster's or an institution's directory, and return their names."""
    names = [name for name in stored_nodes(directory) if node_directory(directory, name).is_dir()]
    for name in names:
        install_application(node_directory(directory, name), code)
    return names


def allow_on_nodes(directory: Path) -> None:
    """Let this process run the versions on the nodes of a directory that the user trusts."""
    genesis = load_genesis(directory)
    for name in stored_nodes(directory):
        allow_installed(node_directory(directory, name), genesis)


def refuse_plain_cluster(directory: Path) -> None:
    """Raise BadConfiguration if a directory has a network without an application. Call it before a file is executed."""
    if (directory / GENESIS_FILE).is_file() and load_genesis(directory).application is None:
        what = "the cluster has no application"
        raise BadConfiguration(what, where=str(directory), hint=_NEW_DIRECTORY_HINT, code="conflicting_options")


def refuse_other_code(directory: Path, genesis: Genesis, code: ApplicationCode, callers: str) -> None:
    """Raise BadConfiguration unless an existing cluster has run this code, or the code replaces a version of it."""
    entry, hint = genesis.application, _NEW_DIRECTORY_HINT
    if entry is None or callers not in ("", entry.callers):
        what = "the cluster has no application" if entry is None else f"the cluster's callers are {entry.callers}"
        raise BadConfiguration(what, where=str(directory), hint=hint, code="conflicting_options")
    digest = code.replaces or code.digest
    if digest != entry.digest and not any(find_installed(each, digest) for each in directory.glob("nodes/*")):
        raise BadConfiguration(
            "the cluster was founded with other code",
            where=str(directory),
            why="any edit of its code makes a new version",
            hint=f"{hint}. To keep the state, start it without the option, and run 'p2pledger application upgrade'",
            code="conflicting_options",
        )


async def upgrade_by_vote(
    nodes: Nodes, connect: Callable[[str], AbstractAsyncContextManager[Client]], code: ApplicationCode
) -> int:
    """Install a version, vote for it, and return the height at which it has taken effect."""
    require_application(nodes.consortium.genesis)
    require_proposable(code)
    await trio.to_thread.run_sync(install_on_nodes, nodes.directory, code)
    change = UpgradeApplication(code.name, code.digest)
    async with open_voters(nodes, connect) as (ledger, voters):
        info = await ledger.application()
        if (info.versions[-1].name, info.versions[-1].digest) == (code.name, code.digest):
            return info.versions[-1].height
        proposal = await voters.pending(change) or await voters.propose(f"Upgrade to {code.name}", [change])
        try:
            line = await voters.enact(proposal)
        except P2PLedgerError as error:
            line = (await ledger.client.proposal(identifier=proposal)).statement.proposal
            status = (await ledger.client.application_status()).statement
            if error.code != "proposal_failed" or not (status.reason and line.why.endswith(status.reason)):
                raise
        return await wait_for_upgrade(ledger.client, change, line.decided_height)
