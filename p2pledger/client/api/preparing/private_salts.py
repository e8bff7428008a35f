"""Gives derived salts their random part, so that nobody can compute an identifier from a guess of its terms."""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, cast

from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.schema.salts import SHARED_BYTES, TAIL_BYTES, has_public_salt

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.primitives.schema.schemas import Operation


async def with_private_salts(client: Client, operations: Iterable[Operation]) -> list[Operation]:
    """Return operations that are ready to be signed. Rules version 9 knows a repeat only by its public salt."""
    made = list(operations)
    for at, operation in enumerate(made):
        if has_public_salt(operation) and await client.signing_clock.is_in_force(Gate.PRIVATE_IDENTIFIERS):
            from p2pledger.primitives.market.repeats import has_derived_salt  # A transfer loads no market schemas.

            if has_derived_salt(salted := cast("Any", operation)):  # Otherwise the ledger would miss a repeat.
                made[at] = replace(salted, salt=salted.salt[:SHARED_BYTES] + os.urandom(TAIL_BYTES))
    return made
