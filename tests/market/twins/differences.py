"""What the twins must agree on, and the one list of the differences that are legitimate.

Each party must end with the same units of each asset: its holdings in all buckets, its shares in the omnibus account,
its options less their price, and its claims less its debts. The same units must be encumbered, and the party must have
the same votes in each ballot. Units and votes after an extra split are counted in the old units.

An entry of the list follows from the scenario and from the stages of its deals, never from the amounts that differ.
"""

from collections import Counter
from enum import Enum
from fractions import Fraction
from math import prod

from p2pledger.market.conditions.custody import beneficiaries_of
from p2pledger.market.conditions.options import GrantRow
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.overview.views import view
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.responses.ballots import Ballots
from p2pledger.primitives.responses.packing import unpack
from tests.market.market_world import account
from tests.market.small_market import key
from tests.market.twins.business import (
    Auction,
    Delivery,
    Freeze,
    Offering,
    Program,
    Repo,
    RestingOrder,
    Trade,
)
from tests.market.twins.disturbances import Split
from tests.market.twins.events import Ballot, Dividend, Options, Reorganisation, RestrictedSale, is_odd
from tests.market.twins.market import (
    ASSETS,
    LAST_DAY,
    LOT,
    OMNIBUS,
    PARTIES,
    PRICE_FEN,
    SHORT,
    SIGNER,
    WIND_DOWN_DAY,
    date,
    day_of,
)


class Legitimate(Enum):
    """The legitimate differences, each with its business reason."""

    INTEREST = "Repo interest and settlement penalties are the price of time, so a delay changes them."
    ROUNDING = (
        "Each position is rounded on its own, so fractions depend on where the units are on the record date. An "
        "exercise price is rounded up to eight decimals, which weigh more in a smaller share."
    )
    UNCONCLUDED = (
        "An order or a subscription binds nobody until it is executed. A split cancels it, and a delayed auction or "
        "allotment may come after its expiry or after a record date. A repo whose whole term a delay has taken never "
        "starts, so its buyer lends nothing and earns no income. A sale of restricted shares is conditional until "
        "the time for first refusals has ended, which a delay extends. A frozen seller's order is cancelled if the "
        "outturns that would have covered it come late."
    )
    OPEN_ELECTIONS = (
        "A grace period keeps elections open. A release in that time saves one that was frozen at the deadline, and a "
        "freeze stops one that an outage has kept back."
    )
    COVER_PAYS = "A freeze never waits, so it can hold a buyer's cash before a late cycle does. Its cover pays instead."
    LAPSED_RIGHTS = "A buyer does not pay for rights that a failing seller has not delivered by their deadline."
    EARLY_RELEASE = "A release never waits, so it can free a failing delivery before a record date that does."
    TITLE_VOTES = "Votes follow title. While a delivery is late, the deliverer votes instead of the receiver."
    UNDATED_SALE = (
        "A known fault of the frozen rules before version 8: they do not record when a sale of restricted shares was "
        "accepted. If it closes from an ex-date on, its buyer can lose the dividend, even after an upgrade."
    )


_NAMES = {asset: name for name, asset in ASSETS.items()}


def _accounts(twin):
    named = {account(name): name for name in PARTIES} | {OMNIBUS: "the omnibus account"}
    return named | {deal.deployment.id: f"{deal.seller}'s program" for deal in twin.sent if isinstance(deal, Program)}


def values(twin):
    """Return the net units by (party, asset), and the encumbered ones by (party, asset, "encumbered")."""
    books, names, found = twin.books, _accounts(twin), Counter()

    def add(owner, asset, units, *kind):
        found[names[owner], _NAMES[asset], *kind] += units / twin.factor(_NAMES[asset], LAST_DAY)

    for asset in ASSETS.values():
        for owner in names:
            if (holding := books.holding(asset, owner)).total:
                add(owner, asset, holding.total)
                add(owner, asset, holding.locked, "encumbered")
        for customer, units in beneficiaries_of(books, OMNIBUS, asset):
            add(customer, asset, units)
            add(OMNIBUS, asset, -units)
    for _, debt in books.rows(Obligation):
        add(debt.customer or debt.creditor, debt.asset, debt.amount)
        add(debt.debtor, debt.asset, -debt.amount)
    for _, grant in books.rows(GrantRow):
        add(grant.terms.holder, grant.terms.asset, grant.outstanding)
        add(grant.terms.holder, grant.terms.money, -Fraction(grant.outstanding * grant.price, 10**6))
    return found


