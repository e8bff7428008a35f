"""Trading sessions: some blocks in which the walk dwells on one order book, and aims other features at its orders.

Single random transactions rarely meet in a book. Any transaction of a session may be refused.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace

from p2pledger.market.conditions.membership import is_expelled
from p2pledger.market.features.exchange.rows import BookRow
from p2pledger.primitives.chain.transactions import Define, Issue, Transfer
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market import changes, parties
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.credit import EndLimit, LimitKind, SetLimit
from p2pledger.primitives.market.instruments import SetHolderRules, SetVenue
from p2pledger.primitives.market.money import Quarantine, SetPaymentPolicy
from p2pledger.primitives.market.orders import Order, Power
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.market.trading import (
    AdmitTrader,
    BookPhase,
    CancelTradingOrder,
    EnterTradingOrder,
    HaltBook,
    PhaseChange,
    SetBook,
    SetBookPhase,
    Side,
    TimeInForce,
)
from p2pledger.primitives.names import AssetKind, is_valid_isin
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.rates import read_rate
from tests.market.market_world import BASE_CASH, CASH, DAY_MS, HOUR_MS, account
from tests.market.walk import exchange, reorganisations
from tests.market.walk.exchange import FEN, VENUE
from tests.market.walk.governance import VOTERS, carried
from tests.market.walk.room import KINDS, PEOPLE, Room
from tests.market.walk.stage import MIRROR, opened

Transactions = list[list[Operation]]
Blocks = Iterator[tuple[Transactions, int]]
"""The transactions of each block, and its time. A block is drawn after the one before it has run."""

CSDC, ISSUER, OPERATOR, DEALER = map(account, ("csdc", "issuer", "operator", "dealer"))
TRADERS = tuple(map(account, PEOPLE))
_EVENTS = (*[EnterTradingOrder] * 14, CancelTradingOrder, CancelTradingOrder, SetBookPhase, SetBookPhase, HaltBook)


@dataclass
class Session:
    room: Room
    terms: SetBook
    traders: Sequence[bytes]

    @property
    def row(self) -> BookRow | None:
        return self.room.books.row(BookRow, BookRow.key(self.terms.id))

    def victim(self) -> tuple[bytes, bytes]:
        """Return a trader and one of the book's assets."""
        return self.room.pick(self.traders), self.room.pick((self.terms.security, self.terms.money))

    def run(self, founding: Transactions, count: int) -> Blocks:
        for transaction in (*founding, [self.terms]):  # The signers of each follow from the state before it.
            yield [transaction], self.room.now_ms
        yield from self.blocks(count)

    def blocks(self, count: int) -> Blocks:
        """Trade, while disturbances begin and end."""
        room, ends = self.room, []
        for _ in range(count):
            if (row := self.row) is None or row.phase is BookPhase.DELISTED:
                break
            drawn = [exchange.event(room, room.pick(_EVENTS), row, self.traders) for _ in range(room.pick((1, 3, 5)))]
            if (row.is_halted or row.phase is BookPhase.CLOSED) and not room.one_in(3):
                phase = room.pick((BookPhase.CONTINUOUS, BookPhase.CALL))
                drawn = [
                    [SetBookPhase(VENUE, self.terms.id, phase)],
                    [HaltBook(VENUE, self.terms.id, False)],
                    *ends[:1],
                ]
                del ends[:1]
            elif ends and room.one_in(2):
                drawn.insert(room.dice.below(len(drawn) + 1), ends.pop(0))
            elif room.one_in(3):
                yield self.ladder(row), room.now_ms
                begin, end = room.pick(DISTURBANCES)(self)
                yield [begin], room.now_ms
                drawn, ends = self.sweep(row), ends + [end] * bool(end)
            elif room.one_in(4):
                drawn.insert(room.dice.below(len(drawn) + 1), room.drawn(room.pick(KINDS)))
            pause_ms = room.pick((HOUR_MS, DAY_MS, 2 * DAY_MS)) if room.one_in(12) else 0
            yield drawn, room.now_ms + pause_ms + 60_000 * bool(row.timetable) * room.one_in(2)
        yield ends, room.now_ms

    def ladder(self, row: BookRow) -> Transactions:
        """Resting orders for a disturbance to meet. In a call they cross."""
        orders = [exchange.new_order(self.room, row, self.traders) for _ in range(5)]
        gap = row.tick if row.phase is BookPhase.CONTINUOUS else -row.tick
        middle = max(3, (row.reference_price or 20 * FEN) // row.tick) * row.tick
        prices = (min(middle + (gap if each.side else -gap), U64_MAX) for each in orders)
        kept = {"time_in_force": TimeInForce.GTC, "expires_ms": 0}
        return [[replace(each, price=price, **kept)] for each, price in zip(orders, prices, strict=True)]

    def sweep(self, row: BookRow) -> Transactions:
        """Meet the resting orders: by the end of a call, or by an order on each side."""
        if row.phase.is_call:
            return [[SetBookPhase(VENUE, self.terms.id, BookPhase.CONTINUOUS)]]
        orders = [exchange.new_order(self.room, row, self.traders) for _ in Side]
        prices = min(row.highest, 30 * FEN), row.lowest
        kept = {"quantity": min(30 * row.lot, U64_MAX), "time_in_force": TimeInForce.IOC, "expires_ms": 0}
        return [[replace(each, side=side, price=prices[side], **kept)] for side, each in zip(Side, orders, strict=True)]

    def crowd(self, side: Side, count: int, prices: Sequence[int]) -> Transactions:
        """Many small orders. Bids and asks come from different parties."""
        room, made = self.room, []
        for number in range(count):
            by, salt = room.pick(self.traders[side::2][:2]), bytes((2, side, number % 256)) + room.salt()[3:]
            quantity, price = room.pick((1, 1, 2)), FEN * room.pick(prices)
            expires_ms = room.now_ms + room.pick((2_000, 4_000)) if room.one_in(40) else 0
            terms = self.terms.id, side, quantity, price, TimeInForce.DAY, expires_ms
            made.append(EnterTradingOrder(by, salt, *terms))
        return [made[at : at + 100] for at in range(0, count, 100)]


def draw_session(room: Room, kind: Callable[[Room], Blocks] | None = None) -> Blocks:
    pboc = account("pboc")
    yield [[Quarantine(pboc, CASH, False, bytes(32))], [SetPaymentPolicy(pboc, "CNY", False)]], room.now_ms
    yield from (kind or room.pick(SESSIONS))(room)


def _own_security(
    room: Room, holders: Sequence[bytes], units: int, money: bytes = CASH
) -> tuple[Transactions, SetBook]:
    """Return the founding of a security without flags, whose orders the core executes, and the terms of a book."""
    isin = next(text for digit in range(10) if is_valid_isin(text := f"DE2{room.stage.height:08}{digit}"))
    asset = isin.encode() + b"CSDC"
    *listing, terms = exchange.listing(room, isin, asset, money)
    issued = [Issue(asset, who, units) for who in holders]
    return [[Define(asset, AssetKind.SECURITY, 0, ISSUER, isin)], [*issued, *listing]], terms


def _plain(terms: SetBook, **changed: object) -> SetBook:
    return replace(SetBook(VENUE, terms.symbol, terms.security, terms.money, FEN, 1), **changed)


# Kinds of sessions


def shared_assets(room: Room) -> Blocks:
    """A book of the assets that all other business uses, also with an omnibus account and a second one of Alice."""
    symbol = room.pick(tuple(exchange.MARKETS))
    *listing, terms = exchange.listing(room, symbol, *exchange.MARKETS[symbol])
    yield from Session(room, terms, [*TRADERS * 3, opened("pool"), opened("segregated")]).run([listing], 20)


def own_security(room: Room) -> Blocks:
    traders = [*TRADERS, DEALER, opened("segregated")]
    founding, terms = _own_security(room, room.pick((traders, traders, traders[:3])), 300)
    founding.append([Transfer(traders[0], who, CASH, 3_000) for who in traders[4:]])
    yield from Session(room, terms, traders).run(founding, 20)


def debtors(room: Room) -> Blocks:
    """The sellers have had debts in the book's money since the stage began."""
    sellers = [account("ccdc"), OPERATOR]
    founding, terms = _own_security(room, sellers, 100, BASE_CASH)
    yield from Session(room, terms, [*sellers, account("auditor"), account("icbc")]).run(founding, 10)


def crowded(room: Room) -> Blocks:
    """An auction, or one order, that needs several blocks. Others trade and disturb meanwhile."""
    traders = TRADERS
    founding, terms = _own_security(room, traders, 2_000)
    session, is_auction = Session(room, _plain(terms, auction_rule=terms.auction_rule), traders), not room.one_in(3)
    if room.one_in(2):  # The next entry of this timetable comes while the book is busy.
        minute, phase = (room.now_ms // 60_000 + 2) % 1_440, room.pick((BookPhase.CALL, BookPhase.CLOSED))
        entries = sorted({(minute + 720) % 1_440: BookPhase.CONTINUOUS, minute: phase}.items())
        session.terms = replace(session.terms, timetable=tuple(PhaseChange(*each) for each in entries))
    yield from session.run(founding, 0)
    if is_auction:
        bids, asks = (session.crowd(side, room.pick((20, 45)), range(17, 24)) for side in Side)
        yield [[SetBookPhase(VENUE, terms.id, BookPhase.CALL)], *bids, *asks], room.now_ms
        last = SetBookPhase(VENUE, terms.id, room.pick((BookPhase.CONTINUOUS, BookPhase.CLOSED, BookPhase.BATCH)))
    else:
        side = room.pick(tuple(Side))
        yield session.crowd(side, room.pick((256, 257, 330)), (19, 20, 21)), room.now_ms
        terms = terms.id, side.opposite, 600, FEN * (21 if side else 19), room.pick(tuple(TimeInForce))
        last = EnterTradingOrder(traders[side.opposite], room.salt(), *terms)
    yield [[last]], max(room.now_ms, session.row.next_ms - 1_500 if session.row else 0)
    yield from session.blocks(8)
    yield [[SetBookPhase(VENUE, session.terms.id, BookPhase.DELISTED)]], room.now_ms


def huge_amounts(room: Room) -> Blocks:
    """The supply of both assets is nearly 2^64, and so are quantities, prices and their products."""
    traders, share = TRADERS[:3], U64_MAX // 3
    money = bytes(65 + room.stage.height // 26**digit % 26 for digit in range(3)) + bytes(9) + b"CSDC"
    founding, terms = _own_security(room, traders, share, money)
    founding[0].append(Define(money, AssetKind.MONEY, room.pick((2, 2, 8)), DEALER, "Plenty"))
    founding[1] += [Issue(money, who, share) for who in traders]
    session = Session(room, _plain(terms, auction_rule=terms.auction_rule), traders)
    yield from session.run(founding, 0)
    for _ in range(8):
        drawn = []
        for _ in range(4):
            ticks = room.pick((1, 1, 2, 3, 2**31, U64_MAX // FEN))
            quantity = room.pick((1, share // ticks, share // ticks // 10**6 + 1, share // 2, share, U64_MAX))
            order = exchange.new_order(room, row, traders) if (row := session.row) else None
            drawn += [[replace(order, quantity=quantity, price=ticks * FEN)]] if order else []
        yield drawn, room.now_ms
        yield from session.blocks(1) if room.one_in(2) else ()


SESSIONS = (shared_assets, shared_assets, shared_assets, own_security, own_security, debtors, crowded, huge_amounts)

# Disturbances. Each returns a transaction, and one that ends its effect.

Disturbance = tuple[list[Operation], list[Operation]]


def _regulatory(room: Room, power: Power, **terms: object) -> Order:
    return Order(account("regulator"), account("court"), room.salt(), power, **terms)


def freeze(session: Session) -> Disturbance:
    room, (who, asset) = session.room, session.victim()
    made = _regulatory(room, Power.FREEZE, account=who, asset=asset, catches_later=not room.one_in(3))
    if room.one_in(3):
        quantity = min(room.books.holding(asset, who).free + room.pick((1, 30)), U64_MAX)
        made = replace(made, power=Power.PARTIAL_FREEZE, quantity=quantity)
    return [made], [_regulatory(room, Power.RELEASE, lifts=made.id)]


def seizure(session: Session) -> Disturbance:
    room, (who, asset) = session.room, session.victim()
    terms = {"account": who, "asset": asset, "quantity": room.pick((1, 7, 60)), "target": account("auditor")}
    made = _regulatory(room, room.pick((Power.CLAWBACK, Power.FORCED_TRANSFER)), catches_later=room.one_in(2), **terms)
    return [replace(made, consumes=(Bucket.ESCROWED,))], [_regulatory(room, Power.RELEASE, lifts=made.id)]


def holder_rules(session: Session) -> Disturbance:
    room, asset = session.room, session.victim()[1]
    asset = asset if asset[12:] == b"CSDC" else session.terms.security
    limits = {"most_holders": room.pick((2, 3, 4))}, {"most_share_ppm": room.pick((150_000, 340_000))}
    rules = SetHolderRules(CSDC, asset, **room.pick(({"required": ("qualified",)}, *limits)))
    claims = [parties.IssueClaim(account("regulator"), room.person(), "qualified", "yes", 0) for _ in range(2)]
    return [*claims, rules], [SetHolderRules(CSDC, asset)]


def permission(session: Session) -> Disturbance:
    room = session.room
    scope = parties.RoleNumber.ANYBODY, room.person(), (EnterTradingOrder.code,), "", b""
    made = parties.SetPermission(OPERATOR, "traders", parties.Effect.DENY, *scope, room.pick((0, 0, 2)), 0, 0)
    return [made], [parties.DropPermission(OPERATOR, "traders")]


def trust_limit(session: Session) -> Disturbance:
    room, (who, asset) = session.room, session.victim()
    limit = min(room.pick((0, room.books.holding(asset, who).total + room.pick((1, 3, 41, 100)))), U64_MAX)
    return [SetLimit(who, who, LimitKind.TRUST, asset, limit)], [EndLimit(who, who, LimitKind.TRUST, asset)]


def expulsion(session: Session) -> Disturbance:
    room, who = session.room, session.room.pick((account("bob"), account("carol"), account("dave"), VENUE))
    room.signs.update(VOTERS)
    back = carried(room, changes.ReinstateMember(who))
    return (back, []) if is_expelled(room.books, who) else (carried(room, changes.ExpelMember(who)), back)


def obstacle(session: Session) -> Disturbance:
    """The money is quarantined or the venue disabled, often just as an auction becomes due."""
    room, terms, is_quarantine = session.room, session.terms, session.room.one_in(2)
    begin, end = (
        Quarantine(account("pboc"), terms.money, is_on, bytes(32))
        if is_quarantine
        else SetVenue(CSDC, terms.security, VENUE, not is_on)
        for is_on in (True, False)
    )
    return [*[SetBookPhase(VENUE, terms.id, BookPhase.CONTINUOUS)] * room.one_in(2), begin], [end]


def new_terms(session: Session) -> Disturbance:
    """The price limits move away from resting orders, or a trader loses its membership."""
    room, terms, who = session.room, session.terms, session.room.person()
    if room.one_in(2):
        admitted = [AdmitTrader(VENUE, each, each != who) for each in TRADERS]
        return [*admitted, replace(terms, members_only=True)], [AdmitTrader(VENUE, who, True), terms]
    limit = read_rate("10%")
    return [replace(terms, reference_price=FEN * room.pick((16, 18, 23, 25)), price_limit=limit)], [terms]


def corporate_action(session: Session) -> Disturbance:
    """Today is a record date. Only a session's own security is redeemed: other business needs the rest."""
    room, terms = session.room, session.terms
    kind = ActionKind.DIVIDEND if terms.symbol in exchange.MARKETS or room.one_in(2) else ActionKind.REDEMPTION
    made = AnnounceAction(ISSUER, room.salt(), kind, terms.security, 10, CASH, 1, room.today, room.today + 1, "")
    return [made, FundAction(made.id, CASH, 3_000)], []


def reorganisation(session: Session) -> Disturbance:
    room, terms = session.room, session.terms
    kinds = reorganisations.LASTING if terms.symbol in exchange.MARKETS else tuple(ReorganisationKind)
    made = reorganisations.draw_terms(room, room.pick(kinds), terms.security, MIRROR, room.today, 1_000)
    return [Issue(MIRROR, made.by, 20_000), made], []


DISTURBANCES = (
    *(freeze, freeze, seizure, holder_rules, holder_rules, permission, trust_limit, trust_limit, expulsion, obstacle),
    *(new_terms, new_terms, corporate_action, reorganisation),
)
