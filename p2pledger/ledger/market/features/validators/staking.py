"""The rules that pay, stake and unstake native money.

A stake is a separate row (``tables.Stake``). Staked money is not free, so nothing else can spend, lock or restrict it,
and no securities transfer affects its age. Only its owner can withdraw it, and only producing a block with it (pos)
resets its age. The table STAKED sums the stakes of each key, and under dpos ``elections/ranking.py`` orders them.

A freeze of everything keeps an account from staking, and from paying its money to another that would. Existing
stakes go on: regulators who could switch stakes off would choose the producers, and the voters who can dismiss them.
"""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.ledger.books import Books
from p2pledger.ledger.elections.ranking import rerank
from p2pledger.ledger.market.conditions.orders import NativeFreeze, name_of
from p2pledger.ledger.market.conditions.parties import holder_of
from p2pledger.ledger.market.conditions.programs import require_no_program
from p2pledger.ledger.rule import BlockContext, Refused, require_account, require_amount, require_native, require_room
from p2pledger.ledger.tables import Issued, Stake, Staked, engine_key
from p2pledger.primitives.chain import transactions as tx
from p2pledger.primitives.reasons import Reason

__all__ = ["STAKED_ENGINES", "PayRule", "StakeRule", "UnstakeRule", "issue_native"]

STAKED_ENGINES = ("pos", "dpos")
"""The engines that choose by stake."""


def issue_native(books: Books, account: bytes, amount: int) -> None:
    """Create native money in an account. Refuses ``unknown_account`` and ``overflow``."""
    require_account(books, account)
    issued = (books.row(Issued, engine_key(0)) or Issued(0)).amount
    require_room(issued, amount)
    books.put(Issued, engine_key(0), Issued(issued + amount))
    books.put_native(account, books.native(account) + amount)


def _require_unfrozen(books: Books, place: BlockContext, account: bytes) -> None:
    """Refuse with ``order_stops`` if a freeze of all assets stands over the account or its party (pos and dpos)."""
    for subject in dict.fromkeys((account, holder_of(books, account))):
        for key, row in books.rows(NativeFreeze, NativeFreeze.prefix(subject)):
            if (row.all_accounts or subject == account) and not 0 < row.expires_ms < place.time_ms:
                raise Refused(Reason.ORDER_STOPS, rule=name_of(key[33:65]))


class PayRule:
    """Moves native money from one account to another.

    who may     the owner of the native money
    signed by   source
    needs       an existing target; enough native money in the source; under pos and dpos from rules version 5 on, no
                freeze of all its assets
    changes     the amount moves from the source to the target
    refuses     zero_amount, same_account, unknown_account, program_account, order_stops, insufficient_native
    """

    def must_sign(self, books: Books, operation: tx.Pay) -> Iterator[bytes]:
        yield operation.source

    def execute(self, books: Books, operation: tx.Pay, place: BlockContext) -> None:
        source, target, amount = operation.source, operation.target, operation.amount
        require_amount(amount)
        if source == target:
            raise Refused(Reason.SAME_ACCOUNT)
        require_account(books, target)
        require_no_program(books, target)  # It has no way to spend native money.
        _require_unfrozen(books, place, source)
        free, there = require_native(books, source, amount), books.native(target)
        require_room(there, amount)
        books.put_native(source, free - amount)
        books.put_native(target, there + amount)


class StakeRule:
    """Stakes native money on the key of a producer (pos) or delegate (dpos).

    who may     the owner of the native money
    signed by   account
    needs       an engine that uses stakes; an unused identifier; enough native money; from rules version 5 on, no
                freeze of all the account's assets
    changes     the amount moves from the account into a new stake, dated at this height; the key's total stake
                increases
    refuses     wrong_engine, zero_amount, stake_exists, order_stops, insufficient_native
    """

    def must_sign(self, books: Books, operation: tx.Stake) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: tx.Stake, place: BlockContext) -> None:
        account, amount, key = operation.account, operation.amount, operation.key
        if place.spec.engine not in STAKED_ENGINES:
            raise Refused(Reason.WRONG_ENGINE)
        require_amount(amount)
        if books.stake(operation.id) is not None:
            raise Refused(Reason.STAKE_EXISTS)
        _require_unfrozen(books, place, account)
        free = require_native(books, account, amount)
        behind = books.staked(key)
        require_room(behind.amount, amount)
        books.put_native(account, free - amount)
        books.put_stake(operation.id, Stake(account, amount, place.height, key))
        books.put_staked(key, Staked(behind.amount + amount, behind.rows + 1))
        rerank(books, key, behind.amount)


class UnstakeRule:
    """Withdraws a whole stake.

    who may     the owner of the stake
    signed by   account
    needs       a stake of the account with this identifier
    changes     the stake is deleted, and its amount returns to the account; the key's total stake decreases
    refuses     unknown_stake
    """

    def must_sign(self, books: Books, operation: tx.Unstake) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: tx.Unstake, place: BlockContext) -> None:
        row = books.stake(operation.stake)
        if row is None or row.account != operation.account:
            raise Refused(Reason.UNKNOWN_STAKE)
        free, behind = books.native(row.account), books.staked(row.key)
        require_room(free, row.amount)
        books.put_stake(operation.stake, None)
        books.put_staked(row.key, Staked(behind.amount - row.amount, behind.rows - 1))
        rerank(books, row.key, behind.amount)
        books.put_native(row.account, free + row.amount)
