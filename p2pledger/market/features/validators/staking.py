"""The rules that pay, stake and unstake native money.

A stake is a separate row (``tables.Stake``). Staked money is not free, so nothing else can spend, lock or restrict it,
and no securities transfer affects its age. Only its owner can withdraw it, and only producing a block with it (pos)
resets its age. The table STAKED sums the stakes of each key. Under dpos ``elections/ranking.py`` orders them, and
under pos ``elections/stake_total.py`` adds them up.

A freeze of everything keeps an account from staking, and from paying its money to another that would. Existing
stakes go on: regulators who could switch stakes off would choose the producers, and the voters who can dismiss them.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.elections.pos import coin_age
from p2pledger.engine.ledger.elections.ranking import rerank
from p2pledger.engine.ledger.elections.stake_total import MAX_SLOWDOWN, add_to_total, stake_total
from p2pledger.engine.ledger.tables import Issued, PartRow, Stake, Staked, Table, engine_key
from p2pledger.market.conditions.orders import NativeFreeze, name_of
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.conditions.programs import require_no_program
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import (
    BlockContext,
    Refused,
    require_account,
    require_amount,
    require_native_balance,
    require_no_overflow,
)
from p2pledger.primitives.chain import transactions as tx
from p2pledger.primitives.chain.parameters import FORK_HORIZON, SLOTS_PER_BLOCK
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.reasons import Reason

STAKED_ENGINES = ("pos", "dpos")
"""The engines that choose by stake."""


@dataclass(frozen=True, slots=True)
class WithdrawnStake(PartRow):
    """The amount of a withdrawn stake under proof of stake, keyed by the stake's identifier.

    The row is kept for as long as a node could notice a fork from before the withdrawal, and prevents reuse of the
    identifier with another amount. Each side of a fork weighs the other side's producers by their stake identifiers, so
    both sides could halt if one identifier had two amounts.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 215

    amount: int
    until_height: int


def forget_stake(books: Books, block: BlockContext, reference: bytes) -> int:
    """Delete the row of a withdrawn stake, or wait longer if blocks have been slow."""
    row = books.row(WithdrawnStake, WithdrawnStake.key(reference))
    if row is not None and block.height < row.until_height:
        _schedule_forgetting(books, block, reference, row.until_height)
    elif row is not None:
        books.put(WithdrawnStake, WithdrawnStake.key(reference), None)
    return 1


def _schedule_forgetting(books: Books, block: BlockContext, stake: bytes, height: int) -> None:
    wait_ms = (height - block.height) * SLOTS_PER_BLOCK * block.spec.parameters.slot_ms
    schedule(books, block.time_ms + wait_ms, DueKind.FORGET_STAKE, stake)


def _remember_withdrawal(books: Books, block: BlockContext, stake: bytes, amount: int) -> None:
    until_height = block.height + FORK_HORIZON + block.spec.parameters.finality_depth
    if books.row(WithdrawnStake, WithdrawnStake.key(stake)) is None:
        _schedule_forgetting(books, block, stake, until_height)
    books.put(WithdrawnStake, WithdrawnStake.key(stake), WithdrawnStake(amount, until_height))


