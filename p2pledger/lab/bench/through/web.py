"""Sends transactions to a web process over connections that stay open: one by one, in lists, or as drafts."""

from __future__ import annotations

import json
import time
from base64 import b64encode
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from http import HTTPStatus
from typing import Any, Final

import h11
import trio

from p2pledger.client.api.preparing.names import all_decimals
from p2pledger.cluster.index_folder import folder_of
from p2pledger.cluster.local import Cluster
from p2pledger.engine.directory.config import load_config
from p2pledger.lab.bench.through.calls import HOST, Call, Interface, serving
from p2pledger.lab.load.orders import Order
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.notation.operations import format_operation_fields
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import operation_name
from p2pledger.services.web.tokens import Token

_CONNECTIONS: Final = 256
_LIST_LENGTH: Final = 500
_LISTS_AT_ONCE: Final = 8
_DRAFTS_AT_ONCE: Final = 32
_TOKEN_MS: Final = 12 * 3_600_000
_AGAIN_AFTER_S: Final = 1.0
_CODES: Final = {reason.title: int(reason) for reason in Reason}
_LATER: Final = (HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.SERVICE_UNAVAILABLE)
_Connection = tuple[trio.SocketStream, h11.Connection]


class _Poster:
    def __init__(self, pid: int, port: int) -> None:
        self.pid, self.port = pid, port
        self.idle: list[_Connection] = []

    async def submit(self, data: bytes) -> tuple[int, int]:
        return await self.until_final("transactions", data)

    async def until_final(self, path: str, body: bytes = b"", token: str = "") -> tuple[int, int]:
        """Repeat a POST until its transaction is final, and return the height and the outcome code.

        Repeating is safe, because the ledger never executes a transaction twice.
        """
        while (answer := await self.post(path, body, token))["state"] == "pending":
            pass
        return answer["height"], _CODES[answer["code"]]

    async def post(self, path: str, body: bytes = b"", token: str = "") -> Any:
        """Return the response. A request that finds the process busy is repeated when ``Retry-After`` says."""
        while True:
            status, answer = await self._post(path, body, token)
            if status == HTTPStatus.OK:
                return json.loads(answer)
            if status not in _LATER:
                why = answer.decode(errors="replace")
                raise P2PLedgerError(f"the web process answered {status}", why=why, code="run_failed")
            await trio.sleep(_AGAIN_AFTER_S)

    async def _post(self, path: str, data: bytes, token: str) -> tuple[int, bytes]:
        while True:
            is_new = not self.idle
            try:
                if is_new:
                    self.idle.append((await trio.open_tcp_stream(HOST, self.port), h11.Connection(h11.CLIENT)))
                return await self._exchange(self.idle.pop(), path, data, token)
            except (OSError, trio.BrokenResourceError, h11.RemoteProtocolError) as error:
                if is_new:  # An older connection may just have been closed as idle.
                    raise P2PLedgerError("the web process does not answer", why=str(error), code="run_failed") from None

    async def _exchange(self, connection: _Connection, path: str, data: bytes, token: str) -> tuple[int, bytes]:
        stream, protocol = connection
        kind = "application/json" if data.startswith(b"{") else "application/octet-stream"
        headers = [("Host", HOST), ("Content-Type", kind), ("Content-Length", str(len(data)))]
        headers += [("Authorization", f"Bearer {token}")] if token else []
        request = h11.Request(method="POST", target=f"/api/v1/{path}", headers=headers)
        status, body = 0, b""
        try:
            await stream.send_all(
                protocol.send(request) + protocol.send(h11.Data(data)) + protocol.send(h11.EndOfMessage())
            )
            while not isinstance(event := protocol.next_event(), h11.EndOfMessage):
                if event is h11.NEED_DATA:
                    protocol.receive_data(await stream.receive_some())
                elif isinstance(event, h11.Response):
                    status = event.status_code
                elif isinstance(event, h11.Data):
                    body += event.data
        finally:
            if protocol.our_state is protocol.their_state is h11.DONE:
                protocol.start_next_cycle()
                self.idle.append(connection)
            else:
                stream.socket.close()
        return status, body


@dataclass(slots=True)
class _List:
    """Transactions in base64 that share a request."""

    texts: list[str] = field(default_factory=list)
    lines: list[Any] = field(default_factory=list)
    answered: trio.Event = field(default_factory=trio.Event)


