"""Every call that only Linux has, each with a fallback for macOS and other POSIX systems.

No other module may use such a call (``tests/engine/test_system.py``). The choice depends on whether the call exists, so
that tests on Linux can remove it and run the fallback. ``docs/operating/platforms.md`` lists the differences for users.

Call ``system.sync_file`` and ``system.sync_data`` through the module: the simulator replaces them.
"""

from __future__ import annotations

import ctypes
import errno
import fcntl
import os
import platform
import random
import resource
import select
import selectors
import shutil
import socket
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import IO, Any, Final, NamedTuple

from p2pledger.primitives.errors import BadConfiguration

_HAS_PROC: Final = os.path.exists("/proc/self/stat")
_MFD_CLOEXEC: Final = 1


def _libc_function(name: str) -> Any:
    """Return a function of the C library, or None if this system lacks it."""
    return getattr(ctypes.CDLL(None), name, None)


# --- files ------------------------------------------------------------------------------------------------------------

MEMORY_DISK: Final = Path("/dev/shm")
"""A folder that is held in memory, if it exists."""
DEVICE_FOLDERS: Final = (Path("/dev"), Path("/dev/fd"), Path("/proc/self/fd"))
"""Their entries, such as /dev/stdout, may lead to a regular file that another process holds open."""
_AT_FDCWD, _STATX_BTIME, _STATX_BYTES = -100, 0x800, 256
_BIRTH_TIME_SLICE: Final = slice(80, 92)
"""Seconds and nanoseconds in ``struct statx``, whose layout is the same on all processors."""
_LINUX_OPEN_FILES: Final = 1_024


def sync_file(fd: int) -> None:
    """Make a file or directory survive a power cut. On macOS, fsync(2) leaves the data in the drive's cache.

    SQLite needs ``PRAGMA fullfsync = ON`` for the same reason.
    """
    if hasattr(fcntl, "F_FULLFSYNC"):
        try:
            fcntl.fcntl(fd, fcntl.F_FULLFSYNC)
            return
        except OSError as error:
            # Some file systems lack the call. After any other error, a second sync could report a false success.
            if error.errno not in (errno.ENOTSUP, errno.EOPNOTSUPP, errno.EINVAL, errno.ENOTTY):
                raise
    os.fsync(fd)


def sync_data(fd: int) -> None:
    """Like ``sync_file``, but skip the file's timestamps where the system can."""
    if sys.platform == "linux" and hasattr(os, "fdatasync"):
        os.fdatasync(fd)
    else:
        sync_file(fd)


def allocate_file(fd: int, size_bytes: int) -> None:
    """Grow a file to this size, and make the disk allocate all of it."""
    if hasattr(os, "posix_fallocate"):
        os.posix_fallocate(fd, 0, size_bytes)
        return
    for offset in range(os.fstat(fd).st_size, size_bytes, 2**20):
        os.pwrite(fd, bytes(min(2**20, size_bytes - offset)), offset)


def open_unnamed_file(directory: Path, mode: int) -> int | None:
    """Create a file that vanishes unless ``name_file`` is called. Return None where that is not possible."""
    if _HAS_PROC and hasattr(os, "O_TMPFILE"):
        with suppress(OSError):
            return os.open(directory, os.O_TMPFILE | os.O_WRONLY | os.O_CLOEXEC, mode)
    return None


def name_file(fd: int, path: Path) -> None:
    """Give a name to a file from ``open_unnamed_file``. Raises FileExistsError rather than replace a file."""
    os.link(f"/proc/self/fd/{fd}", path, src_dir_fd=fd)  # Only with a descriptor does Python follow that link.


def birth_time(path: Path) -> bytes:
    """Return a file's creation time; empty if the system keeps none that distinguishes the file from its copies.

    ``st_birthtime`` is no fallback, since copies and restored backups on macOS preserve it.
    """
    statx, result = _libc_function("statx"), ctypes.create_string_buffer(_STATX_BYTES)
    if statx is None or statx(_AT_FDCWD, os.fsencode(path), 0, _STATX_BTIME, result):
        return b""
    return result.raw[_BIRTH_TIME_SLICE] if ctypes.c_uint32.from_buffer(result).value & _STATX_BTIME else b""


