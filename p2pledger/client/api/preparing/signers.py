"""Finds the accounts that must sign operations."""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.client.api.generated.signers import SIGNER_FIELDS
from p2pledger.client.api.reading.queries import Queries
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.schema.schemas import Operation


def named_signers(operations: Sequence[Operation], rules: int) -> list[bytes]:
    """Return the accounts that must sign, if the fields name them all and these rules have the operations."""
    accounts = []
    for operation in operations:
        fields = SIGNER_FIELDS.get(operation.code)
        if not fields or (operation.grown > rules and operation.min_rules_version() > rules):
            return []
        for name in fields:
            accounts.append(getattr(operation, name))
    return accounts


async def fetch_required_signers(
    client: Queries, operations: Sequence[Operation], *, may_be_none: bool = False
) -> tuple[bytes, ...]:
    """Return the accounts that must sign in the current state."""
    accounts = (await client.signers([encode(operation.values()) for operation in operations])).statement.accounts
    if not accounts and not may_be_none:
        raise no_signers_error(operations)
    return tuple(accounts)


def no_signers_error(operations: Sequence[Operation] = ()) -> InvalidInput:
    """Return the error for operations of which no signer is known."""
    from p2pledger.primitives.market.escrow import FulfilEscrow

    if operations and all(isinstance(each, FulfilEscrow) for each in operations):
        hint = "As 'signers', name the escrow's signers who sign. If the escrow has none, name any account of yours"
        return InvalidInput("no signer is given for fulfilling the escrow", hint=hint, code="no_signers")
    hint = "Check the operation's identifiers and assets"
    if len(operations) == 1 and (grant := getattr(operations[0], "grant", "")):
        return InvalidInput(f"the share class has no grant {grant}", hint=hint, code="no_signers")
    return InvalidInput("the operation refers to a record that does not exist", hint=hint, code="no_signers")
