"""Limits and committed positions in the walks: what is drawn, and a recount of their counters from the open trades."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.cross_ledger import CrossTradeRow
from p2pledger.market.conditions.limits import LimitRow, LimitUsage, limit_key
from p2pledger.market.features.contracts.rows import ContractRow
from p2pledger.market.features.repo.rows import RepoRow, RepoStatus
from p2pledger.market.features.settlement.credit.commitments import CommitmentRow, Position
from p2pledger.market.features.settlement.credit.usage import UseRow
from p2pledger.market.features.settlement.rows import LegRow, require_instruction
from p2pledger.market.holdings.due import Due, DueKind, Postponed
from p2pledger.primitives.market.credit import CommitUnits, EndLimit, LimitKind, ReleaseUnits, ReserveUnits, SetLimit
from p2pledger.primitives.market.instructions import AuthoriseVenue, Instruct, Leg, Origin, Settle
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.schema.schemas import Operation
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.walk.charges import with_charges

if TYPE_CHECKING:
    from tests.market.walk.room import Room

SSE = account("sse")


def draw_credit(room: Room, kind: type[Operation]) -> list[Operation]:
    """An operation of this kind with what it needs, and often a trade that meets it."""
    holder, asset = room.person(), room.pick((BOND, SHARE, CASH))
    other, security = room.other(holder), SHARE if asset == CASH else asset
    limit_kind = room.pick(list(LimitKind))
    grantor = (account("broker"), SSE, other, holder)[limit_kind]
    limit = SetLimit(grantor, holder, limit_kind, asset, room.pick((0, 50, 5_000, 10**9)))
    commit = CommitUnits(holder, SSE, asset, room.pick((5, 50, 200)), room.pick(("", "A", "B")))
    choices: dict[type[Operation], list[Operation]] = {
        SetLimit: [limit],
        EndLimit: [limit, EndLimit(grantor, holder, limit_kind, asset)],
        CommitUnits: [commit],
        ReserveUnits: [commit, ReserveUnits(SSE, holder, asset, room.pick((5, 60)))],
        ReleaseUnits: [commit, ReleaseUnits(room.pick((holder, SSE)), holder, SSE, asset, room.pick((0, 0, 3)))],
    }
    *needs, operation = choices[kind]
    drawn: list[Operation] = [SetVenue(account("csdc"), security, SSE, True)]
    drawn += [AuthoriseVenue(side, SSE, True) for side in (holder, other) if not room.one_in(4)]
    drawn += [*(needs if room.one_in(2) else ()), room.spoilt(operation) if room.one_in(10) else operation]
    if room.one_in(2):
        seller, buyer = (other, holder) if asset == CASH else (holder, other)
        legs = (Leg(seller, buyer, security, room.pick((3, 40))), Leg(buyer, seller, CASH, room.pick((4, 45))))
        trade = Instruct(SSE, room.salt(), Origin.VENUE, b"", "", room.today, room.today, "", 0, 2, legs)
        trade = with_charges(room, trade)
        drawn += [trade, Settle(trade.id, SSE)] if room.one_in(3) else [trade]
    return drawn


def recount_credit(books: Books) -> None:
    """Each counter is the sum of what open trades use of it, and no committed unit is forgotten."""
    used: Counter[bytes] = Counter()
    for key, use in books.rows(UseRow):
        trade, leg = require_instruction(books, key[1:33]), books.row(LegRow, key[1:37])
        assert leg is not None
        assert trade.is_open, "a trade that has ended still uses credit"
        assert max(use.committed + use.limits[LimitKind.CREDIT], *use.limits) <= leg.amount
        giver, taker, venue = use.sides(trade, leg)
        used[CommitmentRow.key(giver, leg.asset, venue)] += use.committed
        sides = ((giver, b""), (giver, venue), (giver, taker), (taker, b""))
        for kind, (holder, grantor) in zip(LimitKind, sides, strict=True):
            used[limit_key(kind, holder, leg.asset, grantor)] += use.limits[kind]
        used.update(dict(zip(use.further, use.limits[len(LimitKind) :], strict=True)))
    for key, usage in books.rows(LimitUsage):
        repo, forward = (books.row(kind, kind.key(key[1:33])) for kind in (RepoRow, ContractRow))
        assert repo.status is RepoStatus.PENDING if repo else not forward.ended_ms, "it has ended, and uses credit"
        used[usage.limit] += usage.amount
    for _, row in books.rows(CrossTradeRow):
        for units in row.units if row.is_open else ():  # A finished trade keeps them as a record of what moved.
            used[limit_key(LimitKind.TRUST, row.legs[units.leg].receiver, units.asset, b"")] += units.trusted
    for kind in LimitKind:
        for key, limit in books.rows(LimitRow, bytes((kind,))):
            assert used.pop(key, 0) == limit.used <= limit.peak
    tasks = {key[8:] for key, _ in books.rows(Due)} | {key[9:42] for key, _ in books.rows(Postponed)}
    for key, row in books.rows(CommitmentRow):
        assert used.pop(key, 0) == row.used <= row.peak
        available = Position(key[1:33], key[33:49], key[49:]).available(books, row)
        assert row.reserved <= available, "a reservation is not covered"
        if available:
            assert bytes((DueKind.RETURN_COMMITTED,)) + row.reference in tasks
    assert not any(used.values())