def link_open_file(file: IO[bytes], target: Path) -> None:
    """Make a newly opened file readable at ``target`` while it stays open, even if its own name is deleted."""
    if _HAS_PROC:
        target.symlink_to(f"/proc/self/fd/{file.fileno()}")
        return
    try:
        os.link(file.name, target)  # All readers of /dev/fd/N would share one offset.
    except OSError:  # It is on another file system, or deleted already.
        with target.open("xb") as copy:
            shutil.copyfileobj(file, copy)
        file.seek(0)


def descriptor_path(fd: int) -> str:
    """Return the path of an open file. Raises BadConfiguration if the system cannot report it."""
    if _HAS_PROC:
        return os.readlink(f"/proc/self/fd/{fd}")
    if hasattr(fcntl, "F_GETPATH"):
        return os.fsdecode(fcntl.fcntl(fd, fcntl.F_GETPATH, bytes(1_024)).partition(b"\0")[0])
    raise BadConfiguration("this command needs Linux or macOS", why="the system cannot name an open file")


@contextmanager
def secret_file(data: bytes) -> Iterator[str]:
    """Yield the path of a file with this data: in memory if possible, or else in a private temporary folder."""
    create = _libc_function("memfd_create")  # conda's Python has no os.memfd_create.
    if _HAS_PROC and create and (fd := create(b"p2pledger-secret", _MFD_CLOEXEC)) >= 0:
        with open(fd, "wb") as file:
            file.write(data)
            file.flush()
            yield f"/proc/self/fd/{file.fileno()}"
    else:
        with TemporaryDirectory(prefix="p2pledger-") as folder:
            path = Path(folder, "secret")
            path.touch(0o600)
            path.write_bytes(data)
            yield str(path)


