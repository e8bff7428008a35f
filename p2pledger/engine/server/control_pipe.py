"""The control protocol between a node and its parent process, over two pipes.

The node reports, one JSON object a line:

    {"port": 40123, "pid": 4711}            it listens
    {"ready": true, "height": 17, "votes": true}    it is connected to a quorum and has caught up; whether it votes. One
                                            that would vote with a seat that the genesis lacks adds "may_vote": true
    {"error": "...", "code": "..."}         it could not start, or had to stop
    {"stats": {"height": 17, ...}}          the answer to "stats"
    {"standing": {"height": 17, "block": "<hex>", "at_rest": true}}    the answer to "standing"
    {"sessions": {"<key hex>": "<name>", ...}}    the answer to "sessions"
    {"closed": {"height": 17, "block": "<hex>"}}    the answer to "close": everything that was final is on the disk

The node accepts, one JSON object a line:

    {"peers": {"<key hex>": ["127.0.0.1", 40124], ...}}      where the others are; may come again, kept in config.json
    {"shun": ["<key hex>", ...]}                             no sessions with these, until other ones are named
    {"trouble": {"delays_ms": {"<name>": 20}, "losses": {"<name>": 0.05}, "bandwidth_mbit": 5}}
                                                             faults of links on top of the manifest, instead
                                                             of those that were told before; {} ends them
    {"skew_ms": -500}                                        how wrong the node's clock is to be
    {"skip_ms": [1790000000000, 1790086400000]}              the clock jumps over this period: run its tasks on time
    {"stats": true}                                          report what was used so far
    {"standing": true}                                       report where it stands, and whether anything is unfinished
    {"sessions": true}                                       report the nodes that are connected
    {"close": true}                                          let go of sockets and files, and wait
    {"open": 40123, "skew_ms": 0, "skip_ms": [0, 0]}         start from the files, at this port if it is free, with this
                                                             skew and skipped period from the first moment

A node that repairs its store before it starts reports its port early, and takes ``peers`` at once.

A command takes effect before any frame that was sent after it, so the parent need not wait for an acknowledgement.

A node with a command pipe also keeps ``validators.json`` up to date (``directory/validators_file.py``).
When the command pipe closes, the parent is gone and the node stops, so it is never orphaned.
"""

from __future__ import annotations

import json
import os
import time
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from functools import partial
from typing import Any, Final

import trio

from p2pledger.engine.directory.config import ServerConfig, peers_of, write_config
from p2pledger.engine.directory.validators_file import record_validators
from p2pledger.engine.network.topology import Trouble
from p2pledger.engine.network.transport.listening import listening_socket
from p2pledger.engine.server.running import RunningServer
from p2pledger.engine.server.serve import serve
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.text.parsers import parse_json

__all__ = ["Reporter", "run_by_orders"]

_MAX_LINE_BYTES: Final = 1_048_576
"""The longest command line."""
_PIPE_BYTES: Final = 65_536


class Reporter:
    """Writes report lines to the parent process, if it listens."""

    def __init__(self, descriptor: int | None) -> None:
        self._descriptor = descriptor

    def tell(self, **values: object) -> None:
        if self._descriptor is not None:
            try:
                os.write(self._descriptor, json.dumps(values).encode() + b"\n")
            except BrokenPipeError:
                self._descriptor = None


async def run_by_orders(
    config: ServerConfig,
    reporter: Reporter,
    orders: trio.abc.ReceiveStream | None,
    stop: trio.Event,
    *,
    is_closed: bool = False,
) -> None:
    """Run a node under the commands in ``orders``, until ``stop`` is set or ``orders`` closes.

    With ``is_closed`` the node starts only on the command ``open``. Raises the errors of ``serve``, in groups.
    """
    node = _OrderedNode(config, reporter, stop, orders)
    if is_closed:
        node.takes_orders.set()
    else:
        node.opening.set()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(node.hear_stop)
        if orders is not None:
            nursery.start_soon(node.take, orders)
        while True:
            await node.opening.wait()
            if stop.is_set():
                break
            node.opening = trio.Event()
            await node.serve()
        nursery.cancel_scope.cancel()


@dataclass(frozen=True, slots=True)
class _SkippingStart:
    """Announces a skipped period to a server that has started, before it can make a block."""

    status: trio.TaskStatus[RunningServer]
    skipped_ms: tuple[int, int]

    def started(self, value: Any = None) -> None:
        if any(self.skipped_ms):
            value.skip_time(*self.skipped_ms)
        self.status.started(value)


