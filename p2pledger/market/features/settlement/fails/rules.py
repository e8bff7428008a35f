"""The rules for a market's fail settings, and for penalty mandates."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import instrument_of
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.calendars import calendar_key, require_calendar
from p2pledger.market.conditions.membership import acting_for
from p2pledger.market.features.settlement.fails.penalty_rows import IndebtedCustomer, Mandate, mandate_id
from p2pledger.market.features.settlement.timing.outages import watch_daily
from p2pledger.market.features.settlement.timing.settings import (
    CategoryRow,
    FailRulesRow,
    fail_rules_of,
    fail_rules_row,
)
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext, Refused, require_account, require_asset
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.fails import (
    AuthorisePenalties,
    SetFailRules,
)
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.rates import BILLION, NO_RATE

_MIN_RETRY_MINUTES: Final = 5


class SetFailRulesRule:
    """Sets a market's penalty rates, retries and buy-in day, or replaces them.

    who may     the calendar's creator
    signed by   by
    needs       a money, of the same currency as before; publishers that exist; each category once, with a rate from 0%
                to 1%; securities of these categories; retries at least 5 minutes apart
    changes     the rules for later attempts to settle; the categories of the securities named
    refuses     not_permitted, unknown_calendar, unknown_asset, unknown_account, bad_fail_rules
    """

    def must_sign(self, books: Books, operation: SetFailRules) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: SetFailRules, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        calendar, market = require_calendar(books, operation.calendar), calendar_key(operation.calendar)
        if acting_for(books, calendar.owner) != operation.by:
            raise Refused(Reason.NOT_PERMITTED, calendar.title)
        if require_asset(books, operation.money).kind is not AssetKind.MONEY:
            raise Refused(Reason.BAD_FAIL_RULES, "penalties are paid in money")
        before = fail_rules_row(books, operation.calendar)
        if before is not None and instrument_of(before.terms.money) != instrument_of(operation.money):
            raise Refused(Reason.BAD_FAIL_RULES, "a market keeps the currency of its reference prices")
        for publisher in operation.publishers:
            require_account(books, publisher)
        if 0 < operation.retry_minutes < _MIN_RETRY_MINUTES:
            raise Refused(Reason.BAD_FAIL_RULES, f"retries are at least {_MIN_RETRY_MINUTES} minutes apart")
        categories = [each.category for each in operation.rates]
        for each in operation.rates:
            if categories.count(each.category) > 1:
                raise Refused(Reason.BAD_FAIL_RULES, f"category {each.category} has two rates")
            if not NO_RATE <= each.rate <= NO_RATE + BILLION // 100:
                raise Refused(Reason.BAD_FAIL_RULES, f"{each.category}: a daily rate is 0% to 1%")
        for named in operation.securities:
            if require_asset(books, named.asset).kind is not AssetKind.SECURITY:
                raise Refused(Reason.BAD_FAIL_RULES, f"{asset_text(named.asset)} is no security")
            if named.category and named.category not in categories:
                raise Refused(Reason.BAD_FAIL_RULES, f"category {named.category} has no rate")

        for named in operation.securities:
            key = CategoryRow.key(market, named.asset)
            books.put(CategoryRow, key, CategoryRow(named.category) if named.category else None)
        terms = replace(operation, securities=())
        watch_daily(books, block, FailRulesRow(terms, before.watched_from_ms if before else 0))


class AuthorisePenaltiesRule:
    """Gives, changes or ends the mandate under which an account's penalties are debited.

    who may     any account owner
    signed by   account
    needs       a market with rules for fails; the money of its penalties, or one in which the account has a mandate or
                debts there
    changes     the mandate; outstanding penalties are collected in the next block
    refuses     not_permitted, unknown_calendar, bad_fail_rules
    """

    def must_sign(self, books: Books, operation: AuthorisePenalties) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: AuthorisePenalties, block: BlockContext) -> None:
        permissions.require(books, block, operation.account, operation.code)
        calendar, rules = require_calendar(books, operation.calendar), fail_rules_of(books, operation.calendar)
        if rules is None:
            raise Refused(Reason.BAD_FAIL_RULES, f"{calendar.title} has no penalties")
        identifier = mandate_id(operation.account, calendar.name, operation.money)
        mandate = books.row(Mandate, Mandate.key(identifier))
        if mandate is None and operation.money != rules.money:
            raise Refused(Reason.BAD_FAIL_RULES, f"penalties are paid in {asset_text(rules.money)}")
        mandate = mandate or Mandate(operation.account, calendar.name, operation.money)
        if any(books.rows(IndebtedCustomer, IndebtedCustomer.prefix(identifier))):
            mandate = replace(mandate, after_customer=IndebtedCustomer.key(identifier))
        books.put(Mandate, Mandate.key(identifier), replace(mandate, daily_limit=operation.daily_limit, after=b""))
        schedule(books, block.time_ms, DueKind.COLLECT_PENALTIES, identifier)
