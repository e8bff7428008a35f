"""Refuses an operation that omits a term whose default would be wrong in its market.

These are the day count of a repo agreement, the unit in which the order book of a bond quotes its prices, and the
hours of a book.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from p2pledger.client.api.checks.unit_prices import PAR_PERCENT, explain_doubtful_prices
from p2pledger.client.api.preparing.register_calendars import has_record
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.repos import AgreeRepoTerms
from p2pledger.primitives.market.trading import SetBook
from p2pledger.primitives.names import asset_text

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.primitives.schema.schemas import Operation

_ACTUAL_365_CURRENCIES: Final = frozenset({"AUD", "CAD", "CNY", "GBP", "HKD", "JPY", "NZD", "SGD"})
"""The currencies whose repo markets count a year as 365 days. Those of the euro and the dollar count 360.

They agree with the overnight indexes in OpenGamma Strata's OvernightIndexData.csv, and for CNY with the repo fixing
in QuantLib's ChinaFixingRepo.
"""


async def require_conventions(
    client: Client, operations: Sequence[Operation], written: Sequence[Mapping[str, Any]]
) -> None:
    """Raise InvalidInput ``missing_field`` if a new repo agreement or order book leaves its convention in doubt."""
    for operation, fields in zip(operations, written, strict=True):
        if isinstance(operation, AgreeRepoTerms) and fields.get("year_days") is None:
            currency = asset_text(operation.money).partition("@")[0]
            if currency not in _ACTUAL_365_CURRENCIES and not await has_record(client, operation):
                why = f"interest in {currency} may count a year as 360 days or as 365"
                hint = "Give the day count, such as --year-days 360 for euros and dollars"
                raise InvalidInput("field year_days is missing", why=why, hint=hint, code="missing_field")
        elif isinstance(operation, SetBook) and not await has_record(client, operation):
            if fields.get("quoted_per") is None:
                await require_unit_quotes(client, operation.security)
            if fields.get("timetable") is None:
                why = "the book would not close by itself, so a day order could fill on a later day"
                hint = "Give one such as '09:00 continuous, 17:00 closed', or '' if you close the book yourself"
                raise InvalidInput("field timetable is missing", why=why, hint=hint, code="missing_field")


async def require_unit_quotes(client: Client, security: bytes) -> None:
    """Raise InvalidInput ``missing_field`` if a price in percent would be misread in a book that quotes one unit."""
    if doubts := await explain_doubtful_prices(client, [(security, PAR_PERCENT)]):
        hint = "Give the units for which a price is quoted: 1, or 100 for prices in percent of a face value of 1"
        raise InvalidInput("field quoted_per is missing", why=doubts[0], hint=hint, code="missing_field")
