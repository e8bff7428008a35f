"""An executable model of ``docs/reference/protocol/sides.md`` under the newest rules. It shares no product code.

Each step takes an immutable ``State`` and returns the set of states that the page allows, or raises ``RefusedError``.

    "a"      a firm, and its main account
    "a/1"    a sub-account, for which the firm signs
    "a:1"    an account of the firm with its own keys

A trade is one delivery against payment between two firms, and a firm has one scope of own references. The model has no
fees, calendars, locks, parts, allocations, corporate actions, duplicate window or instructions without own references.
There is one venue. Its reports have references, and none is sent again after its trade has retired.
Among equal counterparts the model allows any.
Comments that begin with "Assumption" decide what the page leaves open.
"""

from enum import StrEnum, auto
from itertools import permutations
from typing import NamedTuple

VENUE = "venue"
OTC = "otc"


class RefusedError(Exception):
    """The step changes nothing. Of the reasons, the page specifies only ``identifier_used`` and ``retired``."""


class Status(StrEnum):
    WAITING = auto()
    CONFLICTING = auto()
    IN_DOUBT = auto()
    LAPSED = auto()
    REJECTED = auto()
    MATCHED = auto()
    LINKED = auto()
    SETTLED = auto()
    CANCELLED = auto()


UNMATCHED = (Status.WAITING, Status.CONFLICTING, Status.IN_DOUBT, Status.LAPSED, Status.REJECTED)
BOOKED = (Status.MATCHED, Status.LINKED, Status.SETTLED)


def firm_of(account):
    return signer_of(account).partition(":")[0]


def signer_of(account):
    return account.partition("/")[0]


class Terms(NamedTuple):
    seller: str
    buyer: str
    quantity: int
    cash: int
    common_reference: str = ""
    security: str = "bond"
    trade_date: int = 0
    settlement_date: int = 0
    place: str = ""
    """``VENUE``, ``OTC``, or unstated."""

    @property
    def accounts(self):
        return self.seller, self.buyer

    @property
    def firms(self):
        return firm_of(self.seller), firm_of(self.buyer)

    @property
    def trade_key(self):
        if not self.common_reference:
            return None
        return self.common_reference, frozenset(self.firms), self.security, self.trade_date

    @property
    def mandatory_fields(self):
        return self.firms, self.security, self.quantity, self.trade_date, self.settlement_date

    def account_of(self, firm):
        return self.accounts[self.firms.index(firm)]

    def counterparty_of(self, firm):
        return self.firms[1 - self.firms.index(firm)]

    def with_account(self, account):
        return self._replace(seller=account) if firm_of(account) == self.firms[0] else self._replace(buyer=account)


class SideId(NamedTuple):
    firm: str
    own_reference: str


class Side(NamedTuple):
    id: SideId
    sender: str
    terms: Terms
    tolerance: int = 0
    status: Status = Status.WAITING
    is_held: bool = False
    trade: int | None = None
    """The number of the trade that it is booked on, conflicts with, or may repeat."""
    was_rejected: bool = False
    was_paired: bool = False

    @property
    def account(self):
        return self.terms.account_of(self.id.firm)

    @property
    def affirms_delivery(self):
        return signer_of(self.account) == signer_of(self.sender)


class Trade(NamedTuple):
    """A pair or a venue's report. A report that is in doubt or linked is no trade of its own."""

    name: str
    """A venue's common reference, or the own references of a pair. A pair loses it when a report takes its place."""
    terms: Terms
    is_from_venue: bool
    unaffirmed: frozenset[str]
    """The deliverers' accounts that have yet to affirm."""
    status: Status = Status.MATCHED
    holds: frozenset[str] = frozenset()
    lent_holds: frozenset[SideId] = frozenset()
    """The conflicting sides that are the only reason for their firm's hold."""
    cancellation_requests: frozenset[str] = frozenset()
    pair: int | None = None
    """The pair that a report is linked to, or may repeat."""
    is_failing: bool = False
    is_retired: bool = False
    was_rejected: bool = False

    @property
    def is_live(self):
        return self.status in (Status.MATCHED, Status.SETTLED)


