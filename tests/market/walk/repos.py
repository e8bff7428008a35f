"""Repos in the walk: what is drawn, and the ways that their units may take."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.published import PublishedValue, published_key
from p2pledger.market.conditions.reorganisations import Converting
from p2pledger.market.features.repo.rows import AgreementRow, DebtRow, RepoRow
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.market.holdings.due import DueItem, DueKind
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market import repos
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.contracts import Eligible, PublishValue
from p2pledger.primitives.market.repos import RepoKind, agreement_id
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.rates import read_rate
from tests.market.market_world import BOND, CASH, SHARE, account

if TYPE_CHECKING:
    from tests.market.walk.room import Room
    from tests.market.walk.ways import Ways

PUBLISHER = account("auditor")
COLLATERAL = (BOND, SHARE)
SIDES = tuple(map(account, ("alice", "bob", "carol")))


def draw(room: Room, kind: type[Operation]) -> list[Operation]:
    """An operation of this kind behind what it needs; a new repo where there is none to act on."""
    rows = [row for _, row in room.books.rows(RepoRow) if row.is_open or room.one_in(30)]
    drawn = (_event(room, kind, rows) if rows else []) or _opening(room)
    if room.one_in(8):
        drawn[-1] = room.spoilt(drawn[-1])
    return [*_prices(room), *drawn]


def _prices(room: Room) -> Iterator[Operation]:
    for name in map(asset_text, COLLATERAL):
        if room.books.row(PublishedValue, published_key(PUBLISHER, name, room.today)) is None:
            yield PublishValue(PUBLISHER, name, room.today, room.pick(("1", "1.25", "0.8")))


def _terms(room: Room, one: bytes, other: bytes) -> Operation:
    eligible = tuple(Eligible(asset, read_rate("10%")) for asset in COLLATERAL)
    publisher = account("court") if room.one_in(12) else PUBLISHER  # The court publishes nothing.
    return repos.AgreeRepoTerms(one, other, CASH, eligible, (publisher,), 0, 5, room.pick((0, 1)))


def _opening(room: Room) -> list[Operation]:
    """In two pieces. Some are too large to start, and wait for a partial delivery."""
    seller, buyer = room.two(SIDES)
    kind, units = room.pick((*RepoKind, RepoKind.TITLE_TRANSFER)), room.pick((20, 200, 40_000))
    made = repos.OpenRepo(
        seller, buyer, room.salt(), kind, room.pick(COLLATERAL), units, CASH, largest_piece=units // 2
    )
    end_day = room.pick((0, room.today + 1, room.today + 2, room.today + 9))
    made = replace(made, rate=read_rate("4%"), end_day=end_day, cash=10**9 if room.one_in(10) else 0)
    return [made] if room.one_in(10) else [_terms(room, seller, buyer), made]


def _event(room: Room, kind: type[Operation], rows: Sequence[RepoRow]) -> list[Operation]:
    row = room.pick(rows)
    match kind:
        case repos.MoveRepoMargin:
            given = repos.MoveRepoMargin(row.seller, row.buyer, CASH, room.pick((CASH, BOND)), 10)
            return [given, replace(given, amount=4, withdraw=True)][: room.pick((1, 2))]
        case repos.RepriceRepo:
            return [repos.RepriceRepo(row.id, room.pick(tuple(repos.Adjusted)))]
        case repos.SubstituteRepo:
            return [repos.SubstituteRepo(row.id, room.pick(COLLATERAL), room.pick((0, 0, 1)))]
        case repos.ChangeRepoRate:
            return [repos.ChangeRepoRate(row.id, read_rate("-1%"))]
        case repos.RollRepo:
            return [repos.RollRepo(row.id, max(row.end_day, room.today) + 1)]
        case repos.EndRepo:
            is_released = row.repo_kind is RepoKind.PLEDGE and room.one_in(2)
            return [repos.EndRepo(row.id, 0, row.buyer if is_released or not row.end_day else b"", is_released)]
        case repos.DeliverRepoPart:
            part = repos.DeliverRepoPart(row.id, room.salt(), row.asset, 3)
            return [repos.EndRepo(row.id), part] if row.is_running else [part]
        case repos.PairOffRepos:
            twin = repos.OpenRepo(row.buyer, row.seller, room.salt(), row.repo_kind, row.asset, row.units, CASH)
            return [replace(twin, start_day=max(row.due_day, room.today)), repos.PairOffRepos(row.id, twin.id)]
        case repos.NovateRepo:
            row, ccp = room.pick([each for each in rows if each.passes_title] or rows), account("dave")
            return [_terms(room, row.seller, ccp), _terms(room, ccp, row.buyer), repos.NovateRepo(row.id, ccp)]
        case repos.CloseOutRepos:
            prices = (repos.Obtained(row.asset, "0.97"),)
            return [repos.CloseOutRepos(row.buyer, row.seller, CASH, prices, not room.one_in(4))]
    return []


def add_ways(ways: Ways, before: Books, after: Books, acts: Sequence[Operation], due: Sequence[DueItem]) -> None:
    """Units move only between the sides of an agreement on which something was done or due, and only its money and
    its collateral. They are pledged only for that agreement and its repos."""
    agreements = set()
    named = {item.reference for item in due if item.kind is DueKind.REPO}
    if any(item.kind in (DueKind.REPO, DueKind.CONTRACT) for item in due):  # Failing payments may settle jointly.
        named |= {row.id for _, row in before.rows(RepoRow) if row.delay.short}
    for act in acts:
        if isinstance(act, repos.MoveRepoMargin | repos.CloseOutRepos):
            agreements.add(agreement_id(act.by, act.other, act.money))
        elif isinstance(act, repos.RepriceRepo | repos.SubstituteRepo | repos.EndRepo | repos.DeliverRepoPart):
            named.add(act.repo)
    for item in due:
        if item.kind is DueKind.REPO_MARGIN:
            agreements.add(item.reference)
        elif item.kind is DueKind.REPO_DEBT and (debt := before.row(DebtRow, DebtRow.key(item.reference))):
            ways.leave(debt.money, debt.payer, Bucket.FREE, debt.total)
            ways.gains.add((debt.money, debt.payee))
    if not agreements and not named:
        return
    if not any(after.rows(Converting)):
        check_repos(after)
    rows = [row for books in (before, after) for _, row in books.rows(RepoRow)]
    agreements |= {row.agreement for row in rows if named & {row.id, row.paired_with}}
    for identifier in agreements:
        agreement = after.row(AgreementRow, AgreementRow.key(identifier))
        assert agreement is not None
        terms, earlier = agreement.terms, before.row(AgreementRow, AgreementRow.key(identifier)) or agreement
        # A close-out empties the list of received margin, and new terms may follow it in the same block.
        listed = (*earlier.terms.eligible, *terms.eligible, *earlier.received, *agreement.received)
        collateral = [asset for row in rows if row.agreement == identifier for asset in row.collateral]
        for side in (terms.by, terms.other):
            for asset in (terms.money, *collateral, *(each.asset for each in listed)):
                ways.set_aside(asset, side, Bucket.PLEDGED, U64_MAX, identifier)
                ways.leave(asset, side, Bucket.PLEDGED, U64_MAX, identifier)
                ways.gains.add((asset, side))
    for row in rows:
        if row.agreement in agreements and not row.passes_title:
            for asset, units in row.collateral.items():
                ways.enter(asset, row.seller, Bucket.PLEDGED, units, row.pledged_under)
                ways.leave(asset, row.seller, Bucket.PLEDGED, units, row.pledged_under)


def check_repos(books: Books) -> None:
    """What is pledged for repos is exactly the collateral of those that run, and each agreement counts its own."""
    rows = {row.id: row for _, row in books.rows(RepoRow)}
    if not rows:
        return
    wanted: Counter[bytes] = Counter()
    for row in rows.values():
        if row.is_running and not row.passes_title:
            wanted.update({asset + row.seller + row.pledged_under: n for asset, n in row.collateral.items() if n})
    assert {key: held.amount for key, held in books.rows(Encumbrance) if key[48:] in rows} == wanted
    counts = Counter(row.agreement for row in rows.values() if row.is_open)
    assert {row.terms.id: row.open_count for _, row in books.rows(AgreementRow) if row.open_count} == counts
