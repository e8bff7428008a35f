"""Blocks and their transactions, in readable notation."""

from __future__ import annotations

import re
import time
from array import array
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Annotated, Any, Final

from p2pledger import core
from p2pledger.client.access.directory import clocks_ahead_ms
from p2pledger.market.serving.contents import concerns
from p2pledger.primitives.applications.notation import call_text
from p2pledger.primitives.chain.idempotency import key_digest
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.codec import encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.applications import CallApplication
from p2pledger.primitives.market.drafts import without_stamp
from p2pledger.primitives.notation.operations import format_operation_fields
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.reasons import WHOLE_TRANSACTION, Reason, reason_message
from p2pledger.primitives.responses.applications import Rejection, rejection_of
from p2pledger.primitives.responses.idempotency import KeyHolder, KeyUse, KeyUses
from p2pledger.primitives.schema.field_types import Account, Digest
from p2pledger.primitives.schema.schemas import Operation, operation_name, within
from p2pledger.services.web.read_context import ReadContext
from p2pledger.services.web.resources import Limit, Resource, read
from p2pledger.services.web.votes import Step, VoteLine, steps_of, votes_of

Height = Annotated[str, within(0, 20)]
BlockName = Annotated[str, within(1, 64)]


@dataclass(frozen=True, slots=True)
class BlockLine:
    """A final block. ``proposer`` is the validator's name. ``refused`` counts its refused transactions; it is null
    unless the reader may read everything."""

    height: int
    id: bytes
    time_ms: int
    proposer: str
    epoch: int
    view: int
    transactions: int
    refused: int | None


@dataclass(frozen=True, slots=True)
class Blocks:
    """A page of blocks, the newest first."""

    lines: tuple[BlockLine, ...]
    next: str


@dataclass(frozen=True, slots=True)
class BlockAnswer:
    """A block. ``state_root`` and ``receipts_root`` are its parent's results; its own are in the next header."""

    block: BlockLine
    parent: bytes
    proposer_key: bytes
    batches: tuple[bytes, ...]
    parent_state_root: bytes
    parent_receipts_root: bytes
    rules_version: int
    steps: tuple[Step, ...]
    votes: tuple[VoteLine, ...]


@dataclass(frozen=True, slots=True)
class OperationLine:
    """An operation by its name, with its fields as people write them (see 'p2pledger docs operations')."""

    operation: str
    fields: Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class TransactionLine:
    """A transaction of a block.

    ``code`` is the outcome, and ``reason`` its description. ``refused_operation`` counts from 0. ``rule`` names the
    rule or guard that refused it, if any.
    """

    index: int
    id: bytes
    code: str
    reason: str
    refused_operation: int | None
    rule: str
    fee_payer: bytes
    signers: tuple[bytes, ...]
    operations: tuple[OperationLine, ...]


@dataclass(frozen=True, slots=True)
class Transactions:
    """The transactions of a block that the reader may see, in order."""

    block: BlockLine
    lines: tuple[TransactionLine, ...]
    next: str


@dataclass(frozen=True, slots=True)
class TransactionAnswer:
    """The outcome of a transaction.

    ``transaction`` is null if it concerns other parties: then only its outcome is given. ``signed_for`` lists the
    readable accounts that it needed, and whose keys have signed it.
    """

    id: bytes
    code: str
    reason: str
    rule: str
    block: BlockLine
    transaction: TransactionLine | None
    steps: tuple[Step, ...]
    signed_for: tuple[bytes, ...] = ()
    rejection: Rejection | None = None


