"""The application's version in force, and the scheduling of an upgrade that a vote has accepted."""

from __future__ import annotations

from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.hashing import ZERO_HASH
from p2pledger.primitives.market.changes import UpgradeApplication
from p2pledger.primitives.reasons import Reason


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


APPLICATION_KEY: Final = ApplicationRow.key()


def require_application(books: Books) -> ApplicationRow:
    """Return the version in force, or refuse with ``no_application``."""
    row = books.row(ApplicationRow, APPLICATION_KEY)
    if row is None:
        raise Refused(Reason.NO_APPLICATION)
    return row


def schedule_upgrade(books: Books, block: BlockContext, change: UpgradeApplication) -> None:
    """Have the next block switch to another version, after the wake-ups that are due earlier."""
    row = require_application(books)
    if (change.name, change.digest) == (row.name, row.digest):
        raise Refused(Reason.BAD_PROPOSAL, "this version is in force")
    if row.next_name:
        raise Refused(Reason.BAD_PROPOSAL, "another upgrade is about to take effect")
    if not (change.name.isascii() and change.name.isidentifier()):
        raise Refused(Reason.BAD_PROPOSAL, "name (of a class, in ASCII)")
    books.put(ApplicationRow, APPLICATION_KEY, replace(row, next_name=change.name, next_digest=change.digest))
    schedule(books, block.time_ms + 1, DueKind.UPGRADE_APPLICATION, ZERO_HASH)
