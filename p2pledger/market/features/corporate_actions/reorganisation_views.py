"""Reorganisations in views and tasks."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import islice
from typing import Final

from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus, require_action
from p2pledger.market.conditions.instruments import circulating
from p2pledger.market.conditions.options import forecast_payouts
from p2pledger.market.conditions.reorganisations import Change, Involved, conversion_of
from p2pledger.market.features.corporate_actions.event_order import earlier_events, elections_end_ms
from p2pledger.market.features.corporate_actions.positions import Margin, Position, positions_after, positions_of
from p2pledger.market.features.corporate_actions.reorganisation_rows import (
    Election,
    Reorganisation,
    Step,
    election_id,
)
from p2pledger.market.holdings.buckets import Spot, amount_in
from p2pledger.market.holdings.stop import current_stop
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.market.reading.frozen import frozen_amount
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, Outturn, ReorganisationKind
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.reorganisations import (
    LAPSED_PREFIX,
    WAITING_MARKER,
    AssetAmount,
    OptionLine,
    ReorganisationStatus,
)
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.text.amounts import amount_text, decimal_text
from p2pledger.primitives.text.dates import day_text, time_text
from p2pledger.primitives.text.prices import price_text

_MAX_POSITIONS: Final = 1_000
"""The limit on positions whose outturns a forecast rounds separately. Further positions are rounded as one."""


def reorganisation(read: Reading, fields: Fields) -> ReorganisationStatus:
    """A split, merger, tender or other reorganisation: its options, elections, funding and progress."""
    identifier = fields.binary("action", 32)
    row = read.books.row(Reorganisation, Reorganisation.key(identifier))
    if row is None:
        why = "there is no such reorganisation; 'asset action list ASSET' shows a security's actions"
        if (other := read.books.row(ActionRow, ActionRow.key(identifier))) is not None:
            kind, asset = other.terms.kind.name.lower(), asset_text(other.terms.asset)
            why = f"this action ({kind}) is not a reorganisation; 'asset action list {asset}' shows it"
        raise NoView("unknown_record", why)
    terms, action = row.terms, require_action(read.books, identifier)
    options = tuple(
        OptionLine(
            option, _option_text(terms, option), option == terms.default_option, _decimal(read, terms.asset, units)
        )
        for option, units in enumerate(row.elected, 1)
    )
    needs = amounts_of(read, needs_of(read, row))
    return ReorganisationStatus(
        identifier, kind_of(terms), terms.asset, terms.by, terms.record_day, action.record_ms, terms.is_elective,
        options, needs, row.positions, _status(action, row), next_text(read, action, row),
    )  # fmt: skip


def kind_of(terms: AnnounceReorganisation) -> str:
    return terms.kind.name.lower()


def _status(action: ActionRow, row: Reorganisation) -> str:
    if row.lapsed:
        return "lapsed"
    if action.status in (ActionStatus.RECORDED, ActionStatus.PAYING):
        return "converting"
    return "done" if action.status is ActionStatus.PAID else action.status.name.lower()


def _option_text(terms: AnnounceReorganisation, option: int) -> str:
    def text(each: Outturn) -> str:
        more = " more" if terms.kind is ReorganisationKind.STOCK_DIVIDEND else ""
        prices = [("at", terms.price), ("with fractions paid at", each.fraction_price)]
        priced = "".join(f" {word} {price_text(price)} {asset_text(terms.money)}" for word, price in prices if price)
        return f"{price_text(each.new)}{more} {asset_text(each.asset)} for {each.old}{priced}"

    return " and ".join(text(each) for each in terms.outturns if each.option == option)


def terms_text(read: Reading, terms: AnnounceReorganisation) -> str:
    """Describe what holders get, such as ``2 US0378331005@CSDC for 1``."""
    options = [_option_text(terms, option + 1) for option in range(terms.options)]
    text = options[0] if len(options) == 1 else "; ".join(f"option {n}: {each}" for n, each in enumerate(options, 1))
    text += f", ex-date {day_text(terms.ex_day)}" if terms.ex_day else ""
    limit = "for at most" if terms.kind is ReorganisationKind.TENDER else "on"
    for words, units in ((limit, terms.units), ("if tenders reach", terms.min_units)):
        text += f", {words} {_units(read, terms.asset, units)} units" if units else ""
    return text


def _default_text(terms: AnnounceReorganisation) -> str:
    if terms.default_option:
        return f"other units get option {terms.default_option}"
    return "other rights lapse" if terms.is_mandatory else "other units are kept"


def next_text(read: Reading, action: ActionRow, row: Reorganisation) -> str:
    """Describe a reorganisation's terms, and its next step or its outcome."""
    terms, when = row.terms, time_text(end_ms := elections_end_ms(read.books, action))
    announced = f"elect before {when}; {_default_text(terms)}" if terms.is_elective else f"takes effect at {when}"
    states = {"announced": announced, "converting": "the register is closed", "lapsed": LAPSED_PREFIX + row.lapsed}
    is_in_grace = action.status is ActionStatus.RECORDED and read.block.time_ms < end_ms
    state = f"the register is closed; {announced}" if is_in_grace else states.get(_status(action, row))
    return terms_text(read, terms) + (f"; {state}" if state else "") + waiting_text(read, action)


