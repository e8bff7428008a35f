"""Draws the scenario of a seed. Dates lie within five days, and most deals are in the securities of its events."""

from dataclasses import replace
from random import Random

from tests.market.market_world import DAY_MS, HOUR_MS
from tests.market.twins import business, disturbances, events
from tests.market.twins.deal import WIND_DOWN
from tests.market.twins.events import Election, Reorganisation
from tests.market.twins.market import CENTRAL, FIRST_DAY, INVESTORS, MARKETS, SECURITIES, SHORT, day_of, when
from tests.market.twins.pair import Scenario

_MINUTE_MS = 60_000
_DELAYS_MS = (15 * _MINUTE_MS, 2 * HOUR_MS, 20 * HOUR_MS, 30 * HOUR_MS, 2 * DAY_MS, 3 * DAY_MS, 6 * DAY_MS)
_SHARES = ("share", "share", "successor")


class _Draw(Random):
    def time(self, first_day, last_day):
        return when(self.randint(first_day, last_day), self.randint(8, 18), self.randrange(60))

    def after(self, time, days=3):
        return time + self.randint(1, 24 * days) * HOUR_MS

    def maybe(self, value, chance=0.5, default=None):
        return value if self.random() < chance else default

    # The issuer's events

    def dated(self, asset):
        """Most events are announced early enough for the holders of options."""
        day = self.randint(1, 4)
        return self.maybe(self.time(-12, -10), 0.7, self.time(0, day)), asset, day

    def payment(self, kind, asset, amount, **more):
        return kind(*self.dated(asset), amount, self.choice((1, 1, 2, 4)), self.random() < 0.93, **more)

    def dividend(self, kind=events.Dividend):
        at, asset, day = self.dated(self.choice(_SHARES))
        ex_day = self.choice((None, day, day - 1, day - 1))
        at = min(at, when(day - 2, 18))
        return kind(at, asset, day, self.randint(1, 2), self.choice((1, 1, 2, 4)), self.random() < 0.93, ex_day)

    def ballot(self):
        asset, second_class = self.choice((("share", ""), ("successor", ""), ("share", "successor"), ("bond", "")))
        return events.Ballot(*self.dated(asset), second_class)

    def reorganisation(self, asset, kind, *outturns, options=0, **terms):
        at, _, day = self.dated(asset)
        times = sorted(max(self.time(0, day), at + HOUR_MS) for _ in range(self.randint(1, 2) if options else 0))
        holders = self.sample(INVESTORS, len(times))
        elections = (
            Election(time, holder, self.randint(1, 9), self.randint(1, options))
            for time, holder in zip(times, holders, strict=True)
        )
        outturns = tuple((*each, 1)[:3] for each in outturns)
        return Reorganisation(at, asset, day, kind, outturns, tuple(elections), **terms)

    def ratio(self):
        return self.choice(("1", "2", "1/2", "5", "3/7"))

    def split(self):
        asset = self.choice((*_SHARES, "bond"))
        return self.reorganisation(asset, "split", (asset, self.choice(("2", "10", "1/2", "1/10", "3/7"))))

    def stock_dividend(self):
        asset = self.choice(_SHARES)
        return self.reorganisation(asset, "stock_dividend", (asset, self.choice(("1/10", "1/9"))))

    def merger(self):
        shares, cash = ("successor", self.ratio()), ("cash", "18")
        outturns = self.choice(([shares], [shares], [shares, ("cash", "3")], [cash], [shares, (*cash, 2)]))
        return self.reorganisation("share", "merger", *outturns, options=2 * (len(outturns[-1]) == 3))

    def conversion(self):
        outturn = self.choice(_SHARES), self.ratio()
        return self.reorganisation("bond", "conversion", outturn, options=1, default=self.maybe(1, 0.2, 0))

    def exercise(self):
        return self.reorganisation("rights", "exercise", (self.choice(_SHARES), "1"), options=1, price_fen=6)

    def events(self):
        drawn = [self.event() for _ in range(self.randint(2, 4))]
        return drawn + [sequel for each in drawn if self.random() < 0.4 and (sequel := self.sequel(each))]

    def sequel(self, event):
        """Return an event whose result depends on this one, if its kind has any."""
        if isinstance(event, events.Call | events.RightsIssue):
            return self.conversion() if isinstance(event, events.Call) else self.exercise()
        if not isinstance(event, Reorganisation) or (asset := event.outturns[0][0]) == "cash":
            return None
        head = self.time(-12, -10), asset, event.record_day + self.randint(0, 2)
        return self.maybe(events.Ballot(*head), 0.4, (events.Coupon if asset == "bond" else events.Dividend)(*head))

    def event(self):
        choices = (
            (5, self.dividend),
            (1, lambda: self.dividend(events.RightsIssue)),
            (2, lambda: self.payment(events.Coupon, "bond", 1)),
            (3, lambda: self.payment(events.Call, "bond", 12)),
            (1, lambda: events.ServicedBond(self.time(-12, -10), "bond", self.randint(1, 4), self.choice((2, 25)))),
            (3, self.ballot),
            (3, self.split),
            (1, self.stock_dividend),
            (1, lambda: self.reorganisation("share", "spin_off", ("successor", self.ratio()))),
            (3, self.merger),
            (3, self.conversion),
            (1, lambda: self.reorganisation("bond", "partial_call", ("cash", "12"), lots=140)),
            (1, lambda: self.reorganisation("share", "tender", ("cash", "18"), options=1, lots=self.choice((0, 5)))),
            (1, self.exercise),
            (1, lambda: events.DragAlong(self.choice((self.time(-9, -6), self.time(1, 4))), self.choice(_SHARES))),
        )
        return self.weighted(choices)

    def weighted(self, choices):
        [(_, draw)] = self.choices(choices, [weight for weight, _ in choices])
        return draw()

    # Other business

    def deals(self, asset, first_day=0, last_day=4):
        at, (seller, buyer), lots = self.time(first_day, last_day), self.sample(INVESTORS, 2), self.randint(1, 5)
        early = self.time(-9, -1)
        head, later = (at, asset, seller, buyer, lots), self.after(at)
        share = self.choice(_SHARES) if asset == "bond" else asset
        choices = (
            (6, lambda: [self.trade(*head)]),
            (3, lambda: self.failing(*head)),
            (3, lambda: [self.repo(*head)]),
            (1, lambda: [business.Transfer(*head)]),
            (1, lambda: [business.Forward(*head, self.randint(1, 3))]),
            (1, lambda: [business.SecuredLoan(*head, self.randint(2, 4))]),
            (1, lambda: [business.Escrow(*head, self.after(at, 5), self.maybe(later, 0.7))]),
            (1, lambda: [business.Omnibus(early, *head[1:], self.maybe(later))]),
            (1, lambda: [business.Program(early, *head[1:], self.maybe(later))]),
            (2, lambda: [business.RestingOrder(*head, later, self.maybe(self.after(at), 0.3, WIND_DOWN))]),
            (1, lambda: [business.Auction(*head)]),
            (1, lambda: [business.Offering(at, share, *head[2:], later)]),
            (1, lambda: [self.campaign(early, share, *head[2:])]),
            (2, lambda: [events.Options(self.time(-13, -13), self.choice(_SHARES), buyer, lots, self.maybe(later))]),
            (1, lambda: [self.crossing(asset, seller, lots, later)]),
            (2, lambda: [self.freeze(at, asset, seller, later)]),
            (1, lambda: [business.Clawback(at, asset, seller, lots)]),
        )
        return self.weighted(choices)

    def trade(self, *head):
        return business.Trade(*head, self.randint(0, 2), self.choice(("", *MARKETS)), self.random() < 0.15)

    def ex_dividend(self, asset, ex_day):
        return self.trade(self.time(ex_day, ex_day), asset, *self.sample(INVESTORS, 2), self.randint(1, 5))

    def failing(self, at, asset, seller, buyer, lots):
        """A short sale, which a purchase may cover some days later, wholly or in part."""
        market = self.choice(("", *MARKETS))
        sale = business.Trade(at, asset, SHORT, buyer, lots, self.randint(0, 1), market, in_parts=self.random() < 0.2)
        cover = business.Transfer(self.after(at, 4), asset, seller, SHORT, self.choice((lots, lots, 1)))
        return [sale, *self.maybe([cover], 0.6, [])]

    def repo(self, *head):
        kind = self.choice(("title_transfer", "title_transfer", "pledged_repo"))
        income_to = self.maybe("buyer", 0.3 * (kind != "title_transfer"), "seller")
        return business.Repo(*head, self.randint(1, 4), kind, self.choice((0, 0, 1)), income_to)

    def campaign(self, at, *head):
        closes_at = self.choice((self.after(at, 1), self.time(0, 3)))
        return business.Campaign(at, *head, closes_at, self.maybe(max(self.after(closes_at), self.time(1, 6)), 0.8))

    def crossing(self, asset, holder, lots, later):
        asset = asset if asset == "bond" else "share"
        return business.Crossing(self.time(-13, -13), asset, holder, lots, self.maybe(later))

    def freeze(self, at, asset, holder, later):
        return business.Freeze(at, asset, holder, self.maybe(later, 0.7, WIND_DOWN), *self.choices((True, False), k=2))

    def rare_deals(self, asset):
        """Return at most one of each, because they set the terms of a whole agreement or share.

        No pledge is closed out: it would pay its interest in collateral.
        """
        at, (seller, buyer), lots = self.time(0, 3), self.sample(INVESTORS, 2), self.randint(1, 5)
        repo = self.repo(at, asset, seller, CENTRAL, lots)
        repo = business.MarginedRepo(
            **vars(repo) | {"days": self.randint(3, 6)},
            closed_at=self.maybe(self.after(at, 4), 0.6 * (repo.kind == "title_transfer")),
        )
        share = asset if asset in _SHARES else "share"
        sale = events.RestrictedSale(self.time(-1, 2), share, seller, buyer, lots)
        sale = replace(sale, preempted_at=self.maybe(self.after(sale.at, 2)))
        return self.maybe([repo], 0.3, []) + self.maybe([sale], 0.15, [])

    # Disturbances

    def period(self, days):
        """Most begin on a record date, and many in its last hour."""
        day = self.choice(days) - (self.random() < 0.2)
        begins_at = self.maybe(when(day, 23, self.randrange(60)), 0.35, when(day, self.randint(6, 22), 30))
        return begins_at, begins_at + self.choice(_DELAYS_MS)

    def backlog(self, days):
        begins_at, ends_at = self.period(days)
        ends_at = max(ends_at, begins_at + DAY_MS)
        pace = self.choice((1, 4, 16)), self.choice((1, 60, 840, 3_600))
        return disturbances.Backlog(begins_at, ends_at, *pace, self.choice((0, 0, 30)))

    def extra_split(self, assets, days, deals):
        asset, ratio = self.choice(assets), self.choice(("2", "10", "1/2", "1/10"))
        calls = [
            deal.at for deal in deals if isinstance(deal, events.Call) and deal.asset == asset and day_of(deal.at) < 0
        ]
        at = self.maybe(when(-10, 20), 0.7 * bool(calls), when(FIRST_DAY, 12))
        return disturbances.Split(at, asset, max(0, self.choice(days) - self.choice((0, 1, 1, 2))), ratio)

    def lapse(self, assets):
        asset = self.choice(assets)
        tender = self.reorganisation(asset, "tender", ("cash", "18"), options=1)
        choices = (
            self.reorganisation(asset, "merger", ("other cash", "18")),
            self.reorganisation(asset, "spin_off", ("other cash", "1")),
            replace(tender, min_lots=500),
            replace(tender, withdrawn_at=when(tender.record_day, 22)),
        )
        return disturbances.Lapse(self.choice(choices))

    def parked(self):
        head = when(FIRST_DAY, 12), "unrelated", self.randint(0, 2)
        if self.random() < 0.25:
            return disturbances.Parked(events.Dividend(*head), self.randint(1, 2))
        return disturbances.Parked(Reorganisation(*head, "split", (("unrelated", "2", 1),)), self.randint(1, 14))

    def disturbance(self, assets, days, deals):
        choices = (
            (5, lambda: disturbances.Stop(*self.period(days))),
            (3, lambda: disturbances.Outage(*self.period(days))),
            (3, lambda: self.backlog(days)),
            (5, lambda: self.extra_split(assets, days, deals)),
            (2, lambda: self.lapse(assets)),
            (1, self.parked),
        )
        return self.weighted(choices)

    def exposed(self, disturbance, drawn):
        """Return deals that begin just before the disturbance, in a security that it touches."""
        if isinstance(disturbance, disturbances.Delay):
            day, last_day = day_of(disturbance.begins_at), day_of(disturbance.ends_at)
            assets = [each.asset for each in drawn if day <= getattr(each, "record_day", -1) <= last_day]
        else:
            action = getattr(disturbance, "action", disturbance)
            day, assets = action.record_day, [action.asset] * (action.asset in SECURITIES)
        days = max(day - 1, 0), max(day, 0)
        return [deal for _ in range(3) if assets for deal in self.deals(self.choice(assets), *days)]

    def upgrade(self, disturbance, days):
        """Return a moment before version 5 can have done harm: at most the first record date has ended under it."""
        first_ms = when(min(*days, *(getattr(each, "record_day", 99) for each in disturbance.own_deals()), 99) + 1)
        if isinstance(disturbance, disturbances.Backlog) and disturbance.begins_at < first_ms < disturbance.ends_at:
            steps_ms = self.randint(1, 12) * 1_000 * disturbance.block_s if disturbance.due_per_block == 1 else 0
            return min(first_ms + steps_ms, disturbance.ends_at)
        return first_ms - self.randint(1, 48 * 60) * _MINUTE_MS


