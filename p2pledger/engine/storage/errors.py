"""The errors of a node's storage.

InvalidInput
|-- DirectoryInUse     another process holds it
`-- BadConfiguration
    |-- WrongStore     it belongs to another network or another node
    `-- UnknownFormat  other software, or another release, wrote it
NodeStopped
|-- DamagedStore       committed data are not what was written
`-- StorageFailed      the disk is full or broken: what was promised cannot be kept
SnapshotFailed         a snapshot could not be written; the older ones stand, so the node may go on
"""

from __future__ import annotations

from p2pledger.primitives.errors import BadConfiguration, InvalidInput, NodeStopped, P2PLedgerError


class DirectoryInUse(InvalidInput):
    """Another process holds the directory; the sentence names it."""

    code = "directory_in_use"


class WrongStore(BadConfiguration):
    """The directory belongs to another network or to another node."""

    code = "wrong_store"


class UnknownFormat(BadConfiguration):
    """The file was not written by p2pledger, or has a format that this release does not know."""

    code = "unknown_format"


class DamagedStore(NodeStopped):
    """Committed data are corrupted. The error names the file, table and row, and the remedy."""

    code = "damaged_store"


class StorageFailed(NodeStopped):
    """A write could not be made durable. The node must stop, since it could contradict a vote that it has lost."""

    code = "storage_failed"


class SnapshotFailed(P2PLedgerError):
    """A snapshot could not be written. Nothing is lost: recovery starts from an older one and replays more."""

    code = "snapshot_failed"