def waiting_text(read: Reading, action: ActionRow) -> str:
    """Return a clause that says why an action is overdue; empty if it is not, or only lacks its issuer's money."""
    books, identifier, now_ms = read.books, action.terms.id, read.block.time_ms
    if action.record_ms > now_ms or action.status not in (ActionStatus.ANNOUNCED, ActionStatus.RECORDED):
        return ""
    stop = "the end of the market-wide stop" if current_stop(books) else ""
    if action.status is ActionStatus.ANNOUNCED:
        earlier = (f"the earlier action {each.hex()[:16]}" for each, _ in earlier_events(books, identifier, action))
        why = " and ".join(filter(None, [next(earlier, ""), stop])) or "its scheduled task"
    elif action.terms.kind is not ActionKind.REORGANISATION:
        why = stop if action.pay_ms <= now_ms else ""
    elif now_ms < elections_end_ms(books, action):
        why = "the end of its grace period"
    else:
        why = "" if conversion_of(books, identifier) else stop or "other business in its securities"
    return why and WAITING_MARKER + why


def _units(read: Reading, asset: bytes, units: int) -> str:
    return ("-" if units < 0 else "") + amount_text(abs(units), read.decimals(asset))


def _decimal(read: Reading, asset: bytes, units: int) -> str:
    return decimal_text(units, read.decimals(asset))


def amounts_of(read: Reading, amounts: Mapping[bytes, int]) -> tuple[AssetAmount, ...]:
    return tuple(AssetAmount(asset, _decimal(read, asset, amount)) for asset, amount in amounts.items() if amount)


def _change(read: Reading, terms: AnnounceReorganisation, option: int = 0) -> Change:
    return Change(read.books, terms, circulating(read.books, terms.asset), option)


def _by_default(
    read: Reading, terms: AnnounceReorganisation, units: int, held: Iterable[Position], *, with_margin: bool = False
) -> Counter[bytes]:
    """Return the outturns that ``units`` get if their holders make no election. ``held`` lists their positions.

    Each position is rounded separately. Positions beyond ``_MAX_POSITIONS``, and those hidden from the reader, are
    added up and rounded together.
    """
    change, found = _change(read, terms), Counter[bytes]()
    margin = Margin(change)
    for each in islice(held, 0 if terms.kind is ReorganisationKind.PARTIAL_CALL else _MAX_POSITIONS):
        elections = (election_id(terms.id, each.account, option + 1) for option in range(terms.options))
        is_elected = each.spot.bucket is Bucket.ESCROWED and each.spot.reference in elections
        if not is_elected and read.scope.may_read(each.account, terms.asset):
            found.update(change.outturn(each.units))
            units -= each.units
            for credit in margin.add(each, each.units) if with_margin else ():
                found[credit.asset] += credit.amount
    found.update(change.outturn(max(units, 0)))
    return found


