"""Retention in the walks: the vote for it, repeats of retired operations, and the search for rows that never leave."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.parameters_in_force import parameters_in_force
from p2pledger.engine.ledger.queries import rows
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.certificates import CertificateRow
from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus, MarketClaim
from p2pledger.market.conditions.markets import MarketRow, market_key_of
from p2pledger.market.conditions.needed import needed
from p2pledger.market.conditions.options import GrantRow
from p2pledger.market.conditions.orders import OrderRow, OrderStatus
from p2pledger.market.conditions.programs import ProgramRow
from p2pledger.market.conditions.published import PublishedValue
from p2pledger.market.conditions.retired import RetiredIds, horizon_day
from p2pledger.market.features.ballots.rows import VoteRow
from p2pledger.market.features.contracts.rows import ContractRow
from p2pledger.market.features.corporate_actions.bonds import BondRow
from p2pledger.market.features.escrow.rules import EscrowRow, EscrowStatus
from p2pledger.market.features.exchange.rows import BookRow
from p2pledger.market.features.governance.rows import NumberRow
from p2pledger.market.features.instruments.mirrors import Statement
from p2pledger.market.features.netting.cycles import CycleRow, Entry
from p2pledger.market.features.netting.defaults import DefaultRow
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.features.offerings.rows import OfferingRow
from p2pledger.market.features.offers.rules import OfferRow
from p2pledger.market.features.payments.rules import Payment, PaymentStatus
from p2pledger.market.features.repo.rows import DebtRow, RepoRow
from p2pledger.market.features.restrictions.rows import SaleRow
from p2pledger.market.features.retention.rows import Bookmark, Sighting, Sweep, sighting_key
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty, PenaltyStatus
from p2pledger.market.features.settlement.legs.former_legs import FormerLeg
from p2pledger.market.features.settlement.rows import AffirmationRow, InstructionRow, legs_of, participants_of
from p2pledger.market.features.settlement.timing.outages import Watch
from p2pledger.market.features.settlement.timing.settings import fail_rules_row
from p2pledger.market.features.settlement.trade.parts import PartialConsent, Pieces
from p2pledger.market.features.validators.staking import WithdrawnStake
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.market.overview import views
from p2pledger.market.reading.access import NoView
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.changes import SetParameter
from p2pledger.primitives.market.contracts import EndContract
from p2pledger.primitives.market.fails import part_id
from p2pledger.primitives.market.instructions import Cancel
from p2pledger.primitives.market.netting import side_id
from p2pledger.primitives.market.obligations import WriteOffObligation
from p2pledger.primitives.market.orders import Order, Power
from p2pledger.primitives.market.repos import CloseOutRepos, Obtained
from p2pledger.primitives.market.trading import BookPhase, SetBookPhase
from p2pledger.primitives.schema.schemas import Operation
from tests.market.features.retention import lifetimes
from tests.market.market_world import BOND, DAY_MS, SHARE, account
from tests.market.walk import confidential, cross_ledger, rscoin
from tests.market.walk.governance import VOTERS, carried

if TYPE_CHECKING:
    from tests.market.walk.room import Room
    from tests.market.walk.stage import Stage

_STANDING = set(lifetimes.listed(lifetimes.STANDING))
_DELETED = set(lifetimes.listed(lifetimes.DELETED_WHEN_FINISHED))


def draw(room: Room) -> list[Operation]:
    """A vote for short periods, or an operation whose record has retired; empty if there is none."""
    if not parameters_in_force(room.stage.version).retention_days or room.one_in(10):
        room.signs.update(VOTERS)
        periods = {"retention_days": room.pick((1, 1, 2)), "duplicate_window_days": room.pick((3, 30, 100))}
        return carried(room, *(SetParameter(*each) for each in periods.items()))
    # After its window an operation without a date would make a new record, and end the twin.
    retired = room.stage.retirements.retired.values()
    known = [made for made, last_day in retired if last_day > room.today + 40 * room.one_in(2) or _is_dated(made)]
    return [room.pick(known)] if known else []


def _is_dated(operation: Operation) -> bool:
    return hasattr(operation, "settle_day") or hasattr(operation, "beneficiary")


def endings(room: Room) -> Iterator[list[Operation]]:
    """Yield transactions that end the business which time alone would not end. Any may be refused."""
    books, regulators = room.books, (account("regulator"), account("court"))
    for key, order in books.rows(OrderRow):
        if order.status is OrderStatus.STANDING:
            yield [Order(*regulators, key[:16], Power.RELEASE, lifts=key)]
    yield from ([EndContract(key[1:33])] for key, row in books.rows(ContractRow) if not row.ended_ms)
    yield from ([SetBookPhase(row.venue, key[1:33], BookPhase.DELISTED)] for key, row in books.rows(BookRow))
    yield from rscoin.endings(room)
    yield from confidential.endings(room)
    yield from cross_ledger.endings(room)
    repos = [row for _, row in books.rows(RepoRow) if row.is_open]
    for row in {each.agreement: each for each in repos}.values():
        assets = {BOND, SHARE, *(each.asset for each in repos if each.agreement == row.agreement)} - {row.money}
        yield [CloseOutRepos(row.buyer, row.seller, row.money, tuple(Obtained(x, "1") for x in sorted(assets)), True)]
    for key, trade in books.rows(InstructionRow):
        if trade.is_open and trade.is_principal:
            yield from ([Cancel(key, who)] for who, _ in participants_of(books, key))
    for key, debt in books.rows(Obligation):
        yield [WriteOffObligation(debt.creditor, key[1:33], debt.asset, min(debt.amount, 2**64 - 1), debt.customer)]


def ask_views(stage: Stage) -> None:
    """Ask each view that lists records. None may fail on a record that refers to a retired one."""
    books, who = stage.books, account("alice")
    block = BlockContext(stage.height, stage.now_ms, stage.spec, stage.rules_version)
    given = {"party": who, "venue": account("sse"), "account": who, "subject": who, "member": who, "asset": BOND}
    markets = [(row.name, number) for _, row in books.rows(MarketRow) for number in (1, row.cycle - 1)]
    for name, arguments in views.ARGUMENTS.items():
        has_market = any(each.name == "market" for each in arguments)
        for market, cycle in markets if has_market else [("", 0)]:
            values = given | {"market": market, "cycle": cycle, "limit": 100, "reference": "", "only": ""}
            asked = [
                values.get(each.name, 0 if type(each).__name__ in ("Number", "Switch") else b"") for each in arguments
            ]
            with suppress(NoView, PeerFault):  # The second if it needs other arguments.
                views.view(stage.version, block, stage.genesis.validators[0].key, name, tuple(asked))


def open_business(books: Books) -> tuple[set[bytes], set[bytes]]:
    """Return the identifiers of open business and of the records that it needs, and the assets of its claims."""
    trades = {key: row for key, row in books.rows(InstructionRow) if row.is_open}
    unpaid = [
        key[1:33] for key, row in books.rows(Penalty) if row.paid < row.amount or row.status is PenaltyStatus.UNPRICED
    ]
    trades |= {key: books.row(InstructionRow, key) for key in unpaid}
    for family in _families(books):
        if not trades.keys().isdisjoint(family):
            trades |= {key: row for key in family if (row := books.row(InstructionRow, key))}
    actions = {key[1:33]: row for key, row in books.rows(ActionRow)}
    identifiers = {
        *trades,
        *(each for row in trades.values() for each in row.followers),
        *(
            key
            for key, row in books.rows(OrderRow)
            if row.status is OrderStatus.STANDING or row.appeal_until_ms > 2**62
        ),
        *(key for key, row in books.rows(EscrowRow) if row.status is EscrowStatus.OPEN),
        *(key for key, row in books.rows(Payment) if row.status is PaymentStatus.WAITING),
        *(key for key, _ in books.rows(OfferRow)),
        *(key[1:33] for key, row in books.rows(ContractRow) if not row.ended_ms),
        *(each for _, row in books.rows(RepoRow) if row.is_open for each in (row.id, row.pledged_under)),
        *(each for _, row in books.rows(DebtRow) for each in (row.id, row.action) if each),
        *(each for key, row in books.rows(Obligation) for each in (key[1:33], row.reference) if any(each)),
        *(each for key, _ in books.rows(MarketClaim) for each in (key[1:33], key[37:69])),
        *(key for key, row in actions.items() if row.status < ActionStatus.PAID),
        *(key[1:33] for key, row in books.rows(SaleRow) if row.phase.name != "ENDED"),
        *(key[1:33] for key, row in books.rows(OfferingRow) if not row.ended_ms),
        *(key[1:33] for key, row in books.rows(GrantRow) if row.outstanding),
        *(key[1:33] for key, row in books.rows(ProgramRow) if not row.heir),
        *(key[1:33] for key, row in books.rows(VoteRow) if not row.ended_ms),
    }
    assets = {leg.asset for key in trades for leg in legs_of(books, key)}
    assets |= {row.leg.asset for key, row in books.rows(FormerLeg) if key[1:33] in trades}
    for row in cross_ledger.kept_trades(books):
        identifiers.add(row.id)
        assets |= {units.asset for units in row.units}
    assets |= {row.terms.asset for key, row in actions.items() if key in identifiers}
    return identifiers, assets


def _families(books: Books) -> Iterator[list[bytes]]:
    """Yield each instruction with its parts, allocations, and sides with a central counterparty."""
    for key, _ in books.rows(InstructionRow):
        pieces = books.row(Pieces, Pieces.key(key)) or Pieces()
        parts = [part_id(key, number + 1) for number in range(pieces.parts + pieces.allocations)]
        yield [key, *parts, *(side_id(key, leg.giver) for leg in legs_of(books, key))]


def leaks(stage: Stage) -> Counter[str]:
    """Count the rows, by kind, that are neither standing data nor part of open business. Call it after a long pause."""
    books, found = stage.books, Counter()
    identifiers, assets = open_business(books)
    has_business = bool(identifiers)
    for key, row in books.rows(ActionRow):
        is_redeemed = row.terms.kind is ActionKind.REDEMPTION and row.status is ActionStatus.PAID
        is_recent = row.terms.record_day >= needed(books).limit_day
        if is_redeemed or is_recent or row.terms.asset in assets or needed(books).day < needed(books).limit_day:
            identifiers.add(key[1:33])
    # A market with failing trades closes cycles for ever, and an open cycle keeps the trades that it has entered.
    cycles = [key[1:21] for key, row in books.rows(CycleRow) if not 0 < row.closed.time_ms < stage.now_ms - DAY_MS]
    identifiers |= {key[29:61] for cycle in cycles for key, _ in books.rows(Entry, Entry.prefix(cycle))}
    marks = [each[:16] for each in identifiers] + cycles
    for table in set(Table) - {Table.REPLAY, Table.DUE}:
        for key, value in rows(stage.version, table):
            kind = lifetimes.kind_of(table, key)
            if kind is None or kind in _STANDING or any(mark in key or mark in value for mark in marks):
                continue
            if kind is Watch and _is_daily_watch(books, Watch.decode(value), stage.now_ms):
                continue
            if not _stays(books, kind, key, value, has_business):
                found[kind.__name__] += 1
    return found


def _is_daily_watch(books: Books, watch: Watch, now_ms: int) -> bool:
    """A market with rules for fails always watches its next cut-off, and no other day without a fail."""
    rules = fail_rules_row(books, watch.calendar)
    is_alone = [row.calendar for _, row in books.rows(Watch)].count(watch.calendar) == 1
    return bool(rules and rules.watched_from_ms) and is_alone and watch.due_ms > now_ms


def _stays(books: Books, kind: type, key: bytes, value: bytes, has_business: bool) -> bool:
    """Return whether a row that names no open business has another reason to stay."""
    if kind is WithdrawnStake:
        return True  # No leg has the thousands of blocks for which it stays.
    if kind is PublishedValue:
        row = kind.decode(value)
        days = [each.day for _, each in books.rows(kind, key[:65])]
        return not any(row.day < day <= needed(books).limit_day for day in days) or _reads_old_values(books)
    if kind is Statement:
        later = [row for _, row in books.rows(kind, key[:16], key)]
        return not later or all(row.difference for row in (kind.decode(value), *later))
    if kind in rscoin.ROWS:
        return rscoin.is_needed(books, kind, key, kind.decode(value))
    if kind is Sighting:  # It stays as long as its row, which is judged itself.
        seen = kind.decode(value)
        row = books.read(Table(seen.row_table), seen.row_key)
        return row is not None and sighting_key(seen.row_table, seen.row_key, row) == key
    if kind is RetiredIds:
        return all(int.from_bytes(day, "big") >= _horizon_of_last_pass(books) for _, day in kind.decode(value).items())
    return (
        (kind is PartialConsent and not any(key[49:]))
        or (kind is AffirmationRow and books.account(key[:32]) is not None)  # The mandate of a venue.
        or (kind is Encumbrance and books.read(MarketRow.table, market_key_of(key[48:])) is not None)  # Cover.
        or (kind is CertificateRow and not kind.decode(value).ended_ms)
        or key == NumberRow.key()
        or (kind in _DELETED and has_business)
    )


def _horizon_of_last_pass(books: Books) -> int:
    """From rules version 7 on, whose sweep has bookmarks, the identifiers are read four times in a window."""
    window = books.row(Sweep, Sweep.key()).duplicate_window_days or 30
    return horizon_day(books) - (max(0, window // 4 - 1) if any(books.rows(Bookmark)) else 0)


def _reads_old_values(books: Books) -> bool:
    return (
        any(not row.ended_ms for _, row in books.rows(ContractRow))
        or any(row.next_ms and row.terms.publishers for _, row in books.rows(BondRow))
        or any(row.status is PenaltyStatus.UNPRICED for _, row in books.rows(Penalty))
        or any(row.is_open and row.legs_there < row.leg_count for _, row in books.rows(InstructionRow))
        or any(not row.ended.height for _, row in books.rows(DefaultRow))
    )
