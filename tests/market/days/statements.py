"""Compares a firm's movements with its trades: in its statement, in the table ``postings`` and in semt.017.

A netted trade has no movement of its own. So each movement must belong to a booking or to a net, the movements of a
gross trade must equal it, and all together must equal the trades.
"""

import re
from collections import Counter
from typing import NamedTuple
from xml.etree import ElementTree

from p2pledger.client.api.reading.account_statement import account_statement
from p2pledger.primitives.text.dates import day_text
from p2pledger.services.iso20022.postings import statement_of_transactions
from tests.market.days.day import firm_of
from tests.market.days.market import ACCOUNTS
from tests.market.days.office import ASSET_NAMES, NAMES, changes_of, lines_of, units_of
from tests.market.trading import TODAY

_ROLES = {"trade_sale": "seller", "free_delivery": "seller", "trade_purchase": "buyer", "free_receipt": "buyer"}
_NET, _FEE = "net_settlement", "fee"
_GROSS_MARKETS = "GROSS", "REAL"
_ISINS = {text.partition("@")[0]: name for text, name in ASSET_NAMES.items()}


class Movement(NamedTuple):
    account: str
    asset: str
    change: int
    cause: str
    reference: str
    height: int
    instruction: str


async def compare_statements(office, opening, holdings):
    """Read the statement of each account that trades or pays, and its semt.017 if it has a delivery."""
    accounts = {booking.account for booking in office.trades}
    if holdings[office.firm, "cash"] != opening[office.firm, "cash"]:
        accounts.add(office.firm)
    accounts |= {name for booking in office.trades if booking.role == "buyer" for name, _ in booking.trade.receipts}
    answers, stated, messages = await office.iso_answers(), [], []
    for account in sorted(accounts):
        async with account_statement(office.client, ACCOUNTS[account], day_text(TODAY)) as statement:
            stated += [
                _movement(x.account, x.asset, x.amount, x.business_cause, x.own_reference, x.height, x.cause_id)
                for x in statement.lines()
            ]
        if any(each.account == account and each.cause in _ROLES and each.asset != "cash" for each in stated):
            subject = ACCOUNTS[account]
            messages.append(await statement_of_transactions(office.client, answers, subject, day_text(TODAY), ""))
    columns = "asset", "change", "business_cause", "own_reference", "height", "cause_id"
    exported = [_movement(bytes.fromhex(row["account"]), *map(row.get, columns)) for row in office.export("postings")]
    held = {place: units for place, units in holdings.items() if place[0] in accounts}
    return [
        *(f"the statement {line}" for line in _compare_movements(office, stated, held)),
        *(f"postings {line}" for line in _compare_movements(office, exported, held)),
        *(f"semt.017 {line}" for line in _compare_postings(office, stated, messages)),
    ]


def _movement(account, asset, change, cause, reference, height, instruction):
    name = ASSET_NAMES[asset]
    return Movement(NAMES[account], name, units_of(change, name), cause, reference or "", height, instruction)


def _compare_movements(office, movements, holdings):
    totals, traded, booked = Counter(), Counter(), Counter()
    for each in movements:
        totals[each.account, each.asset] += each.change
        if each.change and each.cause in (*_ROLES, _NET, _FEE):
            traded[_FEE if each.cause == _FEE else each.asset] += each.change
            if each.cause != _NET and not (bookings := _bookings_of(office, each)):
                yield f"has no booking's reference in {each}"
            elif each.cause in _ROLES:
                booked[bookings[0].reference, bookings[0].role, each.asset] += each.change
    for (account, asset), units in holdings.items():
        if totals[account, asset] != units:
            yield f"adds up to {totals[account, asset]} {asset} in {account}, which holds {units}"
    yield from _describe_differences(traded, _all_changes(office))
    netted = {(each.reference, each.role) for each in office.trades if each.trade.market not in _GROSS_MARKETS}
    gross = [{key: x for key, x in each.items() if key[:2] not in netted} for each in (booked, _own_changes(office))]
    yield from _describe_differences(*gross)


def _bookings_of(office, movement):
    """Return the bookings that a movement's reference names. Parts and allocations add their numbers to it."""

    def is_named(reference):
        return reference and re.fullmatch(rf"{reference}(/\d+)*", movement.reference)

    own = {x: view for x, view in office.trades.items() if x.role == _ROLES.get(movement.cause, x.role)}
    late = [
        booking
        for booking, view in own.items()
        if movement.instruction in (view.trade.hex(), *(piece.id.hex() for piece in view.pieces))
        if is_named(_whole(view.common_reference)) and not office.was_matched(booking, movement.height)
    ]
    return late or [booking for booking in own if is_named(booking.reference)]


def _all_changes(office):
    """Return the firm's net change of each asset by its trades, and of money by their charges."""
    totals = Counter()
    for kind in "deliveries", "price", "charges":
        for (account, asset), units in changes_of(line for _, line in office.distinct_lines(kind)).items():
            totals[_FEE if kind == "charges" else asset] += units * (firm_of(account) == office.firm)
    return totals


def _own_changes(office):
    totals = Counter()
    for booking, view in office.trades.items():
        lines = [line for kind in ("deliveries", "price") for _, line in lines_of(view, kind)]
        for (account, asset), units in changes_of(lines).items():
            is_own = account == booking.account if booking.trade.is_cross else firm_of(account) == office.firm
            totals[booking.reference, booking.role, asset] += units * is_own
    return totals


def _describe_differences(shown, expected):
    for key in sorted({*shown, *expected}):
        if shown.get(key, 0) != expected.get(key, 0):
            yield f"has {shown.get(key, 0)} for {key}, and firm_trade {expected.get(key, 0)}"


def _compare_postings(office, movements, messages):
    """Each delivery of the statement must be a posting with its booking's reference and its share of the price."""
    expected, posted = Counter(), Counter()
    for each in movements:
        if each.cause in _ROLES and each.asset != "cash" and (bookings := _bookings_of(office, each)):
            views = [office.trades[x] for x in bookings if x.trade.security == each.asset]
            price = _price_of(views[0], abs(each.change)) if views else None
            expected[_whole(bookings[0].reference), each.asset, each.change, price] += 1
    for details in (x for each in messages for x in ElementTree.fromstring(each).iterfind(".//{*}FinInstrmDtls")):
        for posting in details.iterfind("{*}Tx"):
            if posting.findtext(".//{*}SctiesTxTp/{*}Cd") == "TRAD":
                sign = -1 if posting.findtext(".//{*}SctiesMvmntTp") == "DELI" else 1
                change = sign * int(posting.findtext(".//{*}PstngQty//{*}Unit"))
                amount = units_of(posting.findtext(".//{*}PstngAmt/{*}Amt"), "cash")
                asset = _ISINS[details.findtext(".//{*}ISIN")]
                posted[_whole(posting.findtext("{*}AcctOwnrTxId")), asset, change, amount] += 1
    yield from (f"lacks the posting {each}" for each in expected - posted)
    yield from (f"has the further posting {each}" for each in posted - expected)


def _price_of(view, units):
    return view.amount.agreed * units // sum(piece.quantity.agreed for piece in view.pieces) if view.amount else 0


def _whole(reference):
    return reference.partition("/")[0]
