"""The room in which all walks draw what to do next: one for the machine of Hypothesis and for the seeded walk.

There is one method for each operation, by its name. It draws an operation that may well succeed where things stand: a
giver who has the units, an instruction that is ready to be locked, an order that still stands. Every now and then it
draws something foolish on purpose. ``spoilt`` takes any operation and breaks one of its fields by the field's kind, and
``careless`` breaks the transaction around it. Between them every refusal of the ledger can be met.

All choices come from one source of numbers, ``Dice``: a seeded generator, or draws of Hypothesis, which can then shrink
them. The room remembers what was made, to name it again; all else it reads from the state.
"""

from __future__ import annotations

import hashlib
import random
import zlib
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from typing import Any, Final, Protocol

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.queries import rows
from p2pledger.engine.ledger.rules_in_force import RulesRow
from p2pledger.engine.ledger.tables import Asset, Table
from p2pledger.engine.ledger.tables import Lock as LockRow
from p2pledger.engine.ledger.tables import Stake as StakeRow
from p2pledger.market.catalogue import RULES
from p2pledger.market.conditions.calendars import CalendarRow, calendar_key, weekday_of
from p2pledger.market.conditions.claims import Claim, Trusted
from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus
from p2pledger.market.conditions.instruments import InstrumentRow
from p2pledger.market.conditions.orders import NativeFreeze, OrderRow, OrderStatus
from p2pledger.market.conditions.published import PublishedValue, series_of
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.contracts.rows import ContractRow, pledges_of
from p2pledger.market.features.escrow.rules import EscrowRow, EscrowStatus
from p2pledger.market.features.offers.rules import OfferRow
from p2pledger.market.features.payments.rules import Payment, PaymentStatus
from p2pledger.market.features.settlement.rows import InstructionRow, Matched, Processing, participants_of
from p2pledger.market.rule import Refused
from p2pledger.primitives.chain import transactions as tx
from p2pledger.primitives.chain.activation import ActivateRules
from p2pledger.primitives.chain.capacity import AttestLatency
from p2pledger.primitives.chain.key_names import KeyName
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.chain.votes import Vote, VoteKind
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market import (
    actions,
    contracts,
    escrow,
    instructions,
    instruments,
    links,
    money,
    offers,
    orders,
    parties,
)
from p2pledger.primitives.market.applications import CallApplication
from p2pledger.primitives.market.approvals import APPROVAL_OPERATIONS
from p2pledger.primitives.market.ballots import BALLOT_OPERATIONS
from p2pledger.primitives.market.board import BOARD_OPERATIONS
from p2pledger.primitives.market.bookings import BOOKING_OPERATIONS
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.calendars import (
    CloseDay,
    HalfDay,
    Lateness,
    OffsetChange,
    ReopenDay,
    SetCalendar,
)
from p2pledger.primitives.market.cap_table import CAP_TABLE_OPERATIONS
from p2pledger.primitives.market.channels import CHANNEL_OPERATIONS
from p2pledger.primitives.market.confidential import CONFIDENTIAL_OPERATIONS
from p2pledger.primitives.market.credit import CREDIT_OPERATIONS
from p2pledger.primitives.market.cross_ledger import CROSS_LEDGER_OPERATIONS, Earmark
from p2pledger.primitives.market.drafts import DRAFT_OPERATIONS, StampDraft
from p2pledger.primitives.market.face_values import SetFaceValue
from p2pledger.primitives.market.fails import FAIL_OPERATIONS
from p2pledger.primitives.market.faults import FAULT_OPERATIONS, TASK_BYTES
from p2pledger.primitives.market.governance import GOVERNANCE_OPERATIONS, Propose
from p2pledger.primitives.market.instructions import Leg, Origin
from p2pledger.primitives.market.instruments import InstrumentStatus, Nature
from p2pledger.primitives.market.money import MoneyKind
from p2pledger.primitives.market.netting import NETTING_OPERATIONS
from p2pledger.primitives.market.obligations import OBLIGATION_OPERATIONS
from p2pledger.primitives.market.offerings import OFFERING_OPERATIONS
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import AccountKind, Effect, RoleNumber, Tier
from p2pledger.primitives.market.programs import PROGRAM_OPERATIONS
from p2pledger.primitives.market.recovery import RECOVERY_OPERATIONS
from p2pledger.primitives.market.reorganisations import REORGANISATION_OPERATIONS
from p2pledger.primitives.market.repos import REPO_OPERATIONS
from p2pledger.primitives.market.restrictions import RESTRICTION_OPERATIONS
from p2pledger.primitives.market.rscoin import RSCOIN_OPERATIONS
from p2pledger.primitives.market.trading import TRADING_OPERATIONS, EnterTradingOrder
from p2pledger.primitives.names import AssetKind, account_of_key, asset_id, asset_text, is_valid_isin, opened_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema.fields import (
    Account,
    Amount,
    AssetName,
    Choice,
    Day,
    Instrument,
    Number,
    Reference,
    RegisterCode,
    Salt,
    Switch,
    TimeMs,
)
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import day_text
from tests.market.market_world import (
    BASE_CASH,
    BOND,
    BOND_ACROSS,
    CASH,
    DAY_MS,
    HOUR_MS,
    OTHER_CASH,
    ROLES,
    SHARE,
    account,
)
from tests.market.small_market import key
from tests.market.trading import calendar
from tests.market.walk import (
    ballots,
    board,
    cap_table,
    channels,
    confidential,
    cross_ledger,
    exchange,
    fails,
    netting,
    obligations,
    offerings,
    programs,
    reorganisations,
    repos,
    restrictions,
    rscoin,
    sides,
)
from tests.market.walk.contract_terms import PRICE, draw_terms
from tests.market.walk.credit import draw_credit
from tests.market.walk.governance import VOTERS, draw_governance
from tests.market.walk.keys import draw_approval, draw_booking, draw_draft, draw_recovery
from tests.market.walk.stage import (
    COINS,
    CUSTODY,
    LEAST_FEE,
    LOOSE,
    MIRROR,
    NODES,
    SEATS,
    WITHOUT_MONEY,
    Stage,
    opened,
    opening,
)
from tests.market.walk.tally import operation_name

PEOPLE: Final = ("alice", "bob", "carol", "dave")
KEEPERS: Final = {b"CSDC": "csdc", b"CCDC": "ccdc", b"PBOC": "pboc", b"ICBC": "icbc", b"CMBC": "cmbc"}
ISSUERS: Final = {BASE_CASH: "pboc", CASH: "icbc", OTHER_CASH: "cmbc", COINS: "broker"}
SECURITIES: Final = (BOND, BOND, SHARE, BOND_ACROSS)
MONIES: Final = (CASH, CASH, OTHER_CASH, COINS)
ASSETS: Final = (*SECURITIES, *MONIES, BASE_CASH, MIRROR)
UNKNOWN_ASSET: Final = asset_id("US5949181045@CSDC")
STRANGER: Final = bytes(31) + b"x"
LEIS: Final = ("5493001KJTIIGC8Y1R12", "7LTWFZYICNSX8D621K86", "506700GE1G29325QX363", "5493001KJTIIGC8Y1R13")
TOPICS: Final = ("qualified", "sanctioned", "country")
PREIMAGES: Final = (b"open", b"sesame")
MINUTE_MS: Final = 60_000


class Dice(Protocol):
    """Where all choices come from."""

    def below(self, limit: int) -> int:
        """An integer from 0 to ``limit`` - 1."""
        ...


@dataclass
class SeededDice:
    """Dice of a seed."""

    source: random.Random

    @classmethod
    def of(cls, seed: int) -> SeededDice:
        return cls(random.Random(seed))

    def below(self, limit: int) -> int:
        return self.source.randrange(limit)


def _isins() -> tuple[bytes, ...]:
    """Instruments that are not there yet."""
    texts = (f"DE00051{number:04}{digit}" for number in range(40) for digit in range(10))
    return tuple(text.encode() for text in texts if is_valid_isin(text))


NEW_ISINS: Final = _isins()

WEIGHTS: Final = {
    Propose: 10, Earmark: 6, EnterTradingOrder: 20,
    tx.Transfer: 4, tx.Lock: 3, tx.Release: 3, tx.Issue: 4, tx.SetValidators: 3, tx.Report: 3,
    parties.Allocate: 3, parties.RegisterParty: 2,
    instructions.Instruct: 9, instructions.Affirm: 9, instructions.LockInstruction: 6, instructions.Settle: 6,
    instructions.AddLegs: 3, instructions.CorrectInstruction: 3, instructions.Cancel: 3,
    offers.PlaceOffer: 4, offers.TakeOffer: 4, escrow.OpenEscrow: 4, escrow.FulfilEscrow: 4,
    money.PayAcross: 6, money.ReleasePayment: 3, money.Attest: 3, links.Cross: 5, links.AgreeLink: 2,
    orders.Order: 7, orders.Appeal: 3, actions.AnnounceAction: 3, actions.FundAction: 4,
    contracts.AgreeContract: 5, contracts.SecureContract: 3, **dict.fromkeys(CONFIDENTIAL_OPERATIONS, 1),
}  # fmt: skip
"""How often an operation is drawn, beside the others; 2 where it is not named."""
KINDS: Final = tuple(kind for kind in sorted(RULES, key=lambda kind: kind.code) for _ in range(WEIGHTS.get(kind, 2)))
"""What a walk draws from."""