class State(NamedTuple):
    sides: tuple[Side, ...] = ()
    trades: tuple[Trade, ...] = ()
    """A trade's number is its position."""
    today: int = 0

    def side(self, side_id):
        return next((side for side in self.sides if side.id == side_id), None)

    def sides_of(self, number):
        return [side for side in self.sides if side.trade == number]

    def booked_firms(self, number):
        return {side.id.firm for side in self.sides_of(number) if side.status in BOOKED}

    def live_trades(self, key):
        return [at for at, trade in enumerate(self.trades) if key and trade.is_live and trade.terms.trade_key == key]

    def reports_of(self, number, status):
        return [at for at, trade in enumerate(self.trades) if (trade.pair, trade.status) == (number, status)]

    def with_side(self, side, **changes):
        others = [other for other in self.sides if other.id != side.id]
        return self._replace(sides=tuple(sorted([*others, side._replace(**changes)])))

    def with_trade(self, number, **changes):
        trades = list(self.trades)
        trades[number] = trades[number]._replace(**changes)
        return self._replace(trades=tuple(trades))

    def with_new_trade(self, trade):
        return self._replace(trades=(*self.trades, trade))


# Steps that name a side


def enter(state, side_id, terms, tolerance=0, sender=None, answers=None):
    if state.side(side_id):
        raise RefusedError("identifier_used")
    return _place(state, Side(side_id, sender or side_id.firm, terms, tolerance), answers)


def correct(state, side_id, terms):
    side = _require_side(state, side_id, UNMATCHED)
    if side.was_paired:
        raise RefusedError("the side is a half of a rejected pair")
    state = _take_back_hold(state, side)
    return _place(state, side._replace(terms=terms._replace(place=terms.place or side.terms.place)))


def affirm(state, side_id, other_id, account=None, tolerance=0, place=""):
    """Enter or correct a side with the terms of ``other_id``. Only a new side takes ``account`` and ``tolerance``."""
    terms = _require_side(state, other_id, (Status.WAITING,)).terms
    firm = side_id.firm
    if terms.place == VENUE:
        raise RefusedError("the side waits for its venue")
    terms = terms._replace(place=place)  # Each firm declares the place for itself.
    if firm == other_id.firm or firm not in terms.firms:
        raise RefusedError("not the counterparty")
    own = state.side(side_id)
    if own is None:
        outcomes = enter(state, side_id, terms.with_account(account or firm), tolerance, account, other_id)
        return _joined(outcomes, side_id, lambda each: each.side(other_id).trade)
    if _references_differ(own.terms, terms):
        raise RefusedError("the common references differ")
    terms = terms._replace(common_reference=terms.common_reference or own.terms.common_reference)
    return correct(state, side_id, terms.with_account(own.account))


def affirm_trade(state, side_id, number, account, tolerance=0):
    """Enter or correct a side with the terms and accounts of a venue's trade."""
    trade, own = state.trades[number], state.side(side_id)
    if not trade.is_live or side_id.firm in state.booked_firms(number):
        raise RefusedError("the trade needs no booking")
    if own is None:
        return _joined(enter(state, side_id, trade.terms, tolerance, account), side_id, lambda _: number)
    if _references_differ(own.terms, trade.terms):
        raise RefusedError("the common references differ")
    return correct(state, side_id, trade.terms)


def _joined(outcomes, side_id, answered_trade):
    """Keep the outcomes in which a new side is booked on the trade that it answers."""
    booked = (each for each in outcomes if each.side(side_id).status in BOOKED)
    if not (joined := {each for each in booked if each.side(side_id).trade == answered_trade(each)}):
        raise RefusedError("the side does not join the instruction that it answers")
    return joined


def hold(state, side_id, is_held=True):
    allowed = Status.WAITING, Status.LAPSED, Status.MATCHED, Status.LINKED
    side = _require_side(state, side_id, allowed)
    state = state.with_side(side, is_held=is_held)
    if side.trade is None:
        return {state}
    _require_authority(side, state.trades[side.trade])
    return hold_trade(state, side.trade, side_id.firm, is_held)


def release(state, side_id):
    return hold(state, side_id, is_held=False)


