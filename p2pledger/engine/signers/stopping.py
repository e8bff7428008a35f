"""Stops the processes of external signers when their owner exits, without waiting for the garbage collector."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import trio

from p2pledger.primitives.keys import Keypair

_STOP_TIMEOUT_S: Final = 2.0
"""How long to wait for signers to stop. One that still owes an answer stops later, in its thread."""


async def stop_signers(keypairs: Iterable[Keypair]) -> None:
    """Stop the external signers among these keys, also in a cancelled task."""
    for keypair in keypairs:
        if keypair.is_external:
            from p2pledger.engine.signers.external import ExternalSigner

            if isinstance(keypair, ExternalSigner):
                with trio.CancelScope(shield=True, deadline=trio.current_time() + _STOP_TIMEOUT_S):
                    await trio.to_thread.run_sync(keypair.close, abandon_on_cancel=True)
