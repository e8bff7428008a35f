"""A dividend or a bonus issue, with the matching fall in price, changes nobody's wealth after a close-out.

Each seed plays one default twice, with and without the event, and compares what each party has in the end.
"""

from dataclasses import replace
from fractions import Fraction
from random import Random
from typing import NamedTuple

from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.contracts import Eligible, PublishValue
from p2pledger.primitives.market.instructions import AuthoriseVenue
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.netting import DeclareDefault, PostCover, WithdrawCover
from p2pledger.primitives.market.repos import RepoKind
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.rates import read_rate
from tests.market.features.contracts import contracts
from tests.market.features.contracts.defaults import NO_COUPON
from tests.market.features.corporate_actions import reorganising
from tests.market.features.corporate_actions.servicing import ISSUER, announced, fund
from tests.market.features.netting import house
from tests.market.features.repo import repos
from tests.market.features.settlement.fails import run
from tests.market.market_world import CASH, DAY_MS, SHARE, account, founded
from tests.market.trading import TODAY, at, calendar, leg

PARTIES = ("alice", "bob", "dealer")
PRICE = 220
"""A share's price in cents before the event."""


class Story(NamedTuple):
    """Days count from Monday, when the business is agreed. The default comes on Thursday or Friday."""

    business: str
    is_bonus: bool
    dividend: int
    ex_day: int
    record_day: int
    price_day: int
    """The last day for which a price is published. It may precede the ex-date."""
    default_day: int
    units: int
    cents: int
    """The agreed price of a share."""

    @property
    def ex_price(self):
        return PRICE * 10 // 11 if self.is_bonus else PRICE - self.dividend


def draw_story(seed):
    generator = Random(seed)
    ex_day, default_day = generator.randint(3, 5), generator.randint(3, 4)
    return Story(
        business=generator.choice(list(BUSINESS)),
        is_bonus=generator.random() < 0.3,
        dividend=generator.randint(1, 60),
        ex_day=ex_day,
        record_day=ex_day + generator.randint(-1, 1),
        price_day=generator.randint(1, default_day),
        default_day=default_day,
        units=10 * generator.randint(1, 30),
        cents=generator.randint(150, 300),
    )


def _keep_only(world, name, asset, units=0):
    if excess := world.free(name, asset) - units:
        world.do(Transfer(account(name), account("dave"), asset, excess), name)


def _cleared_sale(world, story):
    """Alice sells shares that she does not have, and defaults."""
    venue = [SetVenue(account("csdc"), SHARE, house.SSE, True)]
    venue += [AuthoriseVenue(account(name), house.SSE, True) for name in ("alice", "bob")]
    terms = replace(house.terms(central="dealer"), greatest_age=7)
    world.do([calendar(house.NET, by="sse"), *venue, terms], "sse", "csdc", *PARTIES)
    _keep_only(world, "alice", SHARE)
    house.join(world, "alice", "bob", cap=40_000, cover={CASH: 40_000})
    legs = [leg("alice", "bob", SHARE, story.units), leg("bob", "alice", CASH, story.units * story.cents)]
    world.do(house.traded(legs), "sse")
    return lambda: world.do(DeclareDefault(account("alice"), house.NET), "dealer")


def _cover_in_shares(world, story):
    """The same, with shares as her cover."""
    declare = _cleared_sale(world, story._replace(cents=min(story.cents, PRICE - 10)))
    posted = PostCover(account("alice"), house.NET, SHARE, 1_000)
    withdrawn = WithdrawCover(account("alice"), house.NET, CASH, 40_000)
    world.do([Issue(SHARE, account("alice"), 1_000), posted, withdrawn], "issuer", "alice")
    return declare


def _repo(world, story, kind):
    """Alice borrows against shares until Tuesday, and does not repay."""
    terms = replace(repos.TERMS, eligible=(Eligible(SHARE, read_rate("40%")),), threshold=10**9)
    world.do([calendar(), terms], "operator", *repos.BOTH)
    world.do(repos.repo(kind, asset=SHARE, units=story.units, end_day=TODAY + 1), *repos.BOTH)
    run(world, at(TODAY, 15))
    _keep_only(world, "alice", CASH)
    return lambda: world.do(repos.CLOSE_OUT, "bob")


