"""All short sequences, and seeded long ones. After each, the clerks finish their work and the guarantee is checked.

The firms make errors in any term, but keep the conditions of the guarantee (docs/reference/matching-rules.md). Each
booking has one own reference. A side of a venue's trade that omits the venue has that trade's key or its terms, and no
other side has those terms. So no booking may ever settle twice.
"""

import random
from collections import Counter
from copy import copy
from operator import itemgetter

from tests.market.sides.books import UNFUNDED, Booking, make_deal, step
from tests.market.sides.clerks import clerk_steps, is_same_trade
from tests.market.sides.comparison import Comparison
from tests.market.sides.market import FIRMS
from tests.market.sides.model import BOOKED, OTC, VENUE, Status, Terms
from tests.market.sides.observation import observe_model, read_balances

SALE = Terms("a", "b", 7, 700)
ON_VENUE = Terms("a/1", "b", 7, 700, "T-1", place=VENUE)
BARE = ("place", "common_reference")
MAX_CLERK_STEPS = 60
BY_FIELDS = ("library", "desk", "command")
"""The interfaces that can state a tolerance."""

SCENARIOS = {
    "customers": {
        make_deal(1, Terms("a/1", "b/1", 7, 700, "T-1"), ("library", "iso")): ({"buyer": "c"}, {"trade_date": -1}),
    },
    "venue": {
        make_deal(1, ON_VENUE, ("import", "fix"), omissions=(("place",), ("place",))): ({}, {"quantity": 70}),
    },
    "named-venue": {
        make_deal(1, ON_VENUE, ("import", "fix"), omissions=((), ("place",))): ({"cash": 707}, {"quantity": 70}),
    },
    "no-place": {
        make_deal(1, ON_VENUE, ("iso", "library"), omissions=(BARE, BARE)): ({"seller": "a"}, {}),
    },
    "equal-trades": {
        make_deal(1, SALE, ("import", "fix")): ({}, {"cash": 707}),
        make_deal(2, SALE._replace(seller="a/1"), ("iso", "desk")): ({}, {}),
    },
}
"""Each scenario's trades, with the error that the seller and the buyer may make."""


def bookings_of(deals):
    return [booking for deal in deals for booking in deal.bookings]


def possible_steps(run, deals, mistakes):
    """Yield each step on an instruction that exists, allowed or not. ``mistakes`` has each booking's wrong terms."""
    yield step("settle")
    for booking in bookings_of(deals):
        firm, name = booking.id
        versions = booking, booking._replace(terms=mistakes[booking])
        for other, entry in run.entries.items():
            if entry.id.firm != firm and _keeps_conditions(deals, booking.id, entry.id):
                yield step("affirm", booking, other)
        if name not in run.entries:
            yield from (step("enter", version) for version in versions)
            continue
        first = run.entries[name]
        for version in versions:
            yield step("enter", first._replace(terms=version.terms.with_account(first.account)))
            yield step("correct", version)
        yield step("hold", booking, True)
        yield step("hold", booking, False)
        yield step("cancel", booking)
        yield step("reject", run.market.read_terms(run.statements[name]).counterparty_of(firm), name)
    for trade in run.state.trades:
        if trade.status is Status.MATCHED and trade.cancellation_requests:
            firms = (*trade.terms.firms, *[VENUE] * trade.is_from_venue)
            yield from (step("keep_trade", firm, trade.name) for firm in firms)
    for deal in deals:
        name = deal.terms.common_reference
        if deal.is_on_venue and name not in run.identifiers:
            yield step("report", deal.terms)
        elif deal.is_on_venue and name in run.seen.reports:
            yield from (step("cancel_trade", firm, name) for firm in (VENUE, *deal.terms.firms))
            if run.seen.reports[name].status is Status.IN_DOUBT:
                yield from (step("hold_trade", firm, name, True) for firm in deal.terms.firms)
        elif deal.is_on_venue and name in run.seen.trades:
            yield step("cancel_trade", VENUE, name)
            yield from (step("affirm_trade", booking, name) for booking in deal.bookings)
            for firm in deal.terms.firms:
                yield step("cancel_trade", firm, name)
                yield step("affirm_delivery", firm, name)
                yield step("hold_trade", firm, name, firm not in run.seen.trades[name].holds)


def _keeps_conditions(deals, *sides):
    """Return False if an affirmation would give another booking the terms of a side that omits its venue."""
    concerned = [deal for deal in deals if any(each.id in sides for each in deal.bookings)]
    return len(concerned) == 1 or not any(each.omits_venue for each in bookings_of(concerned))