def cancel(state, side_id, by):
    """Cancel a side as its sender, or reject it as its counterparty."""
    side = _require_side(state, side_id, tuple(Status))
    if by not in side.terms.firms:
        raise RefusedError("not a participant")
    if side.status is Status.CANCELLED:
        if not side.was_rejected:
            raise RefusedError("the side is cancelled")
        return {state}
    if side.status in BOOKED:
        if by == side_id.firm:
            _require_authority(side, state.trades[side.trade])
        return cancel_trade(state, side.trade, by)
    if by != side_id.firm:
        return {state.with_side(side, status=Status.REJECTED, trade=None, was_rejected=True)}
    return {_take_back_hold(state, side).with_side(side, status=Status.CANCELLED, trade=None)}


def pass_deadline(state, side_id):
    side = _require_side(state, side_id, tuple(Status))
    if side.status in UNMATCHED:
        return {_take_back_hold(state, side).with_side(side, status=Status.CANCELLED, trade=None)}
    if side.status in (Status.MATCHED, Status.LINKED):
        return expire_trade(state, side.trade)
    return {state}


# Steps on trades


def enter_from_venue(state, terms, unauthorised=()):
    """Enter a venue's trade. The accounts in ``unauthorised`` gave it no standing authority."""
    if terms.settlement_date < state.today:
        raise RefusedError("the settlement date has passed")
    report = Trade(terms.common_reference, terms._replace(place=VENUE), True, frozenset(unauthorised), Status.IN_DOUBT)
    return _place_report(state.with_new_trade(report), len(state.trades))


def declare_separate(state, number, account):
    """Affirm a report as separate from the firms' own trades. One in doubt then becomes a trade."""
    report = state.trades[number]
    if report.status is not Status.IN_DOUBT:
        return affirm_delivery(state, number, account)
    held, firm = state.reports_of(report.pair, Status.IN_DOUBT), firm_of(account)
    chosen = [state.trades[at].terms for at in held if firm in state.trades[at].cancellation_requests]
    is_identical = any((each.accounts, each.cash) == (report.terms.accounts, report.terms.cash) for each in chosen)
    if report.cancellation_requests - {firm} and is_identical:
        raise RefusedError("the firms take different reports for their trade")
    return _accept_report(state.with_trade(number, unaffirmed=report.unaffirmed - {account}), number)


def decide_doubts(state):
    """Place each report in doubt again, as the ledger does by a scheduled task."""
    doubtful = [at for at, trade in enumerate(state.trades) if trade.status is Status.IN_DOUBT]
    return _in_any_order({state}, doubtful, _place_report)


def affirm_delivery(state, number, account):
    trade = _require_open(state, number)
    if account not in trade.terms.accounts:
        raise RefusedError("not a participant")
    return {state.with_trade(number, unaffirmed=trade.unaffirmed - {account})}


def hold_trade(state, number, firm, is_held=True):
    trade = _require_open(state, number)
    if firm not in trade.terms.firms:
        raise RefusedError("not a participant")
    return {_set_hold(state, number, firm, is_held)}


def cancel_trade(state, number, by):
    if state.trades[number].status is Status.IN_DOUBT:
        return _cancel_report(state, number, by)
    if state.trades[number].was_rejected:
        return {state}
    if state.trades[number].status is Status.LINKED and by in state.trades[number].cancellation_requests:
        return {state}
    trade = _require_open(state, number)
    required = set(trade.terms.firms)
    if trade.is_from_venue:
        required.add(VENUE)
    if by not in required:
        raise RefusedError("not a participant")
    if by != VENUE and _may_reject(state, number, by):
        return _end_trade(state, number, rejected_by=by)
    requests = trade.cancellation_requests | {by}
    if requests == required or (trade.is_failing and requests == required - {VENUE}):
        return _end_trade(state, number)
    return {state.with_trade(number, cancellation_requests=requests)}


def keep_trade(state, number, by):
    """Delete the requests to cancel. The venue of a failing trade is not needed, and deletes only its own."""
    trade = _require_open(state, number)
    if by in trade.terms.firms or (by == VENUE and trade.is_from_venue and not trade.is_failing):
        return {state.with_trade(number, cancellation_requests=frozenset())}
    if by not in trade.cancellation_requests:
        raise RefusedError("the cancellation does not need this account")
    return {state.with_trade(number, cancellation_requests=trade.cancellation_requests - {by})}


def expire_trade(state, number):
    _require_open(state, number)
    return _end_trade(state, number)