def _kept_back(deal, outage):
    """Move the elections for a record date that ends in an outage into that outage."""
    at = outage.begins_at + _MINUTE_MS
    if not isinstance(deal, Reorganisation) or not at < when(deal.record_day + 1) <= outage.ends_at:
        return deal
    return replace(deal, elections=tuple(replace(each, at=max(each.at, at)) for each in deal.elections))


def draw(seed, upgrades=False):
    """Return the scenario of a seed. With ``upgrades``, its disturbed twin starts under rules version 5."""
    generator = _Draw(seed)
    deals = generator.events()
    paid = [each[0] for deal in deals for each in getattr(deal, "outturns", ()) if each[0] in SECURITIES]
    assets = [*(deal.asset for deal in deals), *paid]
    ex_days = [(deal.asset, deal.ex_day) for deal in deals if getattr(deal, "ex_day", None) is not None]
    days = [getattr(deal, "record_day", max(day_of(deal.at), 1)) for deal in deals]
    for _ in range(generator.randint(3, 7)):
        deals += generator.deals(generator.choice(assets))
    deals += [generator.ex_dividend(*each) for each in ex_days if generator.random() < 0.5]
    disturbance = generator.disturbance(assets, days, deals)
    deals += generator.exposed(disturbance, deals)
    if isinstance(disturbance, disturbances.Outage):
        deals = [_kept_back(deal, disturbance) for deal in deals]
    deals += _Draw(f"rare {seed}").rare_deals(assets[seed % len(assets)])
    return Scenario(disturbance, tuple(deals), generator.upgrade(disturbance, days) if upgrades else None)
