"""Episodes: a few days of one kind of business, with disturbances at random times.

Single random transactions rarely carry a deal through to its end, and the walk's long pauses are outages, which excuse
every delay. During an episode the network makes a block at least once an hour, and the walk's other transactions go on
in those blocks. Any transaction of an episode may be refused.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from decimal import Decimal
from functools import partial
from itertools import pairwise

from p2pledger.market.contracts.terms import Terms
from p2pledger.primitives.chain.transactions import Define, Issue, Lock, Release, Transfer
from p2pledger.primitives.market import fails, repos
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction, Rounding
from p2pledger.primitives.market.calendars import CloseDay, ReopenDay
from p2pledger.primitives.market.contracts import (
    AgreeContract,
    AgreeMargin,
    CorrectValue,
    Eligible,
    PublishValue,
    SecureContract,
)
from p2pledger.primitives.market.escrow import FulfilEscrow, OpenEscrow, ReturnEscrow
from p2pledger.primitives.market.instructions import Affirm, AuthoriseVenue, Instruct, Leg, Origin
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.money import Quarantine
from p2pledger.primitives.market.netting import NettingMode, SetNetting
from p2pledger.primitives.market.offers import PlaceOffer
from p2pledger.primitives.market.opening_holdings import opening_operations
from p2pledger.primitives.market.orders import Appeal, Order, Power, StopMarket
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.names import AssetKind, asset_text, is_valid_isin
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.rates import read_rate
from tests.market.market_world import CASH, DAY_MS, HOUR_MS, account
from tests.market.trading import calendar
from tests.market.walk import contract_terms, reorganisations, sides
from tests.market.walk.books.prices import FOREIGN
from tests.market.walk.room import MINUTE_MS, PEOPLE, Room
from tests.market.walk.stage import crowd, opened

MARKET = "DEALS"
"""The calendar of episodes: open every day, with settlement at 14:00 and the cut-off at 16:00."""
ISSUER, OPERATOR, VAULT = account("issuer"), account("operator"), account("giant")
PUBLISHER, POOL = account("sse"), opened("pool")

Cue = Callable[[], Sequence[Operation]] | int
"""The operations of a transaction, drawn when it is sent; or the length of an outage, in ms."""


@dataclass
class Episode:
    """Three parties, a security of their own, and the cues with their times. ``day`` is the first full day."""

    room: Room
    parties: list[bytes]
    asset: bytes
    day: int
    cues: list[tuple[int, Cue]] = field(default_factory=list)
    critical_ms: list[int] = field(default_factory=list)
    """The times at which something falls due. Disturbances begin shortly before one of them."""
    market: str = MARKET
    is_real_time: bool = False

    def at(self, days: int, hour: float) -> int:
        return (self.day + days) * DAY_MS + int(hour * HOUR_MS)

    def send(self, time_ms: int, *operations: Operation) -> None:
        """Add a transaction; without operations, an empty block. Time 0 is at once."""
        self.cues.append((time_ms, lambda: operations))

    def period(self) -> tuple[int, int]:
        """Return the start and end of a disturbance."""
        start_ms = self.room.pick(self.critical_ms) - self.room.pick((20, 90, 300)) * MINUTE_MS
        return start_ms, start_ms + self.room.pick((1, 7, 30, 50)) * HOUR_MS

    def trade(self, seller: bytes, buyer: bytes, units: int, settle_day: int) -> list[Operation]:
        legs, room = (Leg(seller, buyer, self.asset, units), Leg(buyer, seller, CASH, 3 * units)), self.room
        made = Instruct(seller, room.salt(), Origin.PARTY, buyer, "", room.today, settle_day, self.market, 0, 2, legs)
        return [made, Affirm(made.id, buyer, made.digest)]

    def agree(self, terms: dict) -> AgreeContract:
        agreed = AgreeContract(*self.parties[:2], self.room.salt(), Terms.read(terms).encode(), (PUBLISHER,), 9)
        self.send(0, agreed)
        if self.room.one_in(2):
            self.publish(0, -1, self.room.pick(("0.07", "0.5", "3")))
        return agreed

    def publish(self, time_ms: int, days: int, price: str) -> None:
        """From version 7 on, half of the securities are quoted in another currency, at first wrongly."""
        name, day, cash = asset_text(self.asset), self.day + days, asset_text(CASH)
        if self.room.stage.rules_version < 7:
            self.send(time_ms, PublishValue(PUBLISHER, name, day, price))
        elif self.asset[11] % 2:
            self.send(time_ms, PublishValue(PUBLISHER, f"{name}/{cash}", day, price))
        else:
            value = PUBLISHER, f"{name}/{FOREIGN}", day
            self.send(time_ms, PublishValue(PUBLISHER, f"{cash}/{FOREIGN}", day, "2"))
            self.send(
                time_ms,
                PublishValue(*value, "999"),
                CorrectValue(*value, f"{(2 * Decimal(price)).normalize():f}", "typo"),
            )

    def run_short(self, who: bytes, start_ms: int, end_ms: int) -> None:
        room = self.room
        self.cues.append((start_ms, lambda: [Transfer(who, VAULT, CASH, room.books.holding(CASH, who).free)]))
        self.cues.append((end_ms, lambda: _refunds(room, [who])))

    def fine_fails(self) -> None:
        """Give the market penalties, with a price and the parties' mandates."""
        rates = fails.EU_2017_389, (), read_rate("3%")
        self.send(0, fails.SetFailRules(OPERATOR, self.market, CASH, (PUBLISHER,), *rates, 400))
        self.publish(0, 0, "50")
        self.send(0, *(fails.AuthorisePenalties(who, self.market, CASH, 10_000) for who in self.parties))

    def watch_cut_off(self) -> None:
        """Make blocks from the first settlement time until after the cut-off. A longer pause there is an outage."""
        for minutes in (*range(0, 150, 10), 121, 122, 146, 147, 148):
            self.send(self.at(0, 14) + minutes * MINUTE_MS)
        self.critical_ms += [self.at(0, 14), self.at(0, 16)]


