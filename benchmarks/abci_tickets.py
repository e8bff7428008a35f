"""The box office of ``examples/tickets.py`` as an ABCI application, for ``peer_abci.py``.

    python benchmarks/abci_tickets.py FILE:CLASS SOCKET

It runs the same class, or that of ``typed_tickets.py``. It verifies each Ed25519 signature once, refuses replays, and
undoes a rejected call. Its state is a dict, and its hash covers the writes. So it stores and proves nothing, which
favours it.

A transaction is its number in 12 bytes, a signature, and the signed MessagePack ``[key, method, arguments, units]``.
"""

from __future__ import annotations

import heapq
import selectors
import socket
import sys
from collections.abc import Iterator
from hashlib import sha256
from pathlib import Path
from typing import Any, Final

import msgpack
from nacl.bindings import crypto_sign_open
from nacl.exceptions import BadSignatureError

from p2pledger.application import Account, Reject
from p2pledger.engine.directory.applications import read_application

TICKETS: Final = f"{Path(__file__).parents[1] / 'examples/tickets.py'}:Tickets"
TYPED_TICKETS: Final = f"{Path(__file__).with_name('typed_tickets.py')}:Tickets"
HEAD_BYTES: Final = 12
_FUNDS: Final = 2**50
_TILL: Final = bytes(32)
# The fields of Request in CometBFT's proto/tendermint/abci/types.proto. Response numbers them one higher.
_CHECK_TX, _PREPARE_PROPOSAL, _PROCESS_PROPOSAL, _FINALIZE_BLOCK = 8, 16, 17, 20


def read_varint(data: bytes | bytearray, at: int) -> tuple[int, int]:
    number = shift = 0
    while data[at] & 128:
        number, shift, at = number | (data[at] & 127) << shift, shift + 7, at + 1
    return number | data[at] << shift, at + 1


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def fields_of(message: bytes) -> Iterator[tuple[int, Any]]:
    """Yield the numbers and values of a Protocol Buffers message that has only integers and byte strings."""
    at = 0
    while at < len(message):
        tag, at = read_varint(message, at)
        value, at = read_varint(message, at)
        if tag & 7:
            yield tag >> 3, message[at : at + value]
            at += value
        else:
            yield tag >> 3, value


def field(number: int, value: bytes | int) -> bytes:
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    return varint(number << 3 | 2) + varint(len(value)) + value


class Call:
    """The context and the store of one call. It collects the writes, with None for a deletion."""

    def __init__(self, rows: dict[Any, Any], time_ms: int, sender: bytes = _TILL, units: int = 0) -> None:
        self.store, self.time_ms, self.sender, self.unaccepted = self, time_ms, Account(sender), units
        self.writes: dict[Any, Any] = {}
        self.wake_ups: list[tuple[int, str, bytes]] = []
        self.events = b""
        self._rows = rows

    def get(self, key: Any, default: Any = None) -> Any:
        value = self.writes[key] if key in self.writes else self._rows.get(key)
        return default if value is None else value

    def __contains__(self, key: Any) -> bool:
        return self.get(key) is not None

    def __setitem__(self, key: Any, value: Any) -> None:
        self.writes[key] = value

    _assign = __setitem__  # A typed table writes through this name.

    def __delitem__(self, key: Any) -> None:
        self.writes[key] = None

    def move(self, source: bytes, target: bytes, units: int) -> None:
        if self.get(source, _FUNDS) < units:
            raise Reject("insufficient_free")
        self[source], self[target] = self.get(source, _FUNDS) - units, self.get(target, _FUNDS) + units

    def accept(self, asset: str, units: int) -> None:
        if self.unaccepted < units:
            raise Reject("underpaid")
        self.unaccepted -= units
        self.move(self.sender, _TILL, units)

    def pay(self, target: bytes, asset: str, units: int) -> None:
        self.move(_TILL, target, units)

    def emit(self, event: object, /, **values: object) -> None:
        name, values = (event, values) if isinstance(event, str) else (type(event).__name__, vars(event))
        pairs = (field(2, field(1, key.encode()) + field(2, str(value).encode())) for key, value in values.items())
        self.events += field(7, field(1, name.encode()) + b"".join(pairs))

    def wake_at(self, time_ms: int, method: str, /, **arguments: object) -> None:
        self.wake_ups.append((time_ms, method, msgpack.packb(arguments)))


