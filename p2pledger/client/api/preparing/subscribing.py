"""Completes and checks the operations on an offering from its terms. The offering is given by its whole identifier."""

from __future__ import annotations

from collections.abc import Mapping
from hashlib import sha256
from typing import TYPE_CHECKING, Any

from p2pledger.client.api.preparing.book_names import resolve_account
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.notation.values import Names, parse_scalar
from p2pledger.primitives.schema.fields import Reference
from p2pledger.primitives.text.amounts import parse_amount

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.primitives.responses.offerings import OfferingLine


async def _fetch_offering(client: Queries, identifier: object) -> OfferingLine:
    return (await client.offering(parse_scalar(Reference("offering"), identifier, Names()))).statement


async def convert_quantities(client: Queries, operation: str, fields: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of a subscription or bid in smallest units. People write whole units of the security."""
    given = dict(fields)
    if operation.replace("-", "_") not in ("subscribe", "bid_rate") or not given.get("offering"):
        return given
    for name in ("quantity", "net_long"):
        if name in given and not str(given[name]).endswith(" units"):
            line = await _fetch_offering(client, given["offering"])
            try:
                decimals = len(line.quantity.partition(".")[2])
                given[name] = f"{parse_amount(str(given[name]), decimals, asset_text(line.security))} units"
            except InvalidInput as error:
                error.where = name
                raise
    return given


async def require_reveal_due(client: Queries, names: Names, fields: Mapping[str, Any]) -> None:
    """Refuse to send a lottery's secret that the ledger would reject, since a refused transaction is public too."""
    if fields.get("offering") and fields.get("by"):
        line = await _fetch_offering(client, fields["offering"])
        if line.secret_due_from != resolve_account(names, fields["by"]):
            due = line.secret_due_from and (names.name_of(line.secret_due_from) or line.secret_due_from.hex())
            why = f"it is the turn of {due} to reveal a secret" if due else f"the offering is {line.status}"
            hint = "'p2pledger party tasks' shows when it is due"
            raise InvalidInput(
                "this party's secret is not due to be revealed, so it was not sent",
                why=why,
                hint=hint,
                code="wrong_time",
            )
        secret = fields.get("secret") and parse_scalar(Reference("secret"), fields["secret"], Names())
        if secret and sha256(secret).digest() != line.secret_hash:
            why = f"the offering expects the secret whose hash is {line.secret_hash.hex()}"
            raise InvalidInput(
                "this secret does not match the offering's hash, so it was not sent", why=why, code="wrong_secret"
            )