Part = Callable[[Episode], object]


def draw_episode(room: Room, business: Part | None = None, disturbances: Sequence[Part] | None = None) -> Episode:
    """Return an episode that begins now. The parts that are not given are drawn."""
    parties = [account(name) for name in PEOPLE]
    parties = [parties.pop(room.dice.below(len(parties))) for _ in range(3)]
    episode = Episode(room, parties, _security(f"DE1{room.stage.height:08}"), room.today + 1)
    episode.send(0, calendar(MARKET, weekend=()), Define(episode.asset, AssetKind.SECURITY, 0, ISSUER, "A security"))
    episode.send(0, Quarantine(account("pboc"), CASH, False, bytes(32)))
    episode.cues.append((0, lambda: _refunds(room, [*parties, ISSUER])))
    if business is None:
        business = room.pick(BUSINESSES)
        if business is not cycle and room.stage.rules_version >= 7 and room.stage.height % 2:
            business = real_time(business)
    business(episode)
    if disturbances is None:
        disturbances = [room.pick(DISTURBANCES) for _ in range(room.pick((1, 2, 3)))]
    for disturbance in disturbances:
        disturbance(episode)
    episode.cues.sort(key=lambda cue: cue[0])
    return episode


def real_time(business: Part) -> Part:
    """Return the same business in a market that settles in real time."""

    def part(episode: Episode) -> None:
        episode.is_real_time = True
        episode.send(0, calendar(MARKET, weekend=(), real_time=True))
        episode.send(episode.at(0, 8))
        episode.critical_ms.append(episode.at(0, 8))
        business(episode)

    return part


def _security(stem: str) -> bytes:
    return next(text for digit in range(10) if is_valid_isin(text := f"{stem}{digit}")).encode() + b"CSDC"


def _refunds(room: Room, parties: Sequence[bytes]) -> list[Operation]:
    """Share out the money that earlier shortages took."""
    share = room.books.holding(CASH, VAULT).free // len(parties)
    return [Transfer(VAULT, who, CASH, share) for who in parties if share]


# Business