def settle(state, unfunded=()):
    """Settle each due, affirmed trade that has no hold, and no account in ``unfunded``."""
    for number, trade in enumerate(state.trades):
        is_funded = set(trade.terms.accounts).isdisjoint(unfunded)
        if _is_due(state, trade) and is_funded and not trade.holds and not trade.unaffirmed:
            state = state.with_trade(number, status=Status.SETTLED)
            for side in state.sides_of(number):
                if side.status in BOOKED:
                    state = state.with_side(side, status=Status.SETTLED)
    return {state}


def end_day(state, unfunded=()):
    (state,) = settle(state, unfunded)
    for number, trade in enumerate(state.trades):
        state = state.with_trade(number, is_failing=_is_due(state, trade))
    return {state._replace(today=state.today + 1)}


def retire(state):
    """Retire the settled trades. Their trade keys and own references stay in use.

    A trade stays while a report is in doubt about it.
    """
    for number, trade in enumerate(state.trades):
        if trade.status is Status.SETTLED and not state.reports_of(number, Status.IN_DOUBT):
            state = state.with_trade(number, is_retired=True)
            for side in state.sides_of(number):
                if side.status is Status.CONFLICTING:
                    state = state.with_side(side, status=Status.LAPSED, trade=None)
    return {state}


# Tasks


def tasks(state, unfunded=()):
    """Yield the firm, the kind and the subject of each task."""
    for side in state.sides:
        firm, name = side.id
        if side.status is Status.WAITING:
            if side.terms.place != OTC and _equal_trades(state, side):
                yield firm, "correct", name
            elif side.terms.place != VENUE:
                yield side.terms.counterparty_of(firm), "answer", name
                if not side.affirms_delivery:
                    yield firm, "affirm", name
            if side.is_held:
                yield firm, "release", name
        elif side.status in UNMATCHED:
            yield firm, "cancel" if side.was_paired else "correct", name
    for trade in state.trades:
        if trade.status is Status.IN_DOUBT and _is_asked_about(state, trade):
            yield from ((firm, "decide", trade.name) for firm in set(trade.terms.firms) - trade.cancellation_requests)
        for account in trade.terms.accounts if trade.status is Status.MATCHED else ():
            firm = firm_of(account)
            if account in trade.unaffirmed:
                yield firm, "affirm", trade.name
            if account in unfunded:
                yield firm, "cover", trade.name
            if firm in trade.holds:
                yield firm, "release", trade.name
            if trade.cancellation_requests and firm not in trade.cancellation_requests:
                yield firm, "cancel", trade.name


# Placing a side


def _place(state, side, answers=None):
    side = side._replace(status=Status.WAITING, trade=None, was_rejected=False)
    state = state.with_side(side)
    if outcomes := _join_trade(state, side) or _put_in_doubt(state, side):
        return outcomes
    return _match(state, side, answers)


def _join_trade(state, side):
    """Return the states in which a side is linked to a trade that it names, or conflicts with it."""
    unbooked = [at for at in _unbooked_trades(state, side) if _names(side, state.trades[at])]
    present = [at for at in unbooked if not state.trades[at].is_retired]
    if equal := [at for at in present if _has_terms(side, state.trades[at].terms)]:
        ranks = {at: _rank_trade(side, state.trades[at].terms) for at in equal}
        nearest = [at for at, rank in ranks.items() if rank == min(ranks.values())]
        return {after for at in nearest for after in _link(state, side, at)}
    if present:  # Assumption: the choice among several trades with other terms is arbitrary.
        return {_put_in_conflict(state, side, at) for at in present}
    if unbooked:
        raise RefusedError("retired")
    return set()


def _put_in_doubt(state, side):
    equal = [] if side.terms.place else _equal_trades(state, side)
    return {state.with_side(side, status=Status.IN_DOUBT, trade=at) for at in equal}


def _equal_trades(state, side):
    """Return the venue's trades that a side may repeat. Accounts do not count, since a side may have a wrong one."""
    return [at for at in _unbooked_trades(state, side) if _is_near(side, state.trades[at].terms)]


def _match(state, side, answers=None):
    """Pair a side with its best counterpart. One that may repeat a venue's trade goes into doubt instead."""
    waiting = [other for other in state.sides if other.status is Status.WAITING and _agree(side, other)]
    waiting = [other for other in waiting if answers in (None, other.id)]
    best, outcomes = min((_rank(side, other) for other in waiting), default=None), set()
    for other in (each for each in waiting if _rank(side, each) == best):
        doubts = _put_in_doubt(state, other)
        outcomes |= {after for each in doubts for after in _match(each, side, answers)} or {_pair(state, side, other)}
    return outcomes or {state}


