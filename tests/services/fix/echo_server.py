"""A FIX acceptor on loopback that echoes messages."""

from contextlib import asynccontextmanager

import trio.testing

from p2pledger.services.fix.acceptor import Acceptor, listen
from p2pledger.services.fix.dictionary import FIX44
from p2pledger.services.fix.echo import echo_sessions
from p2pledger.services.fix.initiator import connect
from p2pledger.services.fix.settings import Settings
from p2pledger.services.fix.store import Store
from tests.services.fix.harness import order

HOST = "127.0.0.1"
CLIENT = Settings(FIX44, "TW44", "ISLD", password="right")


@asynccontextmanager
async def serving(directory=None, authenticate=None, **options):
    with Store(directory) as store, trio.fail_after(60):
        sessions, listeners = echo_sessions(store, None), await listen(HOST, 0)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(Acceptor(sessions, authenticate=authenticate, **options).serve, listeners)
            yield listeners[0].socket.getsockname()[1], sessions[0]
            nursery.cancel_scope.cancel()


async def assert_echoes(port, settings=CLIENT, count=1, **options):
    async with connect(HOST, port, settings, **options) as client:
        for name in range(count):
            client.send(order(name))
        assert [await client.receive() for _ in range(count)] == [order(name) for name in range(count)]