def loan(episode: Episode) -> None:
    """A loan over three days, with or without collateral and margin."""
    room = episode.room
    agreed = episode.agree(contract_terms.loan(room, episode.day, episode.day + 3, MARKET))
    for side in episode.parties[:2]:
        if room.one_in(3):
            asset = room.pick((CASH, episode.asset))
            episode.send(0, Issue(episode.asset, side, 500), SecureContract(agreed.id, side, asset, 500))
    if room.one_in(6):
        episode.send(0, AgreeMargin(agreed.id, CASH, 0, 0, ""))
    if room.one_in(3):
        episode.run_short(room.pick(episode.parties[:2]), episode.at(1, 13), episode.at(room.pick((2, 3)), 15))
    episode.critical_ms += [episode.at(days, 14) for days in (1, 1, 2)]
    episode.send(episode.at(3, 17))


def circle(episode: Episode) -> None:
    """Three parties without money lend to each other."""
    room, parties = episode.room, episode.parties
    terms = Terms.read(contract_terms.loan(room, episode.day, episode.day + 3, MARKET)).encode()
    for pair in pairwise([*parties, parties[0]]):
        episode.send(0, AgreeContract(*pair, room.salt(), terms))
        episode.run_short(pair[0], episode.at(0, 13), episode.at(room.pick((1, 2, 3)), 14.5))
    for days in range(4):
        episode.critical_ms.append(episode.at(days, 14))
        for hour in (14, 15, 17):
            episode.send(episode.at(days, hour))


def forward(episode: Episode) -> None:
    """A forward whose seller has exactly the units. The issuer calls the bond before delivery, or pays a coupon."""
    room, day = episode.room, episode.day
    units = room.pick((500, 500, 500, 499, 600))
    episode.send(0, *opening_operations(ISSUER, episode.parties[1], episode.asset, units))
    episode.agree(contract_terms.forward(room, day, day, MARKET, episode.asset))
    if room.one_in(2):
        kind = ActionKind.REDEMPTION
        call = AnnounceAction(ISSUER, room.salt(), kind, episode.asset, 1, CASH, 9, day - 1, day, "", Rounding.DOWN)
        episode.send(0, call)
        episode.send(0, FundAction(call.id, CASH, room.pick((6_000, 6_000, 1_000))))
    else:
        coupon = AnnounceAction(ISSUER, room.salt(), ActionKind.INTEREST, episode.asset, 10, CASH, 1, day, day + 1)
        episode.send(0, coupon)
        episode.send(0, FundAction(coupon.id, CASH, 100))
    episode.critical_ms.append(episode.at(0, 14))
    episode.send(episode.at(2, 17))


def income(episode: Episode) -> None:
    """A chain of sales over a record date, from a seller that may be short, and an issuer that may not pay in full."""
    room, day, (seller, middle, buyer) = episode.room, episode.day, episode.parties
    kind, rounding = room.pick((ActionKind.DIVIDEND, ActionKind.INTEREST)), room.pick(list(Rounding))
    action = AnnounceAction(ISSUER, room.salt(), kind, episode.asset, 4, CASH, 7, day, day + 1, MARKET, rounding)
    if kind is ActionKind.DIVIDEND:
        action = replace(action, ex_day=room.pick((0, day)))
    episode.send(0, Issue(episode.asset, seller, room.pick((99, 99, 30, 100))), Issue(episode.asset, buyer, 10))
    if room.one_in(2):
        shares = (Allocate(POOL, b"", who, episode.asset, units) for who, units in ((middle, 13), (buyer, 6)))
        episode.send(0, Issue(episode.asset, POOL, 21), *shares)
        episode.send(episode.at(room.pick((0, 1)), 9), Allocate(POOL, middle, buyer, episode.asset, 3))
    episode.send(0, action)
    episode.send(0, FundAction(action.id, CASH, room.pick((500, 500, 77))))
    for pair in ((seller, middle), (middle, buyer)):
        episode.cues.append((room.pick((0, 0, episode.at(0, 9))), lambda pair=pair: episode.trade(*pair, 100, day)))
    episode.send(episode.at(1, room.pick((9, 15))), Issue(episode.asset, seller, 70))
    episode.critical_ms += [episode.at(1, 0), episode.at(1, 14)]
    episode.cues.append((episode.at(2, 15), 40 * DAY_MS))  # Past the issuer's grace period, and the action's closing.
    for _ in range(25):
        episode.send(episode.at(2, 15))