class _OrderedNode:
    """Runs successive servers on one node's files, each until the parent closes it."""

    def __init__(
        self, config: ServerConfig, reporter: Reporter, stop: trio.Event, orders: trio.abc.ReceiveStream | None
    ) -> None:
        self._config = config
        self._orders = orders
        self._reporter = reporter
        self._stop = stop
        self._served = config
        """The configuration that the running server uses."""
        self._server: RunningServer | None = None
        self._closing = trio.Event()
        """Set when the current server should end."""
        self.opening = trio.Event()
        """Set when the next server should start, or the node should exit."""
        self.takes_orders = trio.Event()
        """Set once the server has started. Commands wait until then."""
        self._first_skew_ms = 0.0
        """The clock skew with which the server started. Later skews are relative to it."""
        self._first_skipped_ms = 0, 0
        self._unread = bytearray()
        self._deferred: bytearray | None = None
        """The commands received while the node repairs its store; None at other times."""

    async def hear_stop(self) -> None:
        await self._stop.wait()
        self._closing.set()
        self.opening.set()

    async def serve(self) -> None:
        async with trio.open_nursery() as nursery:

            async def run(*, task_status: trio.TaskStatus[RunningServer]) -> None:
                await serve(
                    self._served,
                    unix_time=self._unix_time,
                    on_repair_port=self._report_repair_port,
                    awaits_peers=self._orders is not None,
                    task_status=_SkippingStart(task_status, self._first_skipped_ms),
                )
                nursery.cancel_scope.cancel()

            async def close_when_asked() -> None:
                await self._closing.wait()
                if self._server is None:
                    nursery.cancel_scope.cancel()
                else:
                    self._server.stop()

            nursery.start_soon(close_when_asked)
            server = await nursery.start(run)
            self._server = server
            if isinstance(self._orders, trio.lowlevel.FdStream):
                server.before_frames(partial(self._take_now, self._orders))
            server.on_epoch = self._record_validators
            self._record_validators()
            self._reporter.tell(port=server.port, pid=os.getpid())
            self.takes_orders.set()
            if self._deferred is not None:
                self._unread[:0], self._deferred = self._deferred, None
                self._obey_unread()
            height = await server.wait_ready()
            later = {"may_vote": True} if server.may_vote and not server.votes else {}
            self._reporter.tell(ready=True, height=height, votes=server.votes, **later)
        self._closing = trio.Event()
        if self._server is not None and not self._stop.is_set():
            standing = self._server.standing()
            self._server = None
            self._config = replace(self._config, peers=())  # The others open as well, and their ports come later.
            self._reporter.tell(closed=asdict(standing))

    def _unix_time(self) -> float:
        return time.time() + self._first_skew_ms / 1_000

    def _report_repair_port(self, port: int) -> None:
        if self._deferred is None:
            self._deferred = bytearray()
            self._reporter.tell(port=port, pid=os.getpid())
            self.takes_orders.set()

    def _record_validators(self) -> None:
        if self._orders is not None and self._server is not None and (validators := self._server.validators()):
            with suppress(OSError):  # The store reports a failing disk.
                record_validators(self._config.directory, validators)

    async def take(self, orders: trio.abc.ReceiveStream) -> None:
        async with orders:
            while len(self._unread) <= _MAX_LINE_BYTES and (data := await orders.receive_some(_PIPE_BYTES)):
                self._unread += data
                while b"\n" in self._unread:
                    await self.takes_orders.wait()
                    self._obey_unread()
        self._stop.set()

    def _take_now(self, orders: trio.lowlevel.FdStream) -> None:
        """Execute the commands that have already arrived, since the task in ``take`` may be
        scheduled after the driver.
        """
        try:
            self._unread += os.read(orders.fileno(), _PIPE_BYTES)
        except OSError:  # The pipe is empty or closed.
            pass
        if self._unread:
            self._obey_unread()

    def _obey_unread(self) -> None:
        while self.takes_orders.is_set() and (end := self._unread.find(b"\n")) >= 0:
            line = bytes(self._unread[:end])
            del self._unread[: end + 1]
            try:
                self._obey(line)
            except (ValueError, TypeError, AttributeError, P2PLedgerError, OSError) as error:
                self._reporter.tell(error=str(error), code="bad_order")

    def _obey(self, line: bytes) -> None:
        order: Any = parse_json(line)
        if not isinstance(order, dict):
            raise ValueError("a command must be a JSON object")
        server = self._server
        if self._deferred is not None:
            self._deferred += line + b"\n"
            if "peers" in order:  # The repair reads them from the file.
                write_config(replace(self._config, peers=peers_of(order["peers"], where="an order")))
            return
        if server is None:
            if "open" in order:
                config, port = self._config, int(order["open"])
                self._served = replace(config, listen_port=_free(config.listen_host, port)) if port else config
                self._first_skew_ms = float(order.get("skew_ms", 0))
                start_ms, end_ms = map(int, order.get("skip_ms", (0, 0)))
                self._first_skipped_ms = start_ms, end_ms
                self.takes_orders = trio.Event()
                self.opening.set()
            return
        if "peers" in order:
            config = replace(self._config, peers=peers_of(order["peers"], where="an order"))
            server.set_peers(config.peer_addresses)
            self._config = config
            write_config(config)  # In a thread, frames would overtake the following commands.
        if "shun" in order:
            server.shun([bytes.fromhex(key) for key in order["shun"]])
        if "trouble" in order:
            server.trouble(_trouble_of(order["trouble"]))
        if "skip_ms" in order:
            server.skip_time(*map(int, order["skip_ms"]))
        if "skew_ms" in order:
            server.skew(float(order["skew_ms"]) - self._first_skew_ms)
        if "stats" in order:
            self._reporter.tell(stats=asdict(server.stats()))
        if "standing" in order:
            self._reporter.tell(standing=asdict(server.standing()))
        if "sessions" in order:
            self._reporter.tell(sessions={key.hex(): name for key, name in server.connected_nodes().items()})
        if "close" in order:
            self._closing.set()


def _free(host: str, port: int) -> int:
    """Return the port if it is still free, else 0, which picks any free port."""
    try:
        listening_socket(host, port).close()
    except OSError:
        return 0
    return port


def _trouble_of(values: dict[str, Any]) -> Trouble:
    rate_mbit = values.get("bandwidth_mbit")
    return Trouble(
        {str(name): round(1_000 * float(delay_ms)) for name, delay_ms in values.get("delays_ms", {}).items()},
        None if rate_mbit is None else round(125_000 * float(rate_mbit)),
        {str(name): float(loss) for name, loss in values.get("losses", {}).items()},
    )
