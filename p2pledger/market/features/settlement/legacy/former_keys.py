"""Rules version 8: finds the trades of a newly registered account under their *former keys*.

In those keys the account stands for itself. Later versions let an instruction wait until the trades have new keys.
"""

from __future__ import annotations

from itertools import count, product
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import Rekeying, holder_of
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.features.settlement.trade.trade_keys import KeyedInstruction, TradeKey
from p2pledger.market.features.settlement.upgrades.earlier_trades import list_trade_of
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.work import MAX_EFFORT, SEARCH_STEP_WORK
from p2pledger.primitives.reasons import Reason

MAX_FORMER_STEPS: Final = MAX_EFFORT // SEARCH_STEP_WORK
"""The limit on the former keys, and the rows under them, that an operation reads."""


def list_from_former_keys(books: Books, block: BlockContext, key: TradeKey) -> None:
    """List the trades that have got a trade key by a registration whose pass has not ended."""
    firms = [holder_of(books, each) for each in key.firms]
    registered = [_newly_registered(books, firm) for firm in firms]
    if not any(registered):
        return
    block.effort.note(SlowPath.REGISTRATION)
    steps = count()

    def take_step() -> None:
        if next(steps) == MAX_FORMER_STEPS or not block.effort.has_room(SEARCH_STEP_WORK):
            raise Refused(Reason.NOT_PERMITTED, "accounts are being registered; send it again")
        block.effort.add(SEARCH_STEP_WORK)

    for ends in product([firms[0], *registered[0]], [firms[1], *registered[1]]):
        former = key._replace(firms=tuple(sorted(ends)))
        if former == key:
            continue
        take_step()
        for row_key, _ in books.rows(KeyedInstruction, KeyedInstruction.prefix(former.stem)):
            take_step()
            if books.row(InstructionRow, identifier := row_key[38:70]):
                list_trade_of(books, key, identifier)


def _newly_registered(books: Books, firm: bytes) -> list[bytes]:
    return [key[33:65] for key, _ in books.rows(Rekeying, Rekeying.prefix(firm))]
