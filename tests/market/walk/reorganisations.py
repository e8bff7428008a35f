"""Reorganisations in the walks: what is drawn, and the ways of elections."""

from dataclasses import replace

from p2pledger.market.conditions.corporate_actions import ActionStatus, require_action
from p2pledger.market.features.corporate_actions.reorganisation_rows import (
    Election,
    Reorganisation,
    election_id,
    paid_assets,
    require_reorganisation,
)
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction, WithdrawAction
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.orders import Order
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, Elect
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from tests.market.features.corporate_actions.reorganising import outturn, price
from tests.market.market_world import BOND, BOND_ACROSS, CASH, SHARE, account
from tests.market.walk.restrictions import PRIVATE

ISSUER = account("issuer")
LASTING = (Kind.SPLIT, Kind.SPLIT, Kind.STOCK_DIVIDEND, Kind.SPIN_OFF, Kind.PARTIAL_CALL, Kind.TENDER, Kind.CONVERSION)
"""The other kinds end their security, and so most of the business of a stage."""
_PAIRS = ((SHARE, BOND), (SHARE, BOND_ACROSS), (BOND, SHARE), (BOND_ACROSS, SHARE), (PRIVATE, SHARE))
"""A security, and the one in which its outturns are paid."""


def draw(room, kind):
    """An announcement or rights, with their outturns; or an election, a funding or a withdrawal."""
    known = [row.terms for _, row in room.books.rows(Reorganisation)]
    announced = [x for x in known if require_action(room.books, x.id).status is ActionStatus.ANNOUNCED]
    elective = [each for each in announced if each.is_elective]
    if kind is Elect and known and (elective or room.one_in(4)):
        drawn = [election(room, room.pick(elective if elective and not room.one_in(8) else known))]
    elif kind is AnnounceReorganisation and announced and room.one_in(3):
        drawn = [amendment(room, room.pick(announced))]
    elif kind is AnnounceReorganisation and room.one_in(8):
        terms = ActionKind.RIGHTS, room.pick((SHARE, BOND)), 7, BOND_ACROSS, 1, room.today, room.today + 1
        made = AnnounceAction(ISSUER, room.salt(), *terms, ex_day=room.pick((0, room.today)))
        drawn = [Issue(BOND_ACROSS, ISSUER, room.pick((9_000, 9_000, 9))), made]
    else:
        asset, successor = room.pick([pair for pair in _PAIRS if room.books.asset(pair[0])])
        kinds = tuple(Kind) if room.one_in(4) else (Kind.TENDER, Kind.CONVERSION) if kind is Elect else LASTING
        terms = draw_terms(room, room.pick(kinds), asset, successor, room.today + room.pick((0, 0, 0, 0, 1)))
        terms = replace(terms, calendar=room.pick(("", "", "", "A", "B")))
        drawn = [Issue(successor, terms.by, 20_000)] * (successor in paid_assets(terms) and not room.one_in(6))
        drawn += [terms, *([election(room, terms)] if kind is Elect else [])]
    if room.one_in(8):
        drawn[-1] = _spoilt(room, drawn[-1])
    return drawn


def draw_terms(room, kind, asset, successor, day, supply=20_000):
    """Terms of this kind, mostly with fractions. ``supply`` is roughly the number of units."""

    def units(of, ratios=((1, 3), (2, 7), (3, 4), (1, 1)), option=1):
        return outturn(of, *room.pick(ratios), room.pick((0, "0.5", "6.24")), option)

    def cash(option=1):
        return outturn(CASH, *room.pick((("0.03", 1), ("0.125", 1), ("0.1", 3))), option=option)

    more, by = {}, ISSUER
    match kind:
        case Kind.SPLIT:
            outturns = [units(asset, ((2, 1), (3, 2), (7, 3), (1, 2), (2, 7)))]
        case Kind.STOCK_DIVIDEND:
            outturns = [units(asset, ((1, 9), (1, 1), ("0.35", 1)))]
        case Kind.SPIN_OFF:
            outturns = [units(successor), cash()][: room.pick((1, 1, 2))]
        case Kind.MERGER:
            outturns = room.pick(([cash()], [units(successor)], [units(successor), cash(room.pick((1, 2)))]))
            more["default"] = room.pick((0, outturns[-1].option))
        case Kind.PARTIAL_CALL:
            outturns, more["units"] = [cash()], room.pick((1, supply // 7, supply // 3, supply // 2, supply * 9))
        case Kind.TENDER:
            outturns, by = room.pick(([cash()], [cash(), units(successor, option=2)])), room.pick((by, room.person()))
            more = {"units": room.pick((0, 7, supply // 40)), "min_units": room.pick((0, 0, 7))}
        case Kind.CONVERSION:
            outturns, more["default"] = [units(successor)], int(room.one_in(4))
        case Kind.EXERCISE:
            outturns, more["price"] = [units(successor, ((25, 29), (1, 2)))], price(room.pick((0, "0.07", "0.015")))
    money = CASH if more.get("price") or any(each.fraction_price for each in outturns) else b""
    return AnnounceReorganisation(by, room.salt(), kind, asset, day, tuple(outturns), money=money, **more)


def election(room, terms):
    """A new election, or one that changes or withdraws an earlier one."""
    made = [row for _, row in room.books.rows(Election, Election.prefix(terms.id[:16]))]
    if made and room.one_in(4):
        row = room.pick(made)
        return Elect(row.account, terms.id, terms.asset, room.pick((0, row.units // 2, row.units + 3)), row.option)
    _, holder, free = room.holding((terms.asset,), everybody=room.one_in(4))
    return Elect(holder, terms.id, terms.asset, min(room.amount(free) + 3, U64_MAX), 1 + room.dice.below(terms.options))


def amendment(room, terms):
    if room.one_in(3):
        return WithdrawAction(terms.id)
    return FundAction(terms.id, room.pick(paid_assets(terms) or [CASH]), room.pick((1, 100, 9_000)))


def _spoilt(room, operation):
    if not isinstance(operation, AnnounceReorganisation) or room.one_in(2):
        return room.spoilt(operation)
    first, *others = operation.outturns
    change = room.pick(({"new": U64_MAX}, {"new": 1}, {"old": 10**12}, {"fraction_price": U64_MAX}, {"option": 3}))
    return replace(operation, outturns=(replace(first, **change), *others))


def add_ways(ways, before, after, acts):
    """Elections set units and money aside, and return them. The independent books check their amounts."""
    elections = [(act.action, act.by, act.option) for act in acts if isinstance(act, Elect)]
    if any(isinstance(act, Order) for act in acts):
        elections += [
            (x.action, x.account, x.option) for key, x in before.rows(Election) if after.row(Election, key) != x
        ]
    for action, holder, option in elections:
        terms, reference = require_reorganisation(after, action).terms, election_id(action, holder, option)
        for asset in (terms.asset, terms.money):
            ways.set_aside(asset, holder, Bucket.ESCROWED, U64_MAX, reference)
            ways.leave(asset, holder, Bucket.ESCROWED, U64_MAX, reference)
