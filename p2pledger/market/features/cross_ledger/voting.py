"""This ledger's vote on a trade, and when its row may leave the state.

After the deadline no earmark can come, so a *refusal* may be forgotten then: anybody can cast it again. An *earmarked*
vote must stay while another ledger may still need it, or that ledger would be shown a refusal instead. A foreign
ledger's checkpoint says that it needs no vote with an earlier deadline. Once the checkpoints of all other ledgers have
passed the deadline, the vote may retire, and from the same moment on no refusal is accepted. So no state of this ledger
ever shows a second, different vote.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY, Table
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.cross_ledger import (
    Awaiting,
    CrossTradeRow,
    Earmarked,
    LedgerLink,
    OpenTradeOf,
    Refusal,
    VoteRow,
    add_usage,
    awaiting_key,
    trade_key,
    usage_key,
    usage_of,
)
from p2pledger.market.conditions.limits import require_within
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.conditions.parties import party_of
from p2pledger.market.conditions.reorganisations import changes_since
from p2pledger.market.conditions.retired import remember
from p2pledger.market.conditions.trades import (
    TradeDescription,
    TradeLeg,
    check_trade,
    ex_actions,
    require_current_price,
)
from p2pledger.market.feature import Retention
from p2pledger.market.features.cross_ledger.light_client import accept_header, proved_row, require_live
from p2pledger.market.features.cross_ledger.packing import VOTE_ROWS
from p2pledger.market.features.cross_ledger.units import reserve, spot_of, trust_limit
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move, validate_with_guards
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.cross_ledger import (
    MAX_TERM_MS,
    Earmark,
    PartDigest,
    RefuseTrade,
    TradeVote,
    part_digest,
    trade_id,
)
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS

MAX_REFUSALS: Final = 1_024
"""The limit on one party's refusals without proof. Accounts without a party share one quota: anybody can open them."""
REFUSAL_KEPT_MS: Final = 7 * DAY_MS
_EARMARKED: Final = VoteRow(TradeVote.EARMARKED)


def _require_no_vote(books: Books, trade: bytes) -> None:
    if (row := books.row(VoteRow, VoteRow.key(trade))) is not None:
        raise Refused(Reason.ALREADY_VOTED, row.vote.name.lower())


def _is_acknowledged(books: Books, others: Iterable[bytes], deadline_ms: int) -> bool:
    """Return whether none of these ledgers can still need a vote on a trade with this deadline."""
    links = (books.row(LedgerLink, LedgerLink.key(ledger)) for ledger in others)
    return all(link is not None and link.checkpoint_ms > deadline_ms for link in links)


class EarmarkRule:
    """Votes for a trade across ledgers, and sets this ledger's legs aside.

    who may     the deliverers of the legs
    signed by   the deliverers
    needs       no vote yet; a deadline within the next 30 days; an open calendar; a live link to each other ledger,
                with room under its caps; legs that could settle now, within the receivers' trust limits; no mandatory
                reorganisation of their assets since as_of_ms; from rules version 10 on, no ex-date or end of a coupon's
                record date since then
    changes     the units move from free to pledged; the receivers' holder places and trust limits are reserved; the
                vote is earmarked
    refuses     wrong_ledger, bad_trade, already_voted, deadline_passed, unknown_calendar, too_early, late,
                unknown_ledger, link_not_live, link_full, not_permitted, same_account, expelled, over_limit,
                insufficient_free, the guards
    """

    def must_sign(self, books: Books, operation: Earmark) -> Iterator[bytes]:
        return iter(dict.fromkeys([leg.deliverer for leg in operation.legs]))

    def execute(self, books: Books, operation: Earmark, block: BlockContext) -> None:
        others, parts = [part.ledger for part in operation.others], operation.parts
        if operation.ledger != block.spec.genesis_hash:
            raise Refused(Reason.WRONG_LEDGER, "the part is for another ledger")
        if operation.ledger in others:
            raise Refused(Reason.BAD_TRADE, "two parts on this ledger")
        trade = trade_id(operation.deadline_ms, parts)
        _require_no_vote(books, trade)
        _require_in_time(books, block, operation)
        links = {ledger: require_live(books, block, ledger) for ledger in others}
        units = tuple([_set_aside(books, block, operation, trade, at, others) for at in range(len(operation.legs))])
        party = party_of(books, operation.legs[0].deliverer) or NOBODY
        own = [part.ledger for part in parts].index(operation.ledger)
        votes = tuple([TradeVote.EARMARKED if at == own else TradeVote.NONE for at in range(len(parts))])
        terms = trade, operation.deadline_ms, parts, own, operation.legs
        row = CrossTradeRow(*terms, party, block.time_ms, votes, units)
        for ledger, link in links.items():
            _use_link(books, ledger, link, row)
            books.put(Awaiting, awaiting_key(ledger, row), Awaiting())
        for account in row.accounts:
            books.put(OpenTradeOf, OpenTradeOf.key(account, trade), OpenTradeOf())
        books.put(CrossTradeRow, trade_key(trade), row)
        books.put(VoteRow, VoteRow.key(trade), _EARMARKED)


