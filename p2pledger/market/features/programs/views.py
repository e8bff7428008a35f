"""The views of stored programs, their tasks, and the causes of their movements.

Whoever knows a program's identifier may read its terms and files, which a counterparty needs. Its storage is read like
its account.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice

from p2pledger.engine.ledger import queries
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.membership import is_expelled
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.conditions.programs import ProgramRow
from p2pledger.market.feature import Receivable
from p2pledger.market.features.programs.alarms import wake_up_of
from p2pledger.market.features.programs.rows import Failing, File, FileRow, Slot, deployment_of, file_key, program_of
from p2pledger.market.holdings import queries as holding_queries
from p2pledger.market.holdings.movement import Movement
from p2pledger.market.reading.access import PAGE, NoView, Reading, optional
from p2pledger.market.reading.causes import ExecutedBlock, Explanation
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.market.programs import address_of
from p2pledger.primitives.responses.programs import (
    ProgramFile,
    ProgramLine,
    ProgramReceipt,
    Programs,
    ProgramStorage,
    RunReceipt,
    SlotLine,
    WakeUpLine,
)
from p2pledger.primitives.responses.views import TaskLine


def program(read: Reading, fields: Fields) -> ProgramLine:
    """One program."""
    identifier = fields.binary("program", 32)
    return _line(read, identifier, _require(read, identifier))


def programs(read: Reading, fields: Fields) -> Programs:
    """The programs of one party, or all that the reader may read."""
    party, after = optional(fields, "party"), optional(fields, "after")
    found: Iterator[tuple[bytes, ProgramRow | None]]
    if party:
        found = ((each, program_of(read.books, each)) for each in sorted(read.accounts(party)) if each > after)
    else:
        found = ((key[1:33], row) for key, row in read.books.rows(ProgramRow, after=ProgramRow.key(after)))
    readable = (_line(read, each, row) for each, row in found if row is not None and read.scope.may_read(each))
    lines = tuple(islice(readable, PAGE))
    return Programs(lines, lines[-1].program if len(lines) == PAGE else b"")


def program_file(read: Reading, fields: Fields) -> ProgramFile:
    """A program's code, bytecode, source or abi."""
    identifier, name = fields.binary("program", 32), fields.text("file", most=16)
    _require(read, identifier)
    if name.upper() not in File.__members__:
        raise NoView("unknown_file", "a program's file must be one of code, bytecode, source and abi")
    row = read.books.row(FileRow, file_key(identifier, File[name.upper()]))
    if row is None:
        raise NoView("unknown_file", f"the program's {name} is not published, or was deleted when it finished")
    return ProgramFile(identifier, name.lower(), row.content)


def program_storage(read: Reading, fields: Fields) -> ProgramStorage:
    """A page of a program's storage."""
    identifier, after = fields.binary("program", 32), optional(fields, "after")
    read.scope.require("the storage of", [identifier])
    _require(read, identifier)
    rows = read.books.rows(Slot, Slot.prefix(identifier), Slot.key(identifier, after) if after else None)
    lines = tuple(SlotLine(key[33:65], row.value, key) for key, row in islice(rows, PAGE))
    return ProgramStorage(lines, lines[-1].slot if len(lines) == PAGE else b"")


def program_receipt(read: Reading, fields: Fields) -> ProgramReceipt:
    """The receipt of a transaction with the gas, status and output of its runs, until the transaction expires."""
    row = queries.read_replay_row(read.version, fields.integer("valid_until"), fields.binary("transaction", 32))
    if row is None:
        raise NoView("unknown_transaction", "the transaction was not executed, or has expired since")
    return ProgramReceipt(row.height, row.code, row.operation, row.rule, tuple(RunReceipt(*run) for run in row.runs))


def _require(read: Reading, identifier: bytes) -> ProgramRow:
    row = program_of(read.books, identifier)
    if row is None:
        raise NoView("unknown_program", f"there is no program {identifier.hex()}")
    return row


def _line(read: Reading, identifier: bytes, row: ProgramRow) -> ProgramLine:
    stated, wake_up = deployment_of(read.books, identifier), wake_up_of(read.books, identifier)
    has_source, has_abi = (
        read.books.read(Table.PROGRAMS, file_key(identifier, each)) for each in (File.SOURCE, File.ABI)
    )
    knows_party = read.scope.may_read(identifier) or holder_of(read.known, stated.by) == row.party
    return ProgramLine(
        identifier,
        address_of(identifier),
        stated.name,
        "finished" if row.heir else "active",
        stated.by,
        row.party if knows_party else stated.by,
        stated.height,
        stated.time_ms,
        row.rules_version,
        stated.compiler,
        stated.source,
        stated.abi,
        has_source is not None,
        has_abi is not None,
        row.slots,
        row.used_slots,
        () if wake_up is None else (WakeUpLine(wake_up.at_ms, wake_up.due_ms, wake_up.failures, wake_up.failure),),
        row.heir,
        is_expelled(read.books, identifier),
    )


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the failed wake-ups that the party has deployed or asked for, and its programs whose storage is full."""
    if read.books.is_empty(Table.PROGRAMS):
        return
    failing: dict[bytes, bytes] = {}
    for account in sorted(accounts):
        failing.update({key[33:65]: account for key, _ in read.books.rows(Failing, Failing.prefix(account))})
        if (row := program_of(read.books, account)) is not None and not row.heir:
            failing.setdefault(account, row.party)
            if 0 < row.slots == row.used_slots:
                sentence = f"{_title(read, account)} uses all of its {row.slots:,} storage slots; reserve more"
                yield TaskLine("grow_program", account, row.party, 0, sentence)
    for identifier, account in sorted(failing.items()):
        if (wake_up := wake_up_of(read.books, identifier)) is not None and wake_up.failures:
            times = "once" if wake_up.failures == 1 else f"{wake_up.failures} times"
            sentence = f"the wake-up of {_title(read, identifier)} has failed {times}: {wake_up.failure}"
            yield TaskLine("wake_program", identifier, account, wake_up.due_ms, sentence)


def exposure(read: Reading) -> Iterator[Receivable]:
    """Yield each program's units as its deployer's secured debt. The creditor is unknown until there is an heir."""
    heirs = {
        key[1:33]: row.heir
        for key, row in read.books.rows(ProgramRow)
        if read.scope.may_read(key[1:33]) and (not read.subjects or read.subjects & {key[1:33], row.heir})
    }
    for line in holding_queries.holdings_of_all(read.version, list(heirs)):
        identifier, heir = line.account, heirs[line.account]
        name = "" if heir else f"program {identifier.hex()[:12]}"
        yield Receivable(heir or identifier, identifier, line.asset, "payments", line.holding.total, name)
        yield Receivable(heir or identifier, identifier, line.asset, "secured", line.holding.free, name)


def _title(read: Reading, identifier: bytes) -> str:
    return f'program "{deployment_of(read.books, identifier).name}"'


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    """Return the cause of a program's movement, with the program's name."""
    assert movement.purpose is not None, "every movement of a program names it"
    identifier = movement.purpose.identifier
    cause = BusinessCause.PROGRAM_PAYOUT if movement.source == identifier else BusinessCause.PROGRAM_PAYMENT
    return Explanation(cause, detail=deployment_of(block.after, identifier).name, subject=identifier)
