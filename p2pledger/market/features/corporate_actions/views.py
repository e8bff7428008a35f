"""Views of an asset's corporate actions, and of a party's income from all actions."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator
from itertools import islice

from p2pledger.market.conditions.bonus_issues import claimed_bonus
from p2pledger.market.conditions.corporate_actions import (
    ActionRow,
    ActionStatus,
    Entitled,
    OpenAction,
    actions_of,
    payment_for,
    require_action,
)
from p2pledger.market.conditions.instruments import circulating
from p2pledger.market.conditions.own_accounts import is_own_account
from p2pledger.market.features.corporate_actions.forecast_units import UnitsForecast
from p2pledger.market.features.corporate_actions.reorganisation_rows import Reorganisation
from p2pledger.market.features.corporate_actions.reorganisation_views import kind_of, next_text, waiting_text
from p2pledger.market.features.corporate_actions.servicing import GRACE_MS
from p2pledger.market.features.obligations.views import owed_to
from p2pledger.market.features.settlement.indexes import MARKET_CLAIMS
from p2pledger.market.reading.access import PAGE, NoView, Reading
from p2pledger.market.reading.budget import cursor_of, page_of
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX, Fields
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.pages import ActionsPage, IncomePage
from p2pledger.primitives.responses.views import ActionLine, Actions, Income, IncomeLine
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.primitives.text.dates import day_text, time_text
from p2pledger.primitives.text.rates import rate_text


def actions(read: Reading, fields: Fields) -> Actions:
    """The 1,000 corporate actions of an asset with the latest record dates."""
    asset = fields.binary("asset", 16)
    return Actions(asset, tuple([line for _, line in islice(_action_lines(read, asset), PAGE)]))


def actions_page(read: Reading, fields: Fields) -> ActionsPage:
    """A page of the corporate actions of an asset, the latest record date first."""
    asset = fields.binary("asset", 16)
    lines = dict(_action_lines(read, asset))
    positions = {line.action: position for position, line in lines.items()}
    return ActionsPage(asset, *page_of(lines.values(), lambda line: positions[line.action], cursor_of(fields)))


def _action_lines(read: Reading, asset: bytes) -> Iterator[tuple[bytes, ActionLine]]:
    """Yield each action with its position, in order."""
    if read.books.asset(asset) is None:
        raise NoView("unknown_asset", f"there is no asset {asset_text(asset)}")
    found = [(identifier, require_action(read.books, identifier)) for identifier in actions_of(read.books, asset)]
    found.sort(key=lambda each: (-each[1].record_ms, each[0]))
    for identifier, row in found:
        yield (U64_MAX - row.record_ms).to_bytes(8, "big") + identifier, _line(read, identifier, row)


def _line(read: Reading, identifier: bytes, row: ActionRow) -> ActionLine:
    terms, changing = row.terms, read.books.row(Reorganisation, Reorganisation.key(identifier))
    return ActionLine(
        identifier,
        terms.kind.name.lower() if changing is None else kind_of(changing.terms),
        row.status.name.lower(),
        read.decimals(terms.asset),
        terms.per,
        terms.money,
        read.decimals(terms.money),
        terms.amount,
        f"{rate_text(terms.rate)} for {terms.days} / {terms.year_days} of a year" if terms.year_days else "",
        terms.record_day,
        row.pay_ms,
        row.due,
        row.paid_in,
        row.paid,
        row.holders,
        _next(read, row) + waiting_text(read, row) if changing is None else next_text(read, row, changing),
    )


def _next(read: Reading, row: ActionRow) -> str:
    """Describe an action's next step, for the holders and the issuer."""
    is_redemption = row.terms.kind is ActionKind.REDEMPTION
    match row.status:
        case ActionStatus.ANNOUNCED if is_redemption:
            return f"its units are exchanged for money from {time_text(row.pay_ms)} on"
        case ActionStatus.PAYING if is_redemption:
            left = amount_text(circulating(read.books, row.terms.asset), read.decimals(row.terms.asset))
            return f"{left} units are left; each is paid at the first settlement time at which it is free"
        case ActionStatus.ANNOUNCED:
            return f"who holds it at the end of {day_text(row.terms.record_day)} is paid"
        case ActionStatus.RECORDING:
            return "its holders are being written down"
        case ActionStatus.RECORDED if row.missing and (not row.is_drawn or row.pay_ms <= read.block.time_ms):
            return missing_text(read, row)
        case ActionStatus.RECORDED:
            return f"all holders are paid from {time_text(row.pay_ms)} on"
        case ActionStatus.PAYING:
            return f"{row.holders:,} holders are still to be paid"
        case ActionStatus.PAID if row.total:
            return f"it was paid pro rata; {read.called(row.terms.by)} owed the holders the rest as obligations"
    return ""


def lacking(read: Reading, row: ActionRow) -> bool:
    """Return whether the issuer must add money for an action, because the ledger cannot draw the missing amount.

    Only the issuer may learn this before the payment date.
    """
    if row.is_drawn and row.pay_ms > read.block.time_ms:
        return row.missing > read.books.holding(row.terms.money, row.terms.by).free
    return bool(row.missing)


