"""Replicates your own state machine with Byzantine fault tolerance (docs/start/replication.md).

    await ledger.market.open_channel(owner="broker-1", channel="store", writers=["broker-2"])
    async with replicate(ledger, Store(), owner="broker-1", channel="store", by="broker-2") as replica:
        result = await replica.submit(b"colour=green", once="request-17")

The ledger orders the entries of a channel. Each replica verifies them against the validators' certificates, and applies
them to its own copy of the state machine. ``replicate`` runs the machine on the caller's loop, Trio or asyncio.
``sync.replicate`` and ``aio.replicate`` take the same arguments, and run it in the ledger's thread.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import TYPE_CHECKING

from p2pledger.client.api.ledger import Ledger
from p2pledger.client.light.client import LightClient
from p2pledger.client.replica.entries import Diverged, EntriesPruned, Entry, MachineFailed, ReplicaStopped
from p2pledger.client.replica.hosting import host_in_asyncio
from p2pledger.client.replica.link import Payment, resolve_verified_account
from p2pledger.client.replica.replica import LoopBridge, Replica, ReplicaStatus, Settings, open_replica
from p2pledger.client.replica.state import Disagreement, StateMachine
from p2pledger.engine.rpc.connection import TimedOut
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger import aio

__all__ = [
    "Disagreement",
    "Diverged",
    "EntriesPruned",
    "Entry",
    "MachineFailed",
    "Payment",
    "Replica",
    "ReplicaStatus",
    "ReplicaStopped",
    "StateMachine",
    "TimedOut",
    "account_id",
    "replicate",
]


def replicate[MachineT: StateMachine](
    ledger: Ledger | aio.Ledger,
    machine: MachineT,
    *,
    owner: str,
    channel: str,
    by: str = "",
    directory: str | Path | None = None,
    start_from: bytes = b"",
    witnesses: Sequence[str] | None = None,
    checkpoint_every: int = 1_000,
    save_every_s: float = 5.0,
    timeout_s: float = 60.0,
    trust_node: bool = False,
    version: int = 0,
    migrations: Mapping[int, Callable[[bytes], bytes]] | None = None,
    share_directory: bool = False,
    trusted_block: str = "",
) -> AbstractAsyncContextManager[Replica[MachineT]]:
    """Run a replica of ``machine``, a new object in its initial state, for an ``async with`` block.

    The block begins when the replica has caught up, within ``timeout_s``. ``by`` is the author of its entries; without
    one it only follows. ``directory`` keeps a snapshot, written every ``save_every_s``. ``start_from`` is the export of
    another replica, used if it is newer. After every ``checkpoint_every`` entries the replica publishes a digest of
    its state. It stops if more than half of the ``witnesses`` agree on another; by default the owner and the writers.
    ``trust_node`` applies entries a block earlier and without certificates, on the word of the ledger's only node.
    ``trusted_block`` pins a recent block as "HEIGHT:HASH", as for ``LightClient``.

    ``version`` is that of the state machine. Only digests of the same version are compared. A snapshot of another
    version is used only if ``migrations`` has a function for that version, which converts it for ``restore``.
    With ``share_directory``, several workers start from one directory, and one of them at a time saves to it.

    A replica that stops cancels the block, which then raises ReplicaStopped, or InvalidInput ``unknown_channel`` or
    ``not_entitled``. Engines other than simplex raise InvalidInput ``wrong_engine``.
    """
    settings = Settings(
        owner,
        channel,
        by,
        directory,
        start_from,
        witnesses,
        checkpoint_every,
        save_every_s,
        timeout_s,
        trust_node,
        version,
        migrations,
        share_directory,
        trusted_block,
    )
    opening = open_replica(*_bridged(ledger), machine, settings)
    return opening if isinstance(ledger, Ledger) else host_in_asyncio(opening, ledger.run_trio)


async def account_id(ledger: Ledger | aio.Ledger, name: str) -> bytes:
    """Return a party's account id, as it appears in channel entries and transfers.

    Raises InvalidInput ``unknown_account``.
    """
    inner, bridge = _bridged(ledger)
    return await bridge(lambda: resolve_verified_account(inner.client, LightClient(inner.client.genesis), name))


def _bridged(ledger: Ledger | aio.Ledger) -> tuple[Ledger, LoopBridge]:
    if isinstance(ledger, Ledger):

        def directly[T](call: Callable[[], Awaitable[T]]) -> Awaitable[T]:
            ledger.client.check_loop()
            return call()

        return ledger, directly
    from p2pledger import aio

    if not isinstance(ledger, aio.Ledger):
        raise InvalidInput(
            "a replica needs a ledger returned by p2pledger.connect or aio.connect",
            hint="In blocking code, use sync.replicate",
            code="usage",
        )
    return ledger.inner, ledger.run_trio
