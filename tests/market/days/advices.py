"""Compares what each interface says about one trade with the view ``firm_trade``.

Each reader returns the facts that its interface gives, under the names of ``facts_of``.
"""

import re
from types import SimpleNamespace
from xml.etree import ElementTree

from p2pledger.primitives.errors import InvalidInput
from p2pledger.services.fix.gateway.market import Market
from p2pledger.services.fix.gateway.post_trade import describe_side, find_trade
from p2pledger.services.fix.gateway.reports import acceptance
from p2pledger.services.fix.message import Message
from p2pledger.services.fix.tags import Tag
from p2pledger.services.web.instructions import instruction
from tests.market.days.day import HOLDS, THROUGH_VENUE, firm_of
from tests.market.days.market import ACCOUNTS
from tests.market.days.office import NAMES, facts_of, units_of

_ISO_STATUSES = {
    "unmatched": "unmatched",
    "settled": "settled",
    **dict.fromkeys(("pending", "failing", "partly_settled"), "open"),
    **dict.fromkeys(("cancelled", "partly_cancelled"), "cancelled"),
}
"""sese.024 tells pending from failing by the cut-off, and shows parts only by the quantity."""
_PRICE_IN_TEXT = re.compile(r"payment ([\d,.]+\d)")


async def compare_advices(office, is_closed):
    """Compare the trades whose views have changed since the last call."""
    changed = {booking: view for booking, view in office.trades.items() if office.advised.get(booking) != view}
    office.advised = office.trades
    if not changed:
        return []
    answers, context = await office.iso_answers(), office.node.read_context(office.firm)
    fix = Market(office.client, SimpleNamespace(party=office.firm, sessions=(), venue=""), answers.names)
    rows, lines = {row["trade_id"]: row for row in office.export("trades")}, []
    for booking, view in changed.items():
        page = instruction(context, booking.instruction.hex(), ACCOUNTS[booking.account])
        told = {
            "HTTP": facts_of(page.trade) | {"charges": page.trade.charges},
            "sese.024": await _read_status_advice(answers, booking),
            "sese.025": await _read_confirmations(answers, booking),
        }
        if view.side:
            told["FIX"] = await _read_acknowledgement(fix, booking)
        if not (view.status == "unmatched" or booking.trade.is_free_of_payment or booking.is_allocation):
            told["trades"] = _read_row(office, booking, rows.get(view.trade.hex()))
        expected = _expected_facts(view)
        for interface, facts in told.items():
            lines += [
                f"{booking}: {interface} has the {name} {value}, and firm_trade {expected[name]}"
                for name, value in facts.items()
                if value != expected[name]
            ]
        if is_closed:
            whole = instruction(context, view.trade.hex(), ACCOUNTS[booking.account])
            lines += [f"{booking}: HTTP shows the foreign charge {each}" for each in _foreign_charges(booking, whole)]
    return [*lines, *_compare_tasks(office, (await office.client.tasks(ACCOUNTS[office.firm])).statement.lines)]


def _expected_facts(view):
    """Return the view's facts, and those that follow from them. A status advice is about the unsettled rest, if any."""
    facts = facts_of(view) | {"charges": view.charges, "common reference": view.common_reference}
    facts["ISO status"] = _ISO_STATUSES.get(view.status)
    for name in "quantity", "amount":
        facts[f"advised {name}"] = facts[name] - (0 if view.status == "settled" else facts[f"settled {name}"] or 0)
    return facts


async def _read_status_advice(answers, booking):
    advice = ElementTree.fromstring(await answers.status(booking.instruction.hex(), ACCOUNTS[booking.account]))
    if advice.find(".//{*}PrcgSts/{*}Canc") is not None:
        status = "cancelled"
    elif advice.find(".//{*}Mtchd") is None:
        status = "unmatched"
    else:
        status = "settled" if advice.findtext(".//{*}PrtrySts/{*}Id") == "SETT" else "open"
    asked = {"PdgCxl": "ours", "CxlReqd": "theirs"}
    return {
        "reference": advice.findtext(".//{*}AcctOwnrTxId"),
        "ISO status": status,
        "delivers": advice.findtext(".//{*}SctiesMvmntTp") == "DELI",
        "advised quantity": int(advice.findtext(".//{*}SttlmQty//{*}Unit") or 0),
        "advised amount": units_of(advice.findtext(".//{*}SttlmAmt/{*}Amt"), "cash"),
        "cancellation": next((x for tag, x in asked.items() if advice.find(f".//{{*}}{tag}") is not None), "none"),
    }


