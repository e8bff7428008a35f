"""The nodes that ``cluster add`` has added to a cluster's directory.

An added node's folder in ``nodes/`` contains ``added.json``. The folder is filled in ``spare/`` and then renamed, so a
node is in the cluster wholly or not at all. A restore to a time before its addition moves it back there, where its key
stays for later snapshots.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final

from p2pledger.engine.directory.signed_files import parse_hex
from p2pledger.engine.storage.files import read_bounded, write_durably
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import BadConfiguration
from p2pledger.primitives.text.saved_text import parse_json_file

_RECORD_FILE: Final = "added.json"
_SCHEMA: Final = "p2pledger.cluster.added/1"


@dataclass(frozen=True, slots=True)
class AddedNode:
    """A node that was added to a cluster.

    ``key`` is its public node key. An observer is read-only, and not meant to become a validator.
    """

    key: bytes
    is_observer: bool

    def save(self, folder: Path) -> None:
        values = {"schema": _SCHEMA, "key": self.key.hex(), "is_observer": self.is_observer}
        write_durably(folder / _RECORD_FILE, f"{json.dumps(values, indent=2)}\n".encode())


def inactive_node_directory(directory: Path, name: str) -> Path:
    """Return the folder of a node that is not in the cluster at present."""
    return directory / "spare" / name


def added_nodes(directory: Path) -> dict[str, AddedNode]:
    """Return the added nodes of a cluster or a snapshot, ordered by name. BadConfiguration for a damaged record."""
    return {path.parent.name: _load(path) for path in sorted(directory.glob(f"nodes/*/{_RECORD_FILE}"))}


def cluster_nodes(directory: Path, genesis: Genesis) -> dict[str, Validator]:
    """Return the name and key of each founding and added node, whether or not it is a validator at present."""
    added = {name: Validator(node.key, 1, name) for name, node in added_nodes(directory).items()}
    return {seat.name: seat for seat in genesis.validators} | added


def _load(path: Path) -> AddedNode:
    try:
        values = parse_json_file(read_bounded(path), str(path), "record of an added node", error=BadConfiguration)
        if values["schema"] != _SCHEMA:
            raise ValueError(f"its schema is {values['schema']!r}, not {_SCHEMA!r}")
        return AddedNode(parse_hex(values["key"], 32), bool(values["is_observer"]))
    except (OSError, KeyError, TypeError, ValueError) as error:
        raise BadConfiguration("the record of an added node cannot be read", where=str(path), why=str(error)) from None
