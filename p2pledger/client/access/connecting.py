"""``p2pledger.connect``: opens a connection to a running market."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path

import trio

from p2pledger.client.access.consortium import load_genesis
from p2pledger.client.access.key_folders import load_keys
from p2pledger.client.access.keyfiles import KeyFile
from p2pledger.client.access.known_nodes import KnownNodes
from p2pledger.client.access.remote import RemoteNetwork, open_wallet
from p2pledger.client.access.rotated_keys import follow_rotations
from p2pledger.client.api.client import Client
from p2pledger.client.api.ledger import Ledger
from p2pledger.engine.rpc.connection import Endpoint
from p2pledger.engine.rpc.failover import SILENCE_TIMEOUT_S
from p2pledger.engine.signers.stopping import stop_signers
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.key_rings import KeyRing
from p2pledger.primitives.keys import Keypair


@asynccontextmanager
async def connect(
    directory: str | Path = "",
    *,
    member: str = "",
    node: str = "",
    host: str = "",
    port: int = 0,
    genesis: str | Path | Genesis | None = None,
    keys: Iterable[str | Path | Keypair] = (),
    outbox: str | Path = "",
    node_key: bytes | None = None,
) -> AsyncIterator[Ledger]:
    """Connect by the ``directory`` of a cluster or institution, or by ``host``, ``port``, ``genesis`` and ``keys``.

    A directory supplies its own keys. ``genesis`` and ``keys`` are files or values. ``member`` is the party to connect
    as; by default the directory's operator, or the owner of the first key. ``outbox`` is a file that keeps transactions
    across restarts. ``node`` names the only node to use. ``node_key`` is the public key of the node at ``host``, needed
    if it is not in the genesis. Without these two, the client moves to another validator when its node is lost or not
    current.

    Raises InvalidInput for incomplete arguments, BadConfiguration for invalid files, and CannotConnect.
    """
    keys = list(keys)
    if directory and not (host or port or genesis):
        remote = RemoteNetwork(Path(directory), node=node)
        async with remote.connect(member, node) as client:
            _follow_key_files(client, keys)
            await client._note_first_height()
            if outbox:
                client.keep_outbox(outbox)
            local = remote.consortium.member_keys
            keypairs = [*map(_load_keypair, keys), *_loaded_keypairs(local)]
            key_files = partial(load_keys, remote.directory)
            ledger = Ledger(client, keypairs, remote.ahead_ms, key_files=key_files, open_wallet=open_wallet)
            ledger._resolver.add_keys(local)
            async with _stop_signers_on_exit(ledger, keys, remote.consortium.node_keys.values()):
                yield ledger
        return
    keypairs = [_load_keypair(key) for key in keys]
    if directory or not (host and port and genesis and keypairs):
        hint = "Give the directory of a cluster, or host, port, genesis and keys of a node"
        raise InvalidInput(
            "the connection arguments are incomplete, or mix a directory with a host", hint=hint, code="usage"
        )
    known = genesis if isinstance(genesis, Genesis) else load_genesis(Path(genesis))
    async with Client.connect(
        host,
        port,
        known,
        keypairs[0],
        name=member or _owner_name(keys[0]),
        node_key=node_key,
        spare_keys=lambda: keypairs,
    ) as client:
        _follow_key_files(client, keys)
        await client._note_first_height()
        if node_key is None:
            from p2pledger.engine.rpc.witnesses import Trust

            first, nodes = Endpoint(host, port, client.node.node_key), KnownNodes(known.network_id)
            client._trust_only(Trust(known, {client.node.node_key}))
            client.failover_endpoints, client.discover_endpoints = lambda: nodes.endpoints([first]), nodes.discover_from
            with trio.move_on_after(SILENCE_TIMEOUT_S), suppress(P2PLedgerError):
                await nodes.discover_from(client)
        if outbox:
            client.keep_outbox(outbox)
        async with _stop_signers_on_exit(ledger := Ledger(client, keypairs, open_wallet=open_wallet), keys):
            yield ledger


@asynccontextmanager
async def _stop_signers_on_exit(
    ledger: Ledger, given: Sequence[object], node_keys: Iterable[Keypair] = ()
) -> AsyncIterator[None]:
    """Stop the external signers that were loaded from key files when the block ends.

    The caller remains responsible for the signers in ``given``.
    """
    try:
        yield
    finally:
        loaded = (*ledger._resolver.loaded_keypairs.values(), *node_keys)
        await stop_signers(keypair for keypair in loaded if not any(keypair is each for each in given))


def _loaded_keypairs(keys: Mapping[str, Keypair]) -> Iterable[Keypair]:
    return keys.loaded_keypairs() if isinstance(keys, KeyRing) else keys.values()


def _follow_key_files(client: Client, keys: Iterable[str | Path | Keypair]) -> None:
    for key in keys:
        if not isinstance(key, Keypair):
            follow_rotations(client, Path(key))


def _load_keypair(key: str | Path | Keypair) -> Keypair:
    return key if isinstance(key, Keypair) else KeyFile.load(Path(key)).keypair


def _owner_name(key: str | Path | Keypair) -> str:
    """Return the owner's name from a key file, or "client" for a ``Keypair``."""
    return "client" if isinstance(key, Keypair) else KeyFile.load(Path(key)).name
