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
from contextlib import AsyncExitStack, closing, suppress
from dataclasses import asdict, dataclass, replace
from functools import partial
from typing import Any, Final

import trio

from p2pledger.engine import system
from p2pledger.engine.directory.config import ServerConfig, parse_peers, write_config
from p2pledger.engine.directory.validators_file import record_validators
from p2pledger.engine.network.topology import LinkFaults
from p2pledger.engine.network.transport.listening import listening_socket
from p2pledger.engine.server.running import RunningServer
from p2pledger.engine.server.serve import serve
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.text.parsers import parse_json

_MAX_LINE_BYTES: Final = 1_048_576
"""The longest command line."""
_PIPE_BYTES: Final = 65_536


class Reporter:
    """Writes report lines to the parent process, if it listens."""

    def __init__(self, descriptor: int | None) -> None:
        self._descriptor = descriptor

    def report(self, **values: object) -> None:
        if self._descriptor is not None:
            try:
                os.write(self._descriptor, json.dumps(values).encode() + b"\n")
            except BrokenPipeError:
                self._descriptor = None


async def run_controlled_node(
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
    node = _ControlledNode(config, reporter, stop, orders)
    if is_closed:
        node.accepts_commands.set()
    else:
        node.open_requested.set()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(node.watch_stop)
        if orders is not None:
            nursery.start_soon(node.read_commands, orders)
        while True:
            await node.open_requested.wait()
            if stop.is_set():
                break
            node.open_requested = trio.Event()
            await node.serve()
        nursery.cancel_scope.cancel()


@dataclass(frozen=True, slots=True)
class _TimeSkipTaskStatus:
    """Announces a skipped period to a server that has started, before it can make a block."""

    status: trio.TaskStatus[RunningServer]
    skipped_ms: tuple[int, int]

    def started(self, value: Any = None) -> None:
        if any(self.skipped_ms):
            value.skip_time(*self.skipped_ms)
        self.status.started(value)


class _ControlledNode:
    """Runs successive servers on one node's files, each until the parent closes it."""

    def __init__(
        self, config: ServerConfig, reporter: Reporter, stop: trio.Event, orders: trio.abc.ReceiveStream | None
    ) -> None:
        self._config = config
        self._commands = orders
        self._reporter = reporter
        self._stop = stop
        self._active_config = config
        """The configuration that the running server uses."""
        self._server: RunningServer | None = None
        self._close_requested = trio.Event()
        """Set when the current server should end."""
        self.open_requested = trio.Event()
        """Set when the next server should start, or the node should exit."""
        self.accepts_commands = trio.Event()
        """Set once the server has started. Commands wait until then."""
        self._first_skew_ms = 0.0
        """The clock skew with which the server started. Later skews are relative to it."""
        self._first_skipped_ms = 0, 0
        self._unread = bytearray()
        self._deferred_commands: bytearray | None = None
        """The commands received while the node repairs its store; None at other times."""

    async def watch_stop(self) -> None:
        await self._stop.wait()
        self._close_requested.set()
        self.open_requested.set()

    async def serve(self) -> None:
        async with AsyncExitStack() as stack, trio.open_nursery() as nursery:

            async def run(*, task_status: trio.TaskStatus[RunningServer]) -> None:
                await serve(
                    self._active_config,
                    unix_time=self._unix_time,
                    on_repair_port=self._report_repair_port,
                    awaits_peers=self._commands is not None,
                    task_status=_TimeSkipTaskStatus(task_status, self._first_skipped_ms),
                )
                nursery.cancel_scope.cancel()

            async def close_on_request() -> None:
                await self._close_requested.wait()
                if self._server is None:
                    nursery.cancel_scope.cancel()
                else:
                    self._server.stop()

            nursery.start_soon(close_on_request)
            server = await nursery.start(run)
            self._server = server
            if isinstance(self._commands, trio.lowlevel.FdStream):
                selector = stack.enter_context(closing(system.ReadSelector(1)))
                selector.register(self._commands.fileno())
                server.set_before_frames_hook(partial(self._read_commands_nowait, self._commands, selector))
            server.on_epoch = self._record_validators
            self._record_validators()
            self._reporter.report(port=server.port, pid=os.getpid())
            self.accepts_commands.set()
            if self._deferred_commands is not None:
                self._unread[:0], self._deferred_commands = self._deferred_commands, None
                self._run_buffered_commands()
            height = await server.wait_ready()
            later = {"may_vote": True} if server.may_vote and not server.votes else {}
            self._reporter.report(ready=True, height=height, votes=server.votes, **later)
        self._close_requested = trio.Event()
        if self._server is not None and not self._stop.is_set():
            standing = self._server.chain_status()
            self._server = None
            self._config = replace(self._config, peers=())  # The others open as well, and their ports come later.
            self._reporter.report(closed=asdict(standing))

    def _unix_time(self) -> float:
        return time.time() + self._first_skew_ms / 1_000

    def _report_repair_port(self, port: int) -> None:
        if self._deferred_commands is None:
            self._deferred_commands = bytearray()
            self._reporter.report(port=port, pid=os.getpid())
            self.accepts_commands.set()

    def _record_validators(self) -> None:
        if self._commands is not None and self._server is not None and (validators := self._server.validators()):
            with suppress(OSError):  # The store reports a failing disk.
                record_validators(self._config.directory, validators)

    async def read_commands(self, commands: trio.abc.ReceiveStream) -> None:
        async with commands:
            while len(self._unread) <= _MAX_LINE_BYTES and (data := await commands.receive_some(_PIPE_BYTES)):
                self._unread += data
                while b"\n" in self._unread:
                    await self.accepts_commands.wait()
                    self._run_buffered_commands()
        self._stop.set()

    def _read_commands_nowait(self, commands: trio.lowlevel.FdStream, selector: system.ReadSelector) -> None:
        """Execute the commands that have already arrived, since the task in ``read_commands`` may be
        scheduled after the driver.
        """
        if selector.poll():  # A read that fails costs several times as much.
            with suppress(OSError):  # The pipe is closed.
                self._unread += os.read(commands.fileno(), _PIPE_BYTES)
        if self._unread:
            self._run_buffered_commands()

    def _run_buffered_commands(self) -> None:
        while self.accepts_commands.is_set() and (end := self._unread.find(b"\n")) >= 0:
            line = bytes(self._unread[:end])
            del self._unread[: end + 1]
            try:
                self._run_command(line)
            except (ValueError, TypeError, AttributeError, P2PLedgerError, OSError) as error:
                self._reporter.report(error=str(error), code="bad_order")

    def _run_command(self, line: bytes) -> None:
        order: Any = parse_json(line)
        if not isinstance(order, dict):
            raise ValueError("a command must be a JSON object")
        server = self._server
        if self._deferred_commands is not None:
            self._deferred_commands += line + b"\n"
            if "peers" in order:  # The repair reads them from the file.
                write_config(replace(self._config, peers=parse_peers(order["peers"], where="an order")))
            return
        if server is None:
            if "open" in order:
                config, port = self._config, int(order["open"])
                self._active_config = (
                    replace(config, listen_port=_port_if_free(config.listen_host, port)) if port else config
                )
                self._first_skew_ms = float(order.get("skew_ms", 0))
                start_ms, end_ms = map(int, order.get("skip_ms", (0, 0)))
                self._first_skipped_ms = start_ms, end_ms
                self.accepts_commands = trio.Event()
                self.open_requested.set()
            return
        if "peers" in order:
            config = replace(self._config, peers=parse_peers(order["peers"], where="an order"))
            server.set_peers(config.peer_addresses)
            self._config = config
            write_config(config)  # In a thread, frames would overtake the following commands.
        if "shun" in order:
            server.set_banned([bytes.fromhex(key) for key in order["shun"]])
        if "trouble" in order:
            server.set_link_faults(_parse_link_faults(order["trouble"]))
        if "skip_ms" in order:
            server.skip_time(*map(int, order["skip_ms"]))
        if "skew_ms" in order:
            server.set_clock_skew(float(order["skew_ms"]) - self._first_skew_ms)
        if "stats" in order:
            self._reporter.report(stats=asdict(server.stats()))
        if "standing" in order:
            self._reporter.report(standing=asdict(server.chain_status()))
        if "sessions" in order:
            self._reporter.report(sessions={key.hex(): name for key, name in server.connected_nodes().items()})
        if "close" in order:
            self._close_requested.set()


def _port_if_free(host: str, port: int) -> int:
    """Return the port if it is still free, else 0, which picks any free port."""
    try:
        listening_socket(host, port).close()
    except OSError:
        return 0
    return port


def _parse_link_faults(values: dict[str, Any]) -> LinkFaults:
    rate_mbit = values.get("bandwidth_mbit")
    return LinkFaults(
        {str(name): round(1_000 * float(delay_ms)) for name, delay_ms in values.get("delays_ms", {}).items()},
        None if rate_mbit is None else round(125_000 * float(rate_mbit)),
        {str(name): float(loss) for name, loss in values.get("losses", {}).items()},
    )
