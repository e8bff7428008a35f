"""The Linux-only calls and their fallbacks behave alike, on real sockets, files and processes."""

import ast
import errno
import fcntl
import json
import os
import re
import socket
import subprocess
import sys
import time
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
import trio
import trio.testing

from p2pledger.client.access.directory import ProcessIdentity, usage_of
from p2pledger.engine import system
from p2pledger.engine.network.transport.poller import Poller
from p2pledger.lab.bench import links
from tests.engine.without_linux import sitecustomize
from tests.polling import wait_until

PACKAGE = Path(system.__file__).parents[1]


@pytest.fixture(params=["native", "fallback"])
def each_system(request, monkeypatch):
    if request.param == "fallback":
        monkeypatch.setattr(system, "_HAS_PROC", False)
        monkeypatch.setattr(system, "select", None)
        for name in ("eventfd", "fdatasync", "O_PATH", "sched_getaffinity"):
            monkeypatch.delattr(os, name, raising=False)


async def test_a_socket_stays_ready_until_it_is_read_and_reports_its_end(each_system):
    near, far = socket.socketpair()
    received = []
    with near, far, closing(Poller()) as poller, trio.fail_after(60):
        poller.watch(near.fileno(), lambda: received.append(near.recv(1)))
        assert not poller.poll()
        far.send(b"ab")
        far.close()
        for _ in range(3):
            await poller.wait()
            assert poller.poll()
        poller.unwatch(near.fileno())
        assert not poller.poll()
    assert received == [b"a", b"b", b""]


@pytest.mark.slow
async def test_a_thread_wakes_the_poller_and_wakeups_merge(each_system):
    with closing(Poller()) as poller, trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(poller.wait)
            await trio.testing.wait_all_tasks_blocked()
            assert nursery.child_tasks
            await trio.to_thread.run_sync(poller.wake)
        for _ in range(70_000):  # More than a pipe holds.
            poller.wake()
        await poller.wait_for_wake()
        assert not poller.poll()


def test_a_poll_is_bounded_and_no_socket_starves(each_system):
    with ExitStack() as stack, closing(system.ReadSelector(2)) as selector:
        sockets = [stack.enter_context(end) for _ in range(3) for end in socket.socketpair()]
        for each in sockets:
            each.send(b"a")
            selector.register(each.fileno())
        polls = [selector.poll() for _ in range(30)]
        assert set(map(len, polls)) == {2}
        assert {fd for ready in polls for fd, _ in ready} == {each.fileno() for each in sockets}


def test_a_socket_works_in_a_long_directory_with_a_long_tmpdir(each_system, tmp_path, monkeypatch):
    directory = tmp_path / ("é" * 60)
    directory.mkdir()
    monkeypatch.setattr("tempfile.tempdir", str(directory))
    with socket.socket(socket.AF_UNIX) as listener, socket.socket(socket.AF_UNIX) as client:
        with system.short_socket_path(directory, "a.sock") as path:
            assert len(os.fsencode(path)) < 104
            listener.bind(path)
        listener.listen()
        with system.short_socket_path(directory, "a.sock") as path:
            client.connect(path)
    assert not os.path.exists(path)
    assert (directory / "a.sock").is_socket()


@pytest.mark.parametrize("is_deleted_first", [False, True])
def test_a_linked_file_outlives_its_name(each_system, tmp_path, is_deleted_first):
    source, target = tmp_path / "source", tmp_path / "target"
    source.write_bytes(b"state")
    with source.open("rb") as file:
        if is_deleted_first:
            source.unlink()
        system.link_open_file(file, target)
        source.unlink(missing_ok=True)
        assert target.read_bytes() == target.read_bytes() == file.read() == b"state"


def test_a_secret_file_is_private_and_removed(each_system):
    with system.secret_file(b"key") as name:
        path = Path(name)
        assert path.read_bytes() == b"key"
        assert path.parent.stat().st_mode & 0o077 == 0
    assert not path.exists()


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has files in memory")
def test_a_secret_file_never_reaches_a_disk_or_a_child():
    with system.secret_file(b"key") as name:
        assert os.readlink(name).startswith("/memfd:")
        assert not os.get_inheritable(int(Path(name).name))


def test_a_sync_reaches_the_kernel(each_system, tmp_path):
    with (tmp_path / "log").open("wb") as file:
        system.sync_data(fd := file.fileno())
    with pytest.raises(OSError, match="Bad file descriptor"):
        system.sync_data(fd)


@pytest.mark.parametrize(
    ("error", "expected"), [(0, ["full"]), (errno.ENOTSUP, ["full", "fsync"]), (errno.EIO, ["full", "raised"])]
)
def test_a_full_sync_falls_back_only_if_it_is_unsupported(monkeypatch, error, expected):
    calls = []

    def full_sync(fd, command):
        calls.append({51: "full"}[command])
        if error:
            raise OSError(error, os.strerror(error))

    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", full_sync)
    monkeypatch.setattr(os, "fsync", lambda fd: calls.append("fsync"))
    monkeypatch.delattr(os, "fdatasync", raising=False)
    try:
        system.sync_data(-1)
    except OSError:
        calls.append("raised")
    assert calls == expected


