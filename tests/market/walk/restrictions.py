"""Restricted shares in the walks: what is drawn, and the ways on which sales move units."""

from dataclasses import replace

from p2pledger.market.conditions.restrictions import RestrictionRow, restriction_of
from p2pledger.market.features.restrictions.rows import (
    Participant,
    Phase,
    SaleRow,
    participant_id,
    participants,
    sale_of,
    value_of,
)
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Define, Issue, Lock, Redeem, Transfer
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.contracts import SecureContract
from p2pledger.primitives.market.escrow import OpenEscrow
from p2pledger.primitives.market.offers import PlaceOffer
from p2pledger.primitives.market.restrictions import (
    AcceptSale,
    ApproveSale,
    CancelSale,
    ConsentToDrag,
    ExerciseFirstRefusal,
    LiftRestrictions,
    OfferSale,
    ProposeDrag,
    RestrictTransfers,
    TagAlong,
)
from p2pledger.primitives.market.trading import Side
from p2pledger.primitives.names import AssetKind, asset_id
from p2pledger.primitives.text.rates import read_rate
from tests.market.market_world import BOND, CASH, DAY_MS, HOUR_MS, SHARE, account

PRIVATE = asset_id("US88160R1014@CSDC")
"""A share of its own, because restrictions on one of the others would stop most business."""
ISSUER, ALICE, BOB, CAROL, DAVE = map(account, ("issuer", "alice", "bob", "carol", "dave"))
_CENT = 10**6
_PHASES = {
    AcceptSale: (Phase.OFFERED,),
    ApproveSale: (Phase.COMPANY_DECIDES,),
    CancelSale: (Phase.OFFERED, Phase.COMPANY_DECIDES, Phase.HOLDERS_CONSENT),
    ExerciseFirstRefusal: (Phase.COMPANY_DECIDES, Phase.INVESTORS_DECIDE),
    TagAlong: (Phase.INVESTORS_DECIDE,),
    ConsentToDrag: (Phase.HOLDERS_CONSENT,),
}


def draw(room, kind):
    """A transaction that ends with an operation of this kind, after those that it needs. The first one founds."""
    books = room.books
    if books.asset(PRIVATE) is None:
        return [Define(PRIVATE, int(AssetKind.SECURITY), 0, ISSUER, "Private share"), terms(room)]
    present = restriction_of(books, PRIVATE)
    if present is None or kind is RestrictTransfers:
        return [_maybe_spoilt(room, terms(room))]
    if kind is LiftRestrictions:
        return [kind(ISSUER, PRIVATE, present.version, present.terms.representatives * room.one_in(3))]
    holders = (ALICE, 60), (BOB, 25), (CAROL, 14)
    drawn = [Issue(PRIVATE, who, units) for who, units in holders if not books.holding(PRIVATE, who).total]
    if room.one_in(8):
        return [*drawn, *_other_path(room)]
    fitting = [(key[1:33], row) for key, row in books.rows(SaleRow) if row.phase in _PHASES.get(kind, ())]
    if fitting and not room.one_in(6):
        identifier, row = room.pick(fitting)
        drawn.append(_answer(room, kind, identifier, row.buyer, row.quantity, row.phase is Phase.COMPANY_DECIDES))
    elif kind in (ProposeDrag, ConsentToDrag):
        bid = ProposeDrag(room.person(), room.salt(), PRIVATE, room.pick((4, 5, 8)) * _CENT + 7, _expiry(room))
        drawn += [bid, *[_answer(room, ConsentToDrag, bid.id, bid.by, 0, False)] * (kind is ConsentToDrag)]
    else:
        seller, each = room.pick((ALICE, ALICE, ALICE, BOB, CAROL, DAVE)), room.pick((0, 333_333, 7 * _CENT))
        sale = OfferSale(seller, room.salt(), room.other(seller), PRIVATE, room.pick((1, 7, 12)), each, _expiry(room))
        asks_company = present.terms.needs_approval or present.terms.company_refusal
        drawn += [sale, *[AcceptSale(sale.buyer, sale.id)] * (kind not in (OfferSale, AcceptSale, CancelSale))]
        if asks_company and (kind is TagAlong or (kind is ExerciseFirstRefusal and room.one_in(2))):
            drawn, asks_company = [*drawn, ApproveSale(ISSUER, sale.id)], False
        if kind is not OfferSale:
            drawn.append(_answer(room, kind, sale.id, sale.buyer, sale.quantity, asks_company))
    return [*drawn[:-1], _maybe_spoilt(room, drawn[-1])]


