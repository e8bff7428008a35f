"""Reports the proposal that a change signed with node keys has become."""

from __future__ import annotations

from typing import TYPE_CHECKING

from p2pledger.cli.output import echo

if TYPE_CHECKING:
    from p2pledger.client.access.remote import RemoteNetwork


def print_time_lock(remote: RemoteNetwork, node: str, message: bytes) -> None:
    """Say when the change that ``message`` approves takes effect, if the ledger has entered it as a proposal."""
    from contextlib import suppress

    import trio

    from p2pledger.cli.governance.proposal_text import standing_text
    from p2pledger.market.features.governance.node_keys import proposal_id
    from p2pledger.primitives.errors import P2PLedgerError

    async def query() -> None:
        with suppress(P2PLedgerError):  # Without voted_powers there is none. The change is final either way.
            async with remote.connect(node=node) as client:
                line = (await client.proposal(identifier=proposal_id(message))).statement.proposal
                waits = "; it waits for the voted time lock" if line.status.is_pending else ""
                echo(f"proposal {line.number}: {standing_text(line)}{waits}")

    trio.run(query)