def _forward(world, story):
    """Bob must deliver shares on Tuesday, and has none."""
    _keep_only(world, "bob", SHARE)
    cents = story.units * min(story.cents, PRICE - 1)
    terms = contracts.forward(currency=asset_text(SHARE), maturityDate=day_text(TODAY + 1))
    terms |= {"notionalPrincipal": str(story.units), "notionalPrincipal2": f"{cents / 100:g}"}
    terms["gracePeriod"] = f"P{story.default_day - 1}D"
    contracts.begun(world, contracts.agreed(publishers=("auditor",), age=30, **terms))
    return lambda: None


def _secured_loan(world, story):
    """Bob borrows against shares, and does not repay."""
    terms = contracts.loan(maturityDate=day_text(TODAY + story.default_day), gracePeriod="P0D", **NO_COUPON)
    identifier = contracts.begun(world, contracts.agreed(publishers=("auditor",), age=30, **terms))
    contracts.pledge(world, identifier, "bob", SHARE, 100 + story.units)
    run(world, at(TODAY + 1, 1))
    _keep_only(world, "bob", CASH)
    return lambda: None


BUSINESS = {
    "cleared sale": _cleared_sale,
    "cover in shares": _cover_in_shares,
    "title transfer": lambda world, story: _repo(world, story, RepoKind.TITLE_TRANSFER),
    "pledged repo": lambda world, story: _repo(world, story, RepoKind.PLEDGED_REPO),
    "forward": _forward,
    "secured loan": _secured_loan,
}


def _publish(world, day, cents):
    world.do(PublishValue(account("auditor"), asset_text(SHARE), TODAY + day, f"{cents / 100:g}"), "auditor")


def _announce(world, story):
    if story.is_bonus:
        bonus = reorganising.terms_of(reorganising.Kind.STOCK_DIVIDEND, reorganising.outturn(SHARE, 1, 10))
        if world.rules_version >= 9:
            bonus = replace(bonus, ex_day=TODAY + story.ex_day)
        else:
            story = story._replace(record_day=story.ex_day - 1)
        reorganising.announce(world, bonus, days=TODAY + story.record_day - world.now_ms // DAY_MS)
        return
    days = {"ex_day": TODAY + story.ex_day, "record_day": TODAY + story.record_day, "payment_day": TODAY + 7}
    action = announced(world, kind=ActionKind.DIVIDEND, asset=SHARE, per=1, amount=story.dividend, **days)
    fund(world, action, 10**7)


def play(story, has_event, rules_version):
    """Return each party's wealth in cents, with its claims and debts, once the event has been paid."""
    world = founded(rules_version=rules_version)
    world.checked = False
    gifts = [Issue(asset, account(name), units) for name in PARTIES for asset, units in ((CASH, 10**6), (SHARE, 1_000))]
    world.do([*gifts, Issue(CASH, ISSUER, 10**7)], "icbc", "issuer")
    _publish(world, 0, PRICE)
    declare_default = BUSINESS[story.business](world, story)
    if has_event:
        _announce(world, story)
    for day in range(1, story.default_day + 1):
        run(world, max(world.now_ms, at(TODAY + day, 0, 30)))
        if day <= story.price_day:
            _publish(world, day, story.ex_price if has_event and day >= story.ex_day else PRICE)
    run(world, at(TODAY + story.default_day, 9))
    declare_default()
    run(world, at(TODAY + 7, 17))
    prices = {CASH: 1, SHARE: Fraction(story.ex_price if has_event else PRICE)}
    wealth = {account(x): sum(world.holding(x, asset).total * prices[asset] for asset in prices) for x in PARTIES}
    for _, debt in world.books.rows(Obligation):
        for side, sign in ((debt.creditor, 1), (debt.debtor, -1)):
            wealth[side] += sign * debt.amount * prices[debt.asset]
    return [wealth[account(name)] for name in PARTIES]


def check(seed, rules_version):
    """Return a finding, or an empty string. Bonus shares and cover in kind are rounded to whole shares."""
    story = draw_story(seed)
    plain, with_event = (play(story, has_event, rules_version) for has_event in (False, True))
    tolerance = 2 * PRICE if story.is_bonus else PRICE if story.business == "cover in shares" else 2
    changes = {name: float(new - old) for name, old, new in zip(PARTIES, plain, with_event, strict=True)}
    return f"{story}: wealth changes by {changes}" if max(map(abs, changes.values())) > tolerance else ""
