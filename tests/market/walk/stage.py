"""The stage of the walks: two networks with the whole market on them, and what is looked at after every block.

Both networks have fees; one is kept by validators who vote (simplex) under the first rules, the other by stakes (pos)
under the newest, so that every operation can succeed on one of them. Both begin with a market that is there already:
parties, accounts in custody, bonds in two registers, a mirror, money of a central bank and of two banks, a venue,
calendars, a link. Versions never change, so that all walks begin with the same two.

``Stage.block`` executes a block in the compiled core, and checks that

    the reference core ends with the same receipts, rules and root     (blocks that used the bulk path, and a sample)
    ``simulate`` predicts the receipt       (the first one of a block without tasks; the first and last of the sample)
    what left each bucket, and what came into it, did so on a way that its rules know      (``ways.py``)
    what is locked settles as it was foretold when it was locked, unless an order of authority reaches it
    every asset adds up in every register, each out has its one in, native money adds up
    the independent books agree on who owes whom                                           (``books/auditor.py``)
    retention changes no outcome, and no retired record is made again                      (``books/retirements.py``)

A fast stage executes each block once, in the compiled core, and so leaves out the first two checks and the forecasts.
"""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field, replace
from functools import cache
from itertools import takewhile
from typing import ClassVar

from p2pledger import _reference, core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.outcome import APPLICATION_ITEM, Outcome
from p2pledger.engine.ledger.queries import rows
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.ledger.trade_records import stored_table
from p2pledger.market.catalogue import check_invariants
from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus
from p2pledger.market.conditions.money import Money as MoneyRow
from p2pledger.market.conditions.orders import orders_over
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.execution.transition import execute_block, simulate
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    IsoReason,
    Settlement,
    legs_of,
    principal_of,
)
from p2pledger.market.features.settlement.settling.forecast import simulate_settlement
from p2pledger.market.history.report import ChangedRow, changed_rows
from p2pledger.market.holdings.bulk_tasks import MovedForHolders
from p2pledger.market.holdings.due import DueItem, DueKind
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import MovedInBulk
from p2pledger.market.holdings.stop import current_stop
from p2pledger.market.overview.tasks import tasks
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.readers import Reader, is_closed
from p2pledger.market.rule import BlockContext
from p2pledger.market.sweep import next_work_ms
from p2pledger.oversight.reports.exposure import exposures
from p2pledger.primitives.chain.blocks import Header, sign_batch
from p2pledger.primitives.chain.genesis import Genesis, Member, Money, Register, Stake
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.transactions import Define, Issue, Open, Transaction, Transfer, sign_bundle
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.chain.versions import FIRST_RULES, NEWEST_RULES, Gate
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.calendars import Lateness
from p2pledger.primitives.market.instructions import LockInstruction
from p2pledger.primitives.market.instruments import Accredit, Describe, InstrumentStatus, Nature, SetStatus, SetVenue
from p2pledger.primitives.market.links import AgreeLink
from p2pledger.primitives.market.money import Attest, AuthoriseMoney, MoneyKind
from p2pledger.primitives.market.parties import AccountKind, Allocate, RegisterAccount, Tier, TrustIssuer
from p2pledger.primitives.names import AssetKind, asset_id, opened_account_id, stake_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation
from tests.market.market_world import (
    BASE_CASH,
    BOND,
    BOND_ACROSS,
    CASH,
    DAY_MS,
    LIMITS,
    OTHER_CASH,
    ROLES,
    SHARE,
    START_MS,
    account,
)
from tests.market.small_market import copy_into, header, key
from tests.market.trading import calendar
from tests.market.walk.books.auditor import Auditor
from tests.market.walk.books.retirements import Retirements
from tests.market.walk.books.stops import postponed
from tests.market.walk.causes import check_causes
from tests.market.walk.credit import recount_credit
from tests.market.walk.cross_ledger import with_links
from tests.market.walk.obligations import with_debts
from tests.market.walk.ways import Act, Spot, spots, spots_after, trespasses

