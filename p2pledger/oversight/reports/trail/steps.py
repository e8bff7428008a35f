"""Turns one block's evidence into a step of an audit trail. It reads single rows only, so each can be proved."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.receipts import Receipt
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.catalogue import RULES
from p2pledger.market.conditions.parties import holder_of, party_named
from p2pledger.market.features.contracts.rows import ContractRow
from p2pledger.market.history.marks import is_bookkeeping
from p2pledger.market.reading.readers import Reader
from p2pledger.market.rule import Refused
from p2pledger.oversight.reports.trail.contracts import Execution, executions_of, readable
from p2pledger.oversight.reports.trail.rows import Change, account_text, change_of, terms_text
from p2pledger.oversight.reports.trail.subject import Subject
from p2pledger.oversight.reports.trail.trading import is_order, order_change
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.approvals import APPROVAL_OPERATIONS, ExecuteApproved
from p2pledger.primitives.market.drafts import ExecuteDraft
from p2pledger.primitives.notation.operations import format_operation_fields
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.reasons import WHOLE_TRANSACTION, Reason
from p2pledger.primitives.schema.schemas import operation_name

_DEPENDANTS: Final = (Table.LEGS, Table.AFFIRMATIONS)
"""The tables whose rows retire with their instruction. A trail shows only the instruction's retirement."""


class _NotProvable(Exception):
    """Raised for a read of a range of rows, which cannot be proved."""


class Witness:
    """A state wrapper that records which rows were read, so that they can be proved. It refuses range scans."""

    def __init__(self, get: Callable[[int, bytes], bytes | None]) -> None:
        self._get = get
        self.seen: set[tuple[int, bytes]] = set()

    def get(self, table: int, key: bytes) -> bytes | None:
        if table == Table.SHARED and is_bookkeeping(table, key):
            return None  # Such rows only word a refusal, and files of earlier releases do not prove them.
        self.seen.add((table, key))
        return self._get(table, key)

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 0
    ) -> list[tuple[bytes, bytes]]:
        raise _NotProvable


@dataclass(frozen=True, slots=True)
class Executed:
    """A signed transaction, its index in the block, and its receipt."""

    index: int
    signed: bytes
    receipt: Receipt


@dataclass(frozen=True, slots=True)
class Evidence:
    """The rows and transactions of one block that concern the subject of an audit trail.

    ``has_scheduled_tasks`` is true if scheduled tasks caused some of the changes.
    """

    header: Header
    before: Witness
    after: Witness
    changed: tuple[tuple[Table, bytes], ...]
    transactions: tuple[Executed, ...]
    has_scheduled_tasks: bool


@dataclass(frozen=True, slots=True)
class Authority:
    """An account that had to sign a transaction.

    ``keys`` are the keys of its policy that signed, ``weight`` is their total weight, and ``threshold`` is the weight
    required.
    """

    who: str
    roles: tuple[str, ...]
    weight: int
    threshold: int
    policy_version: int
    keys: tuple[bytes, ...]
    draft: bytes = b""
    """The posted draft that the account signed earlier, instead of signing this transaction."""
    approval: bytes = b""
    """The approval request that ``keys`` signed, instead of signing this transaction."""


@dataclass(frozen=True, slots=True)
class Action:
    """A transaction in an audit trail: its operations in words, its signers, and its refusal (empty on success)."""

    transaction: bytes
    operations: tuple[str, ...]
    authorities: tuple[Authority, ...]
    refusal: str


@dataclass(frozen=True, slots=True)
class Step:
    """One block of an audit trail. Each change shows the values before and after the whole block."""

    height: int
    time_ms: int
    block: bytes
    has_scheduled_tasks: bool
    actions: tuple[Action, ...]
    changes: tuple[Change, ...]
    executions: tuple[Execution, ...] = ()
    """The contract's executions in this block. Only a contract's trail has any."""


