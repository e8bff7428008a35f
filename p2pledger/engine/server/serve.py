"""Runs one node from its directory: the store, snapshots, sockets and clock around one ``Peer``.

``serve`` opens the node's log first and closes it last, so the log shows how the node ended. In between, ``opening.py``
opens the files and restores the peer, and ``node_server.py`` opens the sockets and runs it.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AsyncExitStack, closing, suppress
from dataclasses import replace
from typing import Any

import trio

from p2pledger.engine.application import Application, application_or_default
from p2pledger.engine.directory.config import (
    LOG_FILE,
    ServerConfig,
)
from p2pledger.engine.directory.contacts import CONTACTS_FILE, Contacts
from p2pledger.engine.network.transport.opening import LogLine
from p2pledger.engine.network.transport.poller import Poller
from p2pledger.engine.server.loop.clock import Clock
from p2pledger.engine.server.node_server import NodeServer
from p2pledger.engine.server.observability.journal import Journal
from p2pledger.engine.server.observability.monitoring import Probe
from p2pledger.engine.server.opening import open_node
from p2pledger.engine.server.running import MakePeer, RunningServer
from p2pledger.engine.server.safety_stop import (
    require_no_stop,
)
from p2pledger.engine.server.store.pruning import prepare_disk
from p2pledger.engine.server.validator_queries import with_contacts
from p2pledger.engine.storage.lock import DirectoryLock
from p2pledger.primitives.errors import BadConfiguration, P2PLedgerError, leaf_exceptions


async def serve(
    config: ServerConfig,
    *,
    application: Application[Any] | None = None,
    make_peer: MakePeer | None = None,
    unix_time: Callable[[], float] | None = None,
    echo: LogLine | None = None,
    awaits_peers: bool = False,
    on_repair_port: Callable[[int], None] | None = None,
    probe: Probe | None = None,
    task_status: trio.TaskStatus[RunningServer] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Run a node until ``RunningServer.stop``, which ``task_status`` hands out as soon as it listens.

    Raises NodeStopped if it cannot continue safely, and BadConfiguration, DirectoryInUse and other errors of the store
    when it cannot start. They are written to the log of the node as well. ``echo`` gets each log line. ``application``
    is by default the securities market. Set ``awaits_peers`` if the peers are added to the configuration only after the
    node listens. A start that needs a repair then waits for them, and passes its port to ``on_repair_port``.
    ``probe`` gets the node's status.
    """
    log = config.directory / LOG_FILE
    try:
        journal = Journal(log, level=config.log_level)
    except OSError as refused:
        why = refused.strerror or str(refused)
        raise BadConfiguration("the log cannot be written", where=str(log), why=why) from None
    if echo is not None:
        journal.listeners.append(echo)
    try:
        clock = Clock() if unix_time is None else Clock(unix_time)
        probe = probe or Probe("node")
        with suppress(OSError):  # If the file cannot be replaced, reading it reports the damage.
            if note := Contacts.rebuild(config.directory):
                journal.write("warning", "contacts_rebuilt", (("sentence", note),))
        opening = open_node(
            with_contacts(config),
            journal,
            clock,
            application_or_default(application),
            make_peer=make_peer,
            awaits_peers=awaits_peers,
            on_repair_port=on_repair_port,
        )
        async with AsyncExitStack() as stack:
            if config.metrics:  # First, since a rebuild or a replay may be long, and the node is alive meanwhile.
                await _open_probe(config, probe, stack)
            if (config.directory / CONTACTS_FILE).exists():  # The nodes of a local cluster keep no reserve.
                await trio.to_thread.run_sync(prepare_disk, config, journal)
            node = await stack.enter_async_context(opening)
            stack.callback(probe.stop)
            # From here on the contacts change, and the operator's services choose whom to dial.
            node = replace(node, config=replace(config, listen_port=node.config.listen_port))
            await NodeServer(node, stack.enter_context(closing(Poller()))).run(probe, task_status)
    except BaseExceptionGroup as group:
        # Exactly one reason is an answer; anything else is a bug, and its traceback is kept.
        error = _only_reason(group)
        if error is None:
            if group.split(trio.Cancelled)[1] is not None:
                journal.log_crash(group)
            raise
        journal.write("critical", "stopped", (("code", error.code), ("sentence", str(error))))
        raise error from None
    except P2PLedgerError as error:
        journal.write("critical", "stopped", (("code", error.code), ("sentence", str(error))))
        raise
    except Exception as error:
        journal.log_crash(error)
        raise
    finally:
        journal.close()


async def _open_probe(config: ServerConfig, probe: Probe, stack: AsyncExitStack) -> None:
    from p2pledger.engine.server.observability.endpoints import (
        open_probe_server,  # Other nodes start sooner without HTTP.
    )

    try:
        await stack.enter_async_context(open_probe_server(config.metrics, probe))
    except P2PLedgerError:  # Name the cause if `node report-stop` or this very node has the port.
        require_no_stop(config.directory)
        DirectoryLock(config.directory, config.name).release()
        raise


def _only_reason(group: BaseExceptionGroup[BaseException]) -> P2PLedgerError | None:
    """Return a group's single P2PLedgerError, if all its other errors are cancellations."""
    causes = [leaf for leaf in leaf_exceptions(group) if not isinstance(leaf, trio.Cancelled)]
    return causes[0] if len(causes) == 1 and isinstance(causes[0], P2PLedgerError) else None