def chain(episode: Episode) -> None:
    """Two sales of the same units in a market with penalties. The first seller gets them early, late or never."""
    room, day, (seller, middle, buyer) = episode.room, episode.day, episode.parties
    episode.fine_fails()
    for pair in ((seller, middle), (middle, buyer)):
        episode.send(0, *episode.trade(*pair, 1_000, day))
    episode.send(episode.at(0, room.pick((9, 14.5, 15.2, 17))), Issue(episode.asset, seller, 1_000))
    episode.watch_cut_off()


def cycle(episode: Episode) -> None:
    """Sales along a chain and back, in a netted market with penalties. The middleman may need its proceeds to buy."""
    room, day, (seller, middle, buyer) = episode.room, episode.day, episode.parties
    episode.market = "NETTED"
    episode.send(0, calendar(episode.market, weekend=()))
    episode.send(0, SetNetting(OPERATOR, episode.market, NettingMode.BOTH, (), CASH, b"", (), ()))
    episode.fine_fails()
    extra = [room.two(episode.parties) for _ in range(room.pick((0, 0, 1, 3)))]
    for pair in room.pick((((seller, middle), (middle, buyer)), ((middle, buyer), (seller, middle)))):
        episode.send(0, *episode.trade(*pair, 1_000, day))
    for pair in extra:
        episode.send(0, *episode.trade(*pair, room.pick((400, 1_000)), day))
    episode.send(episode.at(0, room.pick((9, 15.2, 17))), Issue(episode.asset, seller, room.pick((1_000, 1_000, 600))))
    if room.one_in(2):
        episode.run_short(middle, episode.at(0, 13.9), episode.at(0, 16.4))
    episode.watch_cut_off()


def repo(episode: Episode) -> None:
    """A repo over two days. The price moves, a side may lack what it owes, and each side tries to close out."""
    room, day, (seller, buyer, other) = episode.room, episode.day, episode.parties
    eligible = (Eligible(episode.asset, read_rate("10%")),)
    episode.publish(0, -1, "2")
    episode.send(0, Issue(episode.asset, seller, 1_000))
    episode.send(0, repos.AgreeRepoTerms(seller, buyer, CASH, eligible, (PUBLISHER,), 9, 500, room.pick((0, 0, 1))))
    made = repos.OpenRepo(seller, buyer, room.salt(), room.pick(list(repos.RepoKind)), episode.asset, 1_000, CASH)
    episode.send(0, replace(made, rate=read_rate("36.5%"), end_day=day + room.pick((0, 0, 1))))
    episode.publish(0, 0, room.pick(("2", "2", "1.5", "2.6")))
    if room.one_in(3):
        episode.send(episode.at(0, -1), Transfer(buyer, other, episode.asset, 300))
    elif room.one_in(2):
        episode.run_short(seller, episode.at(0, -1), episode.at(2, 5))
    for time_ms in (episode.at(0, 12), episode.at(1, 3), episode.at(2, 3)):
        for pair in ((seller, buyer), (buyer, seller)):
            episode.send(time_ms, repos.CloseOutRepos(*pair, CASH))
    episode.critical_ms += [episode.at(0, 0), episode.at(1, 0)]


def clawback(episode: Episode) -> None:
    """A clawback of locked units expires, some are released, and the regulator renews it."""
    room, (holder, controller, _) = episode.room, episode.parties
    expires_ms = room.now_ms + 6 * HOUR_MS
    terms = {"account": holder, "asset": episode.asset, "target": account("auditor")}
    order = Order(account("regulator"), account("court"), room.salt(), Power.CLAWBACK, expires_ms=expires_ms, **terms)
    episode.send(0, Issue(episode.asset, holder, 1_000), Lock(holder, episode.asset, 1_000, controller))
    episode.send(0, order)
    episode.send(expires_ms + 1, Release(holder, episode.asset, room.pick((1, 300, 1_000)), controller))
    episode.send(expires_ms + 1, replace(order, salt=room.salt(), expires_ms=expires_ms + HOUR_MS))
    episode.critical_ms.append(expires_ms)


