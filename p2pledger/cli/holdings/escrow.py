"""p2pledger account escrow secret: the status and secret of a hash lock."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.output import command
from p2pledger.cli.shared.views import Query, emit_response, time_text
from p2pledger.primitives.codec import U64_MAX

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.escrow import HashLock


@command
def secret(
    escrow: Annotated[str, typer.Argument(metavar="ESCROW", help="The escrow's identifier, or a unique prefix of it.")],
    query: Query,
) -> None:
    """Show the status of a hash-locked escrow, and its secret once it is claimed or fulfilled."""
    from p2pledger.client.api.preparing.references import resolve_identifier

    async def fetch(client: Queries, _: Names) -> Viewed[HashLock]:
        return await client.hash_lock(await resolve_identifier(client, "escrow", escrow))

    answer, _ = query.read(fetch)
    if query.as_json:
        emit_response("hash_lock", answer)
        return
    lock = answer.statement
    print(f"status    {lock.status}")
    print(f"deadline  {'none' if lock.expires_ms == U64_MAX else time_text(lock.expires_ms)}")
    print(f"hash      {lock.preimage_hash.hex()}")
    print(f"secret    {lock.preimage.hex() or 'none is recorded'}")
