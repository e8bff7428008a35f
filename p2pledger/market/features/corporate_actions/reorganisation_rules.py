"""Announces and funds reorganisations. They share identifiers, record dates and withdrawal with other actions."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import register_of
from p2pledger.market.conditions import holders, permissions
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.corporate_actions import (
    ActionOf,
    ActionRow,
    ActionStatus,
    RecordDay,
    put_action,
    require_action,
)
from p2pledger.market.conditions.parties import holder_of, same_party
from p2pledger.market.conditions.pools import require_unpooled
from p2pledger.market.conditions.reorganisations import Involved
from p2pledger.market.conditions.restrictions import consolidation_signers, require_reorganisable
from p2pledger.market.conditions.retired import require_not_retired
from p2pledger.market.features.corporate_actions.bonus_dates import admit_ex_date, end_ex_date, require_before_bonus
from p2pledger.market.features.corporate_actions.reorganisation_rows import (
    Reorganisation,
    Step,
    paid_assets,
    put_reorganisation,
    require_reorganisation,
)
from p2pledger.market.features.settlement.timing.outages import resumes_after
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, ReorganisationKind
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.prices import PRICE_SCALE

MAX_INVOLVED: Final = 16
"""The limit on unfinished actions that reorganise a security or pay in it."""
_MAX_LISTED: Final = 2 * MAX_INVOLVED
"""The limit on actions listed for one security, including withdrawn ones that are still returning their elections."""


def signers_of(books: Books, terms: AnnounceReorganisation) -> Iterator[bytes]:
    """Yield the accounts that announce and withdraw a reorganisation."""
    yield terms.by
    issuer = require_asset(books, terms.asset).issuer
    if terms.kind is not ReorganisationKind.TENDER and not same_party(books, terms.by, issuer):
        yield issuer
    for asset in securities_of(books, terms):
        register = books.register(register_of(asset))
        if register is None:
            raise Refused(Reason.UNKNOWN_REGISTER)
        yield register.depository


def securities_of(books: Books, terms: AnnounceReorganisation) -> list[bytes]:
    """Return the asset, and the securities among its outturns."""
    return [
        terms.asset,
        *(each for each in paid_assets(terms) if require_asset(books, each).kind is not AssetKind.MONEY),
    ]


class AnnounceReorganisationRule:
    """Announces a reorganisation. To correct one, withdraw it and announce another.

    who may     any account with the issuer, or alone for a tender; always with the depositories
    signed by   by, the issuer unless it is by's party or this is a tender, the depository of each security named;
                for a reverse split of a restricted share, all of the investors' representatives
    needs       a security that has not matured; an unused salt; consistent terms; a record date that has not ended. A
                mandatory reorganisation of a security must come after the end of every other unfinished action
                that reorganises it or pays in it; there are at most 16 of these. From rules version 6 on, the deadline
                of an exercise must not come before the next settlement of trades that an outage has delayed. From
                rules version 9 on, a stock dividend of an unrestricted security may have an ex-date in the future, with
                no other such action between it and the record date
    changes     the corporate action; its record date is scheduled
    refuses     (unknown_asset), (unknown_register), not_permitted, identifier_used, unknown_calendar, wrong_money,
                bad_action (naming the invalid term), ineligible, below_floor, transfer_restricted, asset_is_pooled
    """

    def must_sign(self, books: Books, operation: AnnounceReorganisation) -> Iterator[bytes]:
        yield from signers_of(books, operation)
        yield from consolidation_signers(books, operation)

    def execute(self, books: Books, operation: AnnounceReorganisation, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code, asset=operation.asset)
        announce_reorganisation(books, block, operation)
        require_reorganisable(books, operation, block.time_ms)


def announce_reorganisation(
    books: Books, block: BlockContext, terms: AnnounceReorganisation, *, supersedes: bool = False
) -> None:
    """Validate and write a reorganisation whose signatures have been checked.

    One that ``supersedes`` may precede announced actions in its asset, and must withdraw them after its commit point.
    """
    identifier, asset = terms.id, terms.asset
    if books.row(ActionRow, ActionRow.key(identifier)) is not None:
        raise Refused(Reason.IDENTIFIER_USED)
    require_not_retired(books, identifier)
    row = require_asset(books, asset)
    _require(row.kind is not AssetKind.MONEY, "money cannot be reorganised")
    _require(not row.flags & AssetFlag.MATURED, "it has matured")
    if terms.kind is not ReorganisationKind.TENDER:  # It takes only units that their holders have tendered in public.
        require_unpooled(books, asset, "reorganisation")
    if terms.money and require_asset(books, terms.money).kind is not AssetKind.MONEY:
        raise Refused(Reason.WRONG_MONEY)
    _require_consistent(books, terms)
    calendar = require_calendar(books, terms.calendar)
    record_ms = calendar.time_ms(terms.record_day + 1, 0)
    _require(record_ms > block.time_ms, "the record date has ended")
    if terms.kind is ReorganisationKind.EXERCISE and block.has(Gate.CLAIMS_FOLLOW_OUTTURNS):
        is_too_early = resumes_after(books, block, record_ms)
        _require(not is_too_early, "trades that an outage delayed settle after this deadline")
    if terms.kind is ReorganisationKind.TENDER:
        holders.validate(books, block, asset, holder_of(books, terms.by), terms.units or 1)
    for each in securities_of(books, terms):
        is_last = each == asset and terms.is_mandatory
        involve(books, block, each, identifier, record_ms, is_last=is_last, supersedes=supersedes)
    days = terms.record_day, terms.record_day
    summary = AnnounceAction(terms.by, terms.salt, ActionKind.REORGANISATION, asset, 1, asset, 0, *days, terms.calendar)
    action = ActionRow(summary, record_ms, record_ms, record_ms)
    if terms.has_ex_period:
        action = replace(action, terms=replace(summary, ex_day=terms.ex_day), ex_ms=calendar.time_ms(terms.ex_day, 0))
    put_action(books, identifier, action)
    if terms.ex_day:
        admit_ex_date(books, block, terms, action)
    put_reorganisation(books, Reorganisation(terms, (0,) * terms.options, announced_ms=block.time_ms))
    books.put(ActionOf, ActionOf.key(asset, identifier), ActionOf())
    books.put(RecordDay, RecordDay.key(record_ms.to_bytes(8, "big"), identifier), RecordDay())
    schedule(books, record_ms, DueKind.REORGANISE, identifier)


def _require(is_met: bool, reason: str) -> None:
    if not is_met:
        raise Refused(Reason.BAD_ACTION, reason)


def _require_consistent(books: Books, terms: AnnounceReorganisation) -> None:
    kind, outturns, kinds = terms.kind, terms.outturns, ReorganisationKind
    is_money = {each.asset: require_asset(books, each.asset).kind is AssetKind.MONEY for each in outturns}
    _require(all(each.new for each in outturns), "an outturn of nothing")
    _require(len({(each.option, each.asset) for each in outturns}) == len(outturns), "an option names an asset twice")
    _require(len({each.option for each in outturns}) == terms.options, "an option has no outturn")
    if kind in (kinds.SPLIT, kinds.STOCK_DIVIDEND):
        _require([each.asset for each in outturns] == [terms.asset], "its only outturn must be the asset itself")
        _require(kind is not kinds.SPLIT or outturns[0].new != outturns[0].old * PRICE_SCALE, "a split of 1 for 1")
    else:
        _require(terms.asset not in is_money, "the asset is its own outturn")
    has_choice = kind is kinds.MERGER or kind >= kinds.TENDER
    _require(has_choice or (terms.options == 1 and not terms.default), "this kind has no options")
    _require(terms.default <= terms.options, "the default is no option")
    _require(kind is not kinds.TENDER or not terms.default, "a tender has no default")
    _require(kind is not kinds.PARTIAL_CALL or bool(terms.units), "a partial call needs the units called")
    _require(kind in (kinds.PARTIAL_CALL, kinds.TENDER) or not terms.units, "only a call or a tender has units")
    _require(kind is kinds.TENDER or not terms.min_units, "only a tender has a minimum")
    _require(not terms.units or terms.min_units <= terms.units, "the minimum exceeds the units")
    _require(not any(each.fraction_price and is_money[each.asset] for each in outturns), "money has no fraction price")
    has_price = bool(terms.price) or any(each.fraction_price for each in outturns)
    _require(has_price == bool(terms.money), "a price needs money" if has_price else "money without a price")
    if terms.price:
        _require(kind is kinds.EXERCISE, "only an exercise has a subscription price")
        _require(len(outturns) == 1 and not is_money[outturns[0].asset], "a subscription price buys one security")
        _require(not terms.default, "a subscription cannot be the default")


def involved_in(books: Books, asset: bytes) -> list[bytes]:
    """Return the unfinished actions that reorganise a security or pay in it."""
    return [key[17:49] for key, _ in islice(books.rows(Involved, Involved.prefix(asset)), _MAX_LISTED)]


def not_announced_for_later(books: Books, asset: bytes, identifier: bytes, record_ms: int) -> dict[bytes, ActionRow]:
    """Return the other unfinished actions that reorganise a security or pay in it, by identifier.

    Leave out those whose record date has not ended and is after ``record_ms``.
    """
    others = {each: require_action(books, each) for each in involved_in(books, asset) if each != identifier}
    return {at: x for at, x in others.items() if x.status is not ActionStatus.ANNOUNCED or x.record_ms <= record_ms}


def involve(
    books: Books,
    block: BlockContext,
    asset: bytes,
    identifier: bytes,
    record_ms: int,
    *,
    is_last: bool = False,
    supersedes: bool = False,
) -> None:
    """Record that an action reorganises a security or pays in it.

    Refuse the action if another reorganisation would change the security's units before the action ends.
    """
    listed = [each for each in involved_in(books, asset) if each != identifier]
    earlier = not_announced_for_later(books, asset, identifier, record_ms if supersedes else U64_MAX)
    others = {each: action for each, action in earlier.items() if action.status is not ActionStatus.WITHDRAWN}
    _require(len(others) < MAX_INVOLVED, f"{MAX_INVOLVED} other actions involve {asset_text(asset)}")
    named_limit = _MAX_LISTED if block.has(Gate.LISTED_ACTIONS_ARE_COUNTED) else MAX_INVOLVED
    _require(len(listed) < _MAX_LISTED, f"{named_limit} other actions involve {asset_text(asset)}")
    for each, action in others.items():
        other = books.row(Reorganisation, Reorganisation.key(each))
        _require(not is_last or action.pay_ms < record_ms, f"action {each.hex()[:8]} must end first")
        changes_it = other is not None and other.terms.asset == asset and other.terms.is_mandatory
        _require(not changes_it or record_ms < action.record_ms, f"action {each.hex()[:8]} changes the units first")
    require_before_bonus(books, asset, record_ms)
    books.put(Involved, Involved.key(asset, identifier), Involved())


def pay_in(
    books: Books, block: BlockContext, terms: AnnounceReorganisation, asset: bytes, amount: int, operation: int
) -> None:
    """Move an amount from the announcing account's free units into the funding of its reorganisation."""
    if asset not in paid_assets(terms):
        raise Refused(Reason.WRONG_MONEY, "it is no outturn of the action")
    spot = Spot(Bucket.PAID_IN, terms.id)
    move(books, block, Movement(asset, terms.by, FREE_SPOT, terms.by, spot, amount, Cause.OWNER, operation))


def withdraw_reorganisation(books: Books, block: BlockContext, identifier: bytes, action: ActionRow) -> None:
    """Withdraw an announced reorganisation. Its task returns the elections and the funding."""
    put_action(books, identifier, replace(action, status=ActionStatus.WITHDRAWN))
    row = require_reorganisation(books, identifier)
    put_reorganisation(books, replace(row, step=Step.RETURN_ELECTIONS))
    end_ex_date(books, row.terms)
    unschedule(books, action.record_ms, DueKind.REORGANISE, identifier)
    schedule(books, block.time_ms, DueKind.REORGANISE, identifier)