def missing_text(read: Reading, row: ActionRow) -> str:
    """Describe the amount that the issuer has yet to pay in, and when the holders are then paid."""
    missing = f"{amount_text(row.missing, read.decimals(row.terms.money))} {asset_text(row.terms.money)}"
    when = "at once" if row.pay_ms <= read.block.time_ms else f"from {time_text(row.pay_ms)} on"
    text = f"{read.called(row.terms.by)} has to pay in {missing} more; then all holders are paid {when}"
    if row.pay_ms <= read.block.time_ms and read.block.has(Gate.UNFUNDED_INCOME_IS_OWED):
        text += f"; otherwise pro rata from {time_text(row.pay_ms + GRACE_MS)} on"
    return text


def unpaid_actions(read: Reading) -> Iterator[tuple[bytes, ActionRow]]:
    """Yield the actions that are neither paid nor withdrawn, with their identifiers, ordered by asset."""
    for key, _ in read.books.rows(OpenAction):
        row = require_action(read.books, key[17:49])
        if not row.ended_ms:
            yield key[17:49], row


def income(read: Reading, fields: Fields) -> Income:
    """List the income due to a party's accounts, next payment first, in at most 1,000 lines.

    Before the record date ends, current holdings count, as earlier reorganisations will change them. Income that
    trades pass on is listed for its recipient.
    """
    party = fields.binary("party", 32)
    accounts = read.accounts_for("the income of", party)
    lines = [*income_lines(read, accounts), *islice(_owed_lines(read, accounts), PAGE)]
    return Income(party, read.name(party), tuple(sorted(lines, key=_position)[:PAGE]))


def income_page(read: Reading, fields: Fields) -> IncomePage:
    """A page of the income that is due to the accounts of a party, the next payment first."""
    party = fields.binary("party", 32)
    accounts = read.accounts_for("the income of", party)
    lines = sorted([*income_lines(read, accounts), *_owed_lines(read, accounts)], key=_position)
    return IncomePage(party, read.name(party), *page_of(lines, _position, cursor_of(fields)))


def _position(line: IncomeLine) -> bytes:
    return line.pay_ms.to_bytes(8, "big") + line.asset + line.account


def _owed_lines(read: Reading, accounts: Collection[bytes]) -> Iterator[IncomeLine]:
    """Yield income that has become an obligation. An obligation records no units."""
    for _, _, debt in owed_to(read.books, accounts):
        row = read.books.row(ActionRow, ActionRow.key(debt.reference))
        if row is not None and debt.asset == row.terms.money:
            what = f"{read.called(debt.debtor)} owes {'it' if debt.amount <= U64_MAX else 'more than this'}"
            line = _income_line(read, debt.reference, row, debt.creditor, 0, what)
            yield replace(line, amount=min(debt.amount, U64_MAX), is_fixed=True)


def income_lines(read: Reading, accounts: Collection[bytes]) -> list[IncomeLine]:
    """Return all income that is due to these accounts, unsorted."""
    passed: Counter[tuple[bytes, bytes]] = Counter()
    lines = []
    for key, claim in read.indexed(MARKET_CLAIMS, set(accounts)):
        identifier, row = key[37:69], require_action(read.books, key[37:69])
        if row.terms.kind is ActionKind.REORGANISATION:
            bonus = claimed_bonus(read.books, row.terms.asset, identifier, claim.units)[row.terms.asset]
            if bonus and claim.creditor in accounts:
                what = f"{read.called(claim.debtor)} bought without the bonus units, and has to pass them on"
                line = _income_line(read, identifier, row, claim.creditor, claim.units, what)
                lines.append(replace(line, amount=min(bonus, U64_MAX)))
        elif not row.ended_ms:
            units = UnitsForecast(read, row).claimed(claim.units)
            passed[identifier, claim.debtor] -= units
            passed[identifier, claim.creditor] += units
        elif claim.creditor in accounts and row.status is ActionStatus.PAID:
            what = f"it was paid, and {read.called(claim.debtor)} has to pass it on"
            lines.append(_income_line(read, identifier, row, claim.creditor, claim.units, what))
    for identifier, row in unpaid_actions(read):
        forecast = UnitsForecast(read, row)
        for account in accounts:
            units = units_due(read, forecast, row, account) + passed[identifier, account]
            if units > 0:
                note = ", on the units after earlier reorganisations" * bool(forecast.earlier)
                what = _next(read, row) + note + waiting_text(read, row)
                lines.append(_income_line(read, identifier, forecast.action, account, units, what))
    return lines


def units_due(read: Reading, forecast: UnitsForecast, row: ActionRow, account: bytes) -> int:
    """Return the units for which an account is still to be paid."""
    written = read.books.row(Entitled, Entitled.key(row.terms.id, account))
    if written is not None:
        return 0 if account <= row.paid_to else written.units
    if is_own_account(read.books, read.block, row.terms, account):
        return 0
    return 0 if account <= row.recorded_to else forecast.held(account)


def _income_line(read: Reading, identifier: bytes, row: ActionRow, account: bytes, units: int, what: str) -> IncomeLine:
    terms = row.terms
    return IncomeLine(
        account,
        identifier,
        terms.asset,
        read.decimals(terms.asset),
        units,
        terms.money,
        read.decimals(terms.money),
        payment_for(terms, units),
        row.pay_ms,
        row.status is not ActionStatus.ANNOUNCED and terms.kind is not ActionKind.REDEMPTION,
        what,
    )
