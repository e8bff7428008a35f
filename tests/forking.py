"""Starts this package's processes by forking a server that has done the imports. That saves a second for each.

``installed`` replaces ``subprocess.Popen``. The processes are real, with their own descriptors, signals and exit codes.
They differ from new interpreters in their parent, their command line in /proc, their hash seed, and the modules that
are already loaded. A test that depends on those uses the fixture ``new_interpreters``.

Only ``python -m`` of the modules below is forked, and the command in a shell whose PATH has ``command_folder``.
Full-size runs are left alone.
"""

import ctypes
import fcntl
import gc
import importlib
import json
import os
import re
import runpy
import select
import shlex
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from contextlib import ExitStack, contextmanager
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parent.parent
POPEN = subprocess.Popen
_MODULES = [
    f"p2pledger{each}"
    for each in ("", ".server", ".market.index", ".services.web", ".services.rscoin", ".lab.bench.worker")
]
_PRELOADED = (
    "p2pledger.cli.operating.node",
    "p2pledger.cli.tree",
    "p2pledger.client.access.institution",
    "p2pledger.cluster.local",
    "p2pledger.engine.server.hosting.foreground",
    "p2pledger.market.application",
    "p2pledger.market.index.migration",
    "p2pledger.market.index.service",
    "p2pledger.engine.server.hosting.process",
    "p2pledger.oversight.verification.stores",
    "p2pledger.services.web.serving",
    "p2pledger.sync",
)
_READ_AT_START = re.compile("PYTHON|LD_|LC_|LANG|TZ|P2PLEDGER_(CORE|LEVEL)")
_MAX_REQUEST_BYTES = 1 << 20
_PIDFD_OPEN = 434
"""The number of this system call, on every processor."""
_unfinished = set()
"""Connections of running processes. One that closed would tell its process that we are gone."""


def open_pidfd(pid):
    """Act like ``os.pidfd_open``, which conda's Python lacks."""
    if (descriptor := ctypes.CDLL(None, use_errno=True).syscall(_PIDFD_OPEN, pid, 0)) < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor


def _start_variables(environment):
    return {name: value for name, value in environment.items() if _READ_AT_START.match(name)}


class ForkingPopen(POPEN):
    address = None
    variables = None
    _connection = None

    def __init__(self, args, *positional, **options):
        plain = {"stdin", "stdout", "stderr", "env", "cwd", "pass_fds", "start_new_session", "text", "encoding"}
        self._request = None if positional or options.keys() - plain else self._request_for(args, options)
        self._waiting = threading.Lock()
        super().__init__(args, *positional, **options)

    def _request_for(self, args, options):
        words = list(map(os.fsdecode, args)) if isinstance(args, list | tuple) else []
        is_safe_path = words[1:2] == ["-P"]
        start, arguments = words[:1] + words[1 + is_safe_path : 2 + is_safe_path], words[2 + is_safe_path :]
        if start != [sys.executable, "-m"] or not arguments or arguments[0] not in _MODULES:
            return None
        given = os.environ if options.get("env") is None else options["env"]
        environment = {name: os.fsdecode(value) for name, value in given.items()}
        folder = Path(options.get("cwd") or ".").resolve()
        has_modules = folder != REPOSITORY and ((folder / "p2pledger").exists() or any(folder.glob("*.py")))
        if _start_variables(environment) != self.variables or (has_modules and not is_safe_path):
            return None
        return {
            "arguments": arguments,
            "environment": environment,
            "folder": str(folder),
            "is_safe_path": is_safe_path,
            "has_session": options.get("start_new_session", False),
            "cores": list(os.sched_getaffinity(0)),
            "descriptors": [0, 1, 2, *options.get("pass_fds", ())],
        }

    def _execute_child(self, *arguments):
        if self._request is None:
            return super()._execute_child(*arguments)
        pipes = arguments[10:16]  # Read and write ends for standard input, output and error.
        standard = [number if end == -1 else end for number, end in enumerate((pipes[0], pipes[3], pipes[5]))]
        self._connection = connection = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        _unfinished.add(connection)
        connection.connect(self.address())
        socket.send_fds(connection, [json.dumps(self._request).encode()], standard + self._request["descriptors"][3:])
        self.pid = int(connection.recv(32))
        self._close_pipe_fds(*pipes)
        self._ended = open_pidfd(self.pid)
        return None

    def poll(self):
        if self._connection is None:
            return super().poll()
        with self._waiting:
            if self.returncode is None and _ready([self._ended], 0):
                self._connection.send(b"reap")
                self.returncode = int(self._connection.recv(32))
                _unfinished.remove(self._connection)
                self._connection.close()
                os.close(self._ended)
        return self.returncode

    def wait(self, timeout=None):
        if self._connection is None:
            return super().wait(timeout)
        with self._waiting:
            ended = os.dup(self._ended) if self.returncode is None else None
        if ended is not None:
            try:
                _ready([ended], timeout)
            finally:
                os.close(ended)
        if self.poll() is None:
            raise subprocess.TimeoutExpired(self.args, timeout)
        return self.returncode


