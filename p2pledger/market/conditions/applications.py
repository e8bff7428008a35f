"""The application's version in force, and the changes that votes make to it: an upgrade, and its Python."""

from __future__ import annotations

import re
from typing import Annotated, ClassVar, Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.rules_in_force import activations
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.hashing import ZERO_HASH
from p2pledger.primitives.market.changes import SetPython, UpgradeApplication
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.applications import PythonLine, UpgradePhase
from p2pledger.primitives.schema.schemas import since


@dataclass(frozen=True, slots=True)
class ApplicationRow(PartRow):
    """The version in force, and the class and hash of an accepted upgrade until it runs. There is one such row."""

    table: ClassVar[Table] = Table.PROGRAMS
    kind: ClassVar[int] = 33

    version: int
    name: str
    digest: bytes
    next_name: str = ""
    next_digest: bytes = b""
    is_metered: Annotated[bool, since(10)] = False
    """Whether the version in force counts its computation. One that was installed under rules version 9 never does."""


@dataclass(frozen=True, slots=True)
class UpgradeRow(PartRow):
    """The newest upgrade. There is at most one such row.

    ``cursor`` is what the last of its ``rounds`` has returned. ``reason`` is empty unless the migration has failed.
    """

    table: ClassVar[Table] = Table.PROGRAMS
    kind: ClassVar[int] = 44

    digest: bytes
    proposal: int = 0
    phase: UpgradePhase = UpgradePhase.WAITING
    rounds: int = 0
    cursor: bytes = b""
    reason: str = ""

    @property
    def public_reason(self) -> str:
        """The reason without the detail of a ``Reject``, which may quote the store."""
        return self.reason.partition(": ")[0]


@dataclass(frozen=True, slots=True)
class PythonRow(PartRow):
    """The versions of Python that a vote has named. Keyed by 2^64 - 1 minus their first height, so they descend."""

    table: ClassVar[Table] = Table.PROGRAMS
    kind: ClassVar[int] = 45

    versions: tuple[str, ...]


APPLICATION_KEY: Final = ApplicationRow.key()
UPGRADE_KEY: Final = UpgradeRow.key()
OLDEST_PYTHON: Final = "3.15"
"""It takes the place of any older version, as a genesis of release 0.7.0 names. Rules version 10 never runs in one."""


def require_application(books: Books) -> ApplicationRow:
    """Return the version in force, or refuse with ``no_application``."""
    row = books.row(ApplicationRow, APPLICATION_KEY)
    if row is None:
        raise Refused(Reason.NO_APPLICATION)
    return row


def schedule_upgrade(books: Books, block: BlockContext, change: UpgradeApplication) -> None:
    """Have the next block switch to another version."""
    row = require_application(books)
    if (change.name, change.digest) == (row.name, row.digest):
        raise Refused(Reason.BAD_PROPOSAL, "this version is in force")
    if row.next_name or upgrade_phase(books).is_running:
        raise Refused(Reason.BAD_PROPOSAL, "another upgrade is about to take effect")
    if not (change.name.isascii() and change.name.isidentifier()):
        raise Refused(Reason.BAD_PROPOSAL, "name (of a class, in ASCII)")
    books.put(ApplicationRow, APPLICATION_KEY, replace(row, next_name=change.name, next_digest=change.digest))
    schedule(books, block.time_ms + 1, DueKind.UPGRADE_APPLICATION, ZERO_HASH)
    if block.has(Gate.PAGED_MIGRATIONS):
        books.put(UpgradeRow, UPGRADE_KEY, UpgradeRow(change.digest))


def record_upgrade_proposal(books: Books, number: int) -> None:
    """Name the proposal of the upgrade that has just been scheduled. It fails if the migration does."""
    if row := books.row(UpgradeRow, UPGRADE_KEY):
        books.put(UpgradeRow, UPGRADE_KEY, replace(row, proposal=number))


def upgrade_phase(books: Books) -> UpgradePhase:
    row = books.row(UpgradeRow, UPGRADE_KEY)
    return UpgradePhase.NONE if row is None else row.phase


def is_migrating(books: Books) -> bool:
    """Return whether the store is between two versions, so that no method may read it."""
    return upgrade_phase(books) in (UpgradePhase.MIGRATING, UpgradePhase.UNDOING)


def set_python(books: Books, block: BlockContext, change: SetPython) -> None:
    """Name the versions of Python for the blocks after this one."""
    if (entry := block.spec.application) is None:
        raise Refused(Reason.NO_APPLICATION)
    versions, present = tuple(sorted(set(change.versions))), _newest_pythons(books, entry.python)
    if len(versions) < len(change.versions) or not all(re.fullmatch(r"3\.[0-9]{2}", each) for each in versions):
        raise Refused(Reason.BAD_PROPOSAL, "versions (different ones, such as 3.15)")
    if any(each < OLDEST_PYTHON for each in versions):
        raise Refused(Reason.BAD_PROPOSAL, f"versions ({OLDEST_PYTHON} or newer)")
    if block.spec.engine != "simplex":
        raise Refused(Reason.BAD_PROPOSAL, "only a simplex network can change its Python")
    if versions == present:
        raise Refused(Reason.BAD_PROPOSAL, "these versions are in force")
    if set(versions).isdisjoint(present):
        raise Refused(Reason.BAD_PROPOSAL, f"name {present[-1]} too, until the nodes have moved")
    books.put(PythonRow, PythonRow.key((U64_MAX - block.height - 1).to_bytes(8)), PythonRow(versions))


def pythons_in_force(books: Books, genesis: Genesis) -> tuple[str, ...]:
    """Return the versions of Python in which validators may execute the next block."""
    assert genesis.application is not None
    return _newest_pythons(books, genesis.application.python)


def _newest_pythons(books: Books, founding: str) -> tuple[str, ...]:
    return next((row.versions for _, row in books.rows(PythonRow)), (max(founding, OLDEST_PYTHON),))


def python_history(state: Readable, spec: Chainspec, height: int) -> tuple[PythonLine, ...]:
    """Return the versions of Python from the genesis to the block after ``height``. The last ones are in force.

    The ledger does not record when a validator leaves release 0.7.0. So its Python counts until rules version 10.
    """
    assert spec.application is not None
    founding = spec.application.python
    lines = [PythonLine(0, (founding,) if founding >= OLDEST_PYTHON else (founding, OLDEST_PYTHON))]
    epochs = [epoch for version, epoch in activations(state).items() if Gate.METERED_APPLICATIONS.applies(version)]
    if founding < OLDEST_PYTHON and epochs and min(epochs) <= spec.epoch_of(height + 1):
        lines.append(PythonLine(min(epochs) * spec.parameters.epoch_blocks + 1, (OLDEST_PYTHON,)))
    voted = [PythonLine(U64_MAX - int.from_bytes(key[1:9]), row.versions) for key, row in Books(state).rows(PythonRow)]
    return *lines, *reversed(voted)