def votes(twin, ballot):
    """Return the votes by (party, class), as the ledger shows them to each party."""
    world, names, found = twin.world, _accounts(twin), {}
    for party in names:
        asked = twin.sent[ballot][0].id, party, b""
        for line in unpack(
            Ballots, view(world.version, world.place, key(SIGNER).public_key, "voting_rights", asked)
        ).lines:
            found[line.holder, line.omnibus, _NAMES[line.asset]] = line.available
    summed = Counter()
    for (holder, _, asset), available in found.items():
        summed[names[holder], asset] += available / twin.factor(asset, ballot.record_day)
    return summed


def _rounding(deals):
    """Return the most units that rounding can move: one for each position and ratio, times all later ratios."""
    reorganisations = [deal for deal in deals if isinstance(deal, Reorganisation)]
    ratios = [ratio for deal in reorganisations for asset, ratio, _ in deal.outturns if not asset.endswith("cash")]
    is_pro_rata = any(deal.lots for deal in reorganisations)
    if not is_pro_rata and not any(map(is_odd, ratios)):
        return 0
    return (len(deals) + len(PARTIES)) * prod(max(1, Fraction(each)) for each in ratios)


def _exercise_prices(deals, disturbance, party):
    """Return the most fen that the rounding of exercise prices can move between a holder of options and the issuer.

    Only a stock dividend makes a price uneven without an odd ratio. From then on, each change of units adds less than
    10^-8 to the price of each option. A payment is rounded to a fen.
    """
    changes = [deal for deal in deals if isinstance(deal, Reorganisation) and deal.asset in ("share", "successor")]
    options = sum(x.lots * LOT for x in deals if isinstance(x, Options) and party in (x.holder, "issuer"))
    if not (options and isinstance(disturbance, Split) and any(x.kind == "stock_dividend" for x in changes)):
        return 0
    changes = [x for x in (*changes, *disturbance.own_deals()) if x.kind in ("split", "stock_dividend", "merger")]
    ratios = [Fraction(x.outturns[0][1]) + (x.kind == "stock_dividend") for x in changes if x.outturns[0][0] != "cash"]
    return len(ratios) * options * prod(max(1, each) for each in ratios) / 10**6 + 1