def _ready(descriptors, timeout_s=None):
    poll = select.poll()
    for each in descriptors:
        poll.register(each, select.POLLIN)
    return [each for each, _ in poll.poll(None if timeout_s is None else max(0, timeout_s) * 1_000)]


def is_possible():
    """Return whether this system has process descriptors (Linux 5.3)."""
    if sys.platform != "linux":
        return False
    try:
        os.close(open_pidfd(os.getpid()))
    except OSError:
        return False
    return True


def _install(address):
    ForkingPopen.address, ForkingPopen.variables = staticmethod(address), _start_variables(os.environ)
    subprocess.Popen = ForkingPopen


@contextmanager
def installed():
    """Fork the children of this process. The server starts when it is first needed, and ends with its input."""
    environment, starting, server = dict(os.environ), threading.Lock(), []

    def start():
        with starting:
            if not server:
                with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
                    listener.bind(address)
                    listener.listen(128)
                    command = [sys.executable, "-P", __file__, str(listener.fileno())]
                    options = {"env": environment, "cwd": REPOSITORY, "pass_fds": [listener.fileno()]}
                    server.append(stack.enter_context(POPEN(command, stdin=subprocess.PIPE, **options)))
        return address

    with ExitStack() as stack:
        address = stack.enter_context(tempfile.TemporaryDirectory()) + "/socket"
        stack.callback(setattr, subprocess, "Popen", POPEN)
        _install(start)
        yield


def command_folder():
    """Return a folder with a ``p2pledger`` that forks the command; the installed one's folder if nothing is forked."""
    if subprocess.Popen is not ForkingPopen:
        return Path(sys.executable).parent
    command = Path(address := ForkingPopen.address()).with_name("p2pledger")
    call = f"import sys; sys.path.append({str(Path(__file__).parent)!r}); import forking; forking.relay({address!r})"
    command.write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} -PSc {shlex.quote(call)} "$@"\n')
    command.chmod(0o755)
    return command.parent


def relay(address):
    """Run this process's arguments as a forked command, pass signals on to it, and exit as it does."""
    _install(lambda: address)
    process = subprocess.Popen([sys.executable, "-P", "-m", "p2pledger", *sys.argv[1:]])
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: os.kill(process.pid, number))
    code = process.wait()
    sys.exit(code if code >= 0 else 128 - code)


def _serve(listener):
    """Return the connection of a request, in a process forked for it."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    while 0 not in _ready([0, listener]):
        connection, _ = listener.accept()
        if not os.fork():
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            listener.close()
            return connection
        connection.close()
    os._exit(0)


def _stand_in_for_parent(connection, child, descriptors):
    """Reap the child when the caller asks for its exit code. End with the caller, so that the child is orphaned."""
    try:
        for each in (*descriptors, 0, 1, 2):
            os.close(each)
        if connection.recv(32):
            connection.send(b"%d" % os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
    finally:
        os._exit(0)


def _become(request, descriptors, connection):
    """Take on the descriptors, session, folder and environment that a new process would have."""
    if request["has_session"]:
        os.setsid()
    os.sched_setaffinity(0, request["cores"])
    connection.send(b"%d" % os.getpid())
    connection.close()
    numbers = request["descriptors"]
    copies = [fcntl.fcntl(each, fcntl.F_DUPFD, max(*numbers, *descriptors) + 1) for each in descriptors]
    for each in descriptors:
        os.close(each)
    for number, copy in zip(numbers, copies, strict=True):
        os.dup2(copy, number)
        os.close(copy)
    for number, name in enumerate(("stdin", "stdout", "stderr")):
        old = getattr(sys, name)
        new = os.fdopen(number, old.mode, 1 if number == 2 else -1, old.encoding, old.errors, "\n", closefd=False)
        setattr(sys, name, new)
        setattr(sys, f"__{name}__", new)
    os.chdir(request["folder"])
    os.environ.clear()
    os.environ.update(request["environment"])
    sys.argv = request["arguments"]
    if not request["is_safe_path"]:
        sys.path.insert(0, request["folder"])


def _main():
    gc.disable()
    for name in _PRELOADED:
        importlib.import_module(name)
    gc.freeze()
    listener = socket.socket(fileno=int(sys.argv[1]))
    address = listener.getsockname()
    _install(lambda: address)
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    connection = _serve(listener)
    data, descriptors, _, _ = socket.recv_fds(connection, _MAX_REQUEST_BYTES, 64)
    if child := os.fork():
        _stand_in_for_parent(connection, child, descriptors)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    _become(json.loads(data), descriptors, connection)
    gc.enable()
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    _main()
