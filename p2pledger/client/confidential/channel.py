"""A wallet's session with a keeper's service, over the transport of the nodes."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio

from p2pledger.client.confidential.messages import MAX_RESPONSE_BYTES, Request, decode_response, encode_request
from p2pledger.engine.network.certificates import NodeCertificate
from p2pledger.engine.network.events import CLIENT, Identity
from p2pledger.engine.network.handshake import LocalIdentity
from p2pledger.engine.network.transport.opening import CannotConnect, connect, open_session
from p2pledger.engine.network.transport.session import Session
from p2pledger.engine.rpc.connection import ConnectionLost
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.errors import P2PLedgerError, SignerFailed
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.queries import Reply


class KeeperDown(CannotConnect):
    """The keeper's service does not answer."""

    code = "keeper_down"


class Channel:
    """An open session with a keeper's service. Only one task may use it."""

    def __init__(self, session: Session, payloads: trio.MemoryReceiveChannel[bytes]) -> None:
        self._session, self._payloads = session, payloads

    async def send_request[ReplyT: Reply](self, request: Request, kind: type[ReplyT]) -> ReplyT:
        """Send a request to the keeper, and return the response. Raises KeeperRefused, ConnectionLost or PeerFault."""
        self._session.send(encode_request(request))
        async for payload in self._payloads:
            return decode_response(payload, kind)
        raise ConnectionLost("the session with the keeper ended", where=self._session.address)


@asynccontextmanager
async def receive_payloads(
    session: Session, *, cancels: bool = False
) -> AsyncIterator[trio.MemoryReceiveChannel[bytes]]:
    """Run a session, and yield a channel of its incoming payloads.

    With ``cancels``, the end of the session cancels the ``with`` block.
    """
    sender, payloads = trio.open_memory_channel[bytes](1)
    body = trio.CancelScope()

    async def deliver(arrived: list[bytes]) -> None:
        for payload in arrived:
            await sender.send(payload)

    async def run() -> None:
        with sender:
            await session.run(deliver)
        if cancels:
            body.cancel()

    failure: BaseException | None = None
    with payloads:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run)
            try:
                with body:
                    yield payloads
            except BaseException as error:  # Raised again below, outside of the nursery, which would wrap it.
                failure = error
            session.end("closed", "done")
    if failure is not None:
        raise failure


@asynccontextmanager
async def open_channel(
    genesis: Genesis, address: str, keeper: Policy, account: bytes, keypair: Keypair
) -> AsyncIterator[Channel]:
    """Open a session as an account with the service that holds a key of the keeper's policy. Raises KeeperDown."""
    host, _, port = address.rpartition(":")
    hint = "The keeper starts it with 'p2pledger confidential serve'. Without it, use 'p2pledger confidential withdraw'"
    if not (host and port.isascii() and port.isdigit() and 0 < int(port) < 65_536):
        raise KeeperDown("the keeper has published no address of its service", hint=hint)

    def admit(identity: Identity) -> tuple[str, str] | None:
        return None if identity.node_key in dict(keeper.keys) else ("not_the_keeper", "this key is not the keeper's")

    local = LocalIdentity(genesis.hash, keypair, CLIENT, account.hex())
    try:
        raw = await connect((host.strip("[]"), int(port)))
        session = await open_session(
            raw,
            local,
            NodeCertificate.fresh(),
            is_server=False,
            admit=admit,
            frame_limit_bytes=MAX_RESPONSE_BYTES,
            greets_second=True,  # The greeting names the account, and only the keeper may learn it.
        )
    except SignerFailed:
        raise
    except (P2PLedgerError, UnicodeError) as error:
        why = (error.why or error.what) if isinstance(error, P2PLedgerError) else "the host name is invalid"
        raise KeeperDown("the keeper's service does not answer", where=address, why=why, hint=hint) from None
    async with receive_payloads(session) as payloads:
        yield Channel(session, payloads)
