"""Refuses a corporate action that would take fractions from its holders only because a term was left out.

An operation encodes an omitted fraction price as 0, which forfeits the fractions. Only its notation shows whether the
announcer chose that, so the ledger cannot make this check.
"""

from __future__ import annotations

from collections.abc import Mapping
from fractions import Fraction
from typing import TYPE_CHECKING, Final, cast

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_text, is_valid_isin
from p2pledger.primitives.notation.descriptions import PlainValue
from p2pledger.primitives.notation.splitting import split_items, split_record
from p2pledger.primitives.schema.forms import ListOf, Operation, Record
from p2pledger.primitives.text.prices import PRICE_SCALE

if TYPE_CHECKING:
    from p2pledger.primitives.market.actions import AnnounceAction
    from p2pledger.primitives.market.reorganisations import AnnounceReorganisation

_REORGANISATION: Final = "AnnounceReorganisation"
_ACTION: Final = "AnnounceAction"
"""The operations are recognised by name, to avoid importing their modules."""


def require_fraction_terms(
    operation: Operation, fields: Mapping[str, PlainValue], decimals: Mapping[bytes, int]
) -> None:
    """Raise InvalidInput ``missing_field`` if an action makes fractions of a security, and ``fields`` ignore them."""
    name = type(operation).__name__
    if name == _REORGANISATION:
        _require_prices(cast("AnnounceReorganisation", operation), fields["outturns"], decimals)
    elif name == _ACTION and "rounding" not in fields:
        _require_whole_rights(cast("AnnounceAction", operation))


def _require_prices(terms: AnnounceReorganisation, written: PlainValue, decimals: Mapping[bytes, int]) -> None:
    [field] = (each for each in terms.form if each.name == "outturns")
    assert isinstance(field, ListOf)
    assert isinstance(field.item, Record)
    for outturn, item in zip(terms.outturns, split_items(field, written), strict=True):
        name = asset_text(outturn.asset)
        if "fraction_price" in split_record(field.item, item) or not is_valid_isin(name.partition("@")[0]):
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
