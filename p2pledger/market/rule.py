"""The interface of an operation's rule, its block context, and its refusals."""

from __future__ import annotations

from collections.abc import Hashable, Iterator
from dataclasses import dataclass, field
from typing import Any, Final, Protocol

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.outcome import Fault
from p2pledger.engine.ledger.tables import Account, Asset
from p2pledger.market.gas import GasBudget
from p2pledger.market.slow_paths import SlowPath
from p2pledger.market.steps import StepBudget
from p2pledger.primitives.applications.usage import Usage
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.reasons import MAX_RULE_BYTES, Reason, reason_message
from p2pledger.primitives.schema.schemas import Operation

MATCHES_PER_BLOCK: Final = 2_048


@dataclass(slots=True)
class MatchBudget:
    """The number of order matches that a block may still make, beyond those covered by each order's work charge.

    The budget is kept outside the state, so that a failed transaction's matches still count against it.
    """

    left: int = MATCHES_PER_BLOCK

    def take(self, count: int) -> bool:
        """Consume this many matches, and return whether the budget had them."""
        if self.left < count:
            return False
        self.left -= count
        return True


@dataclass(slots=True)
class WorkMeter:
    """The current transaction's cost as reported by the rules, for its surcharge (``surcharges.py``).

    ``is_counted`` is set only while surcharges apply, from rules version 6 on. ``work`` is that of the transaction's
    matches, legs and searches.
    """

    is_counted: bool = False
    is_simple: bool = False
    has_unusual_input: bool = False
    """Whether an operation or the state meets a predicate of ``settlement/unusual.py``, which alone sets this."""
    slow_path: SlowPath | None = None
    """The last slow path that a rule has taken."""
    work: int = 0
    limit: int = 0

    def begin(self, limit: int, *, is_simple: bool) -> None:
        """Start to count a transaction."""
        self.is_counted, self.is_simple, self.work, self.limit = True, is_simple, 0, limit
        self.has_unusual_input, self.slow_path = False, None

    def note(self, path: SlowPath) -> None:
        """Record that a rule takes a branch which the compiled core leaves to Python."""
        self.slow_path = path

    @property
    def is_unusual(self) -> bool:
        """Whether the compiled core must leave the transaction to Python, if it is simple."""
        return self.has_unusual_input or self.slow_path is not None

    @property
    def is_still_simple(self) -> bool:
        """Whether the transaction is simple and not yet unusual. Otherwise no further case can change its surcharge."""
        return self.is_simple and not self.is_unusual

    def has_room(self, work: int) -> bool:
        return not self.is_counted or self.work + work <= self.limit

    def add(self, work: int) -> None:
        if self.is_counted:
            self.work += work


@dataclass(frozen=True, slots=True)
class BlockContext:
    """The block context of a transaction: everything besides the state on which rules may depend.

    A rule that differs by rules version asks ``has``.
    """

    height: int
    time_ms: int
    spec: Chainspec
    rules_version: int
    is_rerun: bool = False
    """Whether this is a second run, after the transaction crashed under a rules version without fault containment.

    The crashed run left no result that must stay the same, so a rule may apply the fix of a later version.
    """
    cut_off_ms: int = 0
    """The cut-off time that this settlement task has missed because of a backlog; 0 if it has missed none."""
    matches: MatchBudget = field(default_factory=MatchBudget, compare=False, repr=False)
    gas: GasBudget = field(default_factory=GasBudget, compare=False, repr=False)
    steps: StepBudget = field(default_factory=StepBudget, compare=False, repr=False)
    effort: WorkMeter = field(default_factory=WorkMeter, compare=False, repr=False)
    parent: core.Version | None = field(default=None, compare=False, repr=False)
    """The state before the block, while a block is executed."""
    prices: dict[Hashable, Any] = field(default_factory=dict, compare=False, repr=False)
    """The prices that this block's scheduled tasks have fixed, and that its later tasks may use again."""
    application_codes: dict[bytes, Any] = field(default_factory=dict, compare=False, repr=False)
    """The application's code that this block has found, by the encoded row that names it."""
    application_faults: list[Fault] = field(default_factory=list, compare=False, repr=False)
    """The exceptions that the application's methods have raised, for the node's log."""
    application_writes: list[int] = field(default_factory=list, compare=False, repr=False)
    """The sizes of the values that the application has written, by which the node limits its queues."""
    application_usage: Usage = field(default_factory=Usage, compare=False, repr=False)

    @property
    def as_of_ms(self) -> int:
        """The time that decides the day of a settlement attempt, and whether it is late."""
        return self.cut_off_ms or self.time_ms

    def has(self, gate: Gate) -> bool:
        """Return whether a gate applies in the block's rules version."""
        return self.rules_version >= gate.since


class Refused(InvalidInput):
    """An operation breaks a rule. The transaction's execution catches it, and its receipt reports it.

    ``rule`` names the obstacle, if it is not the operation's own rule: a permission, a regulatory order, an asset's
    holder rules or a calendar. It is cut to 64 bytes and stored with the receipt, so its text is part of the protocol.
    ``missing`` describes a shortage as (account, asset, needed, available). It serves later queries
    (``overview/shortages.py``), and is not part of the receipt.
    """

    def __init__(self, reason: Reason, rule: str = "", missing: tuple[bytes, bytes, int, int] | None = None) -> None:
        super().__init__(reason_message(reason), code=reason.title, why=rule)
        self.missing = missing
        self.reason = reason
        self.rule = truncate_rule_name(rule)


def truncate_rule_name(rule: str) -> str:
    """Truncate a rule's name to 64 bytes of UTF-8."""
    data = rule.encode()
    return rule if len(data) <= MAX_RULE_BYTES else data[:MAX_RULE_BYTES].decode("utf-8", "ignore")


class Rule[OperationT: Operation](Protocol):
    """The interface of an operation's rule: its required signers, and its effect."""

    def must_sign(self, books: Books, operation: OperationT, /) -> Iterator[bytes]: ...

    def execute(self, books: Books, operation: OperationT, block: BlockContext, /) -> None: ...


def require_account(books: Books, account: bytes) -> Account:
    """Return the account, or refuse with ``unknown_account``. The guards check its flags."""
    row = books.account(account)
    if row is None:
        raise Refused(Reason.UNKNOWN_ACCOUNT)
    return row


def require_asset(books: Books, asset: bytes) -> Asset:
    """Return the asset, or refuse with ``unknown_asset``. The guards check its flags."""
    row = books.row(Asset, asset)
    if row is None:
        raise Refused(Reason.UNKNOWN_ASSET)
    return row


def require_amount(amount: int) -> None:
    if amount == 0:
        raise Refused(Reason.ZERO_AMOUNT)


def require_no_overflow(total: int, amount: int) -> None:
    if total + amount > U64_MAX:
        raise Refused(Reason.OVERFLOW)


def require_native_balance(books: Books, account: bytes, amount: int) -> int:
    """Return the account's native money, or refuse if it is less than the amount."""
    free = books.native_balance(account)
    if free < amount:
        raise Refused(Reason.INSUFFICIENT_NATIVE)
    return free
