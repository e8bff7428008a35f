"""Draws a day from a seed. Many trades repeat the terms of an earlier one."""

import random
from dataclasses import replace

from tests.market.days.day import (
    CASHLESS,
    CLEARER,
    FIRMS,
    HOLDS,
    PAYEES,
    REQUESTS,
    RESTS,
    ROLES,
    ROUTES,
    SCARCE,
    SECURITIES,
    SHORT,
    TO_AGENT,
    VENUES,
    WRONG_SIDE,
    Charge,
    Day,
    Side,
    Trade,
    firm_of,
)
from tests.market.days.determinacy import is_determinate
from tests.market.days.market import MARKETS

_STATERS = ("report",), ("report",), ("payer",), ("payer",), ("payer", "report"), ROLES, (*ROLES, "report")
CLOSED_EVERY = 5
"""Seeds that are multiples of this have a closed network."""


def draw(seed):
    generator = random.Random(seed)
    actions = [generator.choice((*SECURITIES, *SECURITIES, SCARCE)) * (generator.random() < 0.3) for _ in range(2)]
    day, size = Day((), seed, *actions, is_closed=seed % CLOSED_EVERY == 0), generator.randint(4, 8)
    while len(day.trades) < size:
        model = generator.choice(day.trades) if day.trades and generator.random() < 0.5 else None
        number, draw_like = len(day.trades) + 1, generator.choice((*[_draw_equal] * 5, _draw_namesake))
        if model and model.allocations:
            draw_like = _draw_like_allocation
        for _ in range(8):
            trade = draw_like(generator, model, number) if model else _draw_trade(generator, number)
            trade = _with_incident(generator, trade, is_closed=day.is_closed)
            if trade.is_funded and is_determinate(longer := replace(day, trades=(*day.trades, trade))):
                day = longer
                break
    if generator.random() < 0.2 and is_determinate(longer := _with_fail(generator, day)):
        day = longer
    if generator.random() < 0.4 and is_determinate(longer := _with_cancelled_trade(generator, day)):
        day = longer
    return day


def _with_incident(generator, trade, is_closed):
    """Return a trade with the charges that its network allows, and sometimes with an incident."""
    charges = tuple(
        x for x in trade.charges if is_determinate(Day((replace(trade, charges=(x,)),), is_closed=is_closed))
    )
    trade = replace(trade, charges=charges)
    if trade.incident or generator.random() < 0.6:
        return trade
    incident = generator.choice((*HOLDS, *HOLDS, WRONG_SIDE, *REQUESTS))
    eventful = replace(trade, incident=incident, actor=generator.choice(ROLES))
    return eventful if is_determinate(Day((eventful,))) else trade


def _with_cancelled_trade(generator, day):
    trade = _draw_trade(generator, len(day.trades) + 1)
    cancelled = replace(trade, settlement_day=1, is_cancelled=True)
    return replace(day, trades=(*day.trades, cancelled)) if trade.is_funded else day


