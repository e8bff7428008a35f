"""Compares a draft with the bookings of its signers."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.shared.risks import warn

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.client.api.drafts import Draft
    from p2pledger.primitives.responses.bookings import BookingWarning
    from p2pledger.primitives.schema.forms import Operation

SeparateOption = Annotated[
    bool, typer.Option("--separate", help="The file is a further deal, although equal terms are booked.")
]


async def warn_of_bookings(
    client: Client, operations: Sequence[Operation], signers: Iterable[bytes]
) -> list[BookingWarning]:
    """Print and return the warnings for the signers whose bookings this client may read."""
    from p2pledger.client.api.booking_warnings import report_bookings

    return await report_bookings(client, operations, signers, warn)


async def check_file(client: Client, draft: Draft, *, allows_equal: bool) -> None:
    """Warn of similar bookings, and raise InvalidInput ``already_booked`` for an equal one."""
    from p2pledger.client.api.booking_warnings import require_new_in_file

    warnings = await warn_of_bookings(client, draft.transaction.operations, draft.asked)
    if not allows_equal:
        require_new_in_file(draft.transaction.operations, warnings)