def block_line(context: ReadContext, height: int) -> BlockLine:
    """Return the summary of one block, for a list of blocks."""
    context.past.require_state(max(0, height - 1))
    header = context.block(height).header
    ids, codes, _ = context.past.index.receipts(height)
    refused = len(ids) // 32 - array("H", codes)[::2].count(0) if context.scope.reads_all else None
    proposer = context.validator(header.proposer)
    return BlockLine(height, header.id, header.time_ms, proposer, header.epoch, header.view, len(ids) // 32, refused)


def blocks(context: ReadContext, after: Height = "", limit: Limit = 50) -> Blocks:
    """Final blocks, the newest first."""
    newest = min(_number(after) - 1, context.height) if after else context.height
    # A page ends with the oldest block that is kept. The next one then says from which height on one can ask.
    below = -1 if (first := context.past.first_height) == 1 else min(first, newest) - 1
    lines = tuple([block_line(context, height) for height in range(newest, max(below, newest - limit), -1)])
    return Blocks(lines, str(lines[-1].height) if lines and lines[-1].height else "")


def _number(text: str) -> int:
    if not re.fullmatch("[0-9]{1,18}", text):
        raise InvalidInput(f"{text[:80]!r} is not a height", hint="Give a whole number", code="bad_height")
    return int(text)


def height_named(context: ReadContext, named: str) -> int:
    """Return the height of a block that is given by height or identifier."""
    if re.fullmatch("[0-9a-fA-F]{64}", named):
        height = context.past.finals.height_of(bytes.fromhex(named))
        if height is None and bytes.fromhex(named) == context.past.genesis.block.id:
            height = 0
    else:
        height = _number(named)
    if height is None or height > context.height:
        hint = f"The newest height that can be read is {context.height}"
        raise InvalidInput(f"there is no final block {named}", hint=hint, code="unknown_block")
    return height


def block(context: ReadContext, block: BlockName) -> BlockAnswer:
    """One final block, by its height or identifier."""
    height = height_named(context, block)
    line, found = block_line(context, height), context.block(height)
    header = found.header
    return BlockAnswer(
        line,
        header.parent,
        header.proposer,
        found.digests,
        header.parent_state_root,
        header.parent_receipts_root,
        header.protocol_version,
        steps_of(context, header),
        votes_of(context, header),
    )


def transactions(context: ReadContext, block: BlockName, after: Height = "", limit: Limit = 100) -> Transactions:
    """The transactions of a block, with their operations and outcomes."""
    height, first = height_named(context, block), _number(after) + 1 if after else 0
    lines: list[TransactionLine] = []
    _, codes, rules = context.past.index.receipts(height)
    for index, _, data in _signed(context, height, first):
        if not concerns(context.scope, data):
            continue
        if len(lines) == limit:
            return Transactions(block_line(context, height), tuple(lines), str(lines[-1].index))
        lines.append(_line(context, codes, rules, index, data))
    return Transactions(block_line(context, height), tuple(lines), "")


def _signed(context: ReadContext, height: int, first: int = 0) -> Iterator[tuple[int, int, bytes]]:
    """Yield (number, batch number, signed bytes) of a block's transactions from ``first`` on."""
    index, genesis = 0, context.past.genesis
    for batch, digest in enumerate(context.block(height).digests):
        columns = core.scan_batch(context.past.finals.batch(digest), genesis.network_id, limits_of(genesis.parameters))
        for at in range(max(0, first - index), columns.count):
            yield index + at, batch, columns.transaction(at)
        index += columns.count


def _line(context: ReadContext, codes: bytes, rules: Mapping[int, str], index: int, data: bytes) -> TransactionLine:
    signed = SignedTransaction.decode(data, limit_bytes=len(data))
    code, operation = (int.from_bytes(codes[4 * index + at : 4 * index + at + 2], "big") for at in (0, 2))
    body = signed.transaction
    return TransactionLine(
        index,
        signed.id,
        Reason(code).title,
        reason_message(code),
        None if not code or operation == WHOLE_TRANSACTION else operation,
        rules.get(index, ""),
        body.fee_payer,
        tuple(signed.signers),
        operation_lines(body.operations, context.names),
    )


def operation_lines(operations: Iterable[Operation], names: Names) -> tuple[OperationLine, ...]:
    """Convert operations to their names and readable fields."""

    def name_of(account: bytes) -> str:
        return names.name_of(account) or account.hex()

    lines = []
    for operation in without_stamp(operations):
        fields = format_operation_fields(operation, names)
        if isinstance(operation, CallApplication):
            fields["call"] = call_text(operation.method, operation.arguments, name_of)
        lines.append(OperationLine(operation_name(type(operation)), fields))
    return tuple(lines)


@dataclass(frozen=True, slots=True)
class KeyAnswer:
    """The recent uses of an idempotency key, the earliest first. ``is_enforced`` is false before rules version 7.

    ``held_by_draft`` is the transaction of a settled draft that has used the key, and ``held_by_request`` the approval
    request that has it. Both are in hexadecimal, or empty.
    """

    is_enforced: bool
    lines: tuple[KeyUse, ...]
    held_by_draft: str
    held_by_request: str


def once(context: ReadContext, account: Account, key: Annotated[str, within(1, 1_024)]) -> KeyAnswer:
    """The recent successes of a fee payer with an idempotency key. No line means unknown, never unpaid."""
    at_ms = context.time_ms
    if context.height >= context.past.index.height:  # The last block of an idle network can be weeks old.
        at_ms = time.time_ns() // 1_000_000 + clocks_ahead_ms(context.directory)
    found: KeyUses = context.view("live_key_uses", at_ms, account, key_digest(key), b"", b"", b"")
    holder: KeyHolder = context.view("key_holder", account, key_digest(key))
    return KeyAnswer(found.is_enforced, found.lines, holder.draft, holder.request)


def transaction(context: ReadContext, id: Digest) -> TransactionAnswer:
    """The outcome of a transaction, and the time of each step."""
    [outcome] = context.past.index.outcomes([id])
    if outcome is None or outcome.height > context.height:
        hint = "It may still be pending. It cannot be included after the height until which it is valid"
        if context.past.genesis.application:
            hint += ". A call that a node has refused in its trial is in no block"
        if context.past.index.base:
            hint += f". This node knows transactions from height {context.past.index.base + 1} on"
        raise InvalidInput(f"no final block has a transaction {id.hex()}", hint=hint, code="unknown_transaction")
    ids, codes, rules = context.past.index.receipts(outcome.height)
    index = next(at for at in range(len(ids) // 32) if ids[32 * at : 32 * at + 32] == id)
    _, batch, data = next(_signed(context, outcome.height, index))
    reported = _line(context, codes, rules, index, data) if concerns(context.scope, data) else None
    steps = steps_of(context, context.block(outcome.height).header, batch)
    signed_for = () if reported is None else _signed_for(context.at(outcome.height - 1), data)
    words = Reason(outcome.code).title, reason_message(outcome.code), outcome.rule
    rejection = rejection_of(Reason(outcome.code).title, outcome.rule)
    return TransactionAnswer(id, *words, block_line(context, outcome.height), reported, steps, signed_for, rejection)


def _signed_for(context: ReadContext, data: bytes) -> tuple[bytes, ...]:
    """Return the accounts that a transaction needs as signers and that have a key among its signatures.

    Accounts that the reader may not see are left out.
    """
    signed = SignedTransaction.decode(data, limit_bytes=len(data))
    accounts = [signed.transaction.fee_payer]
    with suppress(InvalidInput):  # It has more operations than the view takes.
        accounts += context.view(
            "signers", tuple([encode(each.values()) for each in signed.transaction.operations])
        ).accounts
    rows = {account: context.read.books.account(account) for account in accounts if context.scope.may_read(account)}
    keys = set(signed.signers)
    return tuple([account for account, row in rows.items() if row and any(key in keys for key, _ in row.policy.keys)])


_TAG: Final = "Chain"
RESOURCES: Final[tuple[Resource, ...]] = (
    read("/blocks", blocks, _TAG),
    read("/blocks/{block}", block, _TAG),
    read("/blocks/{block}/transactions", transactions, _TAG),
    read("/transactions/{id}", transaction, _TAG),
    read("/once", once, _TAG),
)
