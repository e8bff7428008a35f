"""A coupon and a redemption for many holders: how long their blocks take, and what else moves meanwhile.

The ledger alone is measured, in processor time: each block is executed, with the root after it. Half of the units of
every hundredth holder are pledged. While the holders are written down, transfers of the bond are executed by the rules
in Python and not in bulk: some are measured between these blocks, and as many again when it is over.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import Final

from p2pledger import core
from p2pledger.ledger.books import Books
from p2pledger.ledger.chainspec import Chainspec
from p2pledger.ledger.genesis_state import genesis_state
from p2pledger.ledger.market.conditions.corporate_actions import ActionRow, ActionStatus
from p2pledger.ledger.tables import Account, Holding, Lock, Table, holding_key, lock_key
from p2pledger.ledger.transition import Outcome, execute_block
from p2pledger.primitives.blocks import Header, sign_batch
from p2pledger.primitives.codec import encode
from p2pledger.primitives.dates import DAY_MS
from p2pledger.primitives.genesis import Genesis, Member, Register
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.names import AssetKind, account_named, asset_id
from p2pledger.primitives.parameters import Parameters
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.rules import NEWEST_RULES
from p2pledger.primitives.transactions import Define, Issue, Operation, Transaction, Transfer
from p2pledger.primitives.validators import Validator

__all__ = ["Phase", "measure"]

_START_MS: Final = 1_772_409_600_000
_UNITS: Final = 1_000
_BOND, _CASH = asset_id("DE0005140008@CSDC"), asset_id("CNY@ICBC")
_NAMES: Final = {"csdc": ("depository", "issuer"), "icbc": ("bank",), "broker": ("broker",), "dealer": ("broker",)}
_LIMITS: Final = core.Limits(100_000, 256, 16, 65_536, 100_000)


@dataclass(frozen=True, slots=True)
class Phase:
    """``items`` of something in so many blocks: processor time of the middle and the longest block, and of an item."""

    what: str
    items: int
    blocks: int
    median_ms: float
    longest_ms: float
    item_us: float


class _Ledger:
    """A bond in the hands of many, whose issuer has announced a coupon and paid it in."""

    def __init__(self, holders: int) -> None:
        self._keys = {name: Keypair.from_seed(sha256(name.encode()).digest()) for name in _NAMES}
        self._maker = self._keys["csdc"]
        genesis = Genesis(
            name="bench",
            time_ms=_START_MS,
            validators=(Validator(self._maker.public_key, 1, "csdc"),),
            members=tuple(Member(name, Policy.of(self._keys[name].public_key), of) for name, of in _NAMES.items()),
            registers=(Register("CSDC", "csdc", "securities"), Register("ICBC", "icbc", "cash")),
            parameters=Parameters(replay_window=1_000_000),
        ).check()
        self._spec, self._salts, self._height = Chainspec.of(genesis), 0, 0
        self.version = genesis_state(genesis)
        issuer, bank, broker = account_named("csdc"), account_named("icbc"), account_named("broker")
        today = _START_MS // DAY_MS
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
            self.block(_START_MS, [self._signed(operation, "csdc", "icbc")])
        self._spread(holders)

    def _spread(self, holders: int) -> None:
        """Hands the bonds out, row by row: transfers would take longer than all that is measured."""
        policy, broker = Account(Policy.of(self._maker.public_key)).encode(), account_named("broker")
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
        """Announces the redemption for the next day, and pays it in."""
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
            self.block(time_ms, [self._signed(each, "csdc", "icbc")])

    def transfers(self, count: int) -> list[bytes]:
        """Of one bond, to and fro."""
        pairs = (("broker", "dealer"), ("dealer", "broker"))
        return [
            self._signed(Transfer(account_named(source), account_named(target), _BOND, 1), source)
            for source, target in (pairs[number % 2] for number in range(count))
        ]

    def block(self, time_ms: int, transactions: Sequence[bytes] = ()) -> tuple[Outcome, float]:
        """(what came of it, processor time in seconds)."""
        self._height += 1
        columns = []
        if transactions:
            unsigned = core.encode_batch(self._spec.network_id, self._maker.public_key, 0, self._height, transactions)
            columns = [core.scan_batch(sign_batch(unsigned, self._maker), self._spec.network_id, _LIMITS)]
        zero, height = bytes(32), self._height
        header = Header(
            self._spec.network_id, 0, height, height, zero, time_ms, self._maker.public_key, zero, zero, zero, zero
        )
        begun = time.thread_time()
        outcome = execute_block(
            self.version, columns, header=replace(header, protocol_version=NEWEST_RULES), spec=self._spec
        )
        taken = time.thread_time() - begun
        assert not any(outcome.codes), (outcome.receipt(0), outcome.rules)
        self.version = outcome.version
        return outcome, taken

    def _signed(self, operation: Operation, *signers: str) -> bytes:
        """With signatures of zeros: who signed is what counts here."""
        self._salts += 1
        salt, payer = self._salts.to_bytes(16, "big"), account_named(signers[0])
        body = Transaction(self._spec.network_id, self._height + 100_000, salt, payer, (operation,)).encode()
        keys = sorted(self._keys[name].public_key for name in signers)
        return b"\x92" + body + encode([(key, bytes(64)) for key in keys])


def measure(holders: int, transfers: int) -> Iterator[Phase]:
    """Pays a coupon to that many holders, and redeems them. Each block between has that many transfers of the bond."""
    ledger = _Ledger(holders)
    record_ms = ledger.action.record_ms
    writing, trading = [], []
    while ledger.action.status < ActionStatus.RECORDED:
        writing.append(ledger.block(record_ms)[1])
        if ledger.action.status is ActionStatus.RECORDING:
            # No due work at this time of the block: its transfers alone.
            trading.append(ledger.block(record_ms - 1, ledger.transfers(transfers))[1])
    yield _phase("holders written down", holders, writing)
    yield _phase("transfers of the bond meanwhile", transfers * len(trading), trading)
    again = [ledger.block(record_ms, ledger.transfers(transfers))[1] for _ in trading]
    yield _phase("the same afterwards", transfers * len(again), again)
    paying = []
    while ledger.action.status is not ActionStatus.PAID:
        paying.append(ledger.block(ledger.action.pay_ms)[1])
    row = ledger.action
    assert row.paid == row.due == holders * _UNITS * 3 // 2, "not everybody got 15.00"
    yield _phase("holders paid", holders, paying)
    ledger.call(holders, row.pay_ms)
    redeeming = [ledger.block(ledger.action.pay_ms)[1]]
    while ledger.action.paid_to:
        redeeming.append(ledger.block(ledger.action.pay_ms)[1])
    pledged = len(range(0, holders - 1, 100)) * _UNITS // 2
    assert ledger.action.paid == (holders * _UNITS - pledged) * 100, "not all free units were redeemed"
    yield _phase("holders redeemed", holders, redeeming)


def _phase(what: str, items: int, seconds: Sequence[float]) -> Phase:
    ordered = sorted(seconds) or [0.0]
    middle = ordered[len(ordered) // 2]
    return Phase(what, items, len(seconds), 1e3 * middle, 1e3 * ordered[-1], 1e6 * sum(ordered) / max(1, items))