def _require_in_time(books: Books, block: BlockContext, operation: Earmark) -> None:
    now_ms = block.time_ms
    if now_ms > operation.deadline_ms:
        raise Refused(Reason.DEADLINE_PASSED)
    if operation.deadline_ms > now_ms + MAX_TERM_MS:
        raise Refused(Reason.BAD_TRADE, "the deadline is more than 30 days ahead")
    if operation.calendar:
        calendar = require_calendar(books, operation.calendar)
        day = calendar.day_of(now_ms)
        if not calendar.is_business_day(day) or now_ms < calendar.opening_ms(day):
            raise Refused(Reason.TOO_EARLY, calendar.next_open(day, now_ms))
        if now_ms > calendar.cut_off_ms(day):
            raise Refused(Reason.LATE, calendar.next_open(day, now_ms))


def _set_aside(
    books: Books, block: BlockContext, operation: Earmark, trade: bytes, number: int, others: list[bytes]
) -> Earmarked:
    leg, code = operation.legs[number], operation.code
    deliverer, receiver, asset, amount = leg.deliverer, leg.receiver, leg.asset, leg.amount
    permissions.require(books, block, deliverer, code, asset=asset, amount=amount)
    if deliverer == receiver:
        raise Refused(Reason.SAME_ACCOUNT)
    require_unexpelled(books, (receiver,))
    if changes := changes_since(books, asset, operation.as_of_ms):
        # The other side may have earmarked the price of the old units.
        raise Refused(Reason.BAD_TRADE, f"the terms precede the {changes[0].title}")
    if any(action.ex_ms <= (operation.as_of_ms or block.time_ms) for _, action in ex_actions(books, block, asset)):
        # The receiver signs nothing here, so it cannot be made to owe the dividend.
        raise Refused(Reason.BAD_TRADE, "ex-dividend: earmark after the record date")
    if block.has(Gate.COUPONS_OUTDATE_PRICES):
        require_current_price(books, block, asset, operation.as_of_ms)
    consents = dict.fromkeys((deliverer, receiver), code)  # The receiver agrees on the other ledger.
    check_trade(books, block, TradeDescription([TradeLeg(deliverer, receiver, asset, amount)], consents))
    spot = spot_of(trade, number)
    move(books, block, Movement(asset, deliverer, FREE_SPOT, deliverer, spot, amount, Cause.OWNER, code))
    validate_with_guards(
        books, block, Movement(asset, deliverer, spot, receiver, FREE_SPOT, amount, Cause.OWNER, code), receiver
    )
    if (limit := trust_limit(books, receiver, asset)) is not None:
        require_within(books, *limit, amount)
    return reserve(books, others, number, receiver, asset, amount, block.time_ms)


def _use_link(books: Books, ledger: bytes, link: LedgerLink, row: CrossTradeRow) -> None:
    if add_usage(books, usage_key(ledger), 1) > link.max_open:
        raise Refused(Reason.LINK_FULL, f"{link.max_open} open trades: {link.name}")
    if add_usage(books, usage_key(ledger, row.party), 1) > link.max_per_party:
        raise Refused(Reason.LINK_FULL, f"{link.max_per_party} open trades of one party: {link.name}")
    caps = {cap.asset: cap.amount for cap in link.caps}
    for leg in row.legs if caps else ():
        if usage_of(books, usage_key(ledger, leg.asset)) > caps.get(leg.asset, 0):
            raise Refused(Reason.LINK_FULL, f"cap on {asset_text(leg.asset)}: {link.name}")


