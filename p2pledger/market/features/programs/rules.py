"""The rules of the operations on programs. The transition has checked that their gas limits fit the block."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from hashlib import sha256
from types import MappingProxyType
from typing import Any, Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Account, Table
from p2pledger.market.conditions import orders, permissions
from p2pledger.market.conditions.account_counts import count_accounts
from p2pledger.market.conditions.held import disposable
from p2pledger.market.conditions.parties import (
    MAX_ACCOUNTS,
    Owner,
    PartyAccount,
    holder_of,
    require_party,
)
from p2pledger.market.conditions.programs import ProgramRow
from p2pledger.market.features.programs.alarms import wake_up_of
from p2pledger.market.features.programs.host import Host, ProgramPayment, accounts_at
from p2pledger.market.features.programs.lifecycle import run_wake_up
from p2pledger.market.features.programs.receipts import runs_in
from p2pledger.market.features.programs.rows import (
    Deployment,
    File,
    FileRow,
    Quota,
    deployment_of,
    file_key,
    require_active,
    require_program,
)
from p2pledger.market.features.programs.running import BYTE_GAS, CALL_GAS, require_returned, run
from p2pledger.market.gas import MAX_EVENT_BYTES_PER_PARTY
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.flags import AccountFlag
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, Rule
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.lookalikes import is_valid_name
from p2pledger.primitives.market.parties import AccountKind, Tier
from p2pledger.primitives.market.programs import (
    MAX_PROGRAMS,
    MAX_SLOTS,
    CallProgram,
    DeployProgram,
    GrowProgram,
    PublishProgramFile,
    SweepProgram,
    WakeProgram,
    address_of,
)
from p2pledger.primitives.policies import SUSPENDED_POLICY
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation

DEPLOY_GAS: Final = 100_000
ACCOUNT_GAS: Final = 250
"""The gas for each account of the deployer's party, because a deployment counts them."""


class DeployProgramRule:
    """Deploys a program, and runs its constructor.

    who may     an operator, depository, venue, issuer, bank or broker
    signed by   by
    needs       an unused salt; a printable name; room in the party's quota and among its accounts; a constructor that
                returns 1 to 24,576 bytes of code; from rules version 6 on, code that needs nothing which the machine
                lacks, and no seizure of the party's later credits
    changes     the program, its account, and whatever the constructor does
    refuses     not_permitted, bad_program, identifier_used, program_limit, order_stops, program_reverted, out_of_gas,
                program_fault
    """

    def must_sign(self, books: Books, operation: DeployProgram) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: DeployProgram, block: BlockContext) -> None:
        by, program, party = operation.by, operation.id, holder_of(books, operation.by)
        permissions.require(books, block, by, operation.code)
        require_party(books, by)
        if not all(is_valid_name(text) for text in (operation.name, operation.compiler) if text):
            raise Refused(Reason.BAD_PROGRAM, "name and compiler (printable characters)")
        if accounts_at(books, address_of(program)):
            raise Refused(Reason.IDENTIFIER_USED)
        _reserve(books, party, 1, operation.slots)
        if (count := count_accounts(books, block, party)) >= MAX_ACCOUNTS:
            raise Refused(Reason.PROGRAM_LIMIT, f"a party has at most {MAX_ACCOUNTS} accounts")
        orders.require_room_for_account(books, block, party, count)
        if block.has(Gate.SEGREGATED_ASSETS):  # The seizure would skip the new account.
            orders.require_no_party_seizure(books, block, party)

        books.put_account(program, Account(SUSPENDED_POLICY, int(AccountFlag.PROGRAM)))
        books.put(Owner, program, Owner(party, party, Tier.INVESTOR, AccountKind.OWN))
        books.put(PartyAccount, party + program, PartyAccount())
        orders.refresh_account(books, program)
        books.put(ProgramRow, ProgramRow.key(program), ProgramRow(party, block.rules_version, operation.slots))
        stated = operation.name, operation.compiler, operation.source, operation.abi
        books.put(Deployment, Deployment.key(program), Deployment(by, *stated, block.height, block.time_ms))
        books.put(FileRow, file_key(program, File.BYTECODE), FileRow(operation.bytecode))

        host = Host(books, block, program, by, operation.code, _allowances(books, block, operation))
        message = core.evm.Message(_sender(books, by), address_of(program), b"", operation.gas, code=operation.bytecode)
        base_gas = DEPLOY_GAS + ACCOUNT_GAS * count + BYTE_GAS * len(operation.bytecode)
        base_gas += (1 + len(operation.allowances)) * host.permission_gas()
        require_returned(run(host, block, "deploy", by, message, base_gas))


