"""The rows of programs. Every key begins with an account, so a closed network knows who may read the row."""

from __future__ import annotations

from enum import IntEnum
from typing import ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.programs import ProgramRow
from p2pledger.market.rule import Refused
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.reasons import Reason


@dataclass(frozen=True, slots=True)
class Deployment(PartRow):
    """A program's human-readable description, keyed by program."""

    table: ClassVar[Table] = Table.PROGRAMS
    kind: ClassVar[int] = 1

    by: bytes
    name: str
    compiler: str
    source: bytes
    abi: bytes
    height: int
    time_ms: int


class File(IntEnum):
    """The kinds of a program's files. The numbers are stored in keys."""

    CODE = 0
    BYTECODE = 1
    """The creation code with its arguments, which a reader needs in order to verify the program."""
    SOURCE = 2
    ABI = 3


@dataclass(frozen=True, slots=True)
class FileRow(PartRow):
    """The content of a program's file, keyed by program and ``File``."""

    table: ClassVar[Table] = Table.PROGRAMS
    kind: ClassVar[int] = 2

    content: bytes


@dataclass(frozen=True, slots=True)
class Slot(PartRow):
    """One non-zero value in a program's storage, keyed by program and storage key."""

    table: ClassVar[Table] = Table.PROGRAMS
    kind: ClassVar[int] = 3

    value: bytes


@dataclass(frozen=True, slots=True)
class Quota(PartRow):
    """A party's usage of its quota: its programs that are not cleared yet, and the storage slots reserved for them."""

    table: ClassVar[Table] = Table.PROGRAMS
    kind: ClassVar[int] = 4

    programs: int = 0
    slots: int = 0


@dataclass(frozen=True, slots=True)
class WakeUp(PartRow):
    """A program's single wake-up. ``asked_by`` made the call that led to it, and is notified of a failure.

    ``outage_ms`` is the outage that has delayed it. ``is_admitted``: it has waited for gas, and its turn has come.
    ``set_ms`` is when the program asked for it.
    """

    table: ClassVar[Table] = Table.PROGRAMS
    kind: ClassVar[int] = 5

    at_ms: int
    asked_by: bytes
    due_ms: int
    failures: int = 0
    failure: str = ""
    outage_ms: int = 0
    is_admitted: bool = False
    set_ms: int = 0


@dataclass(frozen=True, slots=True)
class Failing(PartRow):
    """The index of failed wake-ups, by ``asked_by`` and program."""

    table: ClassVar[Table] = Table.PROGRAMS
    kind: ClassVar[int] = 6


@dataclass(frozen=True, slots=True)
class Waiting(PartRow):
    """A wake-up that waits for gas, keyed by party, due time and program."""

    table: ClassVar[Table] = Table.PROGRAMS
    kind: ClassVar[int] = 7


@dataclass(frozen=True, slots=True)
class LastAdmitted(PartRow):
    """The party whose wake-up was admitted last. This single row exists while wake-ups wait."""

    table: ClassVar[Table] = Table.PROGRAMS
    kind: ClassVar[int] = 8

    party: bytes


def file_key(program: bytes, file: File) -> bytes:
    return FileRow.key(program, bytes((file,)))


def program_of(books: Books, program: bytes) -> ProgramRow | None:
    return books.row(ProgramRow, ProgramRow.key(program))


def require_program(books: Books, program: bytes) -> ProgramRow:
    """Return a program, finished or not, or refuse with ``unknown_program``."""
    row = program_of(books, program)
    if row is None:
        raise Refused(Reason.UNKNOWN_PROGRAM)
    return row


def require_active(books: Books, program: bytes) -> ProgramRow:
    """Return a program, or refuse with ``unknown_program`` or ``program_finished``."""
    row = require_program(books, program)
    if row.heir:
        raise Refused(Reason.PROGRAM_FINISHED)
    return row


def deployment_of(books: Books, program: bytes) -> Deployment:
    row = books.row(Deployment, Deployment.key(program))
    assert row is not None, "a program has no deployment"
    return row