def _require_remaining_stake(books: Books, stake: Stake) -> None:
    """Refuse a withdrawal if the remaining stake would hardly ever win a slot.

    The chain would stall, because only a block can lower the difficulty or add a stake.
    """
    if (total := stake_total(books)) is None:
        return
    if not total.is_complete:
        raise Refused(Reason.STAKE_NEEDED, rule="stakes are being added up after the upgrade: try again")
    if total.amount - stake.amount < (needed := max(1, -(-total.average // MAX_SLOWDOWN))):
        raise Refused(Reason.STAKE_NEEDED, rule=f"{needed:,} must stay staked")
    is_listed = stake.key in total.producers
    needed = max(
        # Until the list is full, any stake may be producing.
        needed if total.producers and total.has_too_few_producers else 0,
        max(1, -(-total.producing_average // MAX_SLOWDOWN)) if is_listed else 0,
    )
    if total.producing - stake.amount * is_listed < needed:
        raise Refused(Reason.STAKE_NEEDED, rule=f"{needed:,} must stay staked on recent producers")


def issue_native(books: Books, account: bytes, amount: int) -> None:
    """Create native money in an account. Refuses ``unknown_account`` and ``overflow``."""
    require_account(books, account)
    issued = (books.row(Issued, engine_key(0)) or Issued(0)).amount
    require_no_overflow(issued, amount)
    books.put(Issued, engine_key(0), Issued(issued + amount))
    books.put_native_balance(account, books.native_balance(account) + amount)


def _require_unfrozen(books: Books, block: BlockContext, account: bytes) -> None:
    """Refuse with ``order_stops`` if a freeze of all assets stands over the account or its party (pos and dpos)."""
    for subject in dict.fromkeys((account, holder_of(books, account))):
        for key, row in books.rows(NativeFreeze, NativeFreeze.prefix(subject)):
            if (row.all_accounts or subject == account) and not 0 < row.expires_ms < block.time_ms:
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

    def execute(self, books: Books, operation: tx.Pay, block: BlockContext) -> None:
        source, target, amount = operation.source, operation.target, operation.amount
        require_amount(amount)
        if source == target:
            raise Refused(Reason.SAME_ACCOUNT)
        require_account(books, target)
        require_no_program(books, target)  # It has no way to spend native money.
        _require_unfrozen(books, block, source)
        free, there = require_native_balance(books, source, amount), books.native_balance(target)
        require_no_overflow(there, amount)
        books.put_native_balance(source, free - amount)
        books.put_native_balance(target, there + amount)


class StakeRule:
    """Stakes native money on the key of a producer (pos) or delegate (dpos).

    who may     the owner of the native money
    signed by   account
    needs       an engine that uses stakes; an unused identifier; enough native money; from rules version 5 on, no
                freeze of all the account's assets, and under pos no recently withdrawn stake with this identifier and
                another amount
    changes     the amount moves from the account into a new stake, dated at this height; the key's total stake
                increases
    refuses     wrong_engine, zero_amount, stake_exists, order_stops, insufficient_native
    """

    def must_sign(self, books: Books, operation: tx.Stake) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: tx.Stake, block: BlockContext) -> None:
        account, amount, key = operation.account, operation.amount, operation.key
        if block.spec.engine not in STAKED_ENGINES:
            raise Refused(Reason.WRONG_ENGINE)
        require_amount(amount)
        if books.stake(operation.id) is not None:
            raise Refused(Reason.STAKE_EXISTS)
        if (withdrawn := books.row(WithdrawnStake, WithdrawnStake.key(operation.id))) and withdrawn.amount != amount:
            raise Refused(Reason.STAKE_EXISTS, rule="withdrawn recently: use another salt")
        _require_unfrozen(books, block, account)
        free = require_native_balance(books, account, amount)
        behind = books.staked(key)
        require_no_overflow(behind.amount, amount)
        books.put_native_balance(account, free - amount)
        books.put_stake(operation.id, Stake(account, amount, block.height, key))
        books.put_staked(key, Staked(behind.amount + amount, behind.rows + 1))
        rerank(books, key, behind.amount)
        add_to_total(books, key, amount)


class UnstakeRule:
    """Withdraws a whole stake.

    who may     the owner of the stake
    signed by   account
    needs       a stake of the account with this identifier; under pos from rules version 5 on, other stakes of at least
                1/16 of the recent average of all stake, and likewise among the keys of the last 64 blocks, if its
                key is one of them; in the first 62 blocks of version 5, the keys that have made a block must
                keep 1/16 of the average of all stake
    changes     the stake is deleted, and its amount returns to the account; the key's total stake decreases
    refuses     unknown_stake, stake_needed
    """

    def must_sign(self, books: Books, operation: tx.Unstake) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: tx.Unstake, block: BlockContext) -> None:
        row = books.stake(operation.stake)
        if row is None or row.account != operation.account:
            raise Refused(Reason.UNKNOWN_STAKE)
        free, behind = books.native_balance(row.account), books.staked(row.key)
        require_no_overflow(free, row.amount)
        _require_remaining_stake(books, row)
        books.put_stake(operation.stake, None)
        books.put_staked(row.key, Staked(behind.amount - row.amount, behind.rows - 1))
        rerank(books, row.key, behind.amount)
        add_to_total(books, row.key, -row.amount, coin_age(row, block.height, block.spec.parameters.coin_age_cap))
        books.put_native_balance(row.account, free + row.amount)
        if block.spec.engine == "pos" and block.has(Gate.STAKES_KEEP_THEIR_AMOUNT):
            _remember_withdrawal(books, block, operation.stake, row.amount)