def _unbooked_trades(state, side):
    live = [at for at, trade in enumerate(state.trades) if trade.is_live]
    return [at for at in live if side.id.firm not in state.booked_firms(at)]


def _names(side, trade):
    if side.terms.common_reference:
        return side.terms.trade_key == trade.terms.trade_key
    return side.terms.place == VENUE and _has_terms(side, trade.terms) and side.account in trade.terms.accounts


def _agree(side, other):
    return (
        side.id.firm != other.id.firm
        and VENUE not in (side.terms.place, other.terms.place)
        and _is_near(side, other.terms)
        and _is_near(other, side.terms)
        and _has_client(side, other.terms)
        and _has_client(other, side.terms)
        and not _references_differ(side.terms, other.terms)
    )


def _is_near(side, terms):
    return side.terms.mandatory_fields == terms.mandatory_fields and abs(side.terms.cash - terms.cash) <= side.tolerance


def _has_client(side, terms):
    other = side.terms.counterparty_of(side.id.firm)
    return side.terms.account_of(other) in (terms.account_of(other), other)


def _has_terms(side, terms):
    firm = side.id.firm
    return _is_near(side, terms) and _has_client(side, terms) and side.account in (terms.account_of(firm), firm)


def _references_differ(terms, other):
    return len({terms.common_reference, other.common_reference} - {""}) == 2


def _rank(side, other):
    reference = side.terms.common_reference
    # Assumption: two absent references are not an equal reference.
    is_preferred = bool(reference) and reference == other.terms.common_reference
    return not is_preferred, abs(side.terms.cash - other.terms.cash)


def _rank_trade(side, terms):
    return side.account != terms.account_of(side.id.firm), abs(side.terms.cash - terms.cash)


def _pair(state, side, other):
    sale, purchase = (side, other) if side.id.firm == firm_of(side.terms.seller) else (other, side)
    reference = sale.terms.common_reference or purchase.terms.common_reference
    place = OTC if sale.terms.place == purchase.terms.place == OTC else ""
    terms = sale.terms._replace(buyer=purchase.terms.buyer, common_reference=reference, place=place)
    number = len(state.trades)
    name = "+".join(sorted(half.id.own_reference for half in (sale, purchase)))
    state = state.with_new_trade(Trade(name, terms, False, frozenset(terms.accounts)))
    for half in (sale, purchase):
        state = _book(state, half._replace(was_paired=True), number, Status.MATCHED)
    return state


def _link(state, side, number):
    """Book a side on a trade. The firm's other sides then no longer conflict with it, and cannot repeat it."""
    others = [other for other in state.sides_of(number) if other.id.firm == side.id.firm and other.id != side.id]
    for other in others:
        state = state.with_side(other, status=Status.LAPSED, trade=None)
    doubtful = [other.id for other in others if other.status is Status.IN_DOUBT]
    return _in_any_order({_book(state, side, number, Status.LINKED)}, doubtful, _place_again)


def _place_again(state, side_id):
    side = state.side(side_id)
    return _place(state, side) if side.status is Status.LAPSED else {state}


def _in_any_order(states, items, step):
    """Take a step for each item. Assumption: their order is arbitrary."""
    outcomes = set()
    for order in permutations(items):
        reached = states
        for item in order:
            reached = {after for before in reached for after in step(before, item)}
        outcomes |= reached
    return outcomes


def _book(state, side, number, status):
    trade = state.trades[number]
    if side.affirms_delivery:
        state = state.with_trade(number, unaffirmed=trade.unaffirmed - {side.account})
    if _passes_hold(side, trade):
        state = _set_hold(state, number, side.id.firm, is_held=True)
    return state.with_side(side, status=Status.SETTLED if trade.status is Status.SETTLED else status, trade=number)


def _put_in_conflict(state, side, number):
    trade, firm = state.trades[number], side.id.firm
    has_own_hold = firm in trade.holds and all(each.firm != firm for each in trade.lent_holds)
    if _passes_hold(side, trade) and not has_own_hold:
        state = state.with_trade(number, holds=trade.holds | {firm}, lent_holds=trade.lent_holds | {side.id})
    return state.with_side(side, status=Status.CONFLICTING, trade=number)