def work_of(run, deals):
    """Return the next steps of the clerks, and the reports that the venue can still send."""
    work = [each for firm in FIRMS for each in clerk_steps(firm, bookings_of(deals), run.seen)]
    unreported = [
        deal.terms for deal in deals if deal.is_on_venue and deal.terms.common_reference not in run.identifiers
    ]
    return work + [step("report", terms) for terms in unreported if terms.settlement_date >= run.state.today]


def key_of(run):
    """Return everything on which the rest of a run depends."""
    scopes = frozenset((entry.id, entry.interface, entry.account, entry.sender) for entry in run.entries.values())
    return run.state, run.market.fingerprint(), scopes


def outline_of(state):
    """Return a state of the model without the order of its trades, or the terms of sides that have no say any more."""
    seen = observe_model(state)
    return (
        frozenset(seen.sides.items()),
        frozenset(seen.trades.items()),
        frozenset(seen.reports.items()),
        tuple(seen.tasks),
    )


async def finish(run, deals, choose, finished):
    """Let the clerks work until they are idle. ``finished`` has the states from which they already have."""
    visited, rejected = set(), set()
    for _ in range(MAX_CLERK_STEPS):
        if (key := outline_of(run.state)) in finished:
            break
        visited.add(key)
        if not (work := [each for each in work_of(run, deals) if each not in rejected]):
            before = run.state
            await run.take(step("pass_deadlines"))
            check_guarantee(run, deals, before)
            break
        await run.take(chosen := choose(work))
        if chosen.action == "reject":  # If the side comes back from the sender's books, the firms disagree.
            rejected.add(chosen)
    else:
        run.fail("the clerks never finish")
    finished |= visited


def check_guarantee(run, deals, before):
    """Count the settled trades of each booking. A venue's trade counts for its own deal, whichever side it has."""
    for deal in deals:
        for booking in deal.bookings:
            names = {run.seen.sides[booking.id.own_reference].trade}
            if deal.is_on_venue:
                names = {deal.terms.common_reference, *(name for name in names if "+" in name)}
            count = len(names & run.seen.trades.keys())
            outcome = "settled once" if count == 1 else "" if count else _explain_fail(deal, booking, deals, before)
            if not outcome:
                run.fail(f"a booking settled {count} times\n  {booking}")
            run.counts["bookings", outcome] += 1


def _explain_fail(deal, booking, deals, state):
    """Return why a booking need not settle, or ""."""
    peers = [each for each in deals if is_same_trade(deal.terms, each.terms)]
    if any(state.side(each.id).status is Status.CANCELLED for each in bookings_of(peers)):
        return "cancelled"
    if deal.is_on_venue:
        report = next((each for each in state.trades if each.name == deal.terms.common_reference), None)
        if report is None:
            return "never reported"
        if not report.is_live and state.side(booking.id).status not in BOOKED:
            return "its report was cancelled, or taken for another trade"
        if report.is_live and set(deal.terms.accounts) & set(UNFUNDED):
            return "unfunded"
    for each in bookings_of(deals):
        side = state.side(each.id)
        if side.status not in BOOKED:
            continue
        terms = state.trades[side.trade].terms
        if each == booking and set(terms.accounts) & set(UNFUNDED):
            return "unfunded"
        if not _is_its_trade(each, state.trades[side.trade]) and state.side(booking.id).status is not Status.MATCHED:
            if each in bookings_of(peers) or is_same_trade(deal.terms, terms):
                return "counterpart used for another trade"
    return ""


def _is_its_trade(booking, trade):
    return trade.name == booking.venue_reference if trade.is_from_venue else is_same_trade(booking.terms, trade.terms)


async def explore(market, scenario, length, counts):
    """Take every sequence of up to ``length`` steps.

    Sequences that reach the same state are continued once. The key has the ledger's Merkle roots, so no hidden row can
    differ. The height and the clock stand still, or the times of entry would make all states distinct.
    """
    deals, mistakes = SCENARIOS[scenario], {}
    for deal, errors in deals.items():
        for booking, error in zip(deal.bookings, errors, strict=True):
            mistakes[booking] = booking.terms._replace(**error)
    market.is_clock_stopped = True
    start = Comparison(market, await read_balances(market), counts)
    layer = Counter([key_of(start)])
    runs, successors, finished = {key_of(start): (start, market.save())}, {}, set()

    async def follow(key, each, is_last):
        run, world = copy(runs[key][0]), runs[key][1]
        market.restore(world)
        await run.take(each)
        if (after := key_of(run)) not in runs:
            runs[after] = None if is_last else (copy(run), market.save())
            await finish(run, deals, itemgetter(0), finished)
        return after

    for number in range(1, length + 1):
        earlier, layer = layer, Counter()
        for key, paths in earlier.items():
            if key not in successors:
                steps = dict.fromkeys(possible_steps(runs[key][0], deals, mistakes))
                successors[key] = [await follow(key, each, number == length) for each in steps]
            for after in successors[key]:
                layer[after] += paths
        counts["sequences", scenario] += layer.total()
    counts["states", scenario] = len(runs)