def raise_default_open_files() -> None:
    """Raise the soft limit on open files to Linux's default, for which the services are sized. macOS starts at 256."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if not _HAS_PROC and 0 <= soft < _LINUX_OPEN_FILES:
        wanted = _LINUX_OPEN_FILES if hard == resource.RLIM_INFINITY else min(hard, _LINUX_OPEN_FILES)
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


# --- waiting ----------------------------------------------------------------------------------------------------------


class ReadSelector:
    """A level-triggered set of descriptors. ``fd`` is readable while one of them is.

    ``poll`` returns at most ``max_ready`` pairs of a readable or broken descriptor and its events, without waiting. No
    descriptor starves. The methods are bound once, so that epoll is called without a Python frame.
    """

    register: Callable[[int], object]
    unregister: Callable[[int], object]
    poll: Callable[[], list[tuple[int, int]]]
    close: Callable[[], None]

    def __init__(self, max_ready: int) -> None:
        if sys.platform == "linux" and hasattr(select, "epoll"):
            epoll = select.epoll()
            self.fd, self.unregister, self.close = epoll.fileno(), epoll.unregister, epoll.close
            self.register = partial(epoll.register, eventmask=select.EPOLLIN)
            self.poll = partial(epoll.poll, 0, max_ready)  # The kernel rotates its list.
        else:
            selector: Any = selectors.DefaultSelector()  # kqueue, which Trio needs too.
            sample = random.Random(0).sample

            def poll() -> list[tuple[int, int]]:
                ready = [(key.fd, events) for key, events in selector.select(0)]
                return ready if len(ready) <= max_ready else sample(ready, max_ready)

            self.fd, self.unregister, self.close = selector.fileno(), selector.unregister, selector.close
            self.register = partial(selector.register, events=selectors.EVENT_READ)
            self.poll = poll


class Wakeup:
    """A descriptor that any thread can make readable with ``set``. ``clear`` raises BlockingIOError if it is not."""

    set: Callable[[], object]
    clear: Callable[[], object]

    def __init__(self) -> None:
        if sys.platform == "linux" and hasattr(os, "eventfd"):
            self.fd = self._write_fd = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
            self.set, self.clear = partial(os.eventfd_write, self.fd, 1), partial(os.eventfd_read, self.fd)
        else:
            self.fd, self._write_fd = os.pipe()
            os.set_blocking(self.fd, False)
            os.set_blocking(self._write_fd, False)
            self.set, self.clear = self._write_byte, partial(os.read, self.fd, 65_536)

    def _write_byte(self) -> None:
        with suppress(BlockingIOError):  # A full pipe is readable already.
            os.write(self._write_fd, b"\1")

    def close(self) -> None:
        for fd in {self.fd, self._write_fd}:
            os.close(fd)


class Timer(NamedTuple):
    """``start(seconds)`` returns whether it succeeded. After that time, eight bytes can be read from ``fd``."""

    fd: int
    start: Callable[[float], bool]


def open_timer() -> Timer | None:
    """Return a precise timer, whose descriptor the caller closes; None if none is available."""
    create, set_time = _libc_function("timerfd_create"), _libc_function("timerfd_settime")
    if create is None or (fd := create(time.CLOCK_MONOTONIC, os.O_NONBLOCK | os.O_CLOEXEC)) < 0:
        return None
    itimerspec = ctypes.c_long * 4

    def start(delay_s: float) -> bool:
        seconds, rest_s = divmod(max(delay_s, 1e-6), 1)  # Zero would disarm it.
        return not set_time(fd, 0, itimerspec(0, 0, int(seconds), int(1e9 * rest_s)), None)

    return Timer(fd, start)


# --- sockets ----------------------------------------------------------------------------------------------------------

_MAX_SOCKET_PATH_BYTES: Final = 103
"""``sun_path`` has 104 bytes on macOS, including the final zero."""
_TCP_INFO: Final = struct.Struct("=8B13I")
"""The beginning of struct tcp_info in linux/tcp.h, up to ``tcpi_last_ack_recv``."""


@contextmanager
def short_socket_path(directory: Path, name: str) -> Iterator[str]:
    """Yield a path to a Unix socket that is short enough to bind or connect, however long the directory's is."""
    if sys.platform == "linux" and _HAS_PROC and hasattr(os, "O_PATH"):
        fd = os.open(directory, os.O_PATH | os.O_DIRECTORY)
        try:
            yield f"/proc/self/fd/{fd}/{name}"
        finally:
            os.close(fd)
    elif len(os.fsencode(directory / name)) <= _MAX_SOCKET_PATH_BYTES:
        yield str(directory / name)
    else:
        with TemporaryDirectory(prefix="p2pledger-", dir="/tmp") as folder:  # TMPDIR may be too long itself.
            link = Path(folder, "link")
            link.symlink_to(directory.absolute())
            yield str(link / name)


def notify_service_manager(assignments: str) -> None:
    """Send a datagram to systemd, if it started this process (sd_notify(3)). A leading @ means an abstract socket."""
    if address := os.environ.get("NOTIFY_SOCKET"):
        with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.setblocking(False)
            manager.sendto(assignments.encode(errors="replace"), "\0" + address[1:] if address[0] == "@" else address)


def enable_keep_alive(sock: socket.socket, *, idle_s: int, interval_s: int, probes: int) -> None:
    idle = "TCP_KEEPIDLE" if hasattr(socket, "TCP_KEEPIDLE") else "TCP_KEEPALIVE"
    with suppress(OSError):  # macOS refuses options on a connection that was reset. The next read reports the reset.
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in ((idle, idle_s), ("TCP_KEEPINTVL", interval_s), ("TCP_KEEPCNT", probes)):
            if hasattr(socket, name):
                sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


def limit_unsent(sock: socket.socket, size_bytes: int) -> None:
    """Limit the kernel's buffer of unsent bytes."""
    # A Python built against old headers, such as conda-forge's, lacks the name.
    if option := getattr(socket, "TCP_NOTSENT_LOWAT", {"linux": 25, "darwin": 0x201}.get(sys.platform)):
        with suppress(OSError):  # The connection has ended already.
            sock.setsockopt(socket.IPPROTO_TCP, option, size_bytes)


class Retransmission(NamedTuple):
    """A connection's unacknowledged segments and probes, its timer, and the time since the last acknowledgement."""

    segments: int
    probes: int
    backoff: int
    rto_ms: int
    silent_ms: int