async def _read_confirmations(answers, booking):
    """Add up the confirmations of the parts, and that of the settlement which completed the trade."""

    async def confirm(part):
        try:
            return await answers.confirmation(booking.instruction.hex(), ACCOUNTS[booking.account], part)
        except InvalidInput as error:
            if error.code != "not_settled":
                raise
            return None

    parts, may_have_parts = [], booking.trade.parts or booking.trade.allocations
    while may_have_parts and (part := await confirm(len(parts) + 1)):
        parts.append(part)
    last = await confirm(0)
    messages = [ElementTree.fromstring(each) for each in (*parts, None if last in parts else last) if each]
    facts = {
        "moved quantity": sum(int(each.findtext(".//{*}SttldQty//{*}Unit")) for each in messages),
        "settled amount": sum(units_of(each.findtext(".//{*}SttldAmt/{*}Amt"), "cash") for each in messages),
    }
    references = {each.findtext(".//{*}AcctOwnrTxId") for each in messages}
    return facts | {"reference": " and ".join(sorted(references))} if references else facts


async def _read_acknowledgement(market, booking):
    """Read the answer that a trade capture report of the side would get now."""
    report, trade = Message("AE", {Tag.TradeReportID: booking.reference}), await find_trade(market, booking.instruction)
    note = await describe_side(market, report, booking.instruction, trade)
    text = acceptance(report, booking.instruction, trade, 0, note)[Tag.Text]
    words = [each for each in text.partition(";")[0].split(", ") if each not in ("accepted", "matched")]
    facts = {"status": words[0].replace(" ", "_")}
    if payment := _PRICE_IN_TEXT.search(text):
        facts["amount"] = units_of(payment[1].replace(",", ""), "cash")
    return facts


def _read_row(office, booking, row):
    """Read the table ``trades``. It lists matched deliveries against payment, and a block without its allocations."""
    if row is None:
        return {"status": "missing"}
    name = "reference" if office.was_matched(booking, row["height"]) else "common reference"
    facts = {
        name: row[f"{booking.role}_reference"],
        "quantity": units_of(row["agreed_quantity"], "security"),
        "settled quantity": units_of(row["settled_quantity"], "security"),
        "status": row["status"],
    }
    if booking.trade.is_cross and booking.trade.route == THROUGH_VENUE and booking.role == "seller":
        return facts  # The firm has one row for two prices, and that has the buyer's.
    amounts = {"amount": row["agreed_amount"], "settled amount": row["settled_amount"]}
    return facts | {name: units_of(amount, "cash") for name, amount in amounts.items()}


def _foreign_charges(booking, page):
    """Yield the legs and added charges that are no part of the firm's trade, and that it neither pays nor receives."""
    price = {(line.giver, line.taker) for line in page.trade.price}
    for leg in *page.instruction.told.legs, *page.charges.added:
        ends = NAMES[leg.giver], NAMES[leg.taker]
        if booking.firm not in map(firm_of, ends) and (leg.giver, leg.taker) not in price:
            yield " to ".join(ends)


def _compare_tasks(office, tasks):
    """A task about a trade has the firm's reference. A finished trade has no task, and the firm's own hold has one."""
    tasks_of = {
        booking: [x for x in tasks if x.reference in (view.trade, view.side, *(each.id for each in view.pieces))]
        for booking, view in office.trades.items()
    }
    for task in tasks:
        about = [booking for booking, own in tasks_of.items() if task in own]
        if about and not any(each.reference in task.sentence and office.trades[each].is_open for each in about):
            yield f"{about[0]}: no open trade has the reference of the task '{task.sentence}'"
    for booking, view in office.trades.items():
        is_own_hold = booking.trade.incident in HOLDS and booking.trade.actor == booking.role
        if is_own_hold and view.is_held and not any(task.what == "set_hold" for task in tasks_of[booking]):
            yield f"{booking}: its hold has no task"