def draw_deal(generator, number, interfaces):
    accounts = [firm + generator.choice([""] * 9 + ["/1"] * 8 + [":1"] * 2 + ["/2"]) for firm in "ab"]
    if generator.random() < 0.2:
        accounts.reverse()
    place = generator.choice((VENUE, OTC))
    reference = f"T-{number}" if place == VENUE or generator.random() < 0.4 else ""
    omissions = [
        ("place",) * each for each in generator.choice(((0, 0), (0, 0), (0, 1), (1, 0), (1, 1), (1, 1), (1, 1)))
    ]
    if place == VENUE and generator.random() < 0.5:
        omissions = [(*each, "common_reference") for each in omissions]
    omits_venue = place == VENUE and any("place" in each for each in omissions)
    quantity = 10 + number if omits_venue else generator.choice((7, 7, 9))
    date = generator.choice((0, 0, 1))
    terms = Terms(*accounts, quantity, 100 * quantity, reference, settlement_date=date, place=place)
    used = [generator.choice(interfaces) for _ in accounts]
    tolerances = [generator.choice((None, 0, 5)) if each in BY_FIELDS else None for each in used]
    return make_deal(number, terms, used, tolerances=tolerances, omissions=omissions)


def draw_mistake(generator, booking):
    terms, firm = booking.terms, booking.id.firm
    while terms == booking.terms or (generator.random() < 0.2 and not booking.omits_venue):
        own, other = ("seller", "buyer") if terms.firms[0] == firm else ("buyer", "seller")
        errors = [
            {"common_reference": generator.choice(("", "T-1", "T-2", "T-9"))},
            {own: firm + generator.choice(("", "/1", "/2"))},
            {other: booking.terms.counterparty_of(firm) + "/1"},
        ]
        if booking.terms.common_reference or not booking.omits_venue:  # The trade key or the venue outweighs these.
            errors += [
                {"quantity": terms.quantity + 10 if booking.omits_venue else generator.choice((7, 9, 70))},
                {"cash": terms.cash + generator.choice((-3, -2, 1, 2, 3, 5, 70))},
                {"settlement_date": 1 - terms.settlement_date},
                {"seller": terms.buyer, "buyer": terms.seller},
            ]
        if not booking.omits_venue:
            errors += [{"security": "share"}, {"trade_date": -1}, {other: "c"}]
        if not booking.venue_reference:
            errors.append({"place": generator.choice(("", VENUE, OTC))})
        terms = terms._replace(**generator.choice(errors))
    return terms


WEIGHTS = {"enter": 8, "correct": 4, "hold": 4, "affirm": 2, "reject": 2, "cancel_trade": 2, "work": 3}
WEIGHTS |= {"keep_trade": 8, "repeat": 2, "end_day": 0.5}
"""The relative frequency of each kind of step. The default is 1."""


async def play_seed(market, seed, counts):
    generator = random.Random(seed)
    deals = [draw_deal(generator, number + 1, market.interfaces) for number in range(generator.choice((2, 2, 3)))]
    run = Comparison(market, await read_balances(market), counts)
    earlier_work, weights = [], WEIGHTS | {"report": generator.choice((0.3, 6))}  # Half of the venues are slow.
    for _ in range(generator.randint(6, 16)):
        mistakes = {booking: draw_mistake(generator, booking) for booking in bookings_of(deals)}
        # Task lists go out of date.
        earlier_work += [each for each in work_of(run, deals) if each.action not in ("enter", "report")]
        earlier_work = [each for each in earlier_work if not _names_replaced_pair(run, each)]
        choices = {"work": earlier_work[-8:], "repeat": list(_repeats(run)), "end_day": [step("end_day")]}
        for each in possible_steps(run, deals, mistakes):
            choices.setdefault(each.action, []).append(each)
        kinds = [kind for kind, steps in choices.items() if steps]
        (kind,) = generator.choices(kinds, [weights.get(kind, 1) for kind in kinds])
        await run.take(generator.choice(choices[kind]))

    def choose(work):
        return generator.choices(work, [weights["report"] if each.action == "report" else 3 for each in work])[0]

    await finish(run, deals, choose, set())


def _names_replaced_pair(run, each):
    pairs = {argument for argument in each.arguments if isinstance(argument, str) and "+" in argument}
    return bool(pairs - {trade.name for trade in run.state.trades})


def _repeats(run):
    """Yield each side's present terms through each interface. With other terms, that would be another scope."""
    for side in run.state.sides:
        for interface in run.market.interfaces if side.sender in (side.id.firm, side.account) else ():
            yield step("enter", Booking(side.id, side.terms, interface))