class RefuseTradeRule:
    """Votes against a trade across ledgers, so that the other ledgers return their earmarks.

    who may     until the deadline, the accounts that this ledger's part names; afterwards anybody
    signed by   by
    needs       no vote yet; a ledger that may still await it; proof of a foreign earmark, or room in the party's quota
    changes     the vote is refused; it leaves the state 7 days after the deadline, and can then be cast again
    refuses     wrong_ledger, bad_trade, already_voted, not_permitted, deadline_passed, too_many_refusals; for the
                proof unknown_ledger, link_not_live, unknown_epoch, forged_proof, stale_proof, conflicting_proof
    """

    def must_sign(self, books: Books, operation: RefuseTrade) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: RefuseTrade, block: BlockContext) -> None:
        trade, deadline_ms, now_ms = operation.id, operation.deadline_ms, block.time_ms
        others = [part.ledger for part in operation.parts if part.ledger != block.spec.genesis_hash]
        if len(others) == len(operation.parts):
            raise Refused(Reason.WRONG_LEDGER, "the trade has no part on this ledger")
        if deadline_ms > now_ms + MAX_TERM_MS + DAY_MS:  # The day is for a foreign clock that is ahead.
            raise Refused(Reason.BAD_TRADE, "the deadline is more than 31 days ahead")
        _require_no_vote(books, trade)
        if not _is_named(operation, block.spec.genesis_hash) and now_ms <= deadline_ms:
            raise Refused(Reason.NOT_PERMITTED, "until the deadline, only the trade's accounts refuse")
        if now_ms > deadline_ms and _is_acknowledged(books, others, deadline_ms):
            raise Refused(Reason.DEADLINE_PASSED, "no ledger awaits this vote")
        party = b""
        if operation.witness or operation.headers or operation.certificate or operation.proof:
            _require_foreign_earmark(books, block, operation, others)
        elif add_usage(books, usage_key(NOBODY, party := party_of(books, operation.by) or NOBODY), 1) > MAX_REFUSALS:
            raise Refused(Reason.TOO_MANY_REFUSALS)
        books.put(VoteRow, VoteRow.key(trade), VoteRow(TradeVote.REFUSED))
        books.put(Refusal, Refusal.key(trade), row := Refusal(operation.by, party, deadline_ms, now_ms))
        schedule(books, forgetting_ms(row), DueKind.FORGET_REFUSAL, trade)


def _is_named(operation: RefuseTrade, ledger: bytes) -> bool:
    """Return whether a refusal discloses this ledger's part of the trade, and its signer is named in that part."""
    shown = operation.salt, operation.legs, operation.calendar, operation.refusers, operation.as_of_ms
    if any(shown) and PartDigest(ledger, part_digest(*shown)) not in operation.parts:
        raise Refused(Reason.BAD_TRADE, "this is not the trade's part on this ledger")
    by = operation.by
    return by in operation.refusers or any(by in (leg.deliverer, leg.receiver) for leg in operation.legs)


def _require_foreign_earmark(books: Books, block: BlockContext, operation: RefuseTrade, others: list[bytes]) -> None:
    if operation.witness not in others or not operation.headers:
        raise Refused(Reason.BAD_TRADE, "a proof needs headers of another ledger of the trade")
    header = accept_header(books, block, operation.witness, operation.headers, operation.certificate)
    earmark = Table.LEDGER_LINKS, VoteRow.key(operation.id), VOTE_ROWS[TradeVote.EARMARKED]
    if proved_row(header, operation.proof) != earmark:
        raise Refused(Reason.FORGED_PROOF, "it shows no earmark of this trade")


def forgetting_ms(row: Refusal) -> int:
    return max(row.deadline_ms, row.time_ms) + REFUSAL_KEPT_MS


def forget_refusal(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: deletes a refusal whose deadline has passed."""
    if (row := books.row(Refusal, Refusal.key(reference))) is not None:
        books.put(Refusal, Refusal.key(reference), None)
        books.put(VoteRow, VoteRow.key(reference), None)
        if row.party:
            add_usage(books, usage_key(NOBODY, row.party), -1)
    return 1


def _finished_ms(books: Books, key: bytes, row: CrossTradeRow) -> int | None:
    if row.is_open or not _is_acknowledged(books, row.others, row.deadline_ms):
        return None
    return max(row.finished_ms, row.deadline_ms + 1)


def _retire(books: Books, block: BlockContext, key: bytes, row: CrossTradeRow) -> int:
    books.put(CrossTradeRow, key, None)
    books.put(VoteRow, VoteRow.key(row.id), None)
    remember(books, block, row.id)  # So that views say "retired". The deadline bars a second earmark.
    return 2


RETENTIONS: Final = (Retention(CrossTradeRow, _finished_ms, _retire),)