def custody(episode: Episode, kind: ReorganisationKind | None = None) -> None:
    """Units in every kind of position, among so many holders that a conversion takes several blocks."""
    room, asset, (one, other, third) = episode.room, episode.asset, episode.parties
    holders = (*episode.parties, POOL, *map(opened, crowd()[: room.pick((0, 45, 90))]))
    episode.send(0, *(Issue(asset, who, 501 if at < 4 else 1 + at % 9) for at, who in enumerate(holders)))
    episode.send(0, Allocate(POOL, b"", one, asset, 13), Allocate(POOL, b"", other, asset, room.pick((1, 488))))
    episode.send(0, Lock(one, asset, room.pick((1, 100)), other))
    episode.send(0, PlaceOffer(third, room.salt(), asset, 10, CASH, 9, 3, episode.at(room.pick((0, 1)), 0.001), b""))
    held = OpenEscrow(
        other, room.salt(), asset, 101, third, after_height=1, expires_ms=episode.at(room.pick((0, 1)), 2)
    )
    episode.send(0, held)
    episode.send(episode.at(0, 1), room.pick((FulfilEscrow(held.id), ReturnEscrow(held.id, third))))
    episode.cues.append((0, lambda: episode.trade(one, third, 101, episode.day)))
    if room.one_in(2):
        terms = {"account": room.pick((one, other, POOL)), "asset": asset, "expires_ms": episode.at(1, 9)}
        power, quantity = room.pick(((Power.FREEZE, 0), (Power.PARTIAL_FREEZE, 53), (Power.PARTIAL_FREEZE, 480)))
        order = Order(account("regulator"), account("court"), room.salt(), power, quantity=quantity, **terms)
        episode.send(episode.at(0, 0) - MINUTE_MS, replace(order, catches_later=room.one_in(2)))
    episode.critical_ms.append(episode.at(0, 0))
    episode.send(episode.at(0, 17))
    reorganisation(episode, 0, kind)


def rights(episode: Episode) -> None:
    """Rights are distributed over a late trade, traded themselves, and exercised or left to lapse."""
    room, day, (seller, buyer, other) = episode.room, episode.day, episode.parties
    right = replace(episode, asset=_security(f"DE3{room.stage.height:08}"))
    action = AnnounceAction(ISSUER, room.salt(), ActionKind.RIGHTS, episode.asset, 3, right.asset, 2, day - 1, day)
    episode.send(0, Define(right.asset, AssetKind.SECURITY, 0, ISSUER, "Rights"))
    episode.send(0, *(Issue(episode.asset, who, 301) for who in (seller, other, POOL)), Issue(right.asset, ISSUER, 700))
    episode.send(0, Allocate(POOL, b"", buyer, episode.asset, 14), *([action] * (room.stage.rules_version >= 5)))
    episode.send(room.pick((0, 0, episode.at(0, 15))), FundAction(action.id, right.asset, room.pick((700, 700, 90))))
    episode.cues.append((0, lambda: episode.trade(seller, buyer, 100, day + room.pick((0, 0, 2)))))
    episode.cues.append((episode.at(0, 15), lambda: right.trade(other, buyer, 50, day + room.pick((1, 2)))))
    episode.critical_ms += [episode.at(0, 0), episode.at(0, 14)]
    episode.send(episode.at(2, 17))
    reorganisation(right, 2, room.pick((ReorganisationKind.EXERCISE,) * 3 + (ReorganisationKind.SPLIT,)))