class _Lists:
    """Batches transactions into shared HTTP requests.

    A transaction is sent at once if another request may be opened. Otherwise it joins the list for the next request.
    """

    def __init__(self, poster: _Poster) -> None:
        self._poster, self._next = poster, _List()
        self._requests = trio.Semaphore(_LISTS_AT_ONCE)

    async def submit(self, text: str) -> tuple[int, int]:
        while True:
            if len(self._next.texts) == _LIST_LENGTH:
                self._next = _List()
            shared, at = self._next, len(self._next.texts)
            shared.texts.append(text)
            if not at:
                async with self._requests:
                    if self._next is shared:
                        self._next = _List()
                    body = json.dumps({"transactions": shared.texts}).encode()
                    shared.lines = (await self._poster.post("submissions", body))["lines"]
                shared.answered.set()
            await shared.answered.wait()
            if (line := shared.lines[at])["state"] != "pending":
                return line["height"], _CODES[line["code"]]


@asynccontextmanager
async def _started(cluster: Cluster) -> AsyncIterator[_Poster]:
    """Start ``p2pledger node web`` beside the node with the index."""
    words = "node", "web", "--host", HOST, "--port", "0", "--directory", str(cluster.directory)
    async with serving(cluster.directory.parent / "web.log", *words) as (pid, port):
        poster = _Poster(pid, port)
        try:
            yield poster
        finally:
            for stream, _ in poster.idle:
                stream.socket.close()


@asynccontextmanager
async def web(cluster: Cluster, parties: Mapping[bytes, str], books: Mapping[bytes, str]) -> AsyncIterator[Interface]:
    """Provide an interface that sends one signed transaction in each request."""
    async with _started(cluster) as poster:
        yield Interface(lambda order: partial(poster.submit, order.data), _CONNECTIONS, poster.pid)


@asynccontextmanager
async def web_lists(
    cluster: Cluster, parties: Mapping[bytes, str], books: Mapping[bytes, str]
) -> AsyncIterator[Interface]:
    """Provide an interface that sends many signed transactions in each request."""
    async with _started(cluster) as poster:
        lists, calls = _Lists(poster), _LISTS_AT_ONCE * _LIST_LENGTH
        yield Interface(lambda order: partial(lists.submit, b64encode(order.data).decode()), calls, poster.pid)


@asynccontextmanager
async def web_drafts(
    cluster: Cluster, parties: Mapping[bytes, str], books: Mapping[bytes, str]
) -> AsyncIterator[Interface]:
    """Provide an interface that posts a draft from names and amounts, then each member's signature, then its
    submission.
    """
    consortium, node = cluster.consortium, load_config(folder_of(cluster.directory)).name
    keys = {account: consortium.keypair(name) for account, name in parties.items()}
    network_id, until_ms = consortium.genesis.network_id, time.time_ns() // 1_000_000 + _TOKEN_MS
    tokens = {
        account: Token(network_id, key.public_key, "", node, until_ms).signed(key) for account, key in keys.items()
    }
    accounts = {name: account for account, name in parties.items()}
    names = Names(accounts, await all_decimals((await cluster.ledger()).client))

    async def trade(body: bytes, token: str) -> tuple[int, int]:
        draft = await poster.post("drafts", body, token)
        path, message = f"drafts/{draft['id']}", bytes.fromhex(draft["message"])
        for account in (bytes.fromhex(signer["account"]) for signer in draft["signers"]):
            query = f"key={keys[account].public_key.hex()}&signature={keys[account].sign(message).hex()}"
            await poster.post(f"{path}/signatures?{query}", token=tokens[account])
        return await poster.until_final(f"{path}/submission", token=token)

    def prepare(order: Order) -> Call:
        transaction = SignedTransaction.decode(order.data).transaction
        operations = [
            {"operation": operation_name(type(each)), "fields": format_operation_fields(each, names)}
            for each in transaction.operations
        ]
        return partial(trade, json.dumps({"operations": operations}).encode(), tokens[transaction.fee_payer])

    async with _started(cluster) as poster:
        yield Interface(prepare, _DRAFTS_AT_ONCE, poster.pid)
