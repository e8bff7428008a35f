"""The wildcard ``::`` accepts both versions of IP. It is opened only in a private network with a loopback interface."""

import shutil
import subprocess
import sys

import pytest

from p2pledger.engine.network.transport.listening import is_wildcard, local_host, unmap_ipv4
from tests.cli.commands import environment

PROGRAM = """
import fcntl, socket, struct, sys, trio
from p2pledger.engine.network.transport.listening import local_host, open_listeners, unmap_ipv4

with socket.socket() as control:
    fcntl.ioctl(control, 0x8914, struct.pack("16sH22x", b"lo", 0x41))  # SIOCSIFFLAGS: up
if sys.argv[1] == "no ::1":
    with socket.socket(socket.AF_INET6) as control:
        fcntl.ioctl(control, 0x8936, struct.pack("16sIi", bytes(15) + b"\\1", 128, 1))  # SIOCDIFADDR
if sys.argv[1] == "no IPv6":
    socket.has_ipv6 = False

async def main():
    [listener] = await open_listeners("::", 0)
    for host in (local_host("::"), "127.0.0.1"):
        with socket.create_connection((host, listener.socket.getsockname()[1])):
            print(unmap_ipv4((await listener.accept()).socket.getpeername()[0]))

trio.run(main)
"""


@pytest.mark.slow
@pytest.mark.parametrize(("machine", "own"), [("both", "::1"), ("no ::1", "127.0.0.1"), ("no IPv6", "127.0.0.1")])
def test_the_wildcard_accepts_every_version_that_the_machine_has(machine: str, own: str) -> None:
    if not shutil.which("unshare") or subprocess.run(["unshare", "-rn", "true"], check=False).returncode:
        pytest.skip("no private network namespace")
    command = ["unshare", "-rn", sys.executable, "-c", PROGRAM, machine]
    done = subprocess.run(command, capture_output=True, text=True, env=environment(), check=False)
    assert done.stdout.split() == [own, "127.0.0.1"], done.stderr


def test_other_hosts_stay_as_they_are() -> None:
    assert all(map(is_wildcard, ("::", "::0", "0:0:0:0:0:0:0:0", "0.0.0.0")))
    for host in ("::1", "192.0.2.7", "ledger.example.", "::ffff:0:0:1"):
        assert (is_wildcard(host), local_host(host), unmap_ipv4(host)) == (False, host, host)