def _interest(deals, party):
    """Return a bound on a party's repo interest and penalties: a basis point a day, until the wind-down is over."""
    charged = (deal for deal in deals if isinstance(deal, Repo) or (isinstance(deal, Trade) and deal.market == "GROSS"))
    return sum(deal.cash * (WIND_DOWN_DAY + 1 - day_of(deal.at)) // 10_000 for deal in charged if party in deal.parties)


def _covered(deals, party, late):
    """Return the cash of a frozen party's late purchases in the market that nets only cash."""
    if not any(isinstance(deal, Freeze) and deal.of_all_assets and deal.holder == party for deal in deals):
        return 0
    trades = {deal for each in late.values() for deal in each if isinstance(deal, Trade)}
    return sum(deal.cash for deal in trades if (deal.market, deal.buyer) == ("CASH", party))


def unconcluded(disturbance, deals, late):
    """Return the deals that the disturbance has legitimately kept from being concluded as in the calm twin."""
    met = [deal for deal in deals if any(deal in each for each in late.values())]
    if isinstance(disturbance, Split):
        return [deal for deal in met if isinstance(deal, RestingOrder | Offering) and deal.asset == disturbance.asset]
    if not disturbance.is_delay:
        return []

    def never_started(deal):
        is_covered = isinstance(deal, Repo) and day_of(disturbance.ends_at) >= day_of(deal.at) + deal.lag + deal.days
        return is_covered and deal.income_to == "buyer" and deal in late.get(LAST_DAY, ())

    def awaited_outturns(deal):
        has_outturns = any(isinstance(each, Reorganisation) and each.asset != deal.asset for each in deals)
        is_frozen = any(isinstance(each, Freeze) and each.holder == deal.seller for each in deals)
        return has_outturns and is_frozen

    return [
        deal
        for deal in met
        if isinstance(deal, Auction | Offering | RestrictedSale)
        or never_started(deal)
        or (isinstance(deal, RestingOrder) and awaited_outturns(deal))
    ]


def lapsed_rights(disturbance, deals, late):
    """Return the failing sales of rights that only one twin had delivered, or novated, by the rights' deadline."""
    deadlines = [deal.record_day for deal in deals if deal.feature == "Exercise" and disturbance.is_delay]
    failing = {SHORT, *(deal.holder for deal in deals if isinstance(deal, Freeze))}
    trades = (deal for day in deadlines for deal in late.get(day, ()) if isinstance(deal, Trade))
    return [deal for deal in trades if deal.asset == "rights" and deal.seller in failing]


def overtakes(order, calm, disturbed):
    """Return whether a freeze or its release meets its holder's election, which is still open in only one twin."""
    if not isinstance(order, Freeze) or not disturbed.disturbance.is_delay:
        return False
    is_release = calm.world.now_ms >= order.lifted_at
    return any(
        each.holder == order.holder and (is_release or disturbed.disturbance.input_time(each.at) > each.at)
        for deal in calm.sent
        if isinstance(deal, Reorganisation)
        and deal.stage(calm, calm.sent[deal]) != deal.stage(disturbed, disturbed.sent[deal])
        for each in deal.elections
    )


def released_early(disturbance, deals, late):
    """Return the freezes of trading parties that were lifted in a delay which also kept a reorganisation waiting."""
    if not disturbance.is_delay or not any(isinstance(x, Reorganisation) for each in late.values() for x in each):
        return []
    parties = {party for deal in deals if isinstance(deal, Delivery) for party in deal.parties}
    freezes = (deal for deal in deals if isinstance(deal, Freeze) and deal.holder in parties)
    return [each for each in freezes if disturbance.begins_at <= each.lifted_at <= disturbance.ends_at]


def undated_sales(disturbed, upgrade_at):
    """Return the restricted sales that were accepted before an ex-date and the upgrade, and lose the income for it.

    Version 5 leaves the income to the holder of record. Later versions treat an undated sale as made at its closing.
    """

    def loses_income(sale, action):
        accepted_ms, rules_version = disturbed.begun[sale]
        accepted_day = date(day_of(accepted_ms))
        closing_day = accepted_day + sale.investor_days
        return (
            not Gate.PRICES_KEEP_THEIR_DATE.applies(rules_version)
            and accepted_day < action.first_ex_day <= closing_day
            and (closing_day > action.record_day or closing_day >= date(day_of(upgrade_at)))
        )

    actions = [(deal.asset, sent[0]) for deal, sent in disturbed.sent.items() if isinstance(deal, Dividend)]
    sales = (deal for deal in disturbed.sent if upgrade_at and isinstance(deal, RestrictedSale))
    return [sale for sale in sales if any(asset == sale.asset and loses_income(sale, each) for asset, each in actions)]


def _pooled(found, deliveries):
    """Add up the votes of the parties that late deliveries connect."""
    groups = []
    for deal in deliveries:
        met = [group for group in groups if group & {*deal.parties}]
        groups = [group for group in groups if group not in met] + [{*deal.parties}.union(*met)]
    pooled = Counter()
    for (party, asset), units in found.items():
        group = next((group for group in groups if party in group), {party})
        pooled[" + ".join(sorted(group)), asset] += units
    return pooled


def compare(calm, disturbed, late, used):
    """Yield each difference that is not legitimate, and add the legitimate ones to ``used``.

    ``late`` has, for each day, the deals that were at different stages in the twins when the day ended.
    """
    deals, disturbance = list(calm.sent), disturbed.disturbance
    rounding = _rounding(deals) * (10 if isinstance(disturbance, Split) else 1)

    def unequal(expected, found, subject):
        for item in sorted({*expected, *found}):
            if not (gap := abs(found[item] - expected[item])):
                continue
            party, asset, *kind = item
            allowed = rounding * (2 * PRICE_FEN if asset == "cash" else 1)
            allowed += _exercise_prices(deals, disturbance, party) if asset == "cash" and not kind else 0
            if gap <= allowed:
                used.add(Legitimate.ROUNDING)
            elif asset == "cash" and not kind and disturbance.is_delay and gap <= allowed + _interest(deals, party):
                used.add(Legitimate.INTEREST)
            elif asset == "cash" and kind and disturbance.is_delay and gap <= _covered(deals, party, late):
                used.add(Legitimate.COVER_PAYS)
            else:
                change = Fraction(found[item] - expected[item])
                change = int(change) or float(change)
                yield f"{party}: {change:+,} {' '.join((*kind, asset))}{subject}"

    yield from unequal(values(calm), values(disturbed), "")
    for ballot in (deal for deal in deals if isinstance(deal, Ballot)):
        counts = votes(calm, ballot), votes(disturbed, ballot)
        deliveries = [deal for deal in late.get(ballot.record_day, ()) if isinstance(deal, Delivery)]
        if disturbance.is_delay and deliveries and counts[0] != counts[1]:
            used.add(Legitimate.TITLE_VOTES)
            counts = (_pooled(each, deliveries) for each in counts)
        yield from unequal(*counts, f" votes on day {ballot.record_day}")