RULES_VERSIONS = {"simplex": FIRST_RULES, "pos": NEWEST_RULES}
"""engine -> the rules of the network that it keeps"""
ENGINES = tuple(RULES_VERSIONS)
NODES = ("node-0", "node-1", "node-2", "node-3")
SEATS = tuple(sorted((Validator(key(name).public_key, 1, name) for name in NODES), key=lambda seat: seat.key))
MIRROR = asset_id("US0378331005@CCDC")
COINS = asset_id("CNY@CSDC")
LEAST_FEE = 2
EPOCH_BLOCKS = 20
STAKED = 1_000_000

WITHOUT_MONEY = "pauper"
LOOSE = tuple(f"loose-{number}" for number in range(6))
"""Accounts that nobody owns at the beginning."""
CUSTODY = ("pool", "segregated")
"""The broker's omnibus account, and one of alice's at the broker."""
MANY = 257
"""Accounts of the party *giant*: more than one quantity can be held over."""
_SAMPLE = 4
"""One block in so many is repeated in the reference core and simulated, whatever it contains."""


class _BlankKey(Keypair):
    """Its signatures are zeros. Execution reads only who signed: a node verifies signatures before that."""

    def sign(self, message: bytes) -> bytes:
        return bytes(64)


@cache
def _blank_key(name: str) -> Keypair:
    return _BlankKey(key(name).public_key, b"")


@cache
def genesis(engine: str, retention_days: int = 0) -> Genesis:
    members = {**ROLES, "giant": ("investor",), "keeper": (), WITHOUT_MONEY: ("investor",)}
    return Genesis(
        name="test securities market",
        time_ms=START_MS,
        engine=engine,
        profile="public",
        validators=SEATS,
        members=tuple(Member(name, Policy.of(key(name).public_key), roles) for name, roles in members.items()),
        registers=tuple(
            Register(code, code.lower(), f"the register of {code}") for code in ("CSDC", "CCDC", "PBOC", "ICBC", "CMBC")
        ),
        parameters=Parameters(
            replay_window=100,
            max_operations=256,
            epoch_blocks=EPOCH_BLOCKS,
            least_fee=LEAST_FEE,
            due_per_block=40,
            difficulty_window=4,
            retention_days=retention_days,
            duplicate_window_days=5 * retention_days,
        ),
        rules=NEWEST_RULES if retention_days else FIRST_RULES,
        exact_parameters=True,
        money=tuple(Money(account(name), 10_000_000) for name in members if name != WITHOUT_MONEY),
        stakes=tuple(Stake(account("keeper"), STAKED, seat.key) for seat in SEATS) if engine == "pos" else (),
    ).check()