def own_sides(episode: Episode) -> None:
    """Firms and a venue enter trades, partly after the record date of a dividend and a reorganisation."""
    room, asset, day = episode.room, episode.asset, episode.day
    episode.send(0, *(Issue(asset, who, 1_000) for who in (*episode.parties, POOL)))
    episode.send(0, SetVenue(account("csdc"), asset, sides.VENUE, True))
    episode.send(0, Allocate(POOL, b"", sides.CUSTOMER, asset, 900))
    episode.cues.append((0, lambda: sides.open_sub_account(room)))
    if room.stage.rules_version >= 9 and not room.one_in(3):  # A firm without this authority must affirm a report.
        episode.send(0, *(AuthoriseVenue(who, sides.VENUE, True) for who in episode.parties))
    dividend = AnnounceAction(ISSUER, room.salt(), ActionKind.DIVIDEND, asset, 10, CASH, 1, day - 1, day)
    episode.send(0, dividend, FundAction(dividend.id, CASH, 500))

    def begin(steps: list[Operation]) -> list[Operation]:
        steps += sides.draw_steps(room, asset, *room.two(episode.parties), episode.market, day + room.pick((0, 1)))
        return sides.take(steps, 1)

    for _ in range(8):
        steps, timely = [], room.dice.below(4)
        episode.cues.append((0, partial(begin, steps)))
        for number in range(sides.MAX_STEPS - 1):
            time_ms = 0 if number < timely else episode.at(0, room.pick((9, 15)))
            episode.cues.append((time_ms, partial(sides.take, steps, 1)))
    episode.critical_ms += [episode.at(0, 0), episode.at(0, 14)]
    episode.send(episode.at(1, 17))
    reorganisation(episode, 0)


# Disturbances


def reorganisation(episode: Episode, days: int | None = None, kind: ReorganisationKind | None = None) -> bytes:
    """The security is reorganised as a day begins. Holders elect, and try to move units. Return the successor."""
    room, asset = episode.room, episode.asset
    if room.stage.rules_version < 5:
        return b""
    days = room.pick((0, 0, 1, 1, 2)) if days is None else days
    successor, end_ms = _security(f"DE2{room.stage.height:06}{len(episode.cues) % 100:02}"), episode.at(days, 0)
    kind = room.pick((ReorganisationKind.SPLIT, *ReorganisationKind)) if kind is None else kind
    terms = reorganisations.draw_terms(room, kind, asset, successor, episode.day + days - 1, 1_000)
    episode.send(0, Define(successor, AssetKind.SECURITY, 0, ISSUER, "A successor"))
    episode.send(0, Issue(successor, terms.by, room.pick((20_000,) * 7 + (20,))))
    episode.send(room.pick((0, end_ms - HOUR_MS)), terms)
    for _ in range(4 * terms.is_elective):
        episode.cues.append((end_ms - 30 * MINUTE_MS, lambda: [reorganisations.election(room, terms)]))
    if room.one_in(3):
        episode.send(end_ms - 20 * MINUTE_MS, reorganisations.amendment(room, terms))
    for _ in range(3):
        episode.send(end_ms, Transfer(*room.two(episode.parties), room.pick((asset, asset, successor, CASH)), 1))
        episode.send(end_ms)
    return successor


def late_events(episode: Episode) -> None:
    """A reorganisation and a later dividend on its security or its successor both fall in a stop or an outage."""
    room, day = episode.room, episode.day
    asset = room.pick((episode.asset, reorganisation(episode, 0)))
    dividend = AnnounceAction(ISSUER, room.salt(), ActionKind.DIVIDEND, asset, 100, CASH, 1, day, day + 1, MARKET)
    episode.send(0, dividend)
    episode.send(0, FundAction(dividend.id, CASH, 500))
    start_ms, end_ms = episode.at(0, 0) - 10 * MINUTE_MS, episode.at(1, room.pick((0, 9)))
    if room.one_in(2):
        episode.send(start_ms, StopMarket(account("regulator"), account("court"), room.salt(), end_ms))
    else:
        episode.cues = [(end_ms if start_ms < at_ms < end_ms else at_ms, cue) for at_ms, cue in episode.cues]
        episode.cues.append((start_ms, end_ms - start_ms))


def closure(episode: Episode) -> None:
    """A day is closed at short notice, and often reopened."""
    room = episode.room
    day = room.pick(episode.critical_ms) // DAY_MS
    closed_ms = day * DAY_MS + room.pick((-15, -15, -5, 9, 15)) * HOUR_MS
    episode.send(closed_ms, CloseDay(OPERATOR, episode.market, day, "Typhoon"))
    if not room.one_in(3):
        episode.send(closed_ms + room.pick((3, 8, 20)) * HOUR_MS, ReopenDay(OPERATOR, episode.market, day))


