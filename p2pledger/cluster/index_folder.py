"""Finds the node whose files have the history index, for commands and reports that read them."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from p2pledger.client.access.directory import ClusterState, is_institution
from p2pledger.engine.directory.config import CONFIG_FILE, ServerConfig, load_config
from p2pledger.engine.network.transport.listening import local_host
from p2pledger.engine.rpc.connection import Endpoint
from p2pledger.primitives.errors import InvalidInput


def folder_of(directory: Path, node: str = "") -> Path:
    """Return the folder of a node with an index: the directory itself, or a cluster's node (``node``, if given).

    Raises InvalidInput ``no_index`` if there is none.
    """
    folders = [directory] if (directory / CONFIG_FILE).is_file() else sorted((directory / "nodes").glob("*"))
    for folder in folders:
        if node in ("", folder.name) and load_config(folder).index:
            return folder
    what = f"no node {f'called {node} ' if node else ''}keeps an index here"
    hint = f"Start the cluster with one: p2pledger cluster up --index --directory {directory}"
    if is_institution(directory):
        hint = "Set index to true in the node's config.json, and start it again"
        if not folders:
            hint = "A client has no node, and this command reads a node's files. Run it on a node with an index"
    why = "" if directory.is_dir() else "there is no such directory"
    raise InvalidInput(what, where=str(directory), why=why, hint=hint, code="no_index")


def places_of(config: ServerConfig, key: bytes) -> Sequence[Endpoint]:
    """Return a local node's current address in a list, which is empty if its port is unknown.

    A cluster's node gets a new port at each start, so its configuration does not have the port.
    """
    port, state = config.listen_port, ClusterState.load(config.directory.parent.parent)
    if state is not None:
        port = next((node.port for node in state.nodes if node.name == config.name and node.is_alive), port)
    return [Endpoint(local_host(config.listen_host), port, key)] if port else []
