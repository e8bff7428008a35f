"""Surcharges: a bound on the time that a block's transactions spend in Python (docs/operating/capacity.md).

A simple transaction is charged its cost in the core (``chain/work.py``), and voters can check that sum. But the state
decides whether the rules in Python are needed, which take a hundred times longer. So execution adds a surcharge:

    guarding     the simple transaction                        bears a surcharge     without budget left
    UNGUARDED    transfers, locks and releases without flags   never                 runs
    RULED        meets only rules that the core knows          if it is refused      ``block_full``
    GUARDED      meets any other flag                          always                ``block_full``

From rules version 6 on, orders and debts count only in the assets that they concern, and more transactions are simple.
Instructions and trading orders count as GUARDED in the unusual cases that ``features/settlement/unusual.py`` and
``market/slow_paths.py`` list. Their everyday refusals are free. Every transaction that runs in Python, simple or not,
also pays for the matches and searches that its charge does not cover.

All of this depends on the state and the transaction, never on the core that runs it. A core leaves each transaction
that bears a surcharge to Python, so only this module counts. A core that executed one would fork the chain, whereas
leaving too many to Python only costs time. ``tests/market/execution/test_surcharged_paths.py`` checks both. Without
budget, ``block_full`` follows from the operations' kinds and the flags, so the compiled core gives it at the speed of a
trade.

Half of the budget serves whoever comes first. The other half is reserved in equal parts for the makers of the block's
batches, so a flood through one node cannot shut out the clients of another.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from enum import IntEnum
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.receipts import Receipt
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.concerns import (
    BY_ASSET,
    RULED_ACCOUNT,
    RULED_ASSET,
    account_flags,
    is_concerned,
)
from p2pledger.market.conditions.omnibus import Seizing
from p2pledger.market.conditions.parties import holder_of, sub_account_of
from p2pledger.market.conditions.permissions import presumed_flags
from p2pledger.market.conditions.reorganisations import Reorganised
from p2pledger.market.conditions.rulebook import ArticleRow
from p2pledger.market.holdings.flags import AccountFlag, asset_flags
from p2pledger.market.holdings.stop import current_stop
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.transactions import Lock, Release, Transaction, Transfer
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.work import MAX_EFFORT, is_simple, surcharge_of
from p2pledger.primitives.market.channels import AppendEntry
from p2pledger.primitives.market.instructions import Affirm, Instruct, Settle
from p2pledger.primitives.market.links import Cross
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.market.trading import CancelTradingOrder, EnterTradingOrder
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation

FREE_REFUSALS: Final = (
    Reason.EXPIRED, Reason.TOO_FAR_AHEAD, Reason.DUPLICATE, Reason.FEE_TOO_LOW, Reason.UNAUTHORISED,
    Reason.CANNOT_PAY_FEE,
)  # fmt: skip
"""The refusal reasons for which a transaction of instructions or trading orders is not surcharged."""
FREE_TRADING_REFUSALS: Final = (
    Reason.TRADING_ORDER_ENDED, Reason.UNKNOWN_TRADING_ORDER, Reason.BOOK_CLOSED, Reason.BLOCK_FULL,
    Reason.IDENTIFIER_USED, Reason.INSUFFICIENT_FREE, Reason.NOT_FILLED, Reason.SELF_TRADE,
)  # fmt: skip
"""Further refusals without a surcharge, for an operation that enters or cancels a trading order."""
REPEAT_REFUSALS: Final = (Reason.ALREADY_DONE, Reason.KEY_REUSED)

_TRADING: Final = (EnterTradingOrder, CancelTradingOrder)
_DEALINGS: Final = (Instruct, Affirm, Settle, *_TRADING)
_OPEN: Final = 1
_SPENT: Final = 2


class Guarding(IntEnum):
    """The surcharge class of a simple transaction: never (UNGUARDED), if refused (RULED), or always (GUARDED)."""

    UNGUARDED = 0
    RULED = 1
    GUARDED = 2


def guarding_of(books: Books, transaction: Transaction, block: BlockContext) -> Guarding:
    """Return a transaction's surcharge class, judged on the state before it.

    A transaction that is not simple is UNGUARDED, because its base charge already covers running in Python.
    """
    if not is_simple(transaction.operations, block.rules_version):
        return Guarding.UNGUARDED
    if current_stop(books) is not None:
        return Guarding.GUARDED
    of_operations = (_of_operation(books, block, each) for each in transaction.operations)
    return max(_of_accounts(block, account_flags(books, transaction.fee_payer)), *of_operations)


def _of_operation(books: Books, block: BlockContext, operation: Operation) -> Guarding:
    match operation:
        case Transfer():
            return _of_holdings(books, block, operation.asset, operation.source, operation.target)
        case Lock() | Release():
            return _of_holdings(books, block, operation.asset, operation.account, operation.controller)
        case Allocate() if _is_usual_allocation(books, block, operation):
            found = _of_holdings(books, block, operation.asset, operation.account, holder_of(books, operation.account))
        case Cross() if not any(_is_reorganised(books, asset) for asset in (operation.asset, operation.target)):
            found = max(
                _of_holdings(books, block, each, operation.account) for each in (operation.asset, operation.target)
            )
        case Instruct() | Settle() | EnterTradingOrder() | CancelTradingOrder() | AppendEntry():
            found = _of_accounts(block, account_flags(books, operation.by))
        case Affirm():
            found = _of_accounts(block, account_flags(books, operation.account))
        case _:
            found = Guarding.GUARDED
    return max(found, Guarding.RULED)


def _of_accounts(block: BlockContext, flags: int) -> Guarding:
    if not block.has(Gate.FLAGS_BY_ASSET):
        return Guarding.GUARDED if flags else Guarding.UNGUARDED
    return Guarding.GUARDED if flags & ~RULED_ACCOUNT else Guarding.RULED if flags & ~BY_ASSET else Guarding.UNGUARDED


def _of_holdings(books: Books, block: BlockContext, asset: bytes, *accounts: bytes) -> Guarding:
    flags, of_asset = account_flags(books, *accounts), asset_flags(books, asset)
    if of_asset & ~RULED_ASSET or is_concerned(books, flags, asset, *accounts):
        return Guarding.GUARDED
    is_ruled = of_asset or (presumed_flags(books) and books.asset(asset) is not None)
    return max(_of_accounts(block, flags), Guarding.RULED if is_ruled else Guarding.UNGUARDED)


def _is_usual_allocation(books: Books, block: BlockContext, operation: Allocate) -> bool:
    """Return whether an allocation of omnibus shares is routine.

    It is routine if no vote has changed who may allocate, and no seizure, order or sub-account affects the shares.
    """
    if books.row(ArticleRow, ArticleRow.key(operation.article.name.encode())) is not None:
        return False
    target = operation.target if block.has(Gate.CUSTOMERS_ARE_OWNERS) else b""
    if any(sub_account_of(books, operation.account, each) for each in (operation.source, target)):
        return False
    owners = filter(None, (operation.account, operation.source, target))
    is_ordered = is_concerned(books, int(AccountFlag.ORDERED), operation.asset, *owners)
    return not is_ordered and not any(books.rows(Seizing, Seizing.prefix()))


def _is_reorganised(books: Books, asset: bytes) -> bool:
    return any(books.rows(Reorganised, Reorganised.prefix(asset)))


def _is_free(operations: Sequence[Operation], receipt: Receipt) -> bool:
    """Return whether a RULED transaction is exempt from the surcharge: it succeeded, or its refusal is routine."""
    if receipt.code in REPEAT_REFUSALS:
        # Only by applying these does the core learn whether they are GUARDED, so it leaves their repeats to Python.
        return not any(isinstance(each, Allocate | Cross) for each in operations)
    if receipt.succeeded or not isinstance(operations[0], _DEALINGS):
        return receipt.succeeded
    is_of_trading = receipt.operation < len(operations) and isinstance(operations[receipt.operation], _TRADING)
    return receipt.code in FREE_REFUSALS or (is_of_trading and receipt.code in FREE_TRADING_REFUSALS)


class Surcharges:
    """A block's budget for the extra charges on transactions that need the slow Python rules.

    The last surcharge may exceed the budget. From rules version 6 on, the block's largest surcharge is also left out
    when deciding whether a batch maker can still use its reserved share.
    """

    def __init__(
        self, branch: core.Branch, block: BlockContext, batches: Sequence[core.Columns], max_work: int, work: int
    ) -> None:
        """Start a block's budget. ``max_work`` is the block's limit, and ``work`` the static work of its batches."""
        self._branch, self._block = branch, block
        self._budget = max(max_work - work, max_work // 4, 1)
        self._makers = len({columns.maker for columns in batches})
        self._by_maker = Counter[bytes]()
        self._guarding = Guarding.UNGUARDED
        self.spent = 0
        self._largest = 0
        """The largest surcharge so far.

        It is tracked separately because it can exceed the whole budget, and must not use up the other batch makers'
        shares.
        """

    def has_room(self, maker: bytes) -> bool:
        """Return whether budget is left to surcharge the next transaction from the node ``maker``'s batches."""
        is_within_share = 2 * self._makers * self._by_maker[maker] < self._budget
        return 2 * self.spent < self._budget or (is_within_share and self.spent - self._largest < self._budget)

    def mode(self, maker: bytes) -> int:
        """Return the code that tells ``Branch.execute_plain`` whether this batch maker has surcharge budget left."""
        return _OPEN if self.has_room(maker) else _SPENT

    def admit(self, maker: bytes, transaction: Transaction) -> bool:
        """Return whether a transaction may run now. If so, call ``charge`` after it."""
        has_room = self.has_room(maker)
        self._guarding = guarding_of(Books(self._branch), transaction, self._block)
        if self._block.has(Gate.SIMPLE_DEALINGS):
            self._block.effort.begin(MAX_EFFORT if has_room else 0, is_simple=bool(self._guarding))
        return has_room or not self._guarding

    def charge(self, maker: bytes, transaction: Transaction, receipt: Receipt, size_bytes: int) -> None:
        """Charge the surcharge, if any, of the transaction that was admitted last."""
        effort, guarding, operations = self._block.effort, self._guarding, transaction.operations
        is_unusual = effort.is_counted and effort.is_unusual
        if guarding is Guarding.RULED and not is_unusual and _is_free(operations, receipt):
            return
        surcharge = effort.work
        if guarding:
            surcharge += surcharge_of(operations, self._branch.count(Table.PERMISSIONS), size_bytes)
        self.spent += surcharge
        self._by_maker[maker] += surcharge
        if self._block.has(Gate.SIMPLE_DEALINGS):
            self._largest = max(self._largest, surcharge)