class CallProgramRule:
    """Calls a program.

    who may     anybody
    signed by   by
    needs       a program that has not finished; at most one allowance for each asset; a run that returns
    changes     whatever the program does
    refuses     not_permitted, unknown_program, program_finished, bad_program, program_reverted, out_of_gas,
                program_fault, program_limit
    """

    def must_sign(self, books: Books, operation: CallProgram) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: CallProgram, block: BlockContext) -> None:
        by, program = operation.by, operation.program
        permissions.require(books, block, by, operation.code)
        _require_runnable(books, block, program)
        host = Host(books, block, program, by, operation.code, _allowances(books, block, operation))
        message = core.evm.Message(_sender(books, by), address_of(program), operation.data, operation.gas)
        base_gas = CALL_GAS + (1 + len(operation.allowances)) * host.permission_gas()
        require_returned(run(host, block, "call", by, message, base_gas))


class PublishProgramFileRule:
    """Publishes a program's source or ABI.

    who may     anybody
    signed by   by
    needs       a program that has not finished, whose deployment states the hash of a file that is not published yet
    changes     the file
    refuses     not_permitted, unknown_program, program_finished, bad_program
    """

    def must_sign(self, books: Books, operation: PublishProgramFile) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: PublishProgramFile, block: BlockContext) -> None:
        program, digest = operation.program, sha256(operation.content).digest()
        permissions.require(books, block, operation.by, operation.code)
        require_active(books, program)
        stated = deployment_of(books, program)
        files = [file for file, wanted in ((File.SOURCE, stated.source), (File.ABI, stated.abi)) if wanted == digest]
        if not files:
            raise Refused(Reason.BAD_PROGRAM, "the deployment states no file with this hash")
        for file in files:
            if books.read(Table.PROGRAMS, file_key(program, file)) is not None:
                raise Refused(Reason.BAD_PROGRAM, "the file is published already")
            books.put(FileRow, file_key(program, file), FileRow(operation.content))


class WakeProgramRule:
    """Runs a failed wake-up again.

    who may     anybody
    signed by   by
    needs       a wake-up that has failed; a run that returns
    changes     whatever the program does; the wake-up ends
    refuses     not_permitted, unknown_program, program_finished, bad_program, program_reverted, out_of_gas,
                program_fault, program_limit
    """

    def must_sign(self, books: Books, operation: WakeProgram) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: WakeProgram, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        _require_runnable(books, block, operation.program)
        row = wake_up_of(books, operation.program)
        if row is None or not row.failures:
            raise Refused(Reason.BAD_PROGRAM, "no wake-up of this program has failed")
        require_returned(run_wake_up(books, block, operation.program, row, operation.by, operation.gas))


class GrowProgramRule:
    """Reserves more storage for a program.

    who may     the deployer's party
    signed by   by
    needs       a program that has not finished; more slots than it has; room in the party's quota
    changes     the program's reservation
    refuses     not_permitted, unknown_program, program_finished, bad_program, program_limit
    """

    def must_sign(self, books: Books, operation: GrowProgram) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: GrowProgram, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        row = require_active(books, operation.program)
        if holder_of(books, operation.by) != row.party:
            raise Refused(Reason.NOT_PERMITTED, "only the deployer reserves storage")
        if operation.slots <= row.slots:
            raise Refused(Reason.BAD_PROGRAM, f"{row.slots} slots are reserved already")
        _reserve(books, row.party, 0, operation.slots - row.slots)
        books.put(ProgramRow, ProgramRow.key(operation.program), replace(row, slots=operation.slots))


