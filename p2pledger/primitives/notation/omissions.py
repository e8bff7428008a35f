"""Refuses an operation that would give something away, or take everything, only because a term was left out.

An operation encodes an omitted price or quantity as 0, which means "free" or "all". Only its notation shows whether the
author chose that, so the ledger cannot make this check.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from fractions import Fraction
from typing import TYPE_CHECKING, Any, Final

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_text, is_valid_isin
from p2pledger.primitives.notation.descriptions import PlainValue
from p2pledger.primitives.notation.splitting import split_items, split_record
from p2pledger.primitives.schema.schemas import ListOf, Operation, Record
from p2pledger.primitives.text.prices import PRICE_SCALE
from p2pledger.primitives.text.rates import NO_RATE

if TYPE_CHECKING:
    from p2pledger.primitives.market.actions import AnnounceAction
    from p2pledger.primitives.market.cap_table import CancelOptions, GrantOptions
    from p2pledger.primitives.market.orders import Order
    from p2pledger.primitives.market.reorganisations import AnnounceReorganisation
    from p2pledger.primitives.market.repos import OpenRepo

type _Written = Mapping[str, PlainValue]
type _Decimals = Mapping[bytes, int]


def require_stated_terms(operation: Operation, fields: _Written, decimals: _Decimals) -> None:
    """Raise InvalidInput ``missing_field`` if ``fields`` omit a term whose default could cause a loss."""
    if check := _CHECKS.get(type(operation).__name__):
        check(operation, fields, decimals)


def _missing(name: str, why: str, hint: str) -> InvalidInput:
    return InvalidInput(f"field {name} is missing", why=why, hint=hint, code="missing_field")


def _check_action(terms: AnnounceAction, fields: _Written, decimals: _Decimals) -> None:
    if terms.rate != NO_RATE and not terms.year_days:
        why = "without a day count the rate does not apply, and holders would be paid the whole amount"
        raise _missing("year_days", why, "Give days and year_days, such as 1 and 2 for half a year, or a rate of 0%")
    if terms.year_days and terms.rate == NO_RATE and "rate" not in fields:
        raise _missing("rate", "a day count without a rate pays nothing", "Give the annual rate, such as 3%")
    if "rounding" not in fields:
        _require_whole_rights(terms)


def _check_reorganisation(terms: AnnounceReorganisation, fields: _Written, decimals: _Decimals) -> None:
    _require_prices(terms, fields["outturns"], decimals)
    kinds = type(terms.kind)
    if terms.kind is kinds.EXERCISE and "price" not in fields and any(_is_security(x.asset) for x in terms.outturns):
        hint = "Give the subscription price and its money, or a price of 0"
        raise _missing("price", "holders of the rights would get the new units for nothing", hint)
    if terms.kind is kinds.TENDER and "units" not in fields:
        hint = "Give the most units to buy, or 'all'"
        raise _missing("units", "the offeror would have to buy every unit that is tendered", hint)


def _check_grant(terms: GrantOptions, fields: _Written, decimals: _Decimals) -> None:
    if terms.kind is not type(terms.kind).RSU and "price" not in fields:
        hint = "Give the exercise price and its money, a price of 0, or the kind rsu"
        raise _missing("price", "the holder would get the shares for nothing", hint)
    if not terms.conditions and "months" not in fields:
        hint = "Give the months or the conditions of vesting. With 0 months the options vest at once"
        raise _missing("months", "the options would vest at once, and the company could not take them back", hint)


def _check_cancellation(terms: CancelOptions, fields: _Written, decimals: _Decimals) -> None:
    if "quantity" not in fields:
        raise _missing("quantity", "a cancellation cannot be undone", "Give the number of options, or 'all'")


def _check_order(terms: Order, fields: _Written, decimals: _Decimals) -> None:
    powers = type(terms.power)
    if terms.power not in (powers.CLAWBACK, powers.FORCED_TRANSFER) or terms.only:
        return
    if "quantity" not in fields:
        raise _missing("quantity", "the seizure would take everything", "Give the quantity, or 'all'")
    if "asset" not in fields:
        raise _missing("asset", "the seizure would take every asset", "Give the asset, or an empty one ('') for all")


def _check_repo(terms: OpenRepo, fields: _Written, decimals: _Decimals) -> None:
    if terms.kind is not type(terms.kind).PLEDGE and "rate" not in fields:
        raise _missing("rate", "the cash would be lent without interest", "Give the annual repo rate, or 0%")


def _is_security(asset: bytes) -> bool:
    return is_valid_isin(asset_text(asset).partition("@")[0])


def _require_prices(terms: AnnounceReorganisation, written: PlainValue, decimals: _Decimals) -> None:
    [field] = (each for each in terms.form if each.name == "outturns")
    assert isinstance(field, ListOf)
    assert isinstance(field.item, Record)
    for outturn, item in zip(terms.outturns, split_items(field, written), strict=True):
        name = asset_text(outturn.asset)
        if "fraction_price" in split_record(field.item, item) or not _is_security(outturn.asset):
            continue
        scale = Fraction(10) ** (decimals.get(outturn.asset, 0) - decimals.get(terms.asset, 0))
        if (Fraction(outturn.new, outturn.old * PRICE_SCALE) * scale).denominator > 1:
            raise InvalidInput(
                f"this ratio makes fractions of {name}, and their price is missing",
                why="new units are rounded down, so a small holder could get nothing",
                hint="Write the outturn as ASSET,NEW,OLD,FRACTION_PRICE and give the money. A price of 0 forfeits them",
                code="missing_field",
            )


def _require_whole_rights(terms: AnnounceAction) -> None:
    if terms.kind is type(terms.kind).RIGHTS and terms.per and terms.amount % terms.per:
        raise InvalidInput(
            f"this ratio makes fractions of {asset_text(terms.money)}, and their rounding is missing",
            why="fractions of rights are not paid for, so a small holder could get nothing",
            hint="Give one right for each unit and put the ratio into the exercise, or choose a rounding such as down",
            code="missing_field",
        )


_CHECKS: Final[Mapping[str, Callable[[Any, _Written, _Decimals], None]]] = {
    "AnnounceAction": _check_action,
    "AnnounceReorganisation": _check_reorganisation,
    "CancelOptions": _check_cancellation,
    "GrantOptions": _check_grant,
    "OpenRepo": _check_repo,
    "Order": _check_order,
}
"""The operations are recognised by name, to avoid importing their modules."""
