"""Every kind of corporate action, with its expected outturns."""

from collections import Counter
from dataclasses import replace

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.conditions.instruments import circulating
from p2pledger.market.features.accounts.conservation import check_conservation
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.market.reorganisations import Elect
from tests.market.features.corporate_actions.encumbered import ASSETS, UNITS
from tests.market.features.corporate_actions.reorganising import MANDATORY, NEW_SHARE, VOLUNTARY, announce
from tests.market.market_world import CASH, DAY_MS, HOUR_MS, SHARE, account
from tests.market.trading import TODAY

ISSUER, CAROL, DAVE = map(account, ("issuer", "carol", "dave"))
PAYMENTS = {
    "dividend": (ActionKind.DIVIDEND, CASH, 7),
    "rights": (ActionKind.RIGHTS, NEW_SHARE, 2),
    "redemption": (ActionKind.REDEMPTION, CASH, 99),
}


def units(share=0, new=0, cash=0):
    return Counter(dict(zip(ASSETS, (share, new, cash), strict=True)))


SAME, NOTHING = units(UNITS), units()
ACTIONS = {
    # What replaces a position of 305 units, and the income of its holder of record. Cash is in hundredths.
    "split": (units(610), NOTHING),
    "reverse_split": (units(43, cash=4 * 624 // 7), NOTHING),
    "stock_dividend": (units(305 + 33, cash=8 * 300 // 9), NOTHING),
    "spin_off": (units(305, 87, 1 * 500 // 7), NOTHING),
    "merger": (units(0, 130, 305 * 125 + 5 * 500 // 7), NOTHING),
    "cash_merger": (units(cash=305 * 250), NOTHING),
    "partial_call": (units(244, cash=61 * 103), NOTHING),
    "forced_conversion": (units(0, 101, 2 * 400 // 3), NOTHING),
    "lapse_of_rights": (NOTHING, NOTHING),
    "tender": (SAME, NOTHING),
    "conversion": (SAME, NOTHING),
    "dividend": (SAME, units(cash=305 * 7)),
    "rights": (SAME, units(new=305 * 2)),
    "redemption": (units(cash=305 * 99), NOTHING),
}


def terms_of(world, action):
    if action in PAYMENTS:
        kind, money, amount = PAYMENTS[action]
        return AnnounceAction(ISSUER, bytes(16), kind, SHARE, 1, money, amount, TODAY + 1, TODAY + 2)
    terms = (MANDATORY | VOLUNTARY)[action]
    if action == "partial_call":  # A fifth divides every position; ``test_reorganised_business.py`` has an odd share.
        terms = replace(terms, units=circulating(world.books, SHARE) // 5)
    return terms


def announced(world, action):
    terms = terms_of(world, action)
    if action in PAYMENTS:
        world.do(terms, "issuer", "csdc")
        world.do(FundAction(terms.id, terms.money, terms.amount * circulating(world.books, SHARE)), "issuer")
        return terms
    terms = announce(world, terms, 1)
    if action in VOLUNTARY:
        world.do(Elect(CAROL, terms.id, SHARE, 600), "carol")
    return terms


def until(world, day):
    world.pass_days(((TODAY + day) * DAY_MS + HOUR_MS - world.now_ms) / DAY_MS)
    assert check_invariants(world.version) == check_conservation(world.version) == []
