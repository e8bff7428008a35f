"""One firm's view of its trade. Statements, tasks, reports, the desk, FIX and ISO 20022 all show these values.

It has three steps, which readers of many trades also use alone:

    firm_sides.py   finds the whole trade, the firm's side of it, and its own reference
    fulfilment.py   adds up what has settled and what is open, over all parts, allocations and novated sides
    firm_legs.py    sorts the legs into the firm's deliveries and its price

An allocated or novated trade is not cancelled: its status is that of its pieces. After a novation, only the firm's own
side with the central counterparty counts.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

from p2pledger.market.conditions.parties import customer_of, holder_of, sub_accounts_of
from p2pledger.market.features.settlement.legs.charges import charges_of
from p2pledger.market.features.settlement.legs.fees import hidden_legs, visible_added_charges
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    LegRow,
    Matched,
    Processing,
    Settlement,
    Situation,
    accounts_in,
    legs_of,
    participants_of,
    principal_of,
    require_instruction,
)
from p2pledger.market.features.settlement.timing.closures import foreseen
from p2pledger.market.features.settlement.views.firm_legs import Trader, labelled_legs
from p2pledger.market.features.settlement.views.firm_sides import own_trade, takes_part
from p2pledger.market.features.settlement.views.fulfilment import Fulfilment, OneState, fulfilment_of
from p2pledger.market.features.settlement.views.instruction_views import concerns, require_visible, signers_of_sides
from p2pledger.market.features.settlement.views.reasons import Standing
from p2pledger.market.features.settlement.views.successors import Found, cuts_of, is_allocated, replacements_of
from p2pledger.market.reading.access import NoView, Reading, optional
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.fails import part_id
from p2pledger.primitives.responses.firm_trade import FirmTrade, TradeLine, TradePiece

PIECES_PAGE: Final = 512


class _Amounts(NamedTuple):
    """A leg as agreed, with its units that have settled and that are open."""

    leg: LegRow
    settled: int | None
    open: int


class _Place(NamedTuple):
    """A piece of a trade, before its rows are read."""

    key: bytes
    kind: str
    number: int


def firm_trade_view(read: Reading, fields: Fields) -> FirmTrade:
    """A trade as an account's firm sees it, over all its parts, allocations and novated sides. ``skip`` pages them."""
    instruction, account = fields.binary("instruction", 32), optional(fields, "account")
    return firm_trade(read, instruction, account, fields.integer("skip", most=1 << 32))


def firm_trade(read: Reading, instruction: bytes, account: bytes = b"", skip: int = 0) -> FirmTrade:
    """Return the trade of any side, report, part, allocation or novated side, as an account's firm sees it.

    Without an account, it is for the instruction's sender, or for the reader's own firm if it may not read the sender.
    A broker's customer stands for her sub-account in the trade.
    Raises NoView ``unknown_instruction``, ``not_entitled``, ``not_a_participant`` or ``ambiguous``.
    """
    books, firm_of = read.books, partial(holder_of, read.books)
    named = require_visible(read, instruction)
    start = Found(*principal_of(books, instruction), read.block.height, books)
    account = _own_sub_account(read, account, start) if account else _default_account(read, named, start)
    if not _may_read_holding(read, account, start):
        read.scope.require("the trades of", [account])
    own = own_trade(start, account, firm_of)
    trade, account = [each for each in own.lineage if each.found is start or _may_read(read, each.found)][-1]
    if not takes_part(trade, account, firm_of):
        raise NoView("not_a_participant", f"{read.called(account)} takes no part in {instruction.hex()[:16]}")

    side = books.row(InstructionRow, own.side) if own.side and trade is own.lineage[-1].found else None
    view = _View(read, trade, account, side)
    done, trader = view.fulfilment(trade), view.trader
    deliveries, price = view.principal_lines(trade, _amounts_of(done))
    open_pieces = [each for each in done.pieces if each.row.is_open]
    reason, why, reason_piece = view.reason(done)
    return FirmTrade(
        trade=trade.key,
        side=own.side if side else b"",
        pair=(side or trade.row).pair,
        account=trader.account,
        own_reference=own.own_reference,
        common_reference=own.common_reference,
        counterparty=view.counterparty(),
        venue=trade.row.place_of_trade,
        delivers=trader.delivers,
        trade_day=trade.row.trade_day,
        settle_day=trade.row.settle_day,
        calendar=trade.row.calendar,
        deliveries=deliveries,
        price=price,
        charges=view.lines(_merged(each for each in view.charges(done) if trader.is_in(each.leg))),
        status=_status_before_matching(trade.row) or done.status,
        has_all_legs=trade.row.legs_there == trade.row.leg_count,
        reason=reason,
        why=why,
        reason_piece=reason_piece,
        is_held=any(each.row.holds for each in open_pieces),
        is_locked=any(each.row.is_locked for each in open_pieces),
        cancellation=view.cancellation(open_pieces),
        piece_count=len(done.pieces) + sum(cuts_of(each).parts for each in (*done.replaced, *done.pieces)),
        pieces=tuple(map(view.piece, islice(_places(done), skip, skip + PIECES_PAGE))),
    )


