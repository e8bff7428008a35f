"""Draws a day from a seed. Most trades repeat the terms of an earlier one."""

import random
from dataclasses import replace

from tests.market.days.day import (
    CASHLESS,
    FIRMS,
    PAYEES,
    ROLES,
    SECURITIES,
    SHORT,
    VENUES,
    Charge,
    Day,
    Side,
    Trade,
    firm_of,
    is_determinate,
)
from tests.market.days.market import MARKETS

_STATERS = ("report",), ("report",), ("payer",), ("payer",), ("payer", "report"), ROLES, (*ROLES, "report")


def draw(seed):
    generator = random.Random(seed)
    actions = [generator.choice(SECURITIES) * (generator.random() < 0.3) for _ in range(2)]
    day, size = Day((), seed, *actions), generator.randint(4, 8)
    while len(day.trades) < size:
        model = generator.choice(day.trades) if day.trades and generator.random() < 0.55 else None
        for _ in range(8):
            number = len(day.trades) + 1
            trade = _draw_equal(generator, model, number) if model else _draw_trade(generator, number)
            if trade.is_funded and is_determinate(longer := replace(day, trades=(*day.trades, trade))):
                day = longer
                break
    if generator.random() < 0.2:
        day = replace(day, trades=(*day.trades, _draw_fail(generator, size + 1)))
    if generator.random() < 0.4 and is_determinate(longer := _with_cancelled_trade(generator, day)):
        day = longer
    return day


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
    )
    kind = generator.choice(("plain", "plain", "plain", "fills", "members", "block", "transfer"))
    if kind == "fills":
        side = Side(has_reference=generator.random() < 0.3)
        return _with_charges(generator, replace(trade, venue=VENUES[0], sale=side, purchase=side))
    if kind == "members":
        trade = replace(trade, seller=seller, buyer=buyer, market=generator.choice(("CASH", "CCP")))
    if kind == "block":
        block = {"settlement_day": 1, "allocations": (3, trade.quantity - 3), "rounding": 0}
        trade = replace(trade, buyer=buyer, venue=generator.choice(("", *VENUES, *VENUES)), **block)
    if kind == "transfer":
        side = Side(has_place=generator.random() < 0.5, names_client=True)
        accounts = {"seller": f"{seller}/{generator.randint(1, 3)}", "buyer": f"{buyer}/{generator.randint(1, 2)}"}
        trade = replace(trade, sale=side, purchase=side, venue="", is_free_of_payment=True, rounding=0, **accounts)
    else:
        trade = _with_sides(generator, trade)
    return _with_charges(generator, trade)


def _draw_equal(generator, model, number):
    """Return a trade with the terms of ``model``, which may differ in its accounts, place, sides or charges."""
    trade = replace(model, number=number)
    if generator.random() < 0.5:
        accounts = {role: _draw_account(generator, firm_of(model.account(role)), role) for role in ROLES}
        trade = replace(trade, **accounts)
    if not model.is_free_of_payment and generator.random() < 0.4:
        trade = replace(trade, venue=generator.choice(("", "", *VENUES)), charges=())
        if generator.random() < 0.7:
            trade = _with_charges(generator, _with_sides(generator, trade))
    return trade


def _draw_fail(generator, number):
    """Return a sale of shares that the seller does not have."""
    trade = Trade(number, SHORT, "a", None, None, generator.choice(("", VENUES[0])), "share", 900)
    return _with_charges(generator, _with_sides(generator, replace(trade, market=generator.choice(MARKETS))))


def _draw_account(generator, firm, role):
    customers = [f"{firm}/1", f"{firm}/2", *(each for each in CASHLESS if role == "seller" and firm_of(each) == firm)]
    return generator.choice([firm, *customers])


def _with_sides(generator, trade):
    def draw_side():
        if trade.venue and generator.random() < 0.15:
            return None
        if trade.venue and trade.allocations and generator.random() < 0.6:
            return Side(True, generator.random() < 0.2, books_allocations=True)
        return Side(generator.random() < 0.5, generator.random() < 0.4, generator.random() < 0.15)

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
        charge = Charge(payer, payee, amount, stated_by)
        if is_determinate(Day((replace(trade, charges=(charge,)),))):
            charges[payer, payee] = charge
    return replace(trade, charges=tuple(charges.values()))
