"""The processor time of dividends and splits for many holders, on a ledger without a node.

Each block is executed with its state root. After each action every holder is recounted (``register.py``). The work of
a node's index, which runs in a process of its own, is measured separately.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Account, Holding, Lock, Table, holding_key, lock_key
from p2pledger.lab.bench.chain import START_MS, Chain
from p2pledger.lab.bench.coupon import Phase, phase_of
from p2pledger.lab.bench.register import CASH_PER_HOLDER, MONEY, SHARE, Action, Register
from p2pledger.market.history.by_account import history_of
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.market.index.store import Index
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.transactions import Define, Issue
from p2pledger.primitives.garbage import pause_collector
from p2pledger.primitives.names import AssetKind, genesis_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.history import History
from p2pledger.primitives.text.dates import DAY_MS

_ISSUER: Final = genesis_account_id("csdc")
_CLAIMS_END_DAYS: Final = 40
"""The days after which the rows of a dividend's holders are deleted."""
_INDEXED_TOGETHER: Final = 50
"""The number of blocks that are indexed in one write. A lagging index writes about as many at once."""


class _Ledger(Chain):
    """A ledger on which the register's holders own the share."""

    def __init__(self, register: Register) -> None:
        super().__init__({"csdc": ("depository", "issuer"), "icbc": ("bank",)})
        bank = genesis_account_id("icbc")
        opening = (
            Define(SHARE, AssetKind.SECURITY, 0, _ISSUER, "Share"),
            Define(MONEY, AssetKind.MONEY, 2, bank, "Dollar"),
            Issue(SHARE, _ISSUER, sum(free + locked for _, free, locked in register.holdings())),
            Issue(MONEY, _ISSUER, len(register.accounts) * CASH_PER_HOLDER),
        )
        for operation in opening:
            self.block(START_MS, [self.signed(operation, "csdc", "icbc")])
        policy = Account(Policy.of(self._maker.public_key)).encode()
        with self.version.branch() as branch:  # Transactions would take longer than all that is measured.
            branch.delete(Table.HOLDINGS, holding_key(SHARE, _ISSUER))
            for account, free, locked in register.holdings():
                branch.put(Table.ACCOUNTS, account, policy)
                branch.put(Table.HOLDINGS, holding_key(SHARE, account), Holding(free, locked).encode())
                if locked:
                    branch.put(Table.LOCKS, lock_key(SHARE, account, bank), Lock(locked).encode())
            self.version = branch.commit()

    def run_until(self, end_ms: int, index: Index | None) -> tuple[list[float], list[float]]:
        """Run all tasks that are due by then. Return the processor seconds of each block, and of its indexing."""
        executing, indexing = [], []
        histories: list[History] = []
        while (due_ms := next_due_ms(self.version)) is not None and due_ms <= end_ms:
            before = self.version
            outcome, seconds = self.block(max(due_ms, self.header.time_ms))
            executing.append(seconds)
            if index is not None:
                begun = time.thread_time()
                with pause_collector():
                    # The index has only the measured blocks.
                    header = replace(self.header, height=index.height + 1 + len(histories))
                    histories.append(history_of(Block(header, ()), before, outcome, ()))
                    if len(histories) == _INDEXED_TOGETHER or (next_due_ms(self.version) or end_ms + 1) > end_ms:
                        index.write(histories)
                        histories = []
                indexing.append(time.thread_time() - begun)
        return executing, indexing


def measure(holders: int, actions: Sequence[Action], *, has_index: bool = False) -> Iterator[Phase]:
    """Run and time the corporate actions in order. Raises P2PLedgerError ``wrong_holdings`` if a recount fails."""
    register = Register(sha256(f"holder {number}".encode()).digest() for number in range(holders))
    ledger, day = _Ledger(register), START_MS // DAY_MS
    with ExitStack() as stack:
        index = None
        if has_index:
            folder = Path(stack.enter_context(TemporaryDirectory(prefix="p2pledger-bench-")))
            index = stack.enter_context(closing(Index(folder, ledger.header.network_id)))
        for action in actions:
            for operation in register.announce(action, _ISSUER, day)[1]:
                ledger.block(day * DAY_MS, [ledger.signed(operation, "csdc")])
            day += _CLAIMS_END_DAYS + 2  # Six weeks, so that each record date is a Monday.
            executing, indexing = ledger.run_until(day * DAY_MS, index)
            for asset in (SHARE, MONEY):
                rows = Books(ledger.version).rows(Holding, asset)
                register.recount(asset, {key[16:]: (row.free, row.locked) for key, row in rows}, _ISSUER)
            yield phase_of(action.value, holders, executing)
            if indexing:
                yield phase_of(f"{action.value}, in an index", holders, indexing)