def needs_of(read: Reading, row: Reorganisation) -> dict[bytes, int]:
    if row.is_counted:
        return {each.asset: int.from_bytes(each.amount, "big") for each in row.needs}
    terms, tendered, needs = row.terms, sum(row.elected), Counter[bytes]()
    rest_by_option = Counter(dict(enumerate(row.elected, 1)))
    is_prorated = 0 < terms.units < tendered
    for _, each in islice(
        read.books.rows(Election, Election.prefix(terms.id[:16])), 0 if is_prorated else _MAX_POSITIONS
    ):
        if read.scope.may_read(each.account, terms.asset):  # Each election has its own fraction.
            needs.update(_change(read, terms, each.option).outturn(each.units))
            rest_by_option[each.option] -= each.units
    for option, units in rest_by_option.items():
        accepted = units * min(terms.units or tendered, tendered) // (tendered or 1)
        needs.update(_change(read, terms, option).outturn(accepted))
    if terms.is_mandatory:
        rest = circulating(read.books, terms.asset) - tendered
        held = positions_after(read.books, terms.asset, b"")
        needs.update(_by_default(read, terms, rest, held, with_margin=read.block.has(Gate.ONE_COMMIT_POINT)))
        if read.block.has(Gate.ONE_COMMIT_POINT):
            needs.update(forecast_payouts(read.books, _change(read, terms)))
    return {asset: amount for asset, amount in sorted(needs.items()) if asset != terms.asset}


def announced_reorganisations(read: Reading) -> Iterator[tuple[ActionRow, Reorganisation]]:
    for key, _ in read.books.rows(Involved):
        row = read.books.row(Reorganisation, Reorganisation.key(key[17:49]))
        if row is not None and row.terms.asset == key[1:17] and row.step is Step.WAIT:
            yield require_action(read.books, key[17:49]), row


def expected_outturns(
    read: Reading, terms: AnnounceReorganisation, account: bytes, held: int | None = None
) -> Iterator[tuple[int, int, Counter[bytes]]]:
    """Yield (option, units, outturns) for each election of an account, and then for its units without an election.

    Subscription money is deducted from the outturns. ``held`` is the holding that the account is expected to have at
    the reorganisation. If it differs from today's, the units without an election are rounded as one position.
    """
    today = read.books.holding(terms.asset, account).total
    rest = today if held is None else held
    positions = positions_of(read.books, terms.asset, account) if rest == today else ()
    for option in range(1, terms.options + 1) if rest and terms.is_elective else ():
        if (row := read.books.row(Election, Election.key(election_id(terms.id, account, option)))) is not None:
            rest -= row.units
            found = Counter(_change(read, terms, option).outturn(row.units))
            found.subtract({terms.money: row.paid} if row.paid else {})
            yield option, row.units, found
    if rest and terms.is_mandatory:
        yield 0, rest, _by_default(read, terms, rest, positions)
    elif rest:
        yield 0, rest, Counter({terms.asset: rest})


def tasks(read: Reading, accounts: Collection[bytes]) -> Iterator[TaskLine]:
    """Yield the elections that holders may make, and the outturns that an announcing account lacks."""
    for action, row in announced_reorganisations(read):
        terms, end_ms = row.terms, elections_end_ms(read.books, action)
        title = f"{kind_of(terms).replace('_', ' ')} of {read.labels.asset(terms.asset)}"
        for account in sorted(accounts) if terms.is_elective and read.block.time_ms < end_ms else ():
            if [option for option, _, _ in expected_outturns(read, terms, account)] == [0] and account != terms.by:
                what = f"{title}: {terms_text(read, terms)}; {_default_text(terms)}"
                if terms.kind is ReorganisationKind.EXERCISE and not terms.default_option:
                    what += ". If you owe some under an open trade or a repo, you owe their value once they lapse"
                yield TaskLine("elect", terms.id, account, end_ms, what)
        if terms.by in accounts:
            yield from _funding_tasks(read, row, end_ms)


def _funding_tasks(read: Reading, row: Reorganisation, end_ms: int) -> Iterator[TaskLine]:
    """Yield a task for each asset that the announcing account lacks."""
    terms = row.terms
    for asset, need in (dict.fromkeys(_change(read, terms).others, 0) | needs_of(read, row)).items():
        has = paid_in(read, terms, asset) + read.books.holding(asset, terms.by).free
        has -= frozen_amount(read, asset, terms.by)
        if has < max(need, 1):
            lacks = _units(read, asset, need - has) if need else "cash for fractions in"
            what = f"{_change(read, terms).title} lapses unless {read.called(terms.by)} provides {lacks}"
            yield TaskLine("fund_action", terms.id, terms.by, end_ms, f"{what} {read.labels.asset(asset)}")


def paid_in(read: Reading, terms: AnnounceReorganisation, asset: bytes) -> int:
    return amount_in(read.books, asset, terms.by, Spot(Bucket.PAID_IN, terms.id))