def new_calendar(episode: Episode) -> None:
    """A day becomes a holiday or the hours change, and later the change is undone."""
    room, (start_ms, end_ms) = episode.room, episode.period()
    holiday = {"holidays": (start_ms // DAY_MS + room.pick((-1, 0, 1)),)}
    change = room.pick((holiday, holiday, {"settlement": 600}, {"cut_off": 985}, {"cut_off": 900}))
    episode.send(start_ms, calendar(episode.market, weekend=(), real_time=episode.is_real_time, **change))
    episode.send(end_ms, calendar(episode.market, weekend=(), real_time=episode.is_real_time))


def quarantine(episode: Episode) -> None:
    for time_ms, is_on in zip(episode.period(), (True, False), strict=True):
        episode.send(time_ms, Quarantine(account("pboc"), CASH, is_on, bytes(32)))


def freeze(episode: Episode) -> None:
    room, (start_ms, end_ms) = episode.room, episode.period()
    terms = {"account": room.pick(episode.parties), "asset": room.pick((CASH, episode.asset)), "expires_ms": end_ms}
    order = Order(account("regulator"), account("court"), room.salt(), Power.FREEZE, **terms)
    episode.send(start_ms, replace(order, catches_later=room.one_in(2)))


def shortage(episode: Episode) -> None:
    """A party runs out of money, and gets it back later."""
    room, (start_ms, end_ms) = episode.room, episode.period()
    who = room.pick((*episode.parties[:2], episode.parties[0], ISSUER))
    episode.run_short(who, start_ms, end_ms)


def backlog(episode: Episode) -> None:
    """More offers expire just before a critical time than two blocks can clear."""
    room, who = episode.room, episode.parties[2]
    expires_ms = room.pick(episode.critical_ms) - 1
    salts = [bytes((1, number)) + room.salt()[2:] for number in range(100)]
    offers = [PlaceOffer(who, salt, CASH, 1, episode.asset, 9, 1, expires_ms, b"") for salt in salts]
    episode.send(expires_ms - MINUTE_MS, *offers)


def outage(episode: Episode) -> None:
    start_ms, end_ms = episode.period()
    episode.cues.append((start_ms, end_ms - start_ms))


def stop(episode: Episode) -> None:
    """The market is stopped for seconds or days. The stop may be appealed, replaced or lifted."""
    room, (start_ms, end_ms) = episode.room, episode.period()
    if room.stage.rules_version < 5:
        return
    if room.one_in(4):
        start_ms = room.pick(episode.critical_ms) - 20_000
        end_ms = start_ms + room.pick((15_000, 40_000, 10 * MINUTE_MS))
    regulators, third_ms = (account("regulator"), account("court")), (end_ms - start_ms) // 3
    episode.send(start_ms, order := StopMarket(*regulators, room.salt(), end_ms))
    episode.send(start_ms + third_ms, *[Appeal(order.id, episode.parties[0], bytes(32))] * room.one_in(2))
    if room.one_in(3):
        end_ms += room.pick((-third_ms // 2, third_ms, 3 * third_ms))
        episode.send(start_ms + third_ms, order := StopMarket(*regulators, room.salt(), end_ms))
    if room.one_in(3):
        end_ms = start_ms + 2 * third_ms
        episode.send(end_ms, Order(*regulators, room.salt(), Power.RELEASE, lifts=order.id))
    for after_ms in (0, 1, 2, 10 * MINUTE_MS, 2 * HOUR_MS):
        episode.send(end_ms + after_ms)


BUSINESSES = (loan, circle, forward, income, chain, cycle, repo, clawback, custody, rights, own_sides)
DISTURBANCES = (
    closure,
    new_calendar,
    quarantine,
    freeze,
    shortage,
    shortage,
    backlog,
    outage,
    stop,
    stop,
    reorganisation,
    reorganisation,
    reorganisation,
)
