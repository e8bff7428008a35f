"""The control protocol between a node and its parent process, over two pipes.

The node reports, one JSON object a line:

    {"port": 40123, "pid": 4711}            it listens
    {"ready": true, "height": 17, "votes": true}    it is connected to a quorum and has caught up; whether it votes
    {"error": "...", "code": "..."}         it could not start, or had to stop
    {"stats": {"height": 17, ...}}          the answer to "stats"
    {"standing": {"height": 17, "block": "<hex>", "at_rest": true}}    the answer to "standing"
    {"closed": {"height": 17, "block": "<hex>"}}    the answer to "close": everything that was final is on the disk

The node accepts, one JSON object a line:

    {"peers": {"<key hex>": ["127.0.0.1", 40124], ...}}      where the others are; may come again, kept in config.json
    {"shun": ["<key hex>", ...]}                             no sessions with these, until other ones are named
    {"trouble": {"delays_ms": {"<name>": 20}, "bandwidth_mbit": 5}}    faults of links on top of the manifest, instead
                                                             of those that were told before; {} ends them
    {"skew_ms": -500}                                        how wrong the node's clock is to be
    {"skip_ms": [1790000000000, 1790086400000]}              the clock jumps over this period: run its tasks on time
    {"stats": true}                                          report what was used so far
    {"standing": true}                                       report where it stands, and whether anything is unfinished
    {"close": true}                                          let go of sockets and files, and wait
    {"open": 40123}                                          start anew from the files, at this port if it is free

When the command pipe closes, the parent is gone and the node stops, so it is never orphaned.
"""

from __future__ import annotations

import json
import os
import socket
from dataclasses import asdict, replace
from typing import Any, Final

import trio

from p2pledger.engine.directory.config import ServerConfig, peers_of, write_config
from p2pledger.engine.network.topology import Trouble
from p2pledger.engine.server.running import RunningServer
from p2pledger.engine.server.serve import serve
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.text.parsers import parse_json

__all__ = ["Reporter", "run_by_orders"]

_MAX_LINE_BYTES: Final = 1_048_576
"""Longest order."""


class Reporter:
    """Writes lines to the one who started us, if he listens."""

    def __init__(self, descriptor: int | None) -> None:
        self._descriptor = descriptor

    def tell(self, **values: object) -> None:
        if self._descriptor is not None:
            try:
                os.write(self._descriptor, json.dumps(values).encode() + b"\n")
            except BrokenPipeError:
                self._descriptor = None


async def run_by_orders(
    config: ServerConfig, reporter: Reporter, orders: trio.abc.ReceiveStream | None, stop: trio.Event
) -> None:
    """Runs a node until ``stop`` is set; the end of ``orders`` sets it. Errors are those of ``serve``, in groups."""
    node = _OrderedNode(config, reporter, stop)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(node.hear_stop)
        if orders is not None:
            nursery.start_soon(node.take, orders)
        while not stop.is_set():
            await node.serve()
            await node.opening.wait()
            node.opening = trio.Event()
        nursery.cancel_scope.cancel()


class _OrderedNode:
    """One server after the other on the files of a node: each lasts until it is closed."""

    def __init__(self, config: ServerConfig, reporter: Reporter, stop: trio.Event) -> None:
        self._config = config
        self._reporter = reporter
        self._stop = stop
        self._served = config
        """The same as the server has it."""
        self._server: RunningServer | None = None
        self._closing = trio.Event()
        """The server is to end."""
        self.opening = trio.Event()
        """There is to be another one, or none ever again."""
        self._listens = trio.Event()
        """Orders that come before wait."""
        self._writing = trio.Lock()

    async def hear_stop(self) -> None:
        await self._stop.wait()
        self._closing.set()
        self.opening.set()

    async def serve(self) -> None:
        async with trio.open_nursery() as nursery:

            async def run(*, task_status: trio.TaskStatus[RunningServer]) -> None:
                await serve(self._served, task_status=task_status)
                nursery.cancel_scope.cancel()

            async def close_when_asked() -> None:
                await self._closing.wait()
                if self._server is None:
                    nursery.cancel_scope.cancel()
                else:
                    self._server.stop()

            nursery.start_soon(close_when_asked)
            server = await nursery.start(run)
            self._reporter.tell(port=server.port, pid=os.getpid())
            self._server = server
            self._listens.set()
            height = await server.wait_ready()
            async with self._writing:  # Who is ready has kept what it was told.
                pass
            self._reporter.tell(ready=True, height=height, votes=server.votes)
        self._closing = trio.Event()
        if self._server is not None and not self._stop.is_set():
            standing = self._server.standing()
            self._server = None
            self._reporter.tell(closed=asdict(standing))

    async def take(self, orders: trio.abc.ReceiveStream) -> None:
        unread = bytearray()
        async with orders:
            while data := await orders.receive_some(65_536):
                unread += data
                while (end := unread.find(b"\n")) >= 0:
                    line = bytes(unread[:end])
                    del unread[: end + 1]
                    await self._listens.wait()
                    try:
                        await self._obey(line)
                    except (ValueError, TypeError, AttributeError, P2PLedgerError, OSError) as error:
                        self._reporter.tell(error=str(error), code="bad_order")
                if len(unread) > _MAX_LINE_BYTES:
                    break
        self._stop.set()

    async def _obey(self, line: bytes) -> None:
        order: Any = parse_json(line)
        if not isinstance(order, dict):
            raise ValueError("a command must be a JSON object")
        server = self._server
        if server is None:
            if "open" in order:
                # The others open as well: where they are comes when all of them listen.
                port = _free(self._config.listen_host, int(order["open"]))
                self._served = replace(self._config, listen_port=port, peers=())
                self._listens = trio.Event()
                self.opening.set()
            return
        if "peers" in order:
            config = replace(self._config, peers=peers_of(order["peers"], where="an order"))
            server.set_peers(config.peer_addresses)
            self._config = config
            async with self._writing:
                await trio.to_thread.run_sync(write_config, config)
        if "shun" in order:
            server.shun([bytes.fromhex(key) for key in order["shun"]])
        if "trouble" in order:
            server.trouble(_trouble_of(order["trouble"]))
        if "skip_ms" in order:
            server.skip_time(*map(int, order["skip_ms"]))
        if "skew_ms" in order:
            server.skew(float(order["skew_ms"]))
        if "stats" in order:
            self._reporter.tell(stats=asdict(server.stats()))
        if "standing" in order:
            self._reporter.tell(standing=asdict(server.standing()))
        if "close" in order:
            self._closing.set()


def _free(host: str, port: int) -> int:
    """The port, if nobody took it while the node did not listen; else 0, which takes any."""
    try:
        socket.create_server((host, port)).close()
    except OSError:
        return 0
    return port


def _trouble_of(values: dict[str, Any]) -> Trouble:
    rate_mbit = values.get("bandwidth_mbit")
    return Trouble(
        {str(name): round(1_000 * float(delay_ms)) for name, delay_ms in values.get("delays_ms", {}).items()},
        None if rate_mbit is None else round(125_000 * float(rate_mbit)),
    )
