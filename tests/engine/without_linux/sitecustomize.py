"""Removes the Linux-only calls from every Python process that has this folder in its PYTHONPATH.

Trio and ``selectors`` need epoll or kqueue, so these two keep epoll in place of the kqueue of macOS. Trio also keeps
its way of waiting for a child. Programs that are not Python, such as ps, still see /proc.
"""

import errno
import fcntl
import os
import re
import resource
import select
import selectors
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from types import SimpleNamespace

LINUX_NAMES = re.compile(
    r"eventfd.*|EFD_.*|epoll|EPOLL.*|POLLRDHUP|fdatasync|posix_fa.*|sched_[gs]et(affinity|scheduler|param)|SCHED_.*"
    r"|O_(PATH|TMPFILE|DIRECT|NOATIME)|memfd_create|MFD_.*|timerfd_.*|pidfd_.*|waitid|pipe2|sigtimedwait|sigwaitinfo"
    r"|SIGRTM..|prlimit|RUSAGE_THREAD|copy_file_range|splice|(get|set|list|remove)xattr|getrandom|setns|unshare"
    r"|F_[GS]ETPIPE_SZ|TCP_(INFO|KEEPIDLE|USER_TIMEOUT|QUICKACK|CORK|CONGESTION)|SO_(PEERCRED|BINDTODEVICE)|MSG_MORE"
    r"|CLOCK_(BOOTTIME|TAI)|pthread_getcpuclockid|prctl|mallopt|malloc_trim|statx"
)
LINUX_PATHS = re.compile(r"/(proc|sys|dev/shm)(/|$)")


def hide_path(path):
    if isinstance(path, str | bytes | os.PathLike) and LINUX_PATHS.match(os.fsdecode(path)):
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)


def audit(event, arguments):
    if event in ("open", "os.listdir", "os.scandir", "os.symlink"):
        hide_path(arguments[0])
    elif event in ("socket.bind", "socket.connect") and isinstance(path := arguments[1], str | bytes):
        hide_path(path)
        if len(os.fsencode(path)) >= 104 or os.fsencode(path).startswith(b"\0"):
            raise OSError("AF_UNIX path too long, or abstract")
    elif event == "socket.bind" and arguments[1][0].startswith("127.") and arguments[1][0] != "127.0.0.1":
        raise OSError(errno.EADDRNOTAVAIL, os.strerror(errno.EADDRNOTAVAIL))
    elif event == "ctypes.dlsym" and LINUX_NAMES.fullmatch(arguments[1]):
        raise AttributeError(arguments[1])


def remove_linux():
    import trio

    trio._core._io_epoll.select = selectors.select = SimpleNamespace(**vars(select))
    for module in (os, select, signal, socket, trio.socket, resource, fcntl, time):
        for name in list(filter(LINUX_NAMES.fullmatch, vars(module))):
            delattr(module, name)
    for name in ("stat", "readlink"):  # They raise no audit event.
        real = getattr(os, name)
        setattr(os, name, lambda path, real=real, **options: hide_path(path) or real(path, **options))
    # These modules have looked for the calls already.
    tempfile._O_TMPFILE_WORKS = subprocess._CAN_USE_PIDFD_OPEN = False
    shutil._copyxattr, shutil._USE_CP_COPY_FILE_RANGE = lambda *arguments, **options: None, False
    sys.addaudithook(audit)


if __name__ == "sitecustomize" and sys.platform == "linux":
    remove_linux()
