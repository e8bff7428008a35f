"""The processes in which a node runs the trials and queries of an application (``primitives/applications/workers.py``).

A worker has no state of its own. It asks its node for each row, and for the source of a version.

    the node sends                  the worker answers
    a version, a function, items    any number of ``get``, ``scan`` and ``code``, each of which the node answers;
                                    ``loaded``; ``result`` for each item that it has run; and ``end``

While a function runs, two timers without handlers are set: one of processor time, which an overloaded machine does not
shorten, and one for a library that waits. So the kernel ends the worker even inside a call of C, and even if its node
is gone. At any other time the worker reads its pipe, which closes with the node.
"""

from __future__ import annotations

import os
import pickle
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import cache, partial
from pathlib import Path
from typing import IO, Any, Final

from p2pledger.engine.forking import release_after_fork
from p2pledger.engine.ledger.books import Readable
from p2pledger.engine.server.hosting.children import claim_stdout, module_command, start_child
from p2pledger.primitives.applications.code import ApplicationCode, allow_finder, find_code, find_version, load_code
from p2pledger.primitives.applications.printing import drop_failed_output
from p2pledger.primitives.applications.workers import WORKERS, NoWorker, TrialFailed, VersionName, describe_failure
from p2pledger.primitives.deferred import resolve_lazy_imports

_MAX_PROCESSOR_S: Final = 2.0
_MAX_ELAPSED_S: Final = 15.0
_MAX_LOADING_S: Final = 60.0
_TIMER_SIGNALS: Final = signal.SIGPROF, signal.SIGALRM
_LIGHT_S: Final = 0.002
_SHARED_S: Final = 0.1
"""The processor time that the items of one request may take beyond ``_LIGHT_S`` each. Then no more start."""
_lock: Final = threading.Lock()


class _WorkerEnded(Exception):
    """The pipe to a worker has closed."""


@contextmanager
def application_workers(network_id: bytes) -> Iterator[None]:
    """Run a network's trials and queries in workers, which start when they are needed."""
    with _lock:
        pool = WORKERS.setdefault(network_id, _Pool(network_id))
        assert isinstance(pool, _Pool)
        pool.nodes += 1
    try:
        yield
    finally:
        with _lock:
            pool.nodes -= 1
            if not pool.nodes:
                del WORKERS[network_id]
                while pool.idle:
                    _end_worker(pool.idle.pop())


class _Pool:
    """The workers of one network. A node needs two at most, since it runs one check and one query at a time."""

    def __init__(self, network_id: bytes) -> None:
        self._network_id = network_id
        self.nodes = 0
        self.failed_versions: set[VersionName] = set()
        self.idle: list[subprocess.Popen[bytes]] = []

    def run_each[T](
        self, version: VersionName, function: Callable[..., T], state: Readable, items: Sequence[tuple[Any, ...]]
    ) -> list[T | TrialFailed]:
        try:
            worker = self._take_worker()
        except OSError as error:
            raise NoWorker(f"the node cannot start a worker for the application: {error.strerror}") from None
        results: list[T | TrialFailed] = []
        requests: dict[str, Callable[..., object]] = {"get": state.get, "scan": state.scan, "code": self._find_source}
        is_loaded = is_reusable = False
        try:
            _send(worker.stdin, (self._network_id, version, function, items))
            while (message := _receive(worker.stdout))[0] != "end":
                if message[0] == "loaded":
                    is_loaded = True
                elif message[0] == "result":
                    results.append(message[1])
                else:
                    _send(worker.stdin, requests[message[0]](*message[1:]))
            is_reusable = not isinstance(results[-1], TrialFailed)
        except _WorkerEnded:
            if not is_loaded:
                why = f"it has ended with the status {_end_worker(worker)}"
                raise NoWorker(f"the node cannot start a worker for the application: {why}") from None
            if len(results) < len(items):
                results.append(_describe_end(_end_worker(worker)))
        finally:
            with _lock:
                if is_reusable := is_reusable and self.nodes > 0:
                    self.idle.append(worker)
            if not is_reusable:
                _end_worker(worker)
        if isinstance(results[-1], TrialFailed):
            self.failed_versions.add(version)
        return results

    def _take_worker(self) -> subprocess.Popen[bytes]:
        with _lock:
            while self.idle:
                if (worker := self.idle.pop()).poll() is None:
                    return worker
                _end_worker(worker)
        import_path = os.pathsep.join(str(Path(each).absolute()) for each in sys.path)
        worker = start_child(module_command(__name__), env=os.environ | {"PYTHONPATH": import_path})
        release_after_fork(worker.stdout)
        return worker

    def _find_source(self, digest: bytes, name: str) -> tuple[bytes, str, str]:
        code = find_version(self._network_id, digest, name)
        return code.source, code.name, code.path