def _passes_hold(side, trade):
    if not side.is_held or trade.status is not Status.MATCHED:
        return False
    if signer_of(side.sender) != side.id.firm:
        _require_authority(side, trade)
    return True


def _set_hold(state, number, firm, is_held):
    trade = state.trades[number]
    holds = trade.holds | {firm} if is_held else trade.holds - {firm}
    return state.with_trade(number, holds=holds, lent_holds=frozenset(x for x in trade.lent_holds if x.firm != firm))


def _take_back_hold(state, side):
    """The side may have lapsed or been rejected since it passed its hold."""
    open_trades = (at for at, trade in enumerate(state.trades) if trade.status is Status.MATCHED)
    if (number := next((at for at in open_trades if side.id in state.trades[at].lent_holds), None)) is None:
        return state
    others = state.trades[number].lent_holds - {side.id}
    if any(each.firm == side.id.firm for each in others):
        return state.with_trade(number, lent_holds=others)
    return _set_hold(state, number, side.id.firm, is_held=False)


# Placing a venue's report


def _place_report(state, number):
    terms = state.trades[number].terms
    others = [trade for at, trade in enumerate(state.trades) if at != number and trade.is_from_venue]
    if any(each.terms == terms and (each.is_live or each.status is Status.IN_DOUBT) for each in others):
        return {state.with_trade(number, status=Status.CANCELLED, pair=None)}  # A rejection is no refusal.
    pairs = [at for at, trade in enumerate(state.trades) if trade.is_live and not trade.is_from_venue]
    if named := [at for at in pairs if state.trades[at].terms.trade_key == terms.trade_key]:
        if any(state.trades[at].is_retired or state.trades[at].terms.place == VENUE for at in named):
            return {state.with_trade(number, status=Status.CANCELLED, pair=None)}
        if equal := [at for at in named if _is_reported_by(state, at, terms, with_accounts=True)]:
            return {
                after for at in equal for after in _replace_pair(state, number, at) or _link_report(state, number, at)
            }
        return {state.with_trade(number, pair=at) for at in named}
    unreported = [at for at in pairs if not state.trades[at].terms.place]
    equal = [at for at in unreported if _is_reported_by(state, at, terms, with_accounts=False)]
    if (held_by := state.trades[number].pair) in pairs and state.trades[held_by].terms.place != VENUE:
        equal = [held_by]
    if equal and not _is_awaited(state, number):
        if held_by not in equal:  # The firms' answers were about another trade.
            state = state.with_trade(number, cancellation_requests=frozenset())
        return {state.with_trade(number, pair=at) for at in equal}
    return _accept_report(state, number)


def _is_asked_about(state, report):
    """The firms are asked about one report of equal pairs at a time: one that a firm has answered, or the earliest."""
    unreported = [at for at, each in enumerate(state.trades) if each.is_live and not each.terms.place]
    pairs = {report.pair, *(at for at in unreported if _is_reported_by(state, at, report.terms, with_accounts=False))}
    held = [each for each in state.trades if each.status is Status.IN_DOUBT and each.pair in pairs]
    return report is min(held, key=lambda each: not each.cancellation_requests)


def _is_reported_by(state, number, terms, with_accounts):
    pair = state.trades[number].terms
    tolerance = min(half.tolerance for half in state.sides_of(number))
    is_near = pair.mandatory_fields == terms.mandatory_fields and abs(pair.cash - terms.cash) <= tolerance
    return is_near and (pair.accounts == terms.accounts or not with_accounts)


def _is_awaited(state, number):
    """Return whether both firms have a further side for a report, so that it cannot be a pair's."""
    report = state.trades[number]
    naming = (side for side in state.sides if _is_unmatched(side) and _names(side, report))
    firms = {side.id.firm for side in naming if _is_near(side, report.terms)}
    return firms == set(report.terms.firms)


def _is_open(side):
    return side.status in UNMATCHED and not side.was_paired


def _is_unmatched(side):
    return _is_open(side) and side.status is not Status.REJECTED


def _accept_report(state, number):
    state = state.with_trade(number, status=Status.MATCHED, pair=None, cancellation_requests=frozenset())
    report = state.trades[number]
    naming = [side.id for side in state.sides if _is_open(side) and _names(side, report)]
    return _in_any_order({state}, naming, _offer_trade)


