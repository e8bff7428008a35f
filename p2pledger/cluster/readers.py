"""Builds the votes by which register keepers open or close read access (``market/reading/readers.py``)."""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.client.access.remote import table_rows
from p2pledger.client.api.client import Client
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.claims import topic_key
from p2pledger.market.conditions.rulebook import BOOK
from p2pledger.market.reading.readers import ENTITLED, READERS
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.parties import IssueClaim, RevokeClaim, TrustIssuer
from p2pledger.primitives.schema.schemas import Operation


async def decision(client: Client, keepers: Sequence[bytes], *, closed: bool) -> list[Operation]:
    """Return the operations by which register keepers vote to restrict read access, or withdraw that vote.

    Keepers that already vote that way get no operation. The keepers sign the result together. Raises InvalidInput for a
    member that keeps no register, or is not trusted to vote.
    """
    listed = {line.account: line for line in (await client.readers()).statement.keepers}
    operations: list[Operation] = []
    for keeper in keepers:
        if keeper not in listed:
            names = ", ".join(line.name for line in listed.values())
            who = (await client.party(keeper)).name or keeper.hex()[:16]
            raise InvalidInput(f"{who} keeps no register", hint=f"Register keepers: {names}", code="no_keeper")
    undecided = [keeper for keeper in keepers if listed[keeper].wants_closed is not closed]
    if not closed:
        return [RevokeClaim(keeper, keeper, READERS) for keeper in undecided]
    _, tables = await table_rows(client, (Table.TRUSTED,))
    for keeper in undecided:
        if topic_key(READERS) + keeper not in tables[Table.TRUSTED]:
            operations.append(TrustIssuer(await _truster(client, keepers), READERS, keeper, True))
        operations.append(IssueClaim(keeper, keeper, READERS, ENTITLED))
    return operations


async def _truster(client: Client, keepers: Sequence[bytes]) -> bytes:
    """Return the first keeper whose role lets it authorise claim issuers. Raises InvalidInput if there is none."""
    roles = {role.value for role in BOOK["trust_issuer"].roles}
    for keeper in keepers:
        if roles & set((await client.party(keeper)).roles):
            return keeper
    raise InvalidInput(
        "this register keeper is not yet authorised to vote for restricting read access",
        why=f"only these roles can authorise it: {', '.join(sorted(roles))}",
        hint=f"One of them runs: p2pledger party claim trust --by ITSELF --topic {READERS} --issuer KEEPER",
        code="not_trusted",
    )