def _maybe_spoilt(room, operation):
    spoilt = room.spoilt(operation) if room.one_in(10) else operation
    return operation if isinstance(spoilt, RestrictTransfers) and spoilt.asset != PRIVATE else spoilt


def _expiry(room):
    return room.now_ms + room.pick((5_000, HOUR_MS, DAY_MS))


def terms(room):
    present = restriction_of(room.books, PRIVATE)
    return RestrictTransfers(
        ISSUER, PRIVATE, CASH, (ALICE,), (BOB,), 1, *(not room.one_in(4) for _ in range(4)), 1, 1,
        founders_locked_until_ms=(room.now_ms + 3_000) * room.one_in(3),
        drag_majority=read_rate(room.pick(("55%", "90%"))),
        floor_price=5 * _CENT,
        issuable=400,
        replaces=present.version if present else 0,
        approvers=present.terms.representatives if present else (),
    )  # fmt: skip


def _answer(room, kind, sale, buyer, quantity, asks_company):
    investor = room.pick((BOB, BOB, CAROL, CAROL, room.person()))
    if kind is ExerciseFirstRefusal:
        return kind(ISSUER if asks_company else investor, sale, PRIVATE, room.pick((1, 3, quantity)))
    if kind is TagAlong:
        return kind(investor, sale, PRIVATE, room.pick((0, 0, 2)))
    senders = {
        AcceptSale: buyer,
        ConsentToDrag: room.pick((ALICE, investor)),
        CancelSale: ISSUER if asks_company else buyer,
    }
    return kind(senders.get(kind, ISSUER), sale)


def _other_path(room):
    """Another feature's operations, with the restricted share in place of their securities."""

    def changed(operation):
        names = [name for name in ("asset", "gives", "takes") if getattr(operation, name, None) in (BOND, SHARE)]
        return replace(operation, **dict.fromkeys(names, PRIVATE))

    drawn = room.drawn(room.pick((Transfer, Lock, Redeem, OpenEscrow, PlaceOffer, SecureContract)))
    return [changed(each) for each in drawn]


def add_ways(ways, before, after, acts, due, spots):
    """Participants reserve by their operations. A sale's task, or a takeover, moves the rest; the books check how."""
    for act in acts:
        if isinstance(act, OfferSale | AcceptSale | ExerciseFirstRefusal | TagAlong | ProposeDrag | ConsentToDrag):
            identifier = getattr(act, "sale", None) or act.id
            row = sale_of(after, identifier)
            for reference, each in participants(after, identifier):
                if each.account == act.by and before.row(Participant, Participant.key(reference)) is None:
                    ways.set_aside(*_reserve(after, row, each), reference)
            if row.action:
                price = value_of(after, row, row.quantity, rounds_up=True)
                reference = participant_id(identifier, row, row.holder, Side.BUY)
                ways.leave(row.money, row.buyer, Bucket.ESCROWED, price, reference)
                ways.enter(row.money, row.buyer, Bucket.PAID_IN, price, row.action)
    reorganises = any(item.kind is DueKind.REORGANISE for item in due)
    worked = {item.reference for item in due if item.kind is DueKind.SALE}
    for key, each in before.rows(Participant):
        if each.sale in worked or reorganises:
            row = sale_of(before, each.sale)
            for asset in (row.asset, row.money):
                spot = asset, each.account, Bucket.ESCROWED, key[1:33]
                ways.out[spot] += spots.get(spot, 0)
                ways.gains.add((asset, each.account))
    for _, row in before.rows(RestrictionRow) if reorganises else ():
        for takeover in row.takeover:
            _add_takeover(ways, takeover, row.terms.money, spots)


def _reserve(books, row, participant):
    if participant.side is Side.SELL:
        return row.asset, participant.account, Bucket.ESCROWED, participant.quantity
    return row.money, participant.account, Bucket.ESCROWED, value_of(books, row, participant.quantity, rounds_up=True)


def _add_takeover(ways, takeover, money, spots):
    funding = money, takeover.by, Bucket.PAID_IN, takeover.id
    ways.out[funding] += spots.get(funding, 0)
    ways.gains.add((takeover.asset, takeover.by))
    for (asset, holder, bucket, reference), units in spots.items():
        if asset == takeover.asset:
            ways.leave(asset, holder, bucket, units, reference)
            ways.enter(money, holder, bucket, spots.get(funding, 0), reference)
            ways.gains.add((money, holder))
