"""Warns the signers of a draft that may repeat one of their bookings."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from p2pledger.client.api.client import Client, RequestFailed
from p2pledger.primitives.market.drafts import encode_operations
from p2pledger.primitives.responses.bookings import BookingWarning
from p2pledger.primitives.schema.forms import Operation, operation_name
from p2pledger.primitives.text.display import escape_invisible


async def report_bookings(
    client: Client, operations: Sequence[Operation], signers: Iterable[bytes], warn: Callable[[str], None]
) -> list[BookingWarning]:
    """Report and return the warnings for the signers whose bookings this client may read."""
    found: list[BookingWarning] = []
    has_deal = any(operation_name(type(each)) in ("affirm", "open_repo", "agree_contract") for each in operations)
    for signer in signers if has_deal else ():
        try:
            found += (await client.booking_warnings(signer, encode_operations(operations))).statement.lines
        except RequestFailed as error:
            if error.code not in ("not_entitled", "unknown_view", "unknown_account"):
                raise
    for sentence in dict.fromkeys(each.sentence for each in found if each.sentence):
        warn(escape_invisible(sentence))
    return found