def _may_read(read: Reading, found: Found) -> bool:
    return concerns(read, found.key, found.row)


def _may_read_holding(read: Reading, account: bytes, trade: Found) -> bool:
    """Return whether the reader may read a holding of an account that the trade moves, as its depository may."""
    legs = () if read.scope.reads_all else legs_of(read.books, trade.key)
    return any(account in (leg.giver, leg.taker) and read.scope.may_read(account, leg.asset) for leg in legs)


def _own_sub_account(read: Reading, party: bytes, trade: Found) -> bytes:
    """Return a customer's sub-account in a trade or its allocations, if the reader may know that it is hers.

    Otherwise return the party itself, so that the answer is the same as if she had no such account.
    """
    books = read.books
    if not any(sub_accounts_of(books, party)) or takes_part(trade, party, partial(holder_of, books)):
        return party
    legs = legs_of(books, trade.key)
    accounts = {*accounts_in((*legs, *trade.row.added_charges)), *(each.account for each in cuts_of(trade).shares)}
    own = [
        account
        for account in sorted(accounts)
        if customer_of(books, account) == party and any(read.scope.looks_through(account, leg.asset) for leg in legs)
    ]
    if len(own) > 1:
        raise NoView("ambiguous", f"{read.called(party)} has several sub-accounts in this trade: name one of them")
    return own[0] if own else party


def _default_account(read: Reading, named: InstructionRow, trade: Found) -> bytes:
    accounts = named.by, named.counterparty, *accounts_in((*legs_of(read.books, trade.key), *trade.row.added_charges))
    for may_read in read.scope.may_read, partial(_may_read_holding, read, trade=trade):
        if account := next(filter(may_read, filter(None, accounts)), b""):
            return account
    raise read.scope.refusal(f"a firm's view of trade {trade.key.hex()[:8]}")


def _status_before_matching(row: InstructionRow) -> str:
    if row.processing is Processing.REJECTED:
        return "rejected"
    return "unmatched" if row.is_open and row.matched is Matched.UNMATCHED else ""


def _amounts_of(done: Fulfilment) -> list[_Amounts]:
    legs = labelled_legs(done.trade.books, done.trade.row, done.legs)
    return [_Amounts(*each) for each in zip(legs, done.settled, done.open, strict=True)]


def _merged(amounts: Iterable[_Amounts]) -> list[_Amounts]:
    """Add up the amounts that have the same payer, payee and money."""
    totals: dict[tuple[bytes, bytes, bytes], _Amounts] = {}
    for each in amounts:
        route = each.leg.giver, each.leg.taker, each.leg.asset
        if (earlier := totals.get(route)) is not None:
            settled = None if earlier.settled is None or each.settled is None else earlier.settled + each.settled
            leg = replace(each.leg, amount=earlier.leg.amount + each.leg.amount)
            each = _Amounts(leg, settled, earlier.open + each.open)
        totals[route] = each
    return list(totals.values())