def retransmission_state(sock: socket.socket) -> Retransmission | None:
    """Return the kernel's state of a TCP connection, or None if it is unknown."""
    if sys.platform == "linux" and hasattr(socket, "TCP_INFO"):
        with suppress(OSError, struct.error):
            data = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
            _, _, _, probes, backoff, _, _, _, rto_us, *more = _TCP_INFO.unpack(data)
            return Retransmission(more[3], probes, backoff, rto_us // 1_000, more[11])
    return None


def network_namespace_command(*command: str) -> list[str]:
    """Return a command line that runs ``command`` in a new network namespace. Raises OSError if there are none."""
    if not _HAS_PROC:
        raise OSError("network namespaces need Linux")
    return ["unshare", "-n", *command]


# --- processes --------------------------------------------------------------------------------------------------------

_PR_SET_PDEATHSIG: Final = 1


class ProcessStatus(NamedTuple):
    """``started`` distinguishes processes with the same id: clock ticks since boot on Linux, Unix seconds elsewhere."""

    started: int
    is_zombie: bool
    cpu_s: float
    resident_bytes: int


def process_status(pid: int) -> ProcessStatus | None:
    """Return the status of a process, or None if there is none with this id."""
    if not _HAS_PROC:
        return parse_ps_status(_run_ps("-o", "stat=", "-o", "rss=", "-o", "time=", "-o", "lstart=", "-p", str(pid)))
    try:  # The fields of proc(5) from the third on. The second may contain spaces and brackets.
        fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
    except OSError:
        return None
    cpu_s = (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
    return ProcessStatus(int(fields[19]), fields[0] == b"Z", cpu_s, int(fields[21]) * resource.getpagesize())


def parse_ps_status(line: str) -> ProcessStatus | None:
    """Parse the columns stat, rss, time and lstart. The time is ``[days-]hh:mm:ss`` in POSIX, ``m:ss.cc`` on macOS."""
    from calendar import timegm  # Slow to import, and Linux needs neither.
    from email.utils import parsedate

    columns = line.split(maxsplit=3)
    if len(columns) < 4 or (started := parsedate(columns[3])) is None:  # Unlike strptime, it ignores the locale.
        return None
    days, _, clock = columns[2].rpartition("-")
    cpu_s = 86_400 * int(days or 0) + sum(float(part) * 60**at for at, part in enumerate(reversed(clock.split(":"))))
    return ProcessStatus(timegm(started), columns[0].startswith("Z"), cpu_s, 1_024 * int(columns[1]))


def _run_ps(*arguments: str) -> str:
    # In its own session, or Ctrl-C would end it and make a live process look dead.
    variables = {"PATH": os.defpath, "LC_ALL": "C", "TZ": "UTC0"}
    return subprocess.run(
        ["ps", *arguments], env=variables, capture_output=True, text=True, check=False, start_new_session=True
    ).stdout


def child_pids(pid: int) -> list[int]:
    if _HAS_PROC:
        lists = Path(f"/proc/{pid}/task").glob("*/children")
        return [int(child) for path in lists for child in path.read_bytes().split()]
    rows = map(str.split, _run_ps("-A", "-o", "pid=", "-o", "ppid=").splitlines())
    return [int(child) for child, parent in rows if int(parent) == pid]


def is_fork_safe() -> bool:
    """Return whether a process with one thread may fork and go on. On macOS, system libraries start hidden threads."""
    return sys.platform == "linux" and _HAS_PROC


def forbid_core_files() -> None:
    """Keep a crash of this process or of its children from writing their memory, which may hold keys.

    Linux ignores the limit if it pipes core files to a collector, so the filter leaves all memory out of those.
    """
    resource.setrlimit(resource.RLIMIT_CORE, (0, resource.getrlimit(resource.RLIMIT_CORE)[1]))
    with suppress(OSError):
        Path("/proc/self/coredump_filter").write_bytes(b"0")


def signal_on_parent_death(number: int) -> None:
    """Request a signal when the thread that started this process ends. Only Linux sends one."""
    if prctl := _libc_function("prctl"):
        prctl(_PR_SET_PDEATHSIG, int(number), 0, 0, 0)


# --- processors -------------------------------------------------------------------------------------------------------


def usable_cores() -> set[int]:
    """Return the numbers of the cores on which this process may run."""
    if hasattr(os, "sched_getaffinity"):
        return set(os.sched_getaffinity(0))
    return set(range(os.cpu_count() or 1))


def cpu_model() -> str:
    with suppress(OSError):
        for line in Path("/proc/cpuinfo").read_text(encoding="utf-8").splitlines():
            if line.startswith("model name"):
                return line.partition(":")[2].strip()
    return platform.processor() or platform.machine()


def busy_cores(seconds: float) -> float:
    """Sleep, and return how many of the usable cores were busy meanwhile. Without /proc it is an estimate by ps."""
    cores = usable_cores()
    if not _HAS_PROC:
        time.sleep(seconds)
        rows = map(str.split, _run_ps("-A", "-o", "pid=", "-o", "pcpu=").splitlines())
        return min(len(cores), sum(float(percent) for pid, percent in rows if int(pid) != os.getpid()) / 100)
    all_before, idle_before = _read_core_ticks()
    time.sleep(seconds)
    all_after, idle_after = _read_core_ticks()
    return len(cores) * (1 - (idle_after - idle_before) / (all_after - all_before)) if all_after > all_before else 0.0


def idle_core_seconds() -> float | None:
    """Return the total idle time of the usable cores; None if the system hides it or, like some sandboxes, has none."""
    with suppress(OSError):
        if _HAS_PROC and (idle_ticks := _read_core_ticks()[1]):
            return idle_ticks / os.sysconf("SC_CLK_TCK")
    return None


def _read_core_ticks() -> tuple[int, int]:
    """Return all clock ticks of the usable cores, and those spent idle or waiting for a disk."""
    cores = {f"cpu{number}" for number in usable_cores()}
    lines = (line.split(maxsplit=9) for line in Path("/proc/stat").read_text().splitlines())
    rows = [[int(word) for word in words[1:9]] for words in lines if words[0] in cores]
    return sum(map(sum, rows)), sum(row[3] + row[4] for row in rows)


def thread_clock() -> Callable[[], int] | None:
    """Return a function by which other threads read this thread's processor time in nanoseconds; None on macOS.

    The function raises OSError after this thread has ended.
    """
    if sys.platform == "linux" and hasattr(time, "pthread_getcpuclockid"):
        return partial(time.clock_gettime_ns, time.pthread_getcpuclockid(threading.get_ident()))
    return None


class RunQueueClock:
    """Measures how long the thread that creates it has waited for a core. It is 0 if the kernel does not count."""

    def __init__(self) -> None:
        self._fd: int | None = None
        with suppress(OSError):
            self._fd = os.open("/proc/thread-self/schedstat", os.O_RDONLY)

    def waited_ns(self) -> int:
        return 0 if self._fd is None else int(os.pread(self._fd, 128, 0).split()[1])

    def close(self) -> None:
        if self._fd is not None:
            os.close(self._fd)
            self._fd = None


def lower_priority(niceness: int) -> None:
    os.nice(niceness)
    # Linux may share processors among sessions first, and each node has its own. Niceness then counts only within a
    # session (sched(7), autogroup). One that others are in, such as a terminal's, is left as it is.
    if os.getsid(0) == os.getpid():
        set_session_niceness(niceness)


def set_session_niceness(niceness: int) -> bool:
    """Give the process its own session with this niceness, where Linux shares processors among sessions.

    Unlike that of a thread, it can return to 0. Return whether it was set: Linux allows ten changes a second in all.
    """
    try:
        with Path("/proc/self/autogroup").open("r+", encoding="ascii") as file:
            if os.getsid(0) != os.getpid():
                os.setsid()
            file.write(str(niceness))
    except OSError:
        return False
    return True


@contextmanager
def real_time_priority() -> Iterator[bool]:
    """Give the calling thread real-time priority, and yield whether that worked. Its children do not inherit it."""
    restore: Callable[[], None] | None = None
    if sys.platform == "linux" and hasattr(os, "sched_setscheduler"):
        policy, parameter = os.sched_getscheduler(0), os.sched_getparam(0)
        with suppress(OSError):
            os.sched_setscheduler(0, os.SCHED_RR | os.SCHED_RESET_ON_FORK, os.sched_param(1))
            restore = partial(os.sched_setscheduler, 0, policy, parameter)
    try:
        yield restore is not None
    finally:
        if restore is not None:
            with suppress(OSError):
                restore()


# --- memory -----------------------------------------------------------------------------------------------------------

_M_ARENA_MAX, _MADV_COLLAPSE = -8, 25
_HUGE_PAGE_BYTES: Final = 1 << 21
_MAX_COLLAPSED_BYTES: Final = 128 << 20
"""The largest mapping that is moved to huge pages. The core handles the state's (``native/allocator.c``)."""


def resident_bytes() -> int:
    """Return this process's resident memory. Without /proc it is the peak, since a node cannot wait for ps."""
    try:
        return int(Path("/proc/self/statm").read_bytes().split()[1]) * resource.getpagesize()
    except OSError:
        return peak_resident_bytes()


def peak_resident_bytes() -> int:
    try:  # Linux's ru_maxrss includes the memory of the parent at the fork.
        return 1_024 * int(Path("/proc/self/status").read_bytes().partition(b"VmHWM:")[2].split()[0])
    except OSError:
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1_024)


def machine_memory(root: Path) -> tuple[int, int]:
    """Return the machine's total and available bytes. Without /proc, all memory counts as available."""
    with suppress(OSError, KeyError, ValueError):
        machine = read_counters(root / "proc/meminfo")
        return 1_024 * machine["MemTotal:"], 1_024 * machine["MemAvailable:"]
    total = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    return total, total


def read_counters(path: Path) -> dict[str, int]:
    return {name: int(number) for name, number, *_ in map(str.split, path.read_text().splitlines())}


def control_groups(root: Path, controller: str) -> Iterator[tuple[int, Path]]:
    """Yield the version and folder of each enclosing group. In a container only the topmost folder may exist."""
    try:
        lines = [line.split(":", 2) for line in (root / "proc/self/cgroup").read_text().splitlines()]
    except OSError, ValueError:
        return
    for _, controllers, name in lines:
        if not controllers or controller in controllers.split(","):
            own = Path(name.lstrip("/"))
            # Controllers of version 1 that share a hierarchy have a folder "cpu,cpuacct", usually with a link "cpu".
            for mount in {controllers, controller} if controllers else {""}:
                for group in (own, *own.parents):
                    yield 1 if controllers else 2, root / "sys/fs/cgroup" / mount / group


def use_one_heap() -> None:
    """Make glibc's malloc share one heap among all threads."""
    if mallopt := _libc_function("mallopt"):
        mallopt(_M_ARENA_MAX, 1)


def collapse_heap() -> int:
    """Move the interpreter's heap onto huge pages, and return the bytes moved. It needs Linux 6.1.

    A node wakes some hundred times a second and then touches objects all over its heap, so much of its time goes into
    address translation. Huge pages save about a twelfth of the processor time of a block.
    """
    collapsed, size = 0, _HUGE_PAGE_BYTES
    with suppress(OSError):
        if b"[never]" in Path("/sys/kernel/mm/transparent_hugepage/enabled").read_bytes():
            return 0
        madvise = _libc_function("madvise")
        madvise.argtypes = ctypes.c_size_t, ctypes.c_size_t, ctypes.c_int
        for line in Path("/proc/self/maps").read_bytes().splitlines():
            addresses, permissions, _, _, _, *name = line.split()
            start, end = (int(address, 16) for address in addresses.split(b"-"))
            if permissions == b"rw-p" and name in ([], [b"[heap]"]) and end - start <= _MAX_COLLAPSED_BYTES:
                for page in range(start + -start % size, end - size + 1, size):
                    collapsed += size * (madvise(page, size, _MADV_COLLAPSE) == 0)
    return collapsed
