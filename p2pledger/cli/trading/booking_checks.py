"""Compares a draft with the bookings of its signers."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.shared.risks import warn

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.client.api.drafting.drafts import Draft
    from p2pledger.primitives.responses.bookings import BookingWarning
    from p2pledger.primitives.schema.schemas import Operation

SeparateOption = Annotated[
    bool, typer.Option("--separate", help="It is a further deal, although a signer has booked a similar one.")
]


async def warn_of_bookings(
    client: Client, operations: Sequence[Operation], signers: Iterable[bytes]
) -> list[BookingWarning]:
    """Print and return the warnings for the signers whose bookings this client may read."""
    from p2pledger.client.api.checks.booking_warnings import report_bookings

    return await report_bookings(client, operations, signers, warn)


async def check_file(client: Client, draft: Draft, *, allows_similar: bool) -> None:
    """Raise InvalidInput ``already_booked`` for an equal or similar booking; with ``allows_similar``, only warn."""
    from p2pledger.client.api.checks.booking_warnings import report_bookings, require_new_in_file

    operations = draft.transaction.operations
    if allows_similar:
        await warn_of_bookings(client, operations, draft.asked)
    else:
        require_new_in_file(operations, await report_bookings(client, operations, draft.asked, lambda sentence: None))