@cache
def _kinds_of(rules_version: int) -> list[type[Operation]]:
    return [each for each in KINDS if each.rules_version <= rules_version]


def _fixed_names() -> dict[bytes, str]:
    names = {account(name): name for name in (*ROLES, "giant", "keeper", WITHOUT_MONEY)}
    return names | {opened(name): name for name in (*LOOSE, *CUSTODY)}


@dataclass
class Room:
    """Draws operations for a stage. ``copy`` it with the stage."""

    stage: Stage
    dice: Dice
    signs: dict[bytes, str] = field(default_factory=_fixed_names)
    """account -> name of the key that signs for it"""
    voters: Sequence[bytes] = tuple(VOTERS)
    """The accounts of the validators."""
    instructions: list[instructions.Instruct] = field(default_factory=list)
    offers: list[offers.PlaceOffer] = field(default_factory=list)
    escrows: list[escrow.OpenEscrow] = field(default_factory=list)
    payments: list[money.PayAcross] = field(default_factory=list)
    orders: list[orders.Order] = field(default_factory=list)
    stakes: list[tx.Stake] = field(default_factory=list)
    actions: list[actions.AnnounceAction] = field(default_factory=list)
    contracts: list[contracts.AgreeContract] = field(default_factory=list)
    sent: list[tuple[bytes, tuple[Operation, ...]]] = field(default_factory=list)
    side_steps: list[Operation] = field(default_factory=list)
    """The operations that are left of the trade that ``sides.py`` drew last."""
    salts: int = 0
    _books: Books | None = None
    _books_of: core.Version | None = None
    """The state that they were read from."""
    _held_of: object = None
    _held: list[tuple[bytes, bytes, int]] = field(default_factory=list)

    # Chance

    def pick[T](self, options: Sequence[T]) -> T:
        return options[self.dice.below(len(options))]

    def one_in(self, number: int) -> bool:
        return self.dice.below(number) == 0

    def two[T](self, options: Sequence[T]) -> tuple[T, T]:
        one = self.dice.below(len(options))
        other = self.dice.below(len(options) - 1)
        return options[one], options[other + (other >= one)]

    # What there is

    @property
    def books(self) -> Books:
        """The books of the newest state; what is read from them once is remembered until the next block."""
        if self._books is None or self._books_of is not self.stage.version:
            self._books, self._books_of = self.stage.books, self.stage.version
        if self._held_of is not self.stage.spots:
            self._held_of = self.stage.spots
            self._held = [
                (asset, holder, free)
                for (asset, holder, bucket, _), free in self.stage.spots.items()
                if bucket is Bucket.FREE and free and holder in self.signs
            ]
        return self._books

    @property
    def now_ms(self) -> int:
        return self.stage.now_ms + 1_000

    @property
    def today(self) -> int:
        return self.stage.now_ms // DAY_MS

    def salt(self) -> bytes:
        """A new one, as a rule."""
        if self.one_in(40):
            return bytes(16)
        self.salts += 1
        return self.salts.to_bytes(16, "big")

    def amount(self, free: int) -> int:
        """Of so much, a part; now and then more than there is."""
        most = max(1, free)
        return self.pick(
            (1, 1, 5, max(1, most // 50), max(1, most // 10), max(1, most // 3), most, most + 1)[
                : 8 if self.one_in(4) else 5
            ]
        )

    def holding(self, assets: Iterable[bytes] = (), *, everybody: bool = False) -> tuple[bytes, bytes, int]:
        """(asset, account, free units) of somebody who has some."""
        _ = self.books
        wanted = set(assets)
        people = {account(name) for name in PEOPLE}
        found = [
            (asset, holder, free)
            for asset, holder, free in self._held
            if (not wanted or asset in wanted) and (everybody or holder in people)
        ]
        if not found:
            return (next(iter(wanted)) if wanted else BOND), account(self.pick(PEOPLE)), 0
        return self.pick(found)

    def person(self) -> bytes:
        return account(self.pick(PEOPLE))

    def other(self, than: bytes) -> bytes:
        return self.pick([account(name) for name in PEOPLE if account(name) != than])

    def moment(self) -> int:
        """0 for without end, or a moment soon to come; seldom one that has passed."""
        return self.pick(
            (0, self.now_ms + MINUTE_MS, self.now_ms + 10_000, self.now_ms + HOUR_MS, 1)[: 5 if self.one_in(6) else 4]
        )

    # Drawing

    def drawn(self, kind: type[Operation]) -> list[Operation]:
        """One operation of this kind; sometimes with others of the same transaction. Where the rules of the stage do
        not have it, one that they have is drawn instead."""
        if kind.rules_version > self.stage.rules_version:
            kind = self.pick(_kinds_of(self.stage.rules_version))
        if kind in NETTING_OPERATIONS:
            return netting.drawn(self, kind)
        if kind in GOVERNANCE_OPERATIONS:
            return draw_governance(self, kind)
        if kind in FAULT_OPERATIONS:
            return [kind(self.person(), bytes(TASK_BYTES))]  # No task is ever parked in a walk.
        if kind in APPROVAL_OPERATIONS:
            return draw_approval(self, kind)
        if kind in BOOKING_OPERATIONS:
            return draw_booking(self, kind)
        if kind in (*DRAFT_OPERATIONS, StampDraft):
            return draw_draft(self, kind)
        if kind in RECOVERY_OPERATIONS:
            return draw_recovery(self, kind)
        if kind in REPO_OPERATIONS:
            return repos.draw(self, kind)
        if kind in CREDIT_OPERATIONS:
            return draw_credit(self, kind)
        if kind in OBLIGATION_OPERATIONS:
            return obligations.draw(self, kind)
        if kind in PROGRAM_OPERATIONS:
            return programs.draw(self, kind)
        if kind in CROSS_LEDGER_OPERATIONS:
            return cross_ledger.draw(self, kind)
        if kind in BALLOT_OPERATIONS:
            return ballots.draw(self, kind)
        if kind in REORGANISATION_OPERATIONS:
            return reorganisations.draw(self, kind)
        if kind in CAP_TABLE_OPERATIONS:
            return cap_table.draw(self, kind)
        if kind in BOARD_OPERATIONS:
            return board.draw(self, kind)
        if kind in CHANNEL_OPERATIONS:
            return channels.draw(self, kind)
        if kind in TRADING_OPERATIONS:
            return exchange.draw(self, kind)
        if kind in OFFERING_OPERATIONS:
            return offerings.draw(self, kind)
        if kind in RESTRICTION_OPERATIONS:
            return restrictions.draw(self, kind)
        if kind in CONFIDENTIAL_OPERATIONS:
            return confidential.draw(self, kind)
        if kind in RSCOIN_OPERATIONS:
            return rscoin.draw(self, kind)
        if kind is instructions.Instruct and self.stage.rules_version >= 7 and self.one_in(3):
            return sides.draw(self)
        if kind is orders.StopMarket:
            return self._brief_stop()
        if kind is escrow.FulfilEscrow and self.one_in(8):
            return self._claim_under_an_order()
        if kind in FAIL_OPERATIONS:
            return fails.draw(self, kind)
        operation = getattr(self, operation_name(kind))()
        if self.one_in(10):
            operation = self.spoilt(operation)
        if isinstance(operation, tx.SetPolicy) and operation.account == account("alice"):
            # She pays every fee, so with another key the rest of the walk would be refused.
            operation = replace(operation, policy=Policy.of(key("alice").public_key, version=operation.policy.version))
        drawn = [operation]
        if isinstance(operation, instructions.Instruct) and operation.counterparty and not self.one_in(3):
            digest = operation.digest
            if operation.leg_count == len(operation.legs):
                others = dict.fromkeys((operation.counterparty, *(leg.giver for leg in operation.legs)))
                drawn += [instructions.Affirm(operation.id, side, digest) for side in others if side != operation.by]
        if isinstance(operation, actions.AnnounceAction) and operation.kind is actions.ActionKind.DIVIDEND:
            drawn += self.bought_with_dividend(operation.asset)
        if isinstance(operation, money.ReleasePayment) and self.one_in(2):
            row = self.books.row(Payment, operation.payment)
            if row is not None:
                bank = account(ISSUERS.get(row.source_asset, "icbc"))
                drawn.insert(0, tx.Transfer(account("auditor"), bank, BASE_CASH, row.amount))
        return drawn

    def signers(self, operations: Sequence[Operation]) -> list[str]:
        """Whose keys sign what: those whom the rules name."""
        names: dict[str, None] = {}
        for operation in operations:
            names |= dict.fromkeys(confidential.note_keys(operation))
            try:
                for who in RULES[type(operation)].must_sign(self.books, operation):
                    names[self.signs.get(who, "alice")] = None
            except Refused:
                pass
        return list(names) or [self.pick(PEOPLE)]

    def transaction(self, operations: Sequence[Operation]) -> tuple[bytes, tuple[Operation, ...]]:
        """Signed by whoever must. Whoever signs first pays."""
        names = self.signers(operations)
        payer = account("alice")
        signed = self.stage.signed(operations, dict.fromkeys((*names, "alice")), payer)
        self._remember(signed, operations)
        return signed, tuple(operations)

    def careless(self, operations: Sequence[Operation]) -> tuple[bytes, tuple[Operation, ...]]:
        """A transaction that breaks a rule of all transactions, whatever it is for."""
        names = [*self.signers(operations), "alice"]
        stage, alice = self.stage, account("alice")
        match self.dice.below(6):
            case 0:
                signed = stage.signed(operations, names, alice, valid_for=-1 - self.dice.below(3))
            case 1:
                signed = stage.signed(operations, names, alice, valid_for=101 + self.dice.below(3))
            case 2:
                signed = stage.signed(operations, names, alice, max_fee=LEAST_FEE * len(operations) - 1)
            case 3:
                signed = stage.signed(operations, names, account(WITHOUT_MONEY) if self.one_in(2) else STRANGER)
            case 4:
                signed = stage.signed(operations, [*names, WITHOUT_MONEY], account(WITHOUT_MONEY))
            case _:
                return self.pick(self.sent[-10:]) if self.sent else self.transaction(operations)
        return signed, tuple(operations)

    def _remember(self, signed: bytes, operations: Sequence[Operation]) -> None:
        self.sent.append((signed, tuple(operations)))
        del self.sent[:-30]
        lists: dict[type[Operation], list[Any]] = {
            instructions.Instruct: self.instructions, offers.PlaceOffer: self.offers, escrow.OpenEscrow: self.escrows,
            money.PayAcross: self.payments, orders.Order: self.orders, tx.Stake: self.stakes,
            actions.AnnounceAction: self.actions, contracts.AgreeContract: self.contracts,
        }  # fmt: skip
        for operation in operations:
            if type(operation) in lists:
                lists[type(operation)].append(operation)
                del lists[type(operation)][:-25]

    # Breaking

    def spoilt(self, operation: Operation) -> Operation:
        """The same with one of its fields broken, by the field's kind."""
        fields = [item for item in operation.form if type(item) in _BREAKERS]
        fields = [item for item in fields if item.since <= self.stage.rules_version]
        if not fields:
            return operation
        item = self.pick(fields)
        value = _BREAKERS[type(item)](self, operation, item)
        return replace(operation, **{item.name: value})  # type: ignore[type-var]

    def another_account(self, operation: Operation, item: Any) -> bytes:
        named = [getattr(operation, each.name) for each in operation.form if isinstance(each, Account)]
        named = [each for each in named if each]
        options = [STRANGER, account(self.pick(tuple(ROLES))), self.pick(named or [STRANGER])]
        return self.pick([*options, b""] if item.optional else options)

    def another_number(self, operation: Operation, item: Any) -> int:
        return min(item.most, max(item.least, self.pick((0, 1, 7, item.most))))

    # Holdings, accounts and native money

    def transfer(self) -> Operation:
        asset, source, free = self.holding(everybody=self.one_in(3))
        target = self.other(source) if not self.one_in(4) else self.pick((self.loose(), account("dealer")))
        amount = self.amount(free)
        reference = ("", f"INV-{amount}", "", "\u00e9" * 32)[amount % 4]
        return tx.Transfer(source, target, asset, amount, reference * (not self.stage.earlier_rules))

    def lock(self) -> Operation:
        asset, owner, free = self.holding()
        return tx.Lock(owner, asset, self.amount(free), self.other(owner))

    def release(self) -> Operation:
        locks = [(row_key, row) for row_key, row in self.books.rows(LockRow) if row_key[48:] in self.signs]
        if not locks and not self.one_in(4):
            return self.lock()
        if not locks or self.one_in(8):
            return tx.Release(self.person(), BOND, 1_000_000, self.person())
        row_key, row = self.pick(locks)
        return tx.Release(row_key[16:48], row_key[:16], self.pick((row.amount, 1, row.amount + 1)), row_key[48:])

    def issue(self) -> Operation:
        asset = self.pick(ASSETS)
        amount = self.pick((1, 10, 500, 2_000, 30_000, 4_000_000)) if not self.one_in(15) else U64_MAX
        target = account("icbc") if asset == BASE_CASH else self.person()
        return tx.Issue(asset, target, amount)

    def redeem(self) -> Operation:
        asset, source, free = self.holding()
        return tx.Redeem(asset, source, self.amount(free))

    def define(self) -> Operation:
        register = self.pick((b"CSDC", b"CCDC"))
        issuer = account("issuer")
        match self.dice.below(6):
            case 0:
                return tx.Define(b"DE0005140009" + register, AssetKind.SECURITY, 0, issuer, "A bond")
            case 1:
                return tx.Define(b"CNYX\0\0\0\0\0\0\0\0" + register, AssetKind.MONEY, 2, issuer, "Some money")
            case 2:
                code = self.pick((b"USD", b"EUR", b"CNY")) + bytes(9)
                return tx.Define(code + register, AssetKind.MONEY, 2, account("broker"), "Other money")
        asset = self.pick(NEW_ISINS) + register
        return tx.Define(asset, AssetKind.SECURITY, 0, issuer, f"Bond {asset.hex()[12:24]}")

    def open(self) -> Operation:
        if self.one_in(8):
            return opening(self.pick(LOOSE))
        opener, salt = self.person(), self.salt()
        version = 2 if self.one_in(6) else 1
        operation = tx.Open(opener, salt, Policy.of(key(self.signs[opener]).public_key, version=version))
        self.signs.setdefault(opened_account_id(opener, salt, operation.policy.values()), self.signs[opener])
        return operation

    def set_policy(self) -> Operation:
        who = account(self.pick(("broker", "dealer", "dave")))
        row = self.books.account(who)
        version = (1 if row is None else row.policy.version) + self.pick((1, 1, 1, 0, 2))
        signer = key(self.signs[who]).public_key
        names = ((), (KeyName(signer, f"clerk {version}"),), (KeyName(signer, "\u202e"),))
        named = names[self.stage.height % 3] if self.stage.rules_version >= 8 else ()
        return tx.SetPolicy(who, Policy.of(signer, version=version), named)

    def pay(self) -> Operation:
        one, other = self.two(PEOPLE)
        return tx.Pay(self._frozen_or(account(one)), account(other), self.pick((1, 100, 10**9)))

    def _frozen_or(self, who: bytes) -> bytes:
        """Freezes of everything are rare and short, so prefer an account that is under one."""
        frozen = [key[1:33] for key, _ in self.books.rows(NativeFreeze) if key[1:33] in self.signs]
        return self.pick(frozen) if frozen and not self.one_in(3) else who

    def stake(self) -> Operation:
        if self.stage.spec.engine == "pos" and not any(self.books.rows(NativeFreeze)) and self.one_in(3):
            terms: dict[str, Any] = {self.pick(("party", "account")): self.person(), "catches_later": self.one_in(2)}
            regulators, expires_ms = (account("regulator"), account("court")), self.now_ms + 48 * HOUR_MS
            return orders.Order(*regulators, self.salt(), Power.FREEZE, expires_ms=expires_ms, **terms)
        if self.stakes and self.one_in(3):
            return replace(self.pick(self.stakes), amount=self.pick((5, 100)))
        return tx.Stake(self._frozen_or(self.person()), self.pick((5, 100, 10**9)), self.salt(), self.pick(SEATS).key)

    def unstake(self) -> Operation:
        people = {account(name) for name in PEOPLE}
        read = ((row_key, StakeRow.decode(row)) for row_key, row in rows(self.stage.version, Table.STAKES))
        there = [(row_key, row) for row_key, row in read if row.account in people]
        if not there and not self.one_in(3):
            return self.stake()
        if not there or self.one_in(4):
            return tx.Unstake(self.person(), STRANGER)
        row_key, row = self.pick(there)
        return tx.Unstake(row.account, row_key)

    def set_finality(self) -> Operation:
        return tx.SetFinality(self.pick(ASSETS), self.dice.below(4))

    def set_validators(self) -> Operation:
        spec = self.stage.spec
        epoch = spec.epoch_of(self.stage.height + 1) + self.pick((2, 2, 2, 1))
        added = self.pick(("node-4", "node-5", "node-6"))
        reported = any(True for _ in rows(self.stage.version, Table.EVIDENCE))
        names = [*NODES, added] if self.one_in(2 if reported else 6) else [*NODES[:3], added]
        seats = [Validator(key(name).public_key, 1, name) for name in names]
        who = [*NODES, "node-4", "node-5", "node-6"] if not self.one_in(4) else ["node-0"]
        return tx.SetValidators.with_approvals(spec.network_id, epoch, seats, [key(name) for name in who])

    def attest_latency(self) -> Operation:
        name = self.pick(NODES)
        self.signs[account_of_key(key(name).public_key)] = name
        return AttestLatency(key(name).public_key, self.pick((0, 0, 7)), self.pick((1, 250)))

    def report(self) -> Operation:
        """Two votes of node-3 in one view; or of somebody who has no part in it."""
        spec = self.stage.spec
        epoch = spec.epoch_of(self.stage.height + 1)
        seats = self.books.validators_in_force(epoch).members
        names = [seat.name for seat in seats]
        name = "node-3" if "node-3" in names else names[-1]
        signer = names.index(name) if not self.one_in(4) else (names.index(name) + 1) % len(names)
        view = self.pick((3, 4, 5))
        one, other = (
            Vote.make(spec.network_id, epoch, view, VoteKind.NOTARISE, block * 32, signer, key(name)).encode()
            for block in (b"a", b"b")
        )
        return tx.Report(one, other)

    # Parties, accounts in custody, permissions

    def loose(self) -> bytes:
        return opened(self.pick(LOOSE))

    def register_party(self) -> Operation:
        party = self.loose() if not self.one_in(5) else account(self.pick(("alice", "broker")))
        sponsor = account(self.pick(("operator", "operator", "csdc", "ccdc", "regulator")))
        name = self.pick(("Fund", "Trust", "House", "FUND", "Fund l", "Br0ker", "\t", f"Fund {self.dice.below(99)}"))
        roles = self.pick((
            (RoleNumber.INVESTOR,), (RoleNumber.INVESTOR,), (RoleNumber.BROKER, RoleNumber.INVESTOR),
            (RoleNumber.REGULATOR,), (RoleNumber.ANYBODY,),
        ))  # fmt: skip
        lei = self.pick(LEIS[: 4 if self.one_in(4) else 3])
        if roles == (RoleNumber.INVESTOR,) and self.one_in(2):
            lei = ""
        return parties.RegisterParty(sponsor, party, name, lei, self.pick(("CN", "DE", "CN", "c1")), roles)

    def register_account(self) -> Operation:
        owner = self.pick(("alice", "bob", "broker", "dealer", "sse"))
        custodian = self.pick(("csdc", "broker", "icbc", "csdc", "issuer"))
        tier = self.pick(list(Tier))
        if owner in PEOPLE and not self.one_in(4):
            tier = Tier.INVESTOR
        kind = self.pick(list(AccountKind))
        upper = opened("pool") if custodian == "broker" and not self.one_in(4) else b""
        who = self.loose() if not self.one_in(4) else self.pick([*self.signs])
        return parties.RegisterAccount(who, account(owner), account(custodian), tier, kind, upper)

    def allocate(self) -> Operation:
        place = opened("pool") if not self.one_in(10) else opened("segregated")
        asset = self.pick((BOND, BOND, SHARE, MIRROR, BOND_ACROSS)[: 5 if self.one_in(5) else 3])
        options = [b"", account("bob"), account("carol")]
        source, target = self.two(options) if not self.one_in(12) else (b"", b"")
        if self.one_in(10):
            target = STRANGER
        return parties.Allocate(place, source, target, asset, self.pick((1, 10, 50, 600)))

    def open_sub_account(self) -> Operation:
        """Bob's share stays in the pool, unless a regulatory order moves it."""
        return parties.OpenSubAccount(opened("pool"), self.salt(), account(self.pick(("carol", "dave", "alice"))))

    def set_permission(self) -> Operation:
        """For a short time: it would shut the market."""
        by = self.pick(("operator", "operator", "csdc", "alice"))
        register = b"CSDC" if by == "csdc" or self.one_in(3) else b""
        codes = self.pick(((1,), (2, 4), (50, 57), (55, 56), (67, 74), (82,), (52,), (44, 81), (9,), (35,)))
        effect, until_ms = self.pick(list(Effect)), self.now_ms + self.pick((3_000, 10_000, MINUTE_MS))
        party = account(self.pick(("alice", "bob"))) if self.one_in(2) else b""
        role = self.pick((RoleNumber.ANYBODY, RoleNumber.INVESTOR, RoleNumber.BROKER))
        name, most = self.pick(("ours", "yours", "theirs")), self.pick((0, 10, 100))
        return parties.SetPermission(
            account(by), name, effect, role, party, codes, "", register, most, self.pick((0, 0, U64_MAX)), until_ms
        )

    def drop_permission(self) -> Operation:
        by = self.pick(("operator", "operator", "csdc", "ccdc"))
        return parties.DropPermission(account(by), self.pick(("ours", "yours", "theirs")))

    # Instruments and claims

    def described(self) -> bytes:
        there = [asset for asset, _ in self.books.rows(InstrumentRow)]
        return self.pick(there) if not self.one_in(8) else SHARE

    def keeper(self, asset: bytes) -> bytes:
        return account(KEEPERS.get(asset[12:], "csdc") if not self.one_in(10) else self.pick(("ccdc", "csdc", "icbc")))

    def describe(self) -> Operation:
        """Mostly of what nobody has described yet, or what is suspended."""
        known = [asset for asset, _ in self.books.rows(Asset) if asset[12:] in (b"CSDC", b"CCDC")]
        new = [asset for asset in known if self.books.row(InstrumentRow, asset) is None and asset != SHARE]
        asset = self.pick(new) if new and not self.one_in(3) else self.described()
        ticker = {BOND[:12]: "BOND", SHARE[:12]: "SHARE"}.get(asset[:12], f"T{asset[8:12].decode('ascii', 'replace')}")
        if asset == SHARE:
            asset = MIRROR  # the share itself stays without a description: plain units, on the bulk path
        if self.one_in(5):
            ticker = self.pick(("B0ND", "SHARE", "BOND"))
        cfi = "DBFTFB" if not self.one_in(6) else "XXXXXX"
        nature = Nature.MIRROR if asset == MIRROR else Nature.NATIVE
        size = self.pick((0, 1_000_000, 10))
        by = self.keeper(asset)
        return instruments.Describe(by, asset, nature, cfi, "", ticker, "CNY", size, 0, 0, "CN")

    def set_status(self) -> Operation:
        asset = self.described()
        on = InstrumentStatus.ACTIVE if not self.one_in(4) else InstrumentStatus.SUSPENDED
        return instruments.SetStatus(self.keeper(asset), asset, on)

    def accredit(self) -> Operation:
        by = self.pick(("csdc", "regulator", "operator", "ccdc", "alice"))
        issuer = "issuer" if not self.one_in(4) else "icbc"
        return instruments.Accredit(account(by), account(issuer), 0 if not self.one_in(4) else 1)

    def set_venue(self) -> Operation:
        asset = self.pick((BOND, SHARE, BOND_ACROSS))
        venue = account("sse") if not self.one_in(6) else self.pick((account("alice"), STRANGER))
        return instruments.SetVenue(self.keeper(asset), asset, venue, not self.one_in(4))

    def set_face_value(self) -> Operation:
        asset = self.pick((BOND, BOND, SHARE, CASH))
        return SetFaceValue(self.keeper(asset), asset, self.pick((0, 1, 100 * 10**8)))

    def set_holder_rules(self) -> Operation:
        asset = self.pick((SHARE, SHARE, BOND))
        terms: dict[str, Any] = self.pick((
            {}, {}, {}, {"refused": ("sanctioned",)}, {"required": ("qualified",)}, {"countries": ("CN",)},
            {"most_holders": 4}, {"most_share_ppm": 100_000}, {"countries": ("c1",)},
        ))  # fmt: skip
        return instruments.SetHolderRules(self.keeper(asset), asset, **terms)

    def trust_issuer(self) -> Operation:
        by, issuer = self.pick(("regulator", "operator", "csdc", "bob")), self.pick(("regulator", "broker"))
        return parties.TrustIssuer(account(by), self.pick(TOPICS), account(issuer), not self.one_in(3))

    def issue_claim(self) -> Operation:
        value = self.pick(("CN", "DE", "yes"))
        issuer, topic = account(self.pick(("regulator", "broker"))), self.pick(TOPICS)
        trusted = [(row_key[16:], row_key[:16].rstrip(b"\0").decode()) for row_key, _ in self.books.rows(Trusted)]
        if trusted and not self.one_in(5):
            issuer, topic = self.pick(trusted)
        return parties.IssueClaim(issuer, self.person(), topic, value, self.moment())

    def revoke_claim(self) -> Operation:
        made = [row_key for row_key, _ in self.books.rows(Claim)]
        if made and not self.one_in(5):
            row_key = self.pick(made)
            return parties.RevokeClaim(row_key[48:], row_key[:32], row_key[32:48].rstrip(b"\0").decode())
        return parties.RevokeClaim(account(self.pick(("regulator", "broker"))), self.person(), self.pick(TOPICS))

    # Instructions

    def leg(self) -> Leg:
        asset, giver, free = self.holding((BOND, SHARE, CASH))
        return Leg(giver, self.other(giver), asset, self.amount(free))

    def instruct(self) -> Operation:
        if self.instructions and self.one_in(5):
            return self.answer()
        asset, giver, free = self.holding((BOND, SHARE, BOND_ACROSS))
        taker = self.other(giver)
        legs = [Leg(giver, taker, asset, self.amount(free)), Leg(taker, giver, self.pick(MONIES), self.amount(2_000))]
        if self.one_in(4):
            legs.append(self.leg())
        by, counterparty, origin = giver, taker, Origin.PARTY
        match self.dice.below(16):
            case 0 | 1:
                by, counterparty, origin = account("sse"), b"", Origin.VENUE
            case 2:
                counterparty = b""
            case 3:
                counterparty = by
            case 4:
                legs[0] = replace(legs[0], taker=giver)
        announced = len(legs)
        if self.one_in(6):
            announced += self.pick((1, 1, 2, -1))
        salt, settle_day = self.salt(), self.today + self.pick((0, 0, 0, 0, 0, 0, 0, 1, 1, 1, 3, -1))
        trade_day = self.today
        if self.stage.rules_version >= 5 and (settle_day < trade_day or zlib.crc32(salt) % 16 == 0):
            trade_day = settle_day = self.today - (1, 1, 2, 5, 40)[zlib.crc32(salt) % 5]  # Instructed late.
        own = salt.hex()[-6:] * (self.stage.rules_version >= 7 and zlib.crc32(salt) % 3 == 0)
        place = self.place_of_trade(salt) if own else {}
        return instructions.Instruct(
            by, salt, origin, counterparty, own * (zlib.crc32(salt) % 2), trade_day, settle_day,
            self.pick(("", "", "", "", "", "", "A", "B", "C")), 0, max(1, announced), tuple(legs),
            own, **place,
        )  # fmt: skip

    def place_of_trade(self, salt: bytes) -> dict[str, bytes | bool]:
        """Mostly none. Some are refused: an account that is no venue, or a venue together with OTC."""
        venue = account("sse")
        places = {"otc": True}, {"otc": True}, {"venue": venue}, {"venue": STRANGER}, {"venue": venue, "otc": True}
        number = zlib.crc32(salt) // 6 % 16
        return places[number] if number < len(places) and self.stage.rules_version >= 9 else {}

    def answer(self) -> Operation:
        """What the counterparty says of the same trade, in an instruction of its own."""
        theirs = self.pick(self.instructions[-5:])
        if theirs.counterparty not in self.signs:
            return replace(theirs, salt=self.salt())
        reference = "" if not self.one_in(4) else "other"
        if theirs.own_reference and theirs.id[0] % 4:  # A break, which an affirmation replaces by the common reference.
            theirs, reference = replace(theirs, settle_day=theirs.settle_day + 1), theirs.reference
        return replace(theirs, by=theirs.counterparty, counterparty=theirs.by, salt=self.salt(), reference=reference)

    def one(self, wanted: Callable[[InstructionRow], bool]) -> bytes | None:
        """The identifier of an instruction: mostly one that is wanted. None where a new one would do better."""
        books = self.books
        rows = [(known := each.id, books.row(InstructionRow, known)) for each in self.instructions]
        there = [identifier for identifier, row in rows if row is not None]
        fitting = [identifier for identifier, row in rows if row is not None and row.is_open and wanted(row)]
        if fitting and not self.one_in(8):
            return self.pick(fitting)
        if not fitting and not self.one_in(3):
            return None
        return self.pick(there) if there and not self.one_in(10) else STRANGER

    def part_of(self, identifier: bytes, *, silent: bool = False) -> bytes:
        """Mostly a participant, and one who has not affirmed where that is wanted."""
        row = self.books.row(InstructionRow, identifier)
        identifier = row.pair if row is not None and not row.is_principal else identifier
        said = list(participants_of(self.books, identifier))
        wanted = [name for name, each in said if not (silent and each.affirmed)]
        if wanted and not self.one_in(8):
            return self.pick(wanted)
        return account(self.pick((*PEOPLE, "sse")))

    def add_legs(self) -> Operation:
        identifier = self.one(lambda row: row.processing is Processing.PENDING)
        if identifier is None:
            return self.instruct()
        row = self.books.row(InstructionRow, identifier)
        by = self.person() if row is None or self.one_in(8) else row.by
        first = row.legs_there if row is not None and not self.one_in(8) else 0
        return instructions.AddLegs(identifier, by, first, (self.leg(),))

    def affirm(self) -> Operation:
        identifier = self.one(
            lambda row: row.processing is Processing.ACCEPTED and row.affirmed < row.participants and not row.is_locked
        )
        if identifier is None:
            return self.instruct()
        row = self.books.row(InstructionRow, identifier)
        digest = bytes(32) if row is None or self.one_in(12) else row.legs_digest
        is_separate = self.stage.rules_version >= 7 and identifier[0] % 8 == 0
        return instructions.Affirm(identifier, self.part_of(identifier, silent=True), digest, is_separate)

    def correct_instruction(self) -> Operation:
        identifier = self.one(lambda row: row.processing is Processing.ACCEPTED and not row.matched)
        old = next((each for each in self.instructions if each.id == identifier and each.legs), None)
        if old is None:
            return self.instruct()
        legs = (replace(old.legs[0], amount=old.legs[0].amount // self.pick((1, 2))), *old.legs[1:2])
        by = self.person() if self.one_in(8) else old.by
        dates, place = (old.trade_day, old.settle_day, old.calendar), self.place_of_trade(old.id)
        return instructions.CorrectInstruction(old.id, by, "", *dates, legs, **place)

    def set_hold(self) -> Operation:
        identifier = self.one(lambda row: not row.is_locked or self.one_in(6))
        if identifier is None:
            return self.instruct()
        return instructions.SetHold(identifier, self.part_of(identifier), self.one_in(3))

    def cancel(self) -> Operation:
        identifier = self.one(lambda row: not row.is_locked or self.one_in(6))
        if identifier is None:
            return self.instruct()
        return instructions.Cancel(identifier, self.part_of(identifier))

    def keep_instruction(self) -> Operation:
        identifier = self.one(lambda row: row.is_open and row.matched and (row.cancels or self.one_in(4)))
        if identifier is None:
            return self.instruct()
        return instructions.KeepInstruction(identifier, self.part_of(identifier))

    def _is_ready(self, row: InstructionRow) -> bool:
        return row.matched is Matched.MATCHED and row.affirmed == row.participants and (not row.holds or self.one_in(4))

    def lock_instruction(self) -> Operation:
        identifier = self.one(lambda row: self._is_ready(row) and not row.is_locked)
        if identifier is None:
            return self.instruct()
        return instructions.LockInstruction(identifier, self.part_of(identifier))

    def settle(self) -> Operation:
        identifier = self.one(lambda row: self._is_ready(row) and (row.is_locked or self.one_in(2)))
        if identifier is None:
            return self.instruct()
        return instructions.Settle(identifier, self.part_of(identifier))

    def set_calendar(self) -> Operation:
        name, by = self.pick(("A", "A", "B", "B", "D")), "operator" if not self.one_in(6) else "alice"
        made: SetCalendar = calendar(
            name, by=by, utc_offset_minutes=600 if name == "B" else 0,
            holidays=(self.today + self.pick((1, 2)),), cut_off=self.pick((900, 960, 1_440)),
            settlement=self.pick((840, 840, 840, 60)), late=self.pick(list(Lateness)),
        )  # fmt: skip
        if self.stage.rules_version < 4 or self.one_in(3):
            return made
        weekend = [day for day in range(self.today, self.today + 7) if weekday_of(day) in made.weekend]
        changes = [self.now_ms + HOUR_MS * hours for hours in (self.pick((1, 30)), 60)]
        return replace(
            made,
            real_time=self.stage.rules_version >= 7 and self.stage.height % 2 == 0,
            working_days=tuple(weekend[: self.pick((0, 1, 2))] if not self.one_in(8) else [self.today + 1]),
            half_days=tuple(HalfDay(self.today + ahead, self.pick((840, 750, 720, 990))) for ahead in (0, 3)),
            offset_changes=tuple(OffsetChange(time_ms, self.pick((1_440, 1_500, 2_040))) for time_ms in changes),
        )

    def close_day(self) -> Operation:
        name, by = self.pick(("A", "A", "B", "B", "D")), "operator" if not self.one_in(6) else "alice"
        return CloseDay(account(by), name, self.today + self.pick((0, 0, 1, 1, 2, 5, -1)), "Typhoon")

    def reopen_day(self) -> Operation:
        name = self.pick(("A", "B"))
        row = self.books.row(CalendarRow, calendar_key(name))
        closed = [one.day for one in row.closed_days if one.day >= self.today] if row is not None else []
        if not closed and not self.one_in(4):
            return self.close_day()
        return ReopenDay(account("operator"), name, self.pick(closed or [self.today]))

    def activate_rules(self) -> Operation:
        """The stage keeps its rules whatever is activated."""
        known = {int.from_bytes(row_key, "big"): row.epoch for row_key, row in self.books.rows(RulesRow)}
        newest = max(self.stage.rules_version, *known, 0)
        spec = self.stage.spec
        epoch = max(spec.epoch_of(self.stage.height + 1) + 2, known.get(newest, 0) + 1) - self.one_in(4)
        names = NODES if not self.one_in(4) else NODES[:1]
        version = newest + 1 - self.one_in(4)
        return ActivateRules.with_approvals(spec.network_id, version, epoch, [key(name) for name in names])

    def authorise_venue(self) -> Operation:
        venue = account("sse") if not self.one_in(6) else account("broker")
        return instructions.AuthoriseVenue(self.person(), venue, not self.one_in(4))

    def call_application(self) -> Operation:
        """The walk's network has no application, so it must refuse this."""
        return CallApplication(self.person(), "claim")

    # Offers

    def place_offer(self) -> Operation:
        gives, by, free = self.holding((BOND, SHARE, CASH, BOND_ACROSS))
        takes = CASH if gives != CASH else SHARE
        if self.one_in(12):
            takes = gives
        lots, expires_ms = (
            self.pick((1, 2, 3)),
            self.now_ms + self.pick((5_000, MINUTE_MS, HOUR_MS, DAY_MS, DAY_MS, DAY_MS, 3 * DAY_MS, -2_000)),
        )
        taker = self.other(by) if self.one_in(4) else b""
        return offers.PlaceOffer(
            by, self.salt(), gives, self.amount(free // lots), takes, self.pick((1, 5, 50)), lots, expires_ms, taker
        )

    def an_offer(self) -> tuple[bytes, bytes] | None:
        """(identifier, its maker). None where a new one would do better."""
        there = [each for each in self.offers if self.books.read(Table.OFFERS, each.id) is not None]
        if there and not self.one_in(8):
            made = self.pick(there)
            return made.id, made.by
        if not there and not self.one_in(3):
            return None
        return (self.pick(self.offers).id if self.offers else STRANGER), self.person()

    def take_offer(self) -> Operation:
        found = self.an_offer()
        if found is None:
            return self.place_offer()
        identifier, by = found
        taker = self.other(by) if not self.one_in(12) else by
        lots, row = self.pick((1, 1, 1, 2, 9)), self.books.row(OfferRow, identifier)
        if row is None or lots > row.lots or self.one_in(2):
            return offers.TakeOffer(identifier, taker, lots)
        price = row.takes_amount * lots - self.one_in(4)
        stated = row.takes, price, row.gives, row.gives_amount * lots
        return offers.TakeOffer(identifier, taker, lots, *stated, cum_only=self.stage.rules_version >= 9 and lots == 1)

    def withdraw_offer(self) -> Operation:
        found = self.an_offer()
        if found is None:
            return self.place_offer()
        identifier, by = found
        return offers.WithdrawOffer(identifier, by if not self.one_in(6) else self.other(by))

    # Money

    def authorise_money(self) -> Operation:
        asset, bank = self.pick(((CASH, "icbc"), (OTHER_CASH, "cmbc"), (COINS, "broker"), (BOND, "issuer")))
        if self.one_in(6):
            return money.AuthoriseMoney(account("pboc"), BASE_CASH, MoneyKind.BASE)
        age_ms = self.pick((10 * DAY_MS, 10 * DAY_MS, 10 * DAY_MS, HOUR_MS, 0))
        reserve = BASE_CASH if not self.one_in(6) else COINS
        return money.AuthoriseMoney(
            account("pboc"), asset, MoneyKind.BANK, reserve, account(bank), account("auditor"), age_ms
        )

    def attest(self) -> Operation:
        asset = self.pick((CASH, OTHER_CASH, CASH, OTHER_CASH, BASE_CASH, COINS))
        as_of_ms = self.now_ms - self.pick((0, 0, 0, 0, 2 * HOUR_MS, -HOUR_MS))
        return money.Attest(asset, self.pick((4_000_000, 4_000_000, 6_000_000, 1_000)), as_of_ms, bytes(32))

    def pay_across(self) -> Operation:
        source, payer, free = self.holding((CASH, OTHER_CASH))
        target = OTHER_CASH if source == CASH else CASH
        if self.one_in(12):
            target = self.pick((source, COINS, BASE_CASH))
        amount = self.pick((self.amount(free), free // 2 or 1, 150_000))
        expires_ms = self.pick((0, 0, 0, 0, 0, 0, 0, self.now_ms + 5_000, self.now_ms + HOUR_MS, 1))
        return money.PayAcross(
            payer, self.other(payer), source, target, amount, self.salt(), expires_ms, not self.one_in(3)
        )

    def a_payment(self) -> tuple[bytes, bytes] | None:
        """(who may touch it, its identifier): rather of one that waits. None where a new one would do better."""
        known = [(each, self.books.row(Payment, each.id)) for each in self.payments]
        waiting = [each for each, row in known if row is not None and row.status is PaymentStatus.WAITING]
        if not waiting and not self.one_in(3):
            return None
        if not known or self.one_in(8):
            return self.person(), STRANGER
        chosen = self.pick(waiting) if waiting and not self.one_in(5) else self.pick(self.payments)
        return self.pick((chosen.payer, account(ISSUERS.get(chosen.source_asset, "icbc")))), chosen.id

    def release_payment(self) -> Operation:
        found = self.a_payment()
        return self.pay_across() if found is None else money.ReleasePayment(*found)

    def cancel_payment(self) -> Operation:
        found = self.a_payment()
        return self.pay_across() if found is None else money.CancelPayment(*found)

    def quarantine(self) -> Operation:
        authority = account(self.pick(("pboc", "regulator", "pboc", "alice")))
        asset = self.pick((CASH, OTHER_CASH, BASE_CASH, COINS))
        holds = self.stage.rules_version >= 4 and self.one_in(2)
        return money.Quarantine(authority, asset, self.one_in(6), bytes(32), money.LockedTrades(holds))

    def set_payment_policy(self) -> Operation:
        currency = "CNY" if not self.one_in(5) else "USD"
        return money.SetPaymentPolicy(account("pboc"), currency, self.one_in(2))

    # Links

    def two_registers(self) -> tuple[bytes, bytes]:
        return self.pick(((b"CSDC", b"CCDC"), (b"CCDC", b"CSDC")))

    def agree_link(self) -> Operation:
        source, target = self.two_registers() if not self.one_in(8) else (b"CSDC", self.pick((b"CSDC", b"NONE")))
        instrument = self.pick((BOND[:12], BOND[:12], BOND[:12], SHARE[:12], CASH[:12]))
        return links.AgreeLink(
            source, target, instrument, self.pick((100_000, 100_000, 10)), self.pick((0, 0, 0, self.moment()))
        )

    def end_link(self) -> Operation:
        by = self.pick(("csdc", "ccdc", "icbc"))
        instrument = BOND[:12] if self.one_in(4) else SHARE[:12]
        return links.EndLink(account(by), *self.two_registers(), instrument)

    def cross(self) -> Operation:
        asset, who, free = self.holding((BOND, BOND_ACROSS) if not self.one_in(5) else self.pick(((SHARE,), (MIRROR,))))
        register = b"CCDC" if asset[12:] == b"CSDC" else b"CSDC"
        return links.Cross(who, asset, register, self.amount(free), self.salt())

    def reconcile(self) -> Operation:
        day = self.today - self.pick((0, 1, 2, self.dice.below(500), -1))
        return links.Reconcile(MIRROR if not self.one_in(4) else BOND_ACROSS, day, 500, bytes(32))

    # Orders and escrows

    def order(self) -> Operation:
        """Over people, for a short time, and lifted often: the market would stand still."""
        standing = [each for each in self.orders if self._stands(each)]
        regulators = (account("regulator"), account("court"))
        authority, approver = (
            regulators if not self.one_in(12) else (regulators[0], self.pick((*regulators, b"a" * 32)))
        )
        if self.orders and self.dice.below(10) < 2 + len(standing):
            lifted = self.pick(standing) if standing and not self.one_in(8) else self.pick(self.orders)
            return orders.Order(authority, approver, self.salt(), Power.RELEASE, lifts=lifted.id)
        asset, who, free = self.holding((BOND, SHARE, CASH, OTHER_CASH), everybody=self.one_in(4))
        busy = [(spot, amount) for spot, amount in self.stage.spots.items() if spot[2] is not Bucket.FREE]
        if busy and self.one_in(3):
            (asset, who, _, _), free = self.pick(busy)
        power = self.pick(
            (
                Power.FREEZE,
                Power.PARTIAL_FREEZE,
                Power.CLAWBACK,
                Power.FORCED_TRANSFER,
            )
        )
        expires_ms = (
            self.now_ms + self.pick((5_000, 20_000, MINUTE_MS, HOUR_MS)) if not self.one_in(8) else self.pick((0, 1))
        )
        terms: dict[str, Any] = {"account": who, "asset": asset, "expires_ms": expires_ms}
        if self.one_in(4) and who in {account(name) for name in PEOPLE}:
            terms["party"] = who
            terms.pop("account")
        if power is not Power.FREEZE and not self.one_in(10):
            terms["quantity"] = self.amount(free) if not self.one_in(6) else 10**9
        if power in (Power.CLAWBACK, Power.FORCED_TRANSFER):
            terms["target"] = account("auditor")
        if self.one_in(3):
            terms["catches_later"] = True
        if self.one_in(3):
            terms["consumes"] = self.pick((
                (Bucket.FREE,), (Bucket.LOCKED, Bucket.FREE), (Bucket.ESCROWED, Bucket.FREE), (Bucket.SETTLING,),
                (Bucket.PENDING, Bucket.FREE), (Bucket.SETTLING, Bucket.FREE), (Bucket.FREE, Bucket.FREE),
            ))  # fmt: skip
        if self.one_in(3):
            terms["appeal_until_ms"] = self.now_ms + self.pick((3_000, MINUTE_MS))
        if self.one_in(12):
            power, terms = (
                Power.FREEZE,
                {"asset": asset, "catches_later": True, "expires_ms": self.now_ms + 3_000},
            )
        settling = [spot for spot, _ in busy if spot[2] is Bucket.SETTLING]
        if settling and self.one_in(8):
            asset, who, _, _ = self.pick(settling)
            power = Power.FORCED_TRANSFER
            terms = {"account": who, "asset": asset, "consumes": (Bucket.SETTLING,), "target": account("auditor")}
        if self.one_in(20):
            power, terms = Power.PARTIAL_FREEZE, {
                "party": account("giant"), "asset": BOND, "quantity": 5, "catches_later": True,
                "expires_ms": expires_ms,
            }  # fmt: skip
        if self.one_in(15):
            terms.pop("asset", None)
        salt = self.salt()
        if self.stage.rules_version >= 5 and "target" in terms and zlib.crc32(salt) % 4 == 0:
            terms["only"] = tuple(dict.fromkeys(spot[3] for spot, _ in busy if spot[:2] == (asset, who)))[:2]
        return orders.Order(authority, approver, salt, power, **terms)

    def _stands(self, order: orders.Order) -> bool:
        row = self.books.row(OrderRow, order.id)
        return row is not None and row.status is OrderStatus.STANDING

    def _brief_stop(self) -> list[Operation]:
        """It ends within seconds, so that other business goes on. Episodes have long ones."""
        regulators = account("regulator"), account("court")
        stop = orders.StopMarket(*regulators, self.salt(), self.now_ms + 5_000)
        release = orders.Order(*regulators, self.salt(), Power.RELEASE, lifts=stop.id)
        return [stop, tx.Transfer(account("alice"), account("bob"), BOND, 1) if self.one_in(2) else release]

    def appeal(self) -> Operation:
        standing = [each for each in self.orders if self._stands(each)]
        if not self.orders or self.one_in(10):
            return orders.Appeal(STRANGER, self.person(), bytes(32))
        order = self.pick(standing) if standing and not self.one_in(4) else self.pick(self.orders)
        who = order.account or order.party
        return orders.Appeal(order.id, who if who in self.signs and not self.one_in(5) else self.person(), bytes(32))

    def open_escrow(self) -> Operation:
        asset, who, free = self.holding((BOND, SHARE, CASH, BOND_ACROSS))
        expires_ms = self.now_ms + self.pick((5_000, 30_000, HOUR_MS, DAY_MS, DAY_MS))
        conditions: dict[str, Any] = self.pick((
            {"signers": tuple(sorted((account("bob"), account("carol")))), "threshold": self.pick((1, 2))},
            {"after_ms": self.now_ms + 3_000},
            {"after_height": self.stage.height + 3},
            {"preimage_hash": hashlib.sha256(PREIMAGES[0]).digest()},
            {"preimage_hash": hashlib.sha256(PREIMAGES[1]).digest(), "after_height": 1},
            {"signers": (account("bob"),), "threshold": 2},
            {},
        )[: 7 if self.one_in(5) else 5])  # fmt: skip
        return escrow.OpenEscrow(
            who, self.salt(), asset, self.amount(free), self.other(who), expires_ms=expires_ms, **conditions
        )

    def an_escrow(self) -> tuple[escrow.OpenEscrow | None, bool]:
        """An escrow, mostly one that is open; or none, and whether a new one would do better."""
        there = [(each, self.books.row(EscrowRow, each.id)) for each in self.escrows]
        is_open = [each for each, row in there if row is not None and row.status is EscrowStatus.OPEN]
        if is_open and not self.one_in(8):
            return self.pick(is_open), False
        if not is_open and not self.one_in(3):
            return None, True
        known = [each for each, row in there if row is not None]
        return (self.pick(known) if known and not self.one_in(6) else None), False

    def fulfil_escrow(self) -> Operation:
        made, is_new = self.an_escrow()
        if made is None:
            return self.open_escrow() if is_new else escrow.FulfilEscrow(STRANGER)
        signers = made.signers if not self.one_in(5) else ()
        preimage = next((text for text in PREIMAGES if hashlib.sha256(text).digest() == made.preimage_hash), b"")
        return escrow.FulfilEscrow(made.id, signers, preimage if not self.one_in(5) else b"wrong")

    def _claim_under_an_order(self) -> list[Operation]:
        """A hash lock that is fulfilled while a freeze stays it, before or beyond its deadline."""
        asset, who, free = self.holding((BOND, SHARE, CASH))
        terms = {"preimage_hash": hashlib.sha256(PREIMAGES[0]).digest(), "expires_ms": self.now_ms + HOUR_MS}
        made = escrow.OpenEscrow(who, self.salt(), asset, self.amount(free), self.other(who), **terms)
        scope = {"account": who, "asset": asset, "expires_ms": self.now_ms + self.pick((30_000, 3 * DAY_MS))}
        freeze = orders.Order(account("regulator"), account("court"), self.salt(), Power.FREEZE, **scope)
        return [made, freeze, escrow.FulfilEscrow(made.id, (), PREIMAGES[0])]

    def return_escrow(self) -> Operation:
        made, is_new = self.an_escrow()
        if made is None:
            return self.open_escrow() if is_new else escrow.ReturnEscrow(STRANGER, self.person())
        return escrow.ReturnEscrow(made.id, made.beneficiary if not self.one_in(5) else made.account)

    # Corporate actions

    def announce_action(self) -> Operation:
        """Small enough for what the issuer has; sometimes of something else than a bond, or for another day."""
        known = [each for each, row in self._known_actions() if row.status is ActionStatus.ANNOUNCED]
        if known and self.one_in(4):
            return replace(self.pick(known), amount=self.pick((1, 2, 3)))
        record_day = self.today + self.pick((0, 0, 0, 0, 1, -1))
        kind = self.pick(list(actions.ActionKind)[: 3 if self.one_in(2) else 2])
        ex_day = self.pick((0, 0, record_day, record_day + 1)) if kind is actions.ActionKind.DIVIDEND else 0
        asset, calendar_name = self.pick((BOND, BOND, SHARE)), self.pick(("", "", "", "A", "B", "D"))
        return actions.AnnounceAction(
            account("issuer"), self.salt(), kind, asset, self.pick((1, 10)),
            self.pick((CASH, CASH, CASH, CASH, SHARE)), self.pick((1, 2, 3)), record_day,
            record_day + self.pick((1, 1, 1, 2, 0)), calendar_name, self.pick(list(actions.Rounding)),
            ex_day=ex_day,
        )  # fmt: skip

    def service_bond(self) -> Operation:
        """Daily interest, of the bond that the other operations need least."""
        terms = {
            "contractType": "PAM", "contractRole": "RPA", "statusDate": day_text(self.today),
            "currency": asset_text(CASH), "initialExchangeDate": day_text(self.today), "notionalPrincipal": "1",
            "maturityDate": day_text(self.today + self.pick((2, 3, 9))), "nominalInterestRate": "3.65",
            "dayCountConvention": "A365", "cycleOfInterestPayment": "P1D",
        }  # fmt: skip
        if self.one_in(2):
            terms |= {"contractType": self.pick(("LAM", "ANN")), "cycleOfPrincipalRedemption": "P1D"}
        return actions.ServiceBond(account("issuer"), BOND_ACROSS, 100, Terms.read(terms).encode())

    def bought_with_dividend(self, asset: bytes) -> list[Operation]:
        """Some shares, today, which the seller still has tomorrow when a record day has ended."""
        _, giver, _ = self.holding((asset,))
        taker = self.other(giver)
        legs = (Leg(giver, taker, asset, 1), Leg(taker, giver, CASH, 1))
        made = instructions.Instruct(
            giver, self.salt(), Origin.PARTY, taker, "", self.today, self.today + 1, "", 0, 2, legs
        )
        return [made, instructions.Affirm(made.id, taker, made.digest)]

    def _known_actions(self) -> list[tuple[actions.AnnounceAction, ActionRow]]:
        rows = [(each, self.books.row(ActionRow, ActionRow.key(each.id))) for each in self.actions]
        return [(each, row) for each, row in rows if row is not None]

    def an_action(self, last: ActionStatus) -> bytes | None:
        """Mostly one that is no further than this. None where a new one would do better."""
        known = self._known_actions()
        fitting = [each.id for each, row in known if row.status <= last]
        if fitting and not self.one_in(8):
            return self.pick(fitting)
        if not fitting and not self.one_in(3):
            return None
        return self.pick(known)[0].id if known and not self.one_in(4) else STRANGER

    def withdraw_action(self) -> Operation:
        identifier = self.an_action(ActionStatus.ANNOUNCED)
        return self.announce_action() if identifier is None else actions.WithdrawAction(identifier)

    def fund_action(self) -> Operation:
        identifier = self.an_action(ActionStatus.RECORDED)
        if identifier is None:
            return self.announce_action()
        row = self.books.row(ActionRow, ActionRow.key(identifier))
        if row is not None and row.terms.kind is actions.ActionKind.RIGHTS:
            return actions.FundAction(identifier, row.terms.money, self.pick((9, 9_000)))
        return actions.FundAction(identifier, CASH, self.pick((60_000, 60_000, 60_000, 1_000, 10**9)))

    # Contracts

    def agree_contract(self) -> Operation:
        """Random terms, a short loan or an option on a published price; seldom one that is long past."""
        one, other = self.two(PEOPLE)
        first = self.today + self.pick((0, 0, 1, 1, -3) if self.one_in(4) else (0, 1))
        if self.one_in(2):
            data = draw_terms(self, first, self.pick(("NC", "A", "B")))
            salt, text = self.salt(), self.text_hash()
            return contracts.AgreeContract(account(one), account(other), salt, data, (account("auditor"),), 1, text)
        terms: dict[str, Any] = {
            "statusDate": day_text(first - 1), "currency": asset_text(CASH), "gracePeriod": self.pick(("P0D", "P1D")),
            "maturityDate": day_text(first + self.pick((1, 1, 2, 5))),
        }  # fmt: skip
        if self.one_in(3):
            price = {"object": {"marketObjectCode": PRICE}, "referenceType": "MOC", "referenceRole": "UDL"}
            terms |= {
                "contractType": "OPTNS", "contractRole": "BUY", "optionType": "C", "optionStrike1": "10",
                "optionExerciseType": self.pick("EA"), "contractStructure": [price],
            }  # fmt: skip
        else:
            terms |= {
                "contractType": "PAM", "contractRole": self.pick(("RPA", "RPL")),
                "initialExchangeDate": day_text(first), "notionalPrincipal": self.pick(("0.5", "20", "20", "5000")),
                "nominalInterestRate": "0.05", "dayCountConvention": "A365",
            }  # fmt: skip
        believed = (account("auditor"),) if terms["contractType"] == "OPTNS" else ()
        data = Terms.read(terms).encode()
        return contracts.AgreeContract(account(one), account(other), self.salt(), data, believed, 1)

    def a_contract(self) -> tuple[bytes, bytes, bytes] | None:
        """(identifier, one side, the other): mostly of one that runs; None where a new one would do better."""
        rows = [(each, self.books.row(ContractRow, ContractRow.key(each.id))) for each in self.contracts]
        known = [each for each, row in rows if row is not None]
        runs = [each for each, row in rows if row is not None and not row.ended_ms]
        if (not runs and not self.one_in(3)) or not known:
            return None
        if self.one_in(20):
            return STRANGER, self.person(), self.person()
        made = self.pick(known if self.one_in(5) or not runs else runs)
        one, other = self.pick(((made.by, made.other), (made.other, made.by)))
        return made.id, one, other

    def secure_contract(self) -> Operation:
        if (found := self.a_contract()) is None:
            return self.agree_contract()
        asset = self.pick((BOND, CASH, SHARE))
        return contracts.SecureContract(found[0], found[1], asset, self.pick((1, 10, 100)))

    def release_collateral(self) -> Operation:
        if (found := self.a_contract()) is None:
            return self.agree_contract()
        identifier, one, other = found
        pledged = [each for each in pledges_of(self.books, identifier) if each[2]]
        if pledged:
            owner, asset, amount = self.pick(pledged)
            return contracts.ReleaseCollateral(identifier, one if owner == other else other, asset, self.amount(amount))
        return self.secure_contract()

    def exercise_contract(self) -> Operation:
        rows = [(each, self.books.row(ContractRow, ContractRow.key(each.id))) for each in self.contracts]
        open_rights = [
            each
            for each, row in rows
            if row is not None
            and not (row.ended_ms or row.exercised or row.status)
            and Terms.decode(each.terms).optionExerciseType == "A"
        ]
        if open_rights and not self.one_in(4):
            made = self.pick(open_rights)
            return contracts.ExerciseContract(made.id, made.by)
        found = self.a_contract()
        return self.agree_contract() if found is None else contracts.ExerciseContract(*found[:2])

    def end_contract(self) -> Operation:
        found = self.a_contract()
        return self.agree_contract() if found is None else contracts.EndContract(found[0])

    def agree_margin(self) -> Operation:
        if (found := self.a_contract()) is None:
            return self.agree_contract()
        terms = self.pick((0, 100)), self.pick((0, 10)), self.pick(("", PRICE))
        return contracts.AgreeMargin(found[0], CASH, *terms, text_hash=self.text_hash())

    def text_hash(self) -> bytes:
        return bytes([self.stage.height % 251]) * 32 if self.stage.rules_version >= 9 and self.stage.height % 2 else b""

    def publish_value(self) -> Operation:
        who = self.pick(("auditor", "auditor", "auditor", "alice"))
        value = self.pick(("9.5", "10.25", "12", "12.0" if self.one_in(4) else "11"))
        return contracts.PublishValue(account(who), PRICE, self.today + self.pick((0, 0, 1, -1)), value)

    def correct_value(self) -> Operation:
        who = account("auditor")
        days = [row.day for _, row in self.books.rows(PublishedValue, PublishedValue.prefix(series_of(who, PRICE)))]
        return contracts.CorrectValue(who, PRICE, self.pick(days[:2] or [self.today]), self.pick(("9", "13")), "typo")

    # Time

    def moment_of_next_block(self) -> int:
        """Mostly a second later; sometimes hours, days, or far beyond everything that is due."""
        if (punctual_ms := fails.punctual_ms(self)) is not None:
            return punctual_ms
        jump_ms = self.pick((1_000,) * 20 + (5_000, 20_000))
        if self.one_in(40):
            jump_ms = self.pick((5 * MINUTE_MS, HOUR_MS, 5 * HOUR_MS, 5 * HOUR_MS, DAY_MS, 3 * DAY_MS))
            if self.one_in(12):
                jump_ms = 40 * DAY_MS
        return self.stage.now_ms + jump_ms


_BREAKERS: Final[dict[type, Callable[[Room, Operation, Any], object]]] = {
    Account: lambda room, operation, item: room.another_account(operation, item),
    AssetName: lambda room, operation, item: room.pick((UNKNOWN_ASSET, *ASSETS)),
    Amount: lambda room, operation, item: room.pick((0, U64_MAX, 1_000_000)),
    Number: lambda room, operation, item: room.another_number(operation, item),
    TimeMs: lambda room, operation, item: room.pick((0, 1, room.now_ms, room.now_ms + HOUR_MS, U64_MAX)),
    Day: lambda room, operation, item: room.today + room.pick((-1, 0, 1, 5, 400)),
    Reference: lambda room, operation, item: STRANGER,
    RegisterCode: lambda room, operation, item: room.pick((b"NONE", b"CSDC", b"CCDC", b"ICBC")),
    Instrument: lambda room, operation, item: room.pick((CASH[:12], SHARE[:12], b"X" * 12)),
    Salt: lambda room, operation, item: bytes(16),
    Switch: lambda room, operation, item: not getattr(operation, item.name),
    Choice: lambda room, operation, item: item.kind(room.dice.below(len(item.kind))),
}
"""Kind of a field -> something else that could stand there."""
