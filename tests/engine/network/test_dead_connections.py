"""A machine that is gone is told from one that lives and does not read.

The figures of the kernel were taken from real connections over a loopback of their own, that was taken down or not.
"""

import socket

import pytest

from p2pledger.engine.network.transport.liveness import enable_keep_alive, is_peer_dead, silent_ms

Seen = tuple[int, int, int, int, int]
"""unanswered, probes, backoff, rto_ms, last_heard_ms"""


@pytest.mark.parametrize(
    "seen",
    [
        pytest.param((1, 0, 6, 13_056, 25_052), id="a vote went out and nothing came back"),
        pytest.param((0, 2, 6, 208, 25_604), id="it had no room, and then was gone"),
    ],
)
def test_an_unreachable_peer_is_disconnected(seen: Seen) -> None:
    assert is_peer_dead(*seen)


@pytest.mark.parametrize(
    "seen",
    [
        pytest.param((0, 0, 0, 204, 3_600_000), id="nothing was asked"),
        pytest.param((1, 0, 6, 13_056, 20_040), id="not long enough to say"),
        pytest.param((0, 0, 7, 208, 26_700), id="it has no room, and every question was answered"),
        pytest.param((0, 1, 8, 208, 53_200), id="the next question has just left"),
        pytest.param((0, 1, 12, 208, 120_100), id="it has not read for an hour"),
    ],
)
def test_a_live_peer_that_does_not_read_stays_connected(seen: Seen) -> None:
    assert not is_peer_dead(*seen)


@pytest.mark.skipif(not hasattr(socket, "TCP_USER_TIMEOUT"), reason="an option of Linux")
def test_the_kernel_ends_no_connection_because_the_other_end_does_not_read() -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()) as ours,
        listener.accept()[0],
    ):
        enable_keep_alive(ours)
        assert ours.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE) == 1
        assert ours.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == 0
        assert silent_ms(ours) == 0
