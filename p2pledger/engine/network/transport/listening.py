"""Opens the ports of nodes and services. The wildcard ``::`` accepts both IPv6 and IPv4."""

from __future__ import annotations

import socket
from ipaddress import IPv6Address, ip_address
from typing import Final

import trio

_BACKLOG: Final = 0xFFFF
"""The listen backlog. The kernel lowers it to its own maximum."""


def is_wildcard(host: str) -> bool:
    """Return whether the host stands for all addresses of a machine."""
    try:
        return ip_address(host).is_unspecified
    except ValueError:
        return False


def local_host(listen_host: str) -> str:
    """Return the host at which a local process reaches a port that was opened at ``listen_host``."""
    if not is_wildcard(listen_host):
        return listen_host
    # Earlier releases accept only IPv6 at "::", and many containers have no "::1".
    return "::1" if ":" in listen_host and socket.has_dualstack_ipv6() and _has_ipv6_loopback() else "127.0.0.1"


def _has_ipv6_loopback() -> bool:
    try:
        with socket.socket(socket.AF_INET6) as probe:
            probe.bind(("::1", 0))
    except OSError:
        return False
    return True


def unmap_ipv4(host: str) -> str:
    """Return a caller's address. A socket for both versions spells an IPv4 caller as ``::ffff:192.0.2.1``."""
    return str(IPv6Address(host).ipv4_mapped or host) if host.startswith("::ffff:") else host


def listening_socket(host: str, port: int, backlog: int = _BACKLOG) -> socket.socket:
    """Listen at the host's first address. On a machine without IPv6, ``::`` means ``0.0.0.0``. Raises OSError."""
    if is_wildcard(host):
        if ":" in host and socket.has_dualstack_ipv6():
            return socket.create_server(("::", port), family=socket.AF_INET6, backlog=backlog, dualstack_ipv6=True)
        return socket.create_server(("0.0.0.0", port), backlog=backlog)
    family = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0][0]
    return socket.create_server((host, port), family=family, backlog=backlog)


async def open_listeners(host: str, port: int) -> list[trio.SocketListener]:
    """Listen at all addresses of the host. Raises OSError."""
    if is_wildcard(host):
        return [trio.SocketListener(trio.socket.from_stdlib_socket(listening_socket(host, port)))]
    return await trio.open_tcp_listeners(port, host=host)