class SweepProgramRule:
    """Moves units that a finished program has left, or has received since, to its heir.

    who may     the heir
    signed by   by
    needs       a finished program with free units of the asset
    changes     the amount moves, or else all that no regulatory order holds
    refuses     not_permitted, unknown_program, unknown_asset, zero_amount, insufficient_free, the guards
    """

    def must_sign(self, books: Books, operation: SweepProgram) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: SweepProgram, block: BlockContext) -> None:
        program, asset = operation.program, operation.asset
        permissions.require(books, block, operation.by, operation.code)
        if require_program(books, program).heir != operation.by:
            raise Refused(Reason.NOT_PERMITTED, "only the heir of a finished program sweeps it")
        if block.has(Gate.ONLY_LIVE_PROGRAMS_COUNT):
            orders.refresh_account(books, program)  # An order over its party flags only those that ``accounts_of`` has.
        amount = operation.amount or disposable(books, block, asset, program)
        route = program, FREE_SPOT, operation.by, FREE_SPOT
        permissions.require(books, block, program, Transfer.code, asset=asset, amount=amount)
        purpose = Purpose(ProgramPayment(program), program)
        move(books, block, Movement(asset, *route, amount, Cause.OWNER, operation.code, purpose))


def _reserve(books: Books, party: bytes, programs: int, slots: int) -> None:
    quota = books.row(Quota, Quota.key(party)) or Quota()
    if quota.programs + programs > MAX_PROGRAMS:
        raise Refused(Reason.PROGRAM_LIMIT, f"a party has at most {MAX_PROGRAMS} programs")
    if quota.slots + slots > MAX_SLOTS:
        raise Refused(Reason.PROGRAM_LIMIT, f"the party can reserve {MAX_SLOTS - quota.slots} more slots")
    books.put(Quota, Quota.key(party), Quota(quota.programs + programs, quota.slots + slots))


def _require_runnable(books: Books, block: BlockContext, program: bytes) -> None:
    party = require_active(books, program).party
    if block.gas.event_bytes[party] >= MAX_EVENT_BYTES_PER_PARTY:
        # A transaction that had to wait for its own events would never fit, and never pay for its attempts.
        earlier = (each.report.program for each in runs_in(books.report_entries, has_failed=False))
        if not any(require_program(books, each).party == party for each in earlier):
            raise Refused(Reason.BLOCK_FULL)


def _sender(books: Books, account: bytes) -> bytes:
    """Return a signer's address. Refuse one that shares a program's address, so that nobody can pass for a program."""
    address = address_of(account)
    if books.scan_stored(Table.PROGRAMS, ProgramRow.prefix(address), None, 1):
        raise Refused(Reason.PROGRAM_ACCOUNT, "the caller has the address of a program")
    return address


def _allowances(books: Books, block: BlockContext, operation: DeployProgram | CallProgram) -> dict[bytes, int]:
    allowances: dict[bytes, int] = {}
    for each in operation.allowances:
        if each.asset in allowances:
            raise Refused(Reason.BAD_PROGRAM, "two allowances name one asset")
        permissions.require(books, block, operation.by, CallProgram.code, asset=each.asset, amount=each.amount)
        allowances[each.asset] = each.amount
    return allowances


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {
        DeployProgram: DeployProgramRule(),
        CallProgram: CallProgramRule(),
        PublishProgramFile: PublishProgramFileRule(),
        WakeProgram: WakeProgramRule(),
        GrowProgram: GrowProgramRule(),
        SweepProgram: SweepProgramRule(),
    }
)