@dataclass
class Stage:
    """A chain of states in two cores. ``acts`` counts what happened in it, for the table."""

    genesis: Genesis
    version: core.Version
    reference: core.Version
    spec: Chainspec
    height: int = 0
    now_ms: int = START_MS
    salt: int = 0
    blocks: int = 0
    checked: bool = True
    promised: dict[bytes, int] = field(default_factory=dict)
    """locked instructions -> height at which they were locked; each was foretold to settle"""
    kept: int = 0
    """locked instructions that settled as foretold"""
    moved: int = 0
    """buckets that something left, or came into"""
    causes: Counter[str] = field(default_factory=Counter)
    worked: Counter[DueKind] = field(default_factory=Counter)
    """scheduled tasks that were due, by kind"""
    spots: dict[Spot, int] = field(default_factory=dict)
    """where all units lie"""
    is_fast: bool = False
    auditor: Auditor | None = None
    retirements: Retirements | None = None
    earlier_rules: int = 0
    """the rules version until the stage is upgraded to that of its engine; 0 from then on"""
    mirrored: core.Version | None = None
    """the state in the compiled core that ``reference`` equals"""
    verifies_signatures: ClassVar[bool] = False

    @classmethod
    def of(cls, engine: str, retention_days: int = 0) -> Stage:
        return cls.from_genesis(genesis(engine, retention_days))

    @classmethod
    def from_genesis(cls, made: Genesis) -> Stage:
        version = genesis_state(made)
        return cls(made, version, copy_into(_reference, version), Chainspec.of(made), mirrored=version)

    def again(self) -> Stage:
        """A stage in the same state, which goes its own way from here."""
        return replace(
            self, promised=dict(self.promised), blocks=0, kept=0, moved=0, worked=Counter(), causes=Counter()
        )

    @property
    def rules_version(self) -> int:
        return self.earlier_rules or max(self.genesis.rules, RULES_VERSIONS[self.spec.engine])

    @property
    def books(self) -> Books:
        return Books(self.version)

    # Transactions

    def signed(
        self,
        operations: Sequence[Operation],
        signers: Sequence[str],
        payer: bytes,
        *,
        valid_for: int = 20,
        max_fee: int = 10_000,
    ) -> bytes:
        self.salt += 1
        body = Transaction(
            self.spec.network_id,
            max(0, self.height + 1 + valid_for),
            self.salt.to_bytes(16, "big"),
            payer,
            tuple(operations),
            max_fee,
        )
        keys = [self._key(name) for name in signers]
        if self.salt % 3 == 0 and Gate.BUNDLES.applies(self.rules_version):  # Its neighbour is never sent.
            return sign_bundle([body, replace(body, salt=bytes(16))], keys)[0][1]
        return body.sign(keys)

    # Blocks

    def header(self, time_ms: int) -> Header:
        height = self.height + 1
        fields: dict[str, object] = {"proposer": SEATS[height % len(SEATS)].key, "network_id": self.spec.network_id}
        fields["protocol_version"] = self.rules_version
        if self.spec.engine == "simplex":
            fields["epoch"] = self.spec.epoch_of(height)
        else:
            fields["proof"] = stake_id(account("keeper"), (height % len(SEATS)).to_bytes(16, "big"))
        return header(height, time_ms, **fields)

    def block(self, transactions: Sequence[tuple[bytes, Sequence[Operation]]], time_ms: int) -> Outcome:
        """Executes a block of (signed bytes, the operations in them), and looks at everything."""
        at, before = self.header(time_ms), self.version
        batches = [self._batch(number, signed) for number, (signed, _) in enumerate(transactions)]
        columns = [core.scan_batch(batch, self.spec.network_id, LIMITS) for batch in batches]
        auditor = self.auditor if self.checked else None
        with auditor.watching(before, time_ms, self.rules_version) if auditor else nullcontext():
            outcome = execute_block(before, columns, header=at, spec=self.spec)
        assert not outcome.due.dropped, "scheduled task refused"
        faults = [each for each in outcome.faults if each.item != APPLICATION_ITEM]  # Those are refusals.
        assert not faults, f"a rule failed: {faults[0].traceback}"
        if auditor and auditor.has_runs:
            assert execute_block(before, columns, header=at, spec=self.spec).roots == outcome.roots, "the runs differ"
        if self.checked and not self.is_fast:
            is_sampled = self.blocks % _SAMPLE == 0
            if is_sampled or _used_bulk_path(outcome):
                self._repeat(batches, at, outcome)
            if transactions and (is_sampled or not outcome.due.has_changed_state):
                self._simulate(transactions[0][0], 0, columns, at, outcome)
            if len(transactions) > 1 and is_sampled:
                self._simulate(transactions[-1][0], len(transactions) - 1, columns, at, outcome)
        self.version, self.height, self.now_ms, self.blocks = outcome.version, at.height, time_ms, self.blocks + 1
        if self.checked:
            acts = [
                Act(operation)
                for index, (_, operations) in enumerate(transactions)
                if outcome.receipt(index).succeeded
                for operation in operations
            ]
            changed = list(changed_rows(before, self.version, without=(Table.REPLAY, Table.ENGINE)))
            if auditor:
                block = BlockContext(at.height, time_ms, self.spec, self.rules_version)
                findings = auditor.findings(before, outcome, columns, [act.operation for act in acts], changed, block)
                assert not findings, findings
            self.causes += check_causes(before, outcome, columns, at, changed)
            if self.retirements:
                sent = [operations for _, operations in transactions]
                assert not (found := list(self.retirements.findings(before, outcome, sent, columns, at, self.spec))), (
                    found
                )
            self._look(before, acts, changed)
        return outcome

    def _batch(self, number: int, signed: bytes) -> bytes:
        maker = self._key("csdc")
        return sign_batch(core.encode_batch(self.spec.network_id, maker.public_key, 0, number, [signed]), maker)

    def _key(self, name: str) -> Keypair:
        return key(name) if self.verifies_signatures or not self.checked else _blank_key(name)

    def _repeat(self, batches: Sequence[bytes], at: Header, outcome: Outcome) -> None:
        """Execute the next block in the reference core, after copying the rows that changed since its last one."""
        if self.mirrored is not self.version:
            with self.reference.branch() as branch:
                for table in map(stored_table, self.version.changed_tables(self.mirrored)):
                    last = None
                    while page := self.version.changes(self.mirrored, table, last, 1_000):
                        for last, _, row in page:
                            if row is None:
                                branch.delete(table, last)
                            else:
                                branch.put(table, last, row)
                self.reference = branch.commit()
        plain = [_reference.scan_batch(batch, self.spec.network_id, LIMITS) for batch in batches]
        repeated = execute_block(self.reference, plain, header=at, spec=self.spec)
        assert (outcome.codes, dict(outcome.rules)) == (repeated.codes, dict(repeated.rules))
        assert outcome.roots == repeated.roots, "the cores differ"
        self.reference, self.mirrored = repeated.version, outcome.version

    def _simulate(
        self, signed: bytes, index: int, columns: Sequence[core.Columns], at: Header, outcome: Outcome
    ) -> None:
        """Compare a receipt of the next block with ``simulate``, on the state that the earlier transactions leave."""
        state = self.version
        if index:
            state = execute_block(state, columns[:index], header=at, spec=self.spec).version
            next_ms = next_work_ms(state)
            if next_ms is not None and next_ms <= at.time_ms:  # ``simulate`` would run the tasks that are left over.
                return
        said = simulate(
            state, signed, height=at.height, time_ms=at.time_ms, spec=self.spec, rules_version=self.rules_version
        )
        got = outcome.receipt(index), outcome.rules.get(index, "")
        assert (said.receipt, said.rule) == got, "what was simulated is not what happened"

    # What must hold

    def _look(self, before: core.Version, acts: Sequence[Act], changed: Sequence[ChangedRow]) -> None:
        queue = (DueItem.of(row_key) for row_key, _ in rows(before, Table.DUE))
        due = list(takewhile(lambda item: item.time_ms <= self.now_ms, queue))
        # A task may also be scheduled and run within one block.
        ran = self.auditor.ran if self.auditor else ()
        if DueKind.RESUME_TASKS in ran or ((stop := current_stop(Books(before))) and stop.until_ms < self.now_ms):
            due += postponed(Books(before))
        if due or ran:
            self.worked += Counter(item.kind for item in due) | Counter(ran)
        if DueKind.PAY_HOLDERS in ran:  # A record date that waited for an earlier event may end and be paid at once.
            late = (row for at, row in Books(before).rows(ActionRow) if self._is_paid_at_once(at, row))
            paid = {item.reference for item in due if item.kind in (DueKind.RECORD_HOLDERS, DueKind.PAY_HOLDERS)}
            due += [DueItem(row.pay_ms, DueKind.PAY_HOLDERS, row.terms.id) for row in late if row.terms.id not in paid]
        old, self.spots = self.spots, spots_after(self.spots, changed)
        # The ways follow from the rows before a block. A reorganisation restates them, and its books are exact.
        if DueKind.REORGANISE not in ran:
            count, wrong = trespasses(before, self.version, old, self.spots, acts, due, self.rules_version)
            assert wrong == [], wrong
            self.moved += count
        if not self.is_fast:
            self._look_at_promises(before, acts)
        if self.blocks % (50 if self.is_fast else 20) == 0:
            self.add_up()

    def _is_paid_at_once(self, at: bytes, was: ActionRow) -> bool:
        """Whether an overdue action was recorded in the last block, and began to pay or drew the issuer's money."""
        if was.status is not ActionStatus.ANNOUNCED or was.is_for_vote or max(was.record_ms, was.pay_ms) > self.now_ms:
            return False
        now = self.books.row(ActionRow, at)
        has_drawn = now.status is ActionStatus.RECORDED and now.paid_in > was.paid_in
        return has_drawn or now.status in (ActionStatus.PAYING, ActionStatus.PAID)

    def add_up(self) -> None:
        """Per asset and register, from rows alone."""
        assert not (findings := check_invariants(self.version)), findings
        assert not self.checked or self.spots == spots(self.version)
        recount_credit(self.books)
        self._compare_indexed_reports()

    def _compare_indexed_reports(self) -> None:
        """The tasks and the exposure of one party at a time are the same with and without the indexes."""
        party = account(list(ROLES)[self.height % len(ROLES)])
        block = BlockContext(self.height, self.now_ms, self.spec, self.rules_version)
        reader = key("csdc").public_key
        operator = Reader(self.version, reader, node_key=reader) if is_closed(self.books) else None
        indexed, scanned = (Reading(self.version, block, reader, operator) for _ in range(2))
        scanned.has_indexes = False
        answers = []
        for read in (indexed, scanned):
            lines = tasks(read, Fields((party,), what="tasks", count=1)).lines
            # The queue may have an earlier time for a missing price than the next cut-off.
            untimed = Counter(replace(line, deadline_ms=0) if line.what == "publish_value" else line for line in lines)
            answers.append((untimed, exposures(read, party=party)))
        assert answers[0] == answers[1]

    def _look_at_promises(self, before: core.Version, acts: Sequence[Act]) -> None:
        """Every locked instruction is foretold to settle at its date, and does, save an order of authority."""
        books, old = self.books, Books(before)
        for identifier in list(self.promised):
            row = books.row(InstructionRow, identifier)
            assert row is not None
            if row.settlement is Settlement.SETTLED:
                assert row.final.time_ms >= row.settle_from_ms
                self.promised.pop(identifier)
                self.kept += 1
                continue
            if _is_ordered(old, identifier) or _is_ordered(books, identifier):
                self.promised.pop(identifier)
                continue
            if _is_reorganised(old, identifier) or _is_reorganised(books, identifier):
                if not row.is_open:  # ``books/claims.py`` checks whether it might end.
                    del self.promised[identifier]
                continue
            assert row.is_open, "what is locked was ended, and by no order"
            assert row.due_kind == DueKind.SETTLE, f"what is locked failed to settle: {row.reason} {row.rule}"
            assert row.reason in (IsoReason.FUTU, IsoReason.CYCL, IsoReason.NONE), row.reason
            assert self._forecast(identifier) is Reason.OK, "what is locked is not foretold to settle any more"
        for act in acts:
            if not isinstance(act.operation, LockInstruction):
                continue
            identifier, row = principal_of(books, act.operation.instruction)
            if row.is_open and not _is_ordered(books, identifier):
                assert self._forecast(identifier) is Reason.OK, "what was locked is not foretold to settle"
                self.promised[identifier] = self.height

    def _forecast(self, identifier: bytes) -> Reason:
        said = simulate_settlement(
            self.version,
            identifier,
            self.spec,
            height=self.height + 1,
            time_ms=self.now_ms + 1_000,
            rules_version=self.rules_version,
        )
        return said.reason


