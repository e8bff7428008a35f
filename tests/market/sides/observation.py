"""Describes a state of the model, and the product's views, in one form."""

from collections import Counter
from typing import NamedTuple

from p2pledger.primitives.responses.matching import PlaceOfTrade, SideStatus
from tests.market.sides import model
from tests.market.sides.books import UNFUNDED
from tests.market.sides.model import OTC, UNMATCHED, VENUE, Status, Terms, firm_of

_TASK_KINDS = {"correct_instruction": "correct", "set_hold": "release"}


class SeenSide(NamedTuple):
    """Only a side that can be corrected has terms and a hold of its own."""

    status: Status
    trade: str = ""
    terms: Terms | None = None
    is_held: bool = False
    tolerance: int = 0


class SeenTrade(NamedTuple):
    status: Status
    terms: Terms
    unaffirmed: frozenset = frozenset()
    holds: frozenset = frozenset()
    cancellation_requests: frozenset = frozenset()


class SeenReport(NamedTuple):
    """A venue's report that is linked to a pair, or may repeat it."""

    status: Status
    pair: str


class Observation(NamedTuple):
    """Sides, live trades and other reports by name, the tasks, and the change of each balance."""

    sides: dict
    trades: dict
    reports: dict
    tasks: list
    balances: dict


def observe_model(state):
    sides, trades, reports, balances = {}, {}, {}, Counter()
    for side in state.sides:
        seen = SeenSide(side.status, "" if side.trade is None else state.trades[side.trade].name)
        if side.status in UNMATCHED and not side.was_paired:
            terms = _without_other_account(side.id.firm, side.terms)
            seen = seen._replace(terms=terms, is_held=side.is_held, tolerance=side.tolerance)
        sides[side.id.own_reference] = seen
    for trade in state.trades:
        terms = trade.terms
        if trade.status is Status.MATCHED:
            consents = trade.unaffirmed, trade.holds, trade.cancellation_requests
            trades[trade.name] = SeenTrade(trade.status, terms, *consents)
        elif trade.status is Status.SETTLED:
            trades[trade.name] = SeenTrade(trade.status, terms)
            balances.update({(terms.buyer, terms.security): terms.quantity, (terms.seller, "cash"): terms.cash})
            balances.subtract({(terms.seller, terms.security): terms.quantity, (terms.buyer, "cash"): terms.cash})
        elif trade.pair is not None:
            reports[trade.name] = SeenReport(trade.status, state.trades[trade.pair].name)
    return Observation(sides, trades, reports, sorted(model.tasks(state, UNFUNDED)), _without_zeros(balances))


async def observe_product(market, statements, opening):
    """``statements`` has each instruction's statement by name, and ``opening`` the balances before the run."""
    names = {statement.line.id: name for name, statement in statements.items()}
    states, places, trade_names, trades = {}, {}, {}, {}
    for name, statement in statements.items():
        state = (await market.client.view(SideStatus, "side_status", statement.line.id)).statement
        places[name] = (await market.client.view(PlaceOfTrade, "place_of_trade", statement.line.id)).statement
        if statement.origin == "party":
            states[name] = state
        if state.trade == statement.line.id and _status(statement) is not Status.CANCELLED:
            halves = sorted([name, names[statement.pair]]) if statement.pair else [name]
            trade_name = trade_names[state.trade] = "+".join(halves)
            reference = max(statements[half].line.reference for half in halves)
            trades[trade_name] = _read_trade(market, statement, reference, _place(places[name]))
    reports = {}
    for name, place in places.items():
        if name not in states and place.status and place.trade in trade_names:
            status = Status.IN_DOUBT if place.status == "in_doubt" else Status.LINKED
            reports[name] = SeenReport(status, trade_names[place.trade])
    firms = {name: firm_of(market.account_names[statements[name].line.by]) for name in states}
    waiting = {state.id: firms[name] for name, state in states.items() if state.state == "waiting"}
    subjects = names | trade_names
    named = {firm for statement in statements.values() for firm in market.read_terms(statement).firms}
    tasks = {(firm, kind, subjects[key]) for firm in named for kind, key in await _read_tasks(market, firm, waiting)}
    tasks = {(firm, "decide" if name in reports else kind, name) for firm, kind, name in tasks}
    sides = {}
    for name, state in states.items():
        statement, firm = statements[name], firms[name]
        side = _read_side(market, firm, statement, state, places[name])
        sides[name] = side._replace(trade=trade_names.get(state.trade, ""))
        if sides[name].status is Status.CANCELLED and (firm, "cancel", name) in tasks:
            sides[name] = SeenSide(Status.REJECTED)  # Only its task shows that a half of a pair was rejected.
    balances = await read_balances(market)
    balances.subtract(opening)
    return Observation(sides, trades, reports, sorted(tasks), _without_zeros(balances))


async def read_balances(market):
    balances = Counter()
    for asset, name in market.asset_names.items():
        for line in (await market.client.holders(asset)).lines:
            balances[market.account_names.get(line.account, line.account), name] = line.free
    return balances


def _read_side(market, firm, statement, state, place):
    status = Status.LAPSED if state.state == "conflicting" and not state.trade else Status(state.state)
    if status is Status.CONFLICTING and place.status == "in_doubt":
        status = Status.IN_DOUBT
    if status in UNMATCHED:
        terms = _without_other_account(firm, market.read_terms(statement))._replace(place=_place(place))
        return SeenSide(status, "", terms, any(each.holds for each in statement.participants), state.tolerance)
    return SeenSide(status if _status(statement) is Status.MATCHED else _status(statement))


def _place(place):
    return VENUE if place.venue else OTC if place.otc else ""


def _read_trade(market, statement, reference, place):
    trade = SeenTrade(
        _status(statement), market.read_terms(statement)._replace(common_reference=reference, place=place)
    )
    if trade.status is Status.SETTLED:
        return trade
    participants = [(market.account_names[each.account], each) for each in statement.participants]
    return trade._replace(
        unaffirmed=frozenset(name for name, each in participants if not each.affirmed),
        holds=frozenset(firm_of(name) for name, each in participants if each.holds),
        cancellation_requests=frozenset(firm_of(name) for name, each in participants if each.wants_to_cancel),
    )


async def _read_tasks(market, firm, waiting):
    """Return each task's kind and instruction. Similarity only decides how a firm is asked to answer a waiting side."""
    client, account, tasks = market.ledgers[firm].client, market.accounts[firm], []
    for task in (await client.tasks(account)).statement.lines:
        if waiting.get(task.reference) not in (None, firm) and task.what in ("affirm", "compare"):
            tasks.append(("answer", task.reference))
        elif task.reference in waiting and task.what == "correct_instruction" and " differs from " in task.sentence:
            breaks = (await client.trade_breaks(account)).statement.lines
            (theirs,) = (line.theirs for line in breaks if line.ours.id == task.reference)
            tasks.append(("answer", theirs.id))
        else:
            tasks.append((_TASK_KINDS.get(task.what, task.what), task.reference))
    return tasks


def _status(statement):
    if statement.line.settlement == "settled":
        return Status.SETTLED
    return Status.CANCELLED if statement.line.processing in ("cancelled", "rejected") else Status.MATCHED


def _without_other_account(firm, terms):
    return terms.with_account(terms.counterparty_of(firm))


def _without_zeros(balances):
    return {place: change for place, change in balances.items() if change}