def step_of(evidence: Evidence, scope: Reader | None = None, subject: Subject | None = None) -> Step:
    """Describe a block's evidence as a step. Without a ``scope``, it names the owners of all accounts."""
    header = evidence.header
    before, after = (Books(scope.known(each) if scope else each) for each in (evidence.before, evidence.after))
    actions = tuple(_action(each, before, after) for each in evidence.transactions)
    gone = {key for table, key in evidence.changed if table is Table.INSTRUCTIONS and not after.read(table, key)}
    shown = [(table, key) for table, key in evidence.changed if table not in _DEPENDANTS or key[:32] not in gone]
    worded = {
        at: order_change(at[1], before, after) if is_order(*at) else change_of(*at, before, after) for at in shown
    }
    changes = {place: change for place, change in worded.items() if change is not None}
    executions: tuple[Execution, ...] = ()
    for table, key in changes:
        if table is Table.CONTRACTS and key[0] == ContractRow.kind:
            changes[table, key] = readable(changes[table, key], key, before, after)
            if subject is not None and subject.kind == "contract" and key == ContractRow.key(subject.marks[0]):
                executions = executions_of(subject.marks[0], header, evidence.before, after)
    return Step(
        header.height,
        header.time_ms,
        header.id,
        evidence.has_scheduled_tasks,
        actions,
        tuple(changes.values()),
        executions,
    )


def _action(executed: Executed, before: Books, after: Books) -> Action:
    receipt = executed.receipt
    signed = SignedTransaction.decode(executed.signed, limit_bytes=len(executed.signed), known_id=receipt.id)
    names = _Names(decimals=_Decimals(after), books=after)
    accounts, operations = [signed.transaction.fee_payer], []
    for operation in signed.transaction.operations:
        plain = dict(format_operation_fields(operation, names))
        if isinstance(terms := getattr(operation, "terms", None), bytes):
            plain["terms"] = terms_text(terms)
        operations.append(f"{operation_name(type(operation))}: {_words(plain)}")
        for books in (before, after):  # What it refers to may have been made earlier in the same block.
            with suppress(Refused, _NotProvable):
                accounts += list(RULES[type(operation)].must_sign(books, operation))
                break
    first = signed.transaction.operations[0]
    is_authorised = receipt.succeeded or (
        0 < receipt.operation < WHOLE_TRANSACTION and receipt.code != Reason.UNAUTHORISED
    )
    drafts = (each.draft for each in signed.transaction.operations[:2] if isinstance(each, ExecuteDraft))
    draft = next(drafts, b"") if is_authorised else b""
    is_preparing = all(isinstance(each, APPROVAL_OPERATIONS) for each in signed.transaction.operations)
    authorities = []
    for account in dict.fromkeys(accounts):
        policies = [row.policy for books in (before, after) if (row := books.account(account))]
        signers, approval = signed.signers, b""
        if isinstance(first, ExecuteApproved) and first.by == account and is_authorised:
            signers, approval = first.keys, first.approval
        if policies:
            policy = next((each for each in policies if each.satisfied_by(signers)), policies[0])
            keys = {key: weight for key, weight in policy.keys if key in signers}
            party = party_named(before, holder_of(before, account)) or party_named(after, holder_of(after, account))
            who, roles = account_text(after, account), party.roles if party else ()
            weight = sum(keys.values())
            threshold = (
                1
                if isinstance(first, APPROVAL_OPERATIONS) and first.by == account and is_preparing
                else policy.threshold
            )
            earlier = draft if weight < threshold else b""
            authorities.append(Authority(who, roles, weight, threshold, policy.version, tuple(keys), earlier, approval))
    return Action(signed.id, tuple(operations), tuple(authorities), "" if receipt.succeeded else receipt.sentence)


def _words(plain: Any) -> str:
    if isinstance(plain, Mapping):
        return ", ".join(f"{name} {_words(value)}" for name, value in plain.items() if value and name != "salt")
    return f"[{'; '.join(map(_words, plain))}]" if isinstance(plain, list | tuple) else str(plain)


class _Decimals(Mapping[bytes, int]):
    """A mapping from an asset to its number of decimals. It supports look-ups, but not iteration."""

    def __init__(self, books: Books) -> None:
        self._books = books

    def __getitem__(self, asset: bytes) -> int:
        row = self._books.asset(asset) if asset else None
        if row is None:
            raise KeyError(asset)
        return row.decimals

    def __iter__(self) -> Iterator[bytes]:
        raise _NotProvable

    def __len__(self) -> int:
        raise _NotProvable


@dataclass(frozen=True, slots=True, kw_only=True)
class _Names(Names):
    books: Books

    def name_of(self, account: bytes) -> str | None:
        return account_text(self.books, account) if account else None