class BoxOffice:
    def __init__(self, application: str) -> None:
        self._code, self._hash = read_application(application), sha256()
        self._rows: dict[Any, Any] = {}
        self._wake_ups: list[tuple[int, str, bytes]] = []
        self._verified: set[bytes] = set()
        self._executed: set[bytes] = set()

    def respond(self, request: bytes) -> bytes:
        [(kind, body)], response = fields_of(request), b""
        if kind == _CHECK_TX:
            response = b"" if self._is_valid(dict(fields_of(body))[1]) else field(1, 1)
        elif kind == _PREPARE_PROPOSAL:
            response = b"".join([field(1, value) for number, value in fields_of(body) if number == 2])
        elif kind == _PROCESS_PROPOSAL:
            response = field(1, 1)
        elif kind == _FINALIZE_BLOCK:
            response = self._finalise(list(fields_of(body)))
        return field(kind + 1, response)

    def _is_valid(self, transaction: bytes) -> bool:
        if transaction not in self._verified:
            signature, body = transaction[HEAD_BYTES : HEAD_BYTES + 64], transaction[HEAD_BYTES + 64 :]
            try:
                crypto_sign_open(signature + transaction[:HEAD_BYTES] + body, msgpack.unpackb(body)[0])
            except BadSignatureError:
                return False
            self._verified.add(transaction)
        return transaction not in self._executed

    def _finalise(self, block: list[tuple[int, Any]]) -> bytes:
        moment = dict(fields_of(dict(block)[6]))
        time_ms, results = 1_000 * moment[1] + moment.get(2, 0) // 1_000_000, []
        while self._wake_ups and self._wake_ups[0][0] <= time_ms:
            self._run(Call(self._rows, time_ms), *heapq.heappop(self._wake_ups)[1:])
        for transaction in (value for number, value in block if number == 1):
            if not self._is_valid(transaction):
                sys.exit("abci_tickets: the benchmark has sent an invalid transaction")
            self._executed.add(transaction)
            key, method, arguments, units = msgpack.unpackb(transaction[HEAD_BYTES + 64 :])
            results.append(field(2, self._run(Call(self._rows, time_ms, key, units), method, arguments)))
        return b"".join(results) + field(5, self._hash.digest())

    def _run(self, call: Call, method: str, arguments: bytes) -> bytes:
        try:
            value = self._code.methods[method].function(self._code.instance, call, **msgpack.unpackb(arguments))
            if call.unaccepted:
                raise Reject("overpaid")
        except Reject as refusal:
            return field(1, 2) + field(3, refusal.reason.encode())
        self._rows.update(call.writes)
        self._hash.update(msgpack.packb(list(call.writes.items())))
        for wake_up in call.wake_ups:
            heapq.heappush(self._wake_ups, wake_up)
        return field(2, msgpack.packb(value)) + call.events


def serve(application: str, path: str) -> None:
    """Answer CometBFT's four connections in one thread. Each message has its length in front."""
    office, selector, listener = BoxOffice(application), selectors.DefaultSelector(), socket.socket(socket.AF_UNIX)
    listener.bind(path)
    listener.listen()
    selector.register(listener, selectors.EVENT_READ)
    while True:
        for key, _ in selector.select():
            connection: Any = key.fileobj
            if connection is listener:
                selector.register(listener.accept()[0], selectors.EVENT_READ, bytearray())
                continue
            if not (received := connection.recv(1 << 20)):
                return
            waiting, responses = key.data, []
            waiting += received
            while any(byte < 128 for byte in waiting[:5]):
                size, start = read_varint(waiting, 0)
                if len(waiting) < start + size:
                    break
                response = office.respond(bytes(waiting[start : start + size]))
                responses.append(varint(len(response)) + response)
                del waiting[: start + size]
            connection.sendall(b"".join(responses))


if __name__ == "__main__":
    serve(*sys.argv[1:])