def test_a_process_is_identified_until_it_is_a_zombie(each_system, new_interpreters):
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child:
        identity = ProcessIdentity.of(child.pid)
        assert child.pid in system.child_pids(os.getpid())
        assert not ProcessIdentity(child.pid, identity.started - 1).kill()
        assert identity.kill()
        wait_until(lambda: not identity.is_alive, interval_s=0.001)
        assert system.process_status(child.pid).is_zombie
    assert ProcessIdentity.of(child.pid) is None


def test_usage_has_the_right_units(each_system):
    usage = usage_of(os.getpid())
    assert usage.cpu_s == pytest.approx(time.process_time(), abs=2)
    assert 10 < usage.rss_mib < 1.1 * system.peak_resident_bytes() / 2**20 < 20_000
    assert 0 <= system.busy_cores(0.01) <= len(system.usable_cores())


@pytest.mark.parametrize(("clock", "cpu_s"), [("125:03.25", 7_503.25), ("1-02:05:03", 93_903)])
def test_both_time_formats_of_ps_are_parsed(clock, cpu_s):
    line = f"Ss+   2048 {clock} Fri Jan  2 00:00:00 2026    \n"
    assert system.parse_ps_status(line) == (1_767_312_000, False, cpu_s, 2**21)


def test_kernel_link_figures_say_that_they_need_linux(monkeypatch):
    monkeypatch.setattr(system, "_HAS_PROC", False)
    assert {figure.skipped for figure in links.kernel_figures()} == {"network namespaces need Linux"}


def linux_uses(source):
    """Return the Linux-only names, paths and addresses in a source, and calls that mean something else on macOS."""
    names, found = set(), set()
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Attribute | ast.alias):
            names.add(node.attr if isinstance(node, ast.Attribute) else node.name)
        elif isinstance(node, ast.Constant) and isinstance(text := node.value, str):
            is_path = re.match(r"/proc$|/?(proc|sys)/|/dev/shm|lib\w+\.so|127\.0\.0\.[2-9]", text)
            if is_path or sitecustomize.LINUX_NAMES.fullmatch(text):
                found.add(text)
    return found | set(filter(sitecustomize.LINUX_NAMES.fullmatch, names)) | names & {"fsync", "ru_maxrss", "CDLL"}


@pytest.mark.parametrize(
    "source",
    ["os.eventfd(0)", "from os import pipe2", "getattr(socket, 'TCP_INFO')", "f'/proc/{pid}'", "os.fsync(1)"],
)
def test_the_source_check_finds_each_spelling(source):
    assert linux_uses(source)


@pytest.mark.slow
def test_no_other_module_uses_linux_calls():
    sources = {str(path.relative_to(PACKAGE)): path.read_text(encoding="utf-8") for path in PACKAGE.rglob("*.py")}
    del sources["engine/system.py"]
    found = {name: uses for name, source in sources.items() if (uses := linux_uses(source))}
    assert found == {"lab/sim/system_calls.py": {"CDLL"}}  # It loads SQLite, not libc.
    durable = {name for name, source in sources.items() if re.search(r"synchronous = (NORMAL|FULL|EXTRA)", source)}
    assert {name for name in durable if not re.search(r"fullfsync = ON|= open_service_store", sources[name])} == set()


@pytest.fixture
def python_without_linux(tmp_path, new_interpreters):
    """Runs Python without the Linux calls, with 256 open files, and in a folder too long for a socket."""
    folder = tmp_path / ("long" * 25)
    folder.mkdir()
    variables = os.environ | {"PYTHONPATH": str(Path(sitecustomize.__file__).parent), "TMPDIR": str(folder)}
    variables.pop("P2PLEDGER_DIRECTORY", None)

    def run(*arguments):
        command = ["sh", "-c", 'ulimit -Sn 256; exec "$@"', "sh", sys.executable, *arguments]
        done = subprocess.run(command, env=variables, cwd=folder, capture_output=True, text=True, timeout=600)
        assert done.returncode == 0, done.stdout + done.stderr
        assert "Traceback" not in done.stderr
        return done.stdout

    # Python only warns if sitecustomize fails.
    probe = """import os, resource, select; from p2pledger.engine import system
system.raise_default_open_files()
print(hasattr(select, "epoll"), hasattr(os, "eventfd"), os.path.exists("/proc/self"), system.open_timer())
print(resource.getrlimit(resource.RLIMIT_NOFILE)[0])"""
    assert run("-c", probe).split() == ["False", "False", "False", "None", "1024"]
    return run


@pytest.mark.slow
def test_the_demo_survives_a_kill_on_the_fallbacks_alone(python_without_linux):
    output = python_without_linux("-m", "p2pledger", "demo", "--seconds=3", "--rate=50", "--kill", "--json")
    report = json.loads(output)
    assert (report["killed"], report["submitted"], report["committed"]) == ("VENUE-B", 150, 150)
    assert len({(node["height"], node["state_root"]) for node in report["nodes"]}) == 1


@pytest.mark.slow
def test_a_detached_cluster_is_controlled_on_the_fallbacks_alone(python_without_linux):
    def cluster(*arguments):
        return python_without_linux("-m", "p2pledger", "cluster", *arguments)

    cluster("up", "--detach", "-n", "1")
    try:
        [node] = json.loads(cluster("ps", "--json"))["nodes"]
        assert node["state"] == "running"
        assert node["rss_mib"] > 10
    finally:
        cluster("down")
    status = system.process_status(node["pid"])
    assert status is None or status.is_zombie
