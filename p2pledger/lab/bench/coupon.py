"""Times the blocks of a coupon and a redemption for many holders, and the transfers that run meanwhile.

Only the ledger is measured, in processor time: each block's execution and its state root. Every hundredth holder has
pledged half of its units. While the holders are being recorded, transfers of the bond go through the Python rules
instead of the bulk path. Some transfers are timed between these blocks, and as many again afterwards.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Account, Holding, Lock, Table, holding_key, lock_key
from p2pledger.lab.bench.chain import START_MS, Chain
from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus
from p2pledger.primitives.chain.transactions import Define, Issue, Transfer
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.names import AssetKind, asset_id, genesis_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.text.dates import DAY_MS

_UNITS: Final = 1_000
_BOND, _CASH = asset_id("DE0005140008@CSDC"), asset_id("CNY@ICBC")
_NAMES: Final = {"csdc": ("depository", "issuer"), "icbc": ("bank",), "broker": ("broker",), "dealer": ("broker",)}


@dataclass(frozen=True, slots=True)
class Phase:
    """The processor time of one phase, which handled ``items`` items in ``blocks`` blocks.

    It is given for the median block, for the longest block, per item and in total.
    """

    what: str
    items: int
    blocks: int
    median_ms: float
    longest_ms: float
    item_us: float
    cpu_s: float = 0.0


class _Ledger(Chain):
    """A ledger with a widely held bond, whose issuer has announced and funded a coupon."""

    def __init__(self, holders: int) -> None:
        super().__init__(_NAMES)
        issuer, bank, broker = genesis_account_id("csdc"), genesis_account_id("icbc"), genesis_account_id("broker")
        today = START_MS // DAY_MS
        self._action = AnnounceAction(
            issuer, bytes(16), ActionKind.INTEREST, _BOND, 100, _CASH, 150, today, today + 2
        )  # fmt: skip
        for operation in (
            Define(_BOND, AssetKind.SECURITY, 0, issuer, "Bond"),
            Define(_CASH, AssetKind.MONEY, 2, bank, "Renminbi"),
            Issue(_BOND, broker, holders * _UNITS),
            Issue(_CASH, issuer, holders * _UNITS * 2),
            self._action,
            FundAction(self._action.id, _CASH, holders * _UNITS * 2),
        ):
            self.block(START_MS, [self.signed(operation, "csdc", "icbc")])
        self._spread(holders)

    def _spread(self, holders: int) -> None:
        """Write the holders' rows directly, since transfers would take longer than the whole measurement."""
        policy, broker = Account(Policy.of(self._maker.public_key)).encode(), genesis_account_id("broker")
        with self.version.branch() as branch:
            for number in range(holders - 1):
                holder = sha256(f"holder {number}".encode()).digest()
                pledged = _UNITS // 2 if number % 100 == 0 else 0
                branch.put(Table.ACCOUNTS, holder, policy)
                branch.put(Table.HOLDINGS, holding_key(_BOND, holder), Holding(_UNITS - pledged, pledged).encode())
                if pledged:
                    branch.put(Table.LOCKS, lock_key(_BOND, holder, broker), Lock(pledged).encode())
            branch.put(Table.HOLDINGS, holding_key(_BOND, broker), Holding(_UNITS).encode())
            self.version = branch.commit()
        self.version.root()

    @property
    def action(self) -> ActionRow:
        row = Books(self.version).row(ActionRow, ActionRow.key(self._action.id))
        assert row is not None, "the coupon is gone"
        return row

    def call(self, holders: int, time_ms: int) -> None:
        """Announce the redemption for the next day, and fund it."""
        day, amount = time_ms // DAY_MS, holders * _UNITS * 100
        self._action = replace(
            self._action,
            salt=b"\1" * 16,
            kind=ActionKind.REDEMPTION,
            amount=10_000,
            record_day=day,
            payment_day=day + 1,
        )
        for each in (Issue(_CASH, self._action.by, amount), self._action, FundAction(self._action.id, _CASH, amount)):
            self.block(time_ms, [self.signed(each, "csdc", "icbc")])

    def transfers(self, count: int) -> list[bytes]:
        """Return transfers of one bond, back and forth."""
        pairs = (("broker", "dealer"), ("dealer", "broker"))
        return [
            self.signed(Transfer(genesis_account_id(source), genesis_account_id(target), _BOND, 1), source)
            for source, target in (pairs[number % 2] for number in range(count))
        ]


def measure(holders: int, transfers: int) -> Iterator[Phase]:
    """Pay a coupon to ``holders`` holders, then redeem the bond. Each block in between has ``transfers`` transfers."""
    ledger = _Ledger(holders)
    record_ms = ledger.action.record_ms
    writing, trading = [], []
    while ledger.action.status < ActionStatus.RECORDED:
        writing.append(ledger.block(record_ms)[1])
        if ledger.action.status is ActionStatus.RECORDING:
            # No scheduled task is due at this block time, so only the transfers count.
            trading.append(ledger.block(record_ms - 1, ledger.transfers(transfers))[1])
    yield phase_of("holders written down", holders, writing)
    yield phase_of("transfers of the bond meanwhile", transfers * len(trading), trading)
    again = [ledger.block(record_ms, ledger.transfers(transfers))[1] for _ in trading]
    yield phase_of("the same afterwards", transfers * len(again), again)
    paying = []
    while ledger.action.status is not ActionStatus.PAID:
        paying.append(ledger.block(ledger.action.pay_ms)[1])
    row = ledger.action
    assert row.paid == row.due == holders * _UNITS * 3 // 2, "not everybody got 15.00"
    yield phase_of("holders paid", holders, paying)
    ledger.call(holders, row.pay_ms)
    redeeming = [ledger.block(ledger.action.pay_ms)[1]]
    while ledger.action.paid_to:
        redeeming.append(ledger.block(ledger.action.pay_ms)[1])
    pledged = len(range(0, holders - 1, 100)) * _UNITS // 2
    assert ledger.action.paid == (holders * _UNITS - pledged) * 100, "not all free units were redeemed"
    yield phase_of("holders redeemed", holders, redeeming)


def phase_of(what: str, items: int, seconds: Sequence[float]) -> Phase:
    ordered = sorted(seconds) or [0.0]
    middle = ordered[len(ordered) // 2]
    cpu_s = sum(ordered)
    return Phase(what, items, len(seconds), 1e3 * middle, 1e3 * ordered[-1], 1e6 * cpu_s / max(1, items), cpu_s)