def _used_bulk_path(outcome: Outcome) -> bool:
    """Return whether C rules executed a transaction or a task. Both cores run the same Python for all others."""
    if outcome.due.swept.retired:
        return True
    return len(outcome.told) < len(outcome) or any(
        isinstance(each, MovedInBulk | MovedForHolders) for each in outcome.due.told
    )


def _is_reorganised(books: Books, identifier: bytes) -> bool:
    """Return whether the register of one of a trade's assets is closed."""
    return any(books.asset(leg.asset).flags & AssetFlag.CLOSED for leg in legs_of(books, identifier))


def _is_ordered(books: Books, identifier: bytes) -> bool:
    monies = (books.row(MoneyRow, leg.asset) for leg in legs_of(books, identifier))
    if any(money is not None and money.holds_locked for money in monies):
        return True
    return any(
        orders_over(books, leg.asset, side) for leg in legs_of(books, identifier) for side in (leg.giver, leg.taker)
    )


# The founding ---------------------------------------------------------------------------------------------------------


def opening(name: str) -> Open:
    """Alice opens an account that the key of ``name`` signs for."""
    salt = hashlib.sha256(name.encode()).digest()[:16]
    return Open(account("alice"), salt, Policy.of(key(name.split("/")[0]).public_key))


def opened(name: str) -> bytes:
    made = opening(name)
    return opened_account_id(made.opener, made.salt, made.policy.values())