def _offer_trade(state, side_id):
    side = state.side(side_id)
    if not _is_open(side) or (side.status is Status.REJECTED and not side.terms.common_reference):
        return {state}
    try:
        return _join_trade(_take_back_hold(state, side), side._replace(was_rejected=False)) or {state}
    except RefusedError:  # Assumption: a side that cannot be placed does not stop the venue.
        return {state}


def _replace_pair(state, number, pair):
    """Return the state in which a report has taken the place of an untouched pair, if it then binds both firms."""
    trade, report, halves = state.trades[pair], state.trades[number], state.sides_of(pair)
    if trade.status is not Status.MATCHED or trade.holds or trade.cancellation_requests:
        return set()
    if report.unaffirmed == set(report.terms.accounts):  # Neither firm has authorised the venue.
        return set()
    # The pair's trade key stands for both halves, so one reference suffices (docs/reference/matching-rules.md).
    if not all(_has_terms(half, report.terms) for half in halves):
        return set()
    state = state.with_trade(pair, name="", status=Status.CANCELLED)
    state = state.with_trade(number, status=Status.MATCHED, pair=None, cancellation_requests=frozenset())
    for half in halves:
        state = _book(state, half._replace(is_held=False, was_paired=False), number, Status.LINKED)
    agreeing = set(trade.terms.accounts if trade.terms.cash == report.terms.cash else ())
    unaffirmed = state.trades[number].unaffirmed - (agreeing - trade.unaffirmed)
    return set() if unaffirmed else {state.with_trade(number, unaffirmed=unaffirmed)}


def _link_report(state, number, pair):
    state = state.with_trade(number, status=Status.LINKED, pair=pair)
    return {state.with_trade(pair, terms=state.trades[pair].terms._replace(place=VENUE))}


def _cancel_report(state, number, by):
    """A firm says that a report in doubt repeats its trade. The report is linked once both have."""
    report = state.trades[number]
    if by == VENUE:
        return _end_trade(state, number)
    requests = report.cancellation_requests | {by}
    state = state.with_trade(number, cancellation_requests=requests)
    return _link_report(state, number, report.pair) if requests == set(report.terms.firms) else {state}


# Cancellation and preconditions


def _may_reject(state, number, firm):
    awaited = {firm_of(account) for account in state.trades[number].unaffirmed}
    if state.trades[number].is_from_venue:
        return firm in awaited
    return bool(awaited - {firm})


def _end_trade(state, number, rejected_by=None):
    trade = state.trades[number]
    for side in state.sides_of(number):
        if side.status in (Status.CONFLICTING, Status.IN_DOUBT):
            status = Status.LAPSED
        elif rejected_by in (None, side.id.firm):
            status = Status.CANCELLED
        else:
            status = Status.REJECTED
            reference, place = side.terms.common_reference, side.terms.place
            side = side._replace(is_held=side.id.firm in trade.holds)
            side = (
                side
                if side.was_paired
                else side._replace(terms=trade.terms._replace(common_reference=reference, place=place))
            )
        if rejected_by and side.status in BOOKED:
            side = side._replace(was_rejected=True)
        state = state.with_side(side, status=status, trade=None)
    for ended in (number, *state.reports_of(number, Status.LINKED)):
        state = state.with_trade(ended, status=Status.CANCELLED, pair=None)
    return {state.with_trade(number, was_rejected=bool(rejected_by))}


def _is_due(state, trade):
    return trade.status is Status.MATCHED and trade.terms.settlement_date <= state.today


def _require_side(state, side_id, statuses):
    side = state.side(side_id)
    if side is None:
        raise RefusedError("the side is unknown")
    if side.status not in statuses:
        raise RefusedError(f"the side is {side.status}")
    return side


def _require_authority(side, trade):
    """Assumption: a side's sender acts on a venue's trade only for an account with its keys."""
    if trade.is_from_venue and signer_of(side.sender) != signer_of(trade.terms.account_of(side.id.firm)):
        raise RefusedError("the sender takes no part in the trade")


def _require_open(state, number):
    trade = state.trades[number]
    if trade.status is not Status.MATCHED:
        raise RefusedError(f"the trade is {trade.status}")
    return trade