def _draw_trade(generator, number):
    seller, buyer = generator.sample(FIRMS, 2)
    trade = Trade(
        number,
        _draw_account(generator, seller, "seller"),
        _draw_account(generator, buyer, "buyer"),
        None,
        None,
        venue=generator.choice(("", "", VENUES[0], *VENUES)),
        security=generator.choice(SECURITIES),
        quantity=10 * number,
        market=generator.choice(MARKETS),
        settlement_day=generator.choice((0, 1)),
        rounding=generator.choice((0, 0, 0, 1, -2)),
        route=TO_AGENT * (generator.random() < 0.1),
        is_marked=generator.random() < 0.5,
    )
    if generator.random() < 0.2:
        trade = replace(trade, buyer=_draw_account(generator, seller, "buyer"))
    kind = generator.choice((*["plain"] * 4, "fills", "fills", "members", "block", "transfer", "part", "route"))
    if kind == "route":
        side, route = Side(has_reference=True, has_place=True), generator.choice(ROUTES)
        trade = replace(trade, venue=generator.choice(VENUES), sale=side, purchase=side, route=route, rounding=0)
        return _with_charges(generator, trade)
    if kind == "fills":
        side = Side(has_reference=generator.random() < 0.3, has_place=generator.random() < 0.6)
        return _with_charges(generator, replace(trade, venue=VENUES[0], sale=side, purchase=side))
    if kind == "members" or (kind == "part" and generator.random() < 0.2):
        trade = replace(trade, seller=seller, buyer=buyer, market=generator.choice(("CASH", "CCP", "CCP")))
    if kind == "part":
        count = generator.choice((1, 1, 2, 3))
        parts = tuple(generator.randint(1, (trade.quantity - 1) // count) for _ in range(count))
        trade = replace(trade, security=SCARCE, settlement_day=0, parts=parts, incident=generator.choice(RESTS))
    if kind == "block":
        block = {"settlement_day": 1, "allocations": (3, trade.quantity - 3), "rounding": 0}
        trade = replace(trade, buyer=buyer, venue=generator.choice(("", *VENUES, *VENUES)), **block)
    if kind == "transfer":
        side = Side(has_place=generator.random() < 0.5, names_client=True)
        accounts = {"seller": f"{seller}/{generator.randint(1, 3)}", "buyer": f"{buyer}/{generator.randint(1, 2)}"}
        free = {"is_free_of_payment": True, "route": "", "rounding": 0}
        trade = replace(trade, sale=side, purchase=side, venue="", **free, **accounts)
    elif kind == "block" and generator.random() < 0.5:
        trade = replace(trade, sale=_draw_placed_side(generator), purchase=_draw_placed_side(generator))
    else:
        trade = _with_sides(generator, trade)
    trade = replace(trade, is_reported_twice=bool(trade.venue) and generator.random() < 0.15)
    return _with_charges(generator, trade)


def _draw_equal(generator, model, number):
    """Return a trade with the terms of ``model``, which may differ in its accounts, place, sides or charges."""
    trade = replace(model, number=number, incident="", venue_number=0)
    if generator.random() < 0.6 and not model.is_cross:
        accounts = {role: _draw_account(generator, firm_of(model.account(role)), role) for role in ROLES}
        trade = replace(trade, **generator.choice((accounts, *({role: accounts[role]} for role in ROLES))))
    if not model.is_free_of_payment and generator.random() < 0.4:
        trade = replace(trade, venue=generator.choice(("", "", *VENUES)), charges=())
        if generator.random() < 0.7:
            trade = _with_charges(generator, _with_sides(generator, trade))
    return trade


def _draw_namesake(generator, model, number):
    """Return a trade of the other venue with the reference, the firms and the security of ``model``."""
    venue = VENUES[model.venue == VENUES[0]]
    quantity = generator.choice((model.quantity, 10 * number, 10 * number))
    trade = replace(model, number=number, venue=venue, venue_number=model.number, quantity=quantity, incident="")
    return _with_charges(generator, _with_sides(generator, trade)) if generator.random() < 0.5 else trade


def _draw_like_allocation(generator, block, number):
    """Return a trade with the terms of the last allocation of a block."""
    buyer, side = _draw_account(generator, block.buyer, "buyer"), Side(has_place=generator.random() < 0.8)
    trade = replace(block, number=number, quantity=block.allocations[-1], allocations=(), incident="")
    return _with_charges(generator, replace(trade, buyer=buyer, sale=side, purchase=side))


def _with_fail(generator, day):
    """Add a sale of shares that the seller does not have."""
    trade = Trade(len(day.trades) + 1, SHORT, "a", None, None, generator.choice(("", VENUES[0])), "share", 900)
    trade = _with_charges(generator, _with_sides(generator, replace(trade, market=generator.choice(MARKETS))))
    return replace(day, trades=(*day.trades, trade))


def _draw_account(generator, firm, role):
    customers = [f"{firm}/1", f"{firm}/2", *(each for each in CASHLESS if role == "seller" and firm_of(each) == firm)]
    return generator.choice([firm, *customers])


def _draw_placed_side(generator):
    return Side(has_reference=generator.random() < 0.5, has_place=True)


def _with_sides(generator, trade):
    def draw_side():
        if trade.venue and generator.random() < 0.15:
            return None
        if trade.venue and trade.allocations and generator.random() < 0.6:
            return Side(True, generator.random() < 0.2, books_allocations=True)
        return Side(generator.random() < 0.5, generator.random() < 0.5, generator.random() < 0.15)

    sale = draw_side()
    return replace(trade, sale=sale, purchase=sale if generator.random() < 0.5 else draw_side())


def _with_charges(generator, trade):
    charges = {}
    for _ in range(generator.choice((0, 2, 4, 6))):
        payer, payee = generator.choice(ROLES), generator.choice((*PAYEES, "venue", "broker"))
        stated_by = tuple(payer if each == "payer" else each for each in generator.choice(_STATERS))
        amount = generator.randint(5, 99)
        if payee == "venue" and stated_by == ("report",) and generator.random() < 0.5:
            amount = -amount
        charge = Charge(payer, payee, amount, stated_by, generator.choice(("", "", "", "member", CLEARER)))
        if is_determinate(Day((replace(trade, charges=(charge,)),))):
            charges[trade.payer_of(charge), trade.payee_of(charge)] = charge
    return replace(trade, charges=tuple(charges.values()))