def crowd() -> list[str]:
    """Names of the accounts of *giant*; its own key signs for all of them."""
    return [f"giant/{number}" for number in range(MANY)]


@cache
def founded(engine: str, earlier_rules: int = 0, retention_days: int = 0) -> Stage:
    """The market as every walk finds it. Nobody changes it: ``again`` gives a stage to walk on."""
    stage = Stage.of(engine, retention_days)
    stage.checked, stage.earlier_rules = False, earlier_rules

    def do(operations: Operation | Sequence[Operation], *signers: str) -> None:
        listed = (operations,) if isinstance(operations, Operation) else tuple(operations)
        signed = stage.signed(listed, signers, account(signers[0]), max_fee=LEAST_FEE * len(listed))
        outcome = stage.block([(signed, listed)], stage.now_ms + 1_000)
        assert outcome.receipt(0).succeeded, (listed[outcome.receipt(0).operation], outcome.receipt(0).reason)

    found(stage, do)
    if stage.rules_version >= 5 and type(stage) is Stage:  # The state of a real chain follows from its blocks alone.
        block = BlockContext(stage.height, stage.now_ms, stage.spec, stage.rules_version)
        stage.version = with_links(with_debts(stage.version, block), block)
    stage.checked, stage.reference, stage.spots = True, copy_into(_reference, stage.version), spots(stage.version)
    stage.mirrored = stage.version
    stage.add_up()
    return stage


