"""p2pledger report export --follow: runs an export as a service, and reports its progress."""

from __future__ import annotations

import signal
import threading
from collections import Counter
from collections.abc import Callable, Generator
from contextlib import closing, suppress
from dataclasses import asdict
from functools import partial
from pathlib import Path

import trio

from p2pledger.cli.output import counted, emit, say
from p2pledger.client.api.client import CannotConnect, Client, NodeRefused
from p2pledger.cluster.index_folder import places_of
from p2pledger.engine.directory.config import load_config, load_genesis, load_keypair
from p2pledger.engine.server.monitoring import Metrics, Status, blocked, ledger_faults, serving
from p2pledger.engine.server.runner import STOP_SIGNALS, Runner
from p2pledger.oversight.data.follow import Reached, Waiting, Written


class _NodeSession:
    """A session with the node of a directory, under the node's own key."""

    def __init__(self, node: Path) -> None:
        self._config, self._genesis, self._keypair = load_config(node), load_genesis(node), load_keypair(node)
        self._keypair.unlock()
        self._client: Client | None = None

    async def run(self) -> None:
        """Wait for the node. From then on the client reconnects by itself."""
        places = partial(places_of, self._config, self._keypair.public_key)
        connect = partial(Client.connect, name=self._config.name, node_key=self._keypair.public_key, places=places)
        while True:
            for place in places():
                with suppress(CannotConnect, NodeRefused):
                    async with connect(place.host, place.port, self._genesis, self._keypair) as self._client:
                        await trio.sleep_forever()
            await trio.sleep(1)

    async def final_height(self) -> int:
        if self._client is None:
            raise CannotConnect("it does not answer")
        return await self._client.final_height()


def report(
    start: Callable[..., Generator[Written | Reached | Waiting, None, None]], node: Path, address: str, *, as_json: bool
) -> None:
    """Run the export that ``start(stop=...)`` returns, and print a line for each event.

    With a monitoring ``address``, it keeps a session with the node in the directory ``node``: the files of a stopped
    node look like those of an idle one.
    """
    runner, stop, session = Runner("export", address), threading.Event(), _NodeSession(node) if address else None
    height, fault, counts = -1, "", Counter[str]()

    def export() -> None:
        nonlocal height, fault
        with closing(start(stop=stop)) as events:
            for event in events:
                fault = event.why if isinstance(event, Waiting) else ""
                if as_json:
                    emit("p2pledger.export.follow/1", {"event": type(event).__name__.lower(), **asdict(event)})
                elif isinstance(event, Written):
                    print(f"{event.path}  {counted(event.rows, 'row')}", flush=True)
                if isinstance(event, Reached):
                    height = event.height
                elif isinstance(event, Waiting):
                    counts["failures"] += 1
                    say(f"{event.why}; trying again in {event.seconds:g} s")
                else:
                    counts["rows"] += event.rows

    async def check() -> Status:
        faults = await ledger_faults({"its node": session.final_height} if session else {})
        return blocked(fault, *faults.values()) if fault or faults else serving()

    def measure(metrics: Metrics) -> None:
        metrics.add("export_complete_height", "Height up to which the data set is complete.", max(height, 0))
        metrics.add("export_rows_total", "Rows written.", counts["rows"])
        metrics.add("export_failures_total", "Rounds that found the store or the index away.", counts["failures"])

    def ask_to_stop() -> None:
        stop.set()
        for number in STOP_SIGNALS:  # A second signal ends the process, which loses nothing either.
            signal.signal(number, signal.SIG_DFL)

    async def run() -> None:
        async with trio.open_nursery() as nursery:
            if session is not None:
                nursery.start_soon(session.run)
            runner.started()
            await trio.to_thread.run_sync(export)
            nursery.cancel_scope.cancel()

    runner.on_stop = ask_to_stop
    runner.probe.watch(check, measure)
    runner.run(run)
    say(f"the data set is complete up to height {height}" if height >= 0 else "stopped before the first round")