def _end_worker(worker: subprocess.Popen[bytes]) -> int:
    """End a worker, and return its status."""
    worker.kill()
    for pipe in worker.stdin, worker.stdout:
        assert pipe is not None
        with suppress(OSError):
            pipe.close()
    return worker.wait()


def _describe_end(status: int) -> TrialFailed:
    if -status in _TIMER_SIGNALS:
        limit_s = _MAX_PROCESSOR_S if -status == signal.SIGPROF else _MAX_ELAPSED_S
        return TrialFailed("TookTooLong", f"it has run for more than {limit_s:g} s")
    return TrialFailed("WorkerEnded", f"its process has ended with the status {status}")


def _send(pipe: IO[bytes] | None, message: object) -> None:
    assert pipe is not None
    data = pickle.dumps(message)
    try:
        pipe.write(data)
        pipe.flush()
    except OSError:
        raise _WorkerEnded from None


def _receive(pipe: IO[bytes] | None) -> Any:
    assert pipe is not None
    try:
        return pickle.load(pipe)
    except OSError, EOFError, pickle.UnpicklingError:
        raise _WorkerEnded from None


# --- in the worker ----------------------------------------------------------------------------------------------------


class _Node:
    """A worker's pipes to its node."""

    def __init__(self) -> None:
        self._output, self._input = claim_stdout(), os.fdopen(os.dup(0), "rb")
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)  # The application may read.

    def send(self, *message: object) -> None:
        try:
            _send(self._output, message)
        except _WorkerEnded:
            os._exit(0)  # The application could handle an exception.

    def receive(self) -> Any:
        try:
            return _receive(self._input)
        except _WorkerEnded:
            os._exit(0)

    def request(self, *message: object) -> Any:
        """Return the node's answer. A busy node's delay does not count as elapsed time."""
        left_s, _ = signal.setitimer(signal.ITIMER_REAL, 0)
        self.send(*message)
        answer = self.receive()
        signal.setitimer(signal.ITIMER_REAL, left_s)
        return answer

    def load_version(self, digest: bytes, name: str) -> ApplicationCode:
        return load_code(*self.request("code", digest, name))


class _RemoteState:
    """The state of one request, which does not change."""

    def __init__(self, node: _Node) -> None:
        self.get = cache(partial(node.request, "get"))
        self._scan = cache(partial(node.request, "scan"))

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 1_000
    ) -> list[tuple[bytes, bytes]]:
        return list(self._scan(table, prefix, after, limit))


def _run_items(node: _Node, function: Callable[..., object], items: Sequence[tuple[Any, ...]]) -> None:
    state, shared_s = _RemoteState(node), _SHARED_S
    _reset_timer_signals()
    for item in items:
        _set_timers(_MAX_PROCESSOR_S, _MAX_ELAPSED_S)
        began_s = time.thread_time()
        try:
            result = function(state, *item)
        except BaseException as error:
            result = describe_failure(error)
        _set_timers(0, 0)
        node.send("result", result)
        shared_s -= max(0, time.thread_time() - began_s - _LIGHT_S)
        if shared_s <= 0 or isinstance(result, TrialFailed):
            return


def _reset_timer_signals() -> None:
    """Let the timers end the process. The node may ignore their signals, or a library may have a handler."""
    for number in _TIMER_SIGNALS:
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, _TIMER_SIGNALS)


def _set_timers(processor_s: float, elapsed_s: float) -> None:
    signal.setitimer(signal.ITIMER_PROF, processor_s)
    signal.setitimer(signal.ITIMER_REAL, elapsed_s)


def _serve() -> None:
    node, module_count = _Node(), 0
    drop_failed_output()
    sys.breakpointhook = lambda *_, **__: None
    _reset_timer_signals()
    while True:
        network_id, version, function, items = node.receive()
        allow_finder(network_id, "the node", node.load_version)
        _set_timers(0, _MAX_LOADING_S)
        find_code(network_id, version.digest, version.name, is_metered=version.is_metered)
        if len(sys.modules) != module_count:  # The function's lazy imports must not count as the time of a run.
            resolve_lazy_imports("p2pledger")
            module_count = len(sys.modules)
        node.send("loaded")
        _run_items(node, function, items)
        node.send("end")


if __name__ == "__main__":
    _serve()