def found(stage: Stage, do: Callable[..., None], *, has_crowd: bool = True) -> None:
    """Call ``do`` with the operations and the signers of each founding transaction."""
    security, money = AssetKind.SECURITY, AssetKind.MONEY
    bond, share, issuer = "Bond of the issuer", "Share of the issuer", account("issuer")
    csdc, ccdc, pboc = account("csdc"), account("ccdc"), account("pboc")
    do(
        [
            Define(BOND, security, 0, issuer, bond),
            Define(SHARE, security, 0, issuer, share),
            Define(COINS, money, 2, account("broker"), "Coins of a broker"),
            Define(BOND_ACROSS, security, 0, issuer, bond),
            Define(MIRROR, security, 0, issuer, share),
            Define(BASE_CASH, money, 2, pboc, "Yuan at the central bank"),
            Define(CASH, money, 2, account("icbc"), "Yuan at ICBC"),
            Define(OTHER_CASH, money, 2, account("cmbc"), "Yuan at CMBC"),
        ],
        "csdc", "ccdc", "pboc", "icbc", "cmbc", "issuer", "broker",
    )  # fmt: skip
    do([opening(name) for name in (*LOOSE, *CUSTODY)], "alice")
    many = crowd()
    for part in (many[:130], many[130:]) if has_crowd else ():
        do([opening(name) for name in part], "alice")
        do([RegisterAccount(opened(name), account("giant"), csdc, Tier.INVESTOR, AccountKind.OWN) for name in part],
           "giant", "csdc")  # fmt: skip
    pool, own = opened("pool"), opened("segregated")
    do(
        [
            RegisterAccount(pool, account("broker"), csdc, Tier.BROKER, AccountKind.OMNIBUS),
            RegisterAccount(own, account("alice"), account("broker"), Tier.INVESTOR, AccountKind.SEGREGATED, pool),
            Accredit(csdc, issuer, 0),
            Describe(csdc, BOND, Nature.NATIVE, "DBFTFB", "XSHG", "BOND", "CNY", 1_000_000, 1, 30_000, "CN"),
            Describe(ccdc, BOND_ACROSS, Nature.NATIVE, "DBFTFB", "", "BOND", "CNY", 1_000_000, 1, 30_000, "CN"),
            Describe(ccdc, MIRROR, Nature.MIRROR, "ESVUFR", "", "SHARE", "CNY", 0, 0, 0, "CN"),
            *(SetStatus(by, asset, InstrumentStatus.ACTIVE)
              for by, asset in ((csdc, BOND), (ccdc, BOND_ACROSS), (ccdc, MIRROR))),
            *(SetVenue(csdc, asset, account("sse"), True) for asset in (BOND, SHARE)),
            *(TrustIssuer(account("regulator"), topic, account("regulator"), True)
              for topic in ("country", "qualified")),
        ],
        "broker", "csdc", "ccdc", "alice", "pool", "segregated", "issuer", "regulator",
    )  # fmt: skip
    people = ("alice", "bob", "carol", "dave")
    do(
        [
            *(Issue(asset, account(name), 5_000) for asset in (BOND, BOND_ACROSS, SHARE) for name in people),
            Issue(MIRROR, account("alice"), 500),
            *(Issue(asset, account(name), 500_000) for asset in (CASH, OTHER_CASH) for name in people),
            Issue(CASH, account("issuer"), 500_000),
            *(Issue(BASE_CASH, account(name), 60_000) for name in ("icbc", "cmbc")),
            Issue(BASE_CASH, account("auditor"), 50_000_000),
            *(Issue(COINS, account(name), 10_000) for name in people),
        ],
        "issuer", "icbc", "cmbc", "pboc", "broker",
    )  # fmt: skip
    do([Transfer(account("alice"), pool, asset, 1_000) for asset in (BOND, SHARE)], "alice")
    do([Allocate(pool, b"", account("bob"), BOND, 200), Allocate(pool, b"", account("carol"), BOND, 100)], "broker")
    do(
        [
            AuthoriseMoney(pboc, BASE_CASH, MoneyKind.BASE),
            *(
                AuthoriseMoney(pboc, asset, MoneyKind.BANK, BASE_CASH, account(bank), account("auditor"), 2 * DAY_MS)
                for asset, bank in ((CASH, "icbc"), (OTHER_CASH, "cmbc"))
            ),
        ],
        "pboc", "icbc", "cmbc",
    )  # fmt: skip
    do([Attest(asset, 4_000_000, stage.now_ms, bytes(32)) for asset in (CASH, OTHER_CASH)], "auditor")
    do([calendar("A"), calendar("B", utc_offset_minutes=600, late=Lateness.MOVE)], "operator")
    do([AgreeLink(b"CSDC", b"CCDC", BOND[:12], 100_000), AgreeLink(b"CCDC", b"CSDC", BOND[:12], 100_000)],
       "csdc", "ccdc")  # fmt: skip
