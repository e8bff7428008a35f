"""The checks of new operations against the ledger's records, which commands, the library and scenarios share."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, cast

from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.primitives.market.contracts import AgreeContract
    from p2pledger.primitives.market.trading import EnterTradingOrder
    from p2pledger.primitives.schema.schemas import Operation

ANNOUNCING: Final = frozenset(
    {
        "AnnounceAction",
        "AnnounceReorganisation",
        "CallVote",
        "OpenCampaign",
        "OpenOffering",
        "ServiceBond",
        "WithdrawAction",
    }
)
DATED: Final = frozenset(
    {
        "AgreeContract",
        "AgreeRepoTerms",
        "AnnounceAction",
        "AnnounceReorganisation",
        "CallVote",
        "ServiceBond",
        "SetCalendar",
    }
)
_WITH_CONVENTIONS: Final = frozenset({"AgreeRepoTerms", "SetBook"})
BIDDING: Final = frozenset({"EnterTradingOrder", "PlaceOffer", "SendQuote"})
PRICING: Final = frozenset(
    {"CorrectValue", "OpenCampaign", "OpenOffering", "PublishValue", "SendQuote", "SetFaceValue"}
)
"""The operations are recognised by name, so that a transfer loads neither their schemas nor their checks."""
WITH_CHECKED_TERMS: Final = ANNOUNCING | DATED | _WITH_CONVENTIONS | BIDDING | PRICING


async def with_confirmed_terms(
    client: Client, operations: Sequence[Operation], written: Sequence[Mapping[str, Any]]
) -> list[Operation]:
    """Return the operations of one transaction, which were parsed from ``written``, ready to be signed.

    Raises InvalidInput ``identifier_used``, ``missing_field``, ``old_rules`` or ``risk_not_accepted``.
    """
    kinds = {type(each).__name__ for each in operations}
    if WITH_CHECKED_TERMS.isdisjoint(kinds):
        return list(operations)
    if not PRICING.isdisjoint(kinds):
        from p2pledger.client.api.checks.unit_prices import confirm_unit_prices

        await confirm_unit_prices(client, operations)
    await require_safe_bids(client, operations)
    await require_bounded_sales(client, operations)
    await require_no_mirror(client, operations)
    if not _WITH_CONVENTIONS.isdisjoint(kinds):
        from p2pledger.client.api.checks.conventions import require_conventions

        await require_conventions(client, operations, written)
    if not DATED.isdisjoint(kinds):
        from p2pledger.client.api.preparing.register_calendars import with_register_calendars

        operations = await with_register_calendars(client, operations, written)
    if not ANNOUNCING.isdisjoint(kinds):
        from p2pledger.client.api.checks.announcements import with_checked_announcements

        return await with_checked_announcements(client, operations, written)
    return list(operations)


async def confirm_drafted(client: Client, operations: Sequence[Operation]) -> None:
    """Refuse a draft's operations if they repeat what has settled since it was prepared.

    Raises InvalidInput ``identifier_used`` or ``risk_not_accepted``.
    """
    await require_no_mirror(client, operations)
    if not ANNOUNCING.isdisjoint(type(each).__name__ for each in operations):
        from p2pledger.client.api.checks.announcements import confirm_drafted_announcements

        await confirm_drafted_announcements(client, operations)


async def require_no_mirror(client: Client, operations: Sequence[Operation]) -> None:
    """Raise InvalidInput ``identifier_used`` for a contract that its other side has agreed, unless the ledger would."""
    contracts = [cast("AgreeContract", each) for each in operations if type(each).__name__ == "AgreeContract"]
    if contracts and not await client.signing_clock.is_in_force(Gate.CONTRACTS_AGREED_ONCE):
        from p2pledger.client.api.checks.repeats import require_not_agreed

        for each in contracts:
            await require_not_agreed(client, each)


async def require_bounded_sales(client: Client, operations: Sequence[Operation]) -> None:
    """Raise InvalidInput ``missing_field`` for a sale at any price. The ledger refuses only such a purchase."""
    orders = [cast("EnterTradingOrder", each) for each in operations if type(each).__name__ == "EnterTradingOrder"]
    for book in {order.book for order in orders if not order.price and order.side.name == "SELL"}:
        from p2pledger.client.api.preparing.book_names import fetch_book_by_id

        if not (await fetch_book_by_id(client, book)).price_limit:
            why = "the book has no price limit, so the order would sell at any price"
            hint = "Give the lowest price that you accept"
            raise InvalidInput("a market sale needs a price", why=why, hint=hint, code="missing_field")


async def require_safe_bids(client: Client, operations: Sequence[Operation]) -> None:
    """Raise InvalidInput ``old_rules`` for a bid that would outlive a coupon, if the ledger would not end it then."""
    bids = [each for each in operations if type(each).__name__ in BIDDING]
    if bids and not await client.signing_clock.is_in_force(Gate.COUPONS_OUTDATE_PRICES):
        from p2pledger.client.api.checks.coupon_bids import require_expiry_before_coupons

        await require_expiry_before_coupons(client, bids)