def _places(done: Fulfilment) -> Iterator[_Place]:
    """Yield the parts of the replaced instructions, and then each remaining instruction after its own parts."""
    numbers: dict[bytes, int] = {}
    for whole in done.replaced:
        cuts = cuts_of(whole)
        yield from _parts_of(whole)
        numbers |= {part_id(whole.key, cuts.parts + at): cuts.parts + at for at in range(1, cuts.allocations + 1)}
    for piece in done.pieces:
        yield from _parts_of(piece)
        kind = "whole" if piece.key == done.trade.key else "allocation" if piece.key in numbers else "novated"
        yield _Place(piece.key, kind, numbers.get(piece.key, 0))


def _parts_of(whole: Found) -> Iterator[_Place]:
    return (_Place(part_id(whole.key, number), "part", number) for number in range(1, cuts_of(whole).parts + 1))


class _View:
    """Reads the instructions of one trade for one firm and one reader."""

    def __init__(self, read: Reading, trade: Found, account: bytes, side: InstructionRow | None) -> None:
        self._read, self._trade, self._state = read, trade, OneState(read.books)
        legs = labelled_legs(trade.books, trade.row, legs_of(read.books, trade.key))
        self.trader = trader = Trader(read.books, legs, account, side)
        through_agents = (legs[at] for at in trader.price(legs) if not trader.is_in(legs[at]))
        self._agents = {leg.taker if trader.delivers else leg.giver for leg in through_agents}

    def fulfilment(self, found: Found) -> Fulfilment:
        return fulfilment_of(self._state, found, found.height, self)

    def shows(self, found: Found) -> bool:
        """Return whether a novated side is the firm's, or its paying agent's."""
        return self.trader.owns(found.row.counterparty) or found.row.counterparty in self._agents

    def shows_side(self, legs: list[LegRow], height: int) -> bool:
        return any(map(self.trader.is_in, legs))

    def counterparty(self) -> bytes:
        """Return the other firm. A closed network hides an account's owner, unless it is named or has signed a side."""
        read, row = self._read, self._trade.row
        firms, named = set(), {row.counterparty, row.by, *signers_of_sides(read.books, row).values()}
        for account in self.trader.opposites:
            firm = holder_of(read.books, account)
            is_known = firm in named or firm == holder_of(read.books, self.trader.account)
            firms.add(firm if is_known else holder_of(read.known, account))
        return firms.pop() if len(firms) == 1 else b""

    def lines(self, amounts: Iterable[_Amounts]) -> tuple[TradeLine, ...]:
        return tuple(
            TradeLine(leg.giver, leg.taker, leg.asset, self._read.decimals(leg.asset), leg.amount, settled, still_open)
            for leg, settled, still_open in amounts
        )

    def principal_lines(
        self, found: Found, amounts: Sequence[_Amounts]
    ) -> tuple[tuple[TradeLine, ...], tuple[TradeLine, ...]]:
        """Return the firm's deliveries and its price among an instruction's legs."""
        legs = [each.leg for each in amounts]
        hidden = self._hidden(found, legs)
        price = [at for at in self.trader.price(legs) if at not in hidden]
        return self.lines(amounts[at] for at in self.trader.deliveries(legs)), self.lines(amounts[at] for at in price)

    def _hidden(self, found: Found, legs: Sequence[LegRow]) -> set[int]:
        row = found.row
        counted = replace(row, leg_count=len(legs)) if row.legs_there == row.leg_count else row
        return hidden_legs(self._read.scope, found.books, counted, legs)

    def charges(self, done: Fulfilment) -> list[_Amounts]:
        """Return the own and added charges of a trade that the reader may see, each once."""
        found, amounts = done.trade, _amounts_of(done)
        hidden = self._hidden(found, [each.leg for each in amounts])
        own = [each for at, each in enumerate(amounts) if each.leg.is_charge and at not in hidden]
        added = visible_added_charges(self._read.scope, found.books, found.key, found.row)
        has_stored_labels = bool(charges_of(done.legs) or added)  # Earlier rules novate a fee as they do the price.
        if is_allocated(found) or (found.row.situation is Situation.NOVATED and has_stored_labels):
            return self._charges_of_replaced(done, [*(each.leg for each in own), *added])
        return [*own, *(self._added_charge(done, amounts, leg) for leg in added)]

    def _added_charge(self, done: Fulfilment, amounts: Sequence[_Amounts], charge: LegRow) -> _Amounts:
        """An added charge falls due when its trade ends, in proportion to the quantity that has settled."""
        if done.is_open:
            return _Amounts(charge, 0, charge.amount)
        if done.status == "settled":
            return _Amounts(charge, charge.amount, 0)
        delivery = amounts[next(iter(self.trader.deliveries(done.legs)), 0)]
        due = None if delivery.settled is None else charge.amount * delivery.settled // max(delivery.leg.amount, 1)
        return _Amounts(charge, due, 0)

    def _charges_of_replaced(self, done: Fulfilment, stated: Sequence[LegRow]) -> list[_Amounts]:
        """Return the charges that allocations or novated sides have taken over. The rest has fallen due before."""
        whole, cuts = done.trade, cuts_of(done.trade)
        successors = (self._state.latest(key, 0, whole.height) for key in replacements_of(whole))
        shares = [each for found in successors if found for each in self.charges(self.fulfilment(found))]
        if cuts.allocations and not cuts.parts:
            return shares
        block_accounts: dict[bytes, bytes] = {}
        for each in map(cuts_of, done.replaced):  # An allocation may have been allocated again.
            block_account = block_accounts.get(each.allocated_by, each.allocated_by)
            block_accounts |= {allocation.account: block_account for allocation in each.shares}
        rest = Counter[tuple[bytes, bytes, bytes]]()
        for leg in stated:
            rest[leg.giver, leg.taker, leg.asset] += leg.amount
        for leg, _, _ in shares:
            payer, payee = (block_accounts.get(end, end) for end in (leg.giver, leg.taker))
            rest[payer, payee, leg.asset] -= leg.amount
        return [*(_Amounts(LegRow(*route, amount, True), amount, 0) for route, amount in (+rest).items()), *shares]

    def reason(self, done: Fulfilment) -> tuple[str, str, bytes]:
        """Return the firm's reason code, its explanation, and the piece that they concern."""
        unsettled = [each for each in done.pieces if not each.row.final.height and _may_read(self._read, each)]
        if not unsettled:
            return "", "", b""

        def urgency(piece: Found) -> tuple[bool, bool, bool]:
            row = piece.row
            return row.is_open, row.settlement is Settlement.FAILING, bool(row.holds or row.cancels)

        key, row, _, books = max(unsettled, key=urgency)
        standing = Standing(self._read, key, foreseen(books, row))
        return standing.code(self.trader.account_in(legs_of(books, key))), standing.sentence, key

    def cancellation(self, pieces: Iterable[Found]) -> str:
        asked = (participants_of(each.books, each.key) for each in pieces if each.row.cancels)
        accounts = [account for participants in asked for account, affirmation in participants if affirmation.cancels]
        return "ours" if any(map(self.trader.owns, accounts)) else "theirs" if accounts else "none"

    def piece(self, place: _Place) -> TradePiece:
        books = self._read.books
        found = Found(place.key, require_instruction(books, place.key), self._trade.height, books)
        row, legs = found.row, labelled_legs(found.books, found.row, legs_of(books, place.key))
        amounts = [_Amounts(leg, leg.amount * bool(row.final.height), leg.amount * row.is_open) for leg in legs]
        is_visible = _may_read(self._read, found)
        deliveries, price = self.principal_lines(found, amounts) if is_visible else ((), ())
        status = _status_before_matching(row) or Fulfilment(found, legs, [], [found], False, True).status
        account = self.trader.account_in(legs)
        is_shown_open = is_visible and row.is_open
        return TradePiece(
            *place,
            account=account,
            deliveries=deliveries,
            price=price,
            status=status,
            final_height=row.final.height,
            final_ms=row.final.time_ms,
            reason=str(row.reason) if is_visible else "",
            is_locked=is_shown_open and row.is_locked,
            cancellation=self.cancellation([found] if is_shown_open else []),
        )
