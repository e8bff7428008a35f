"""Patterns of programs that were written against 0.4.0."""

from importlib import import_module

import pytest

from p2pledger import Client
from p2pledger._compat.aliases import find_poll
from p2pledger.engine.network.peer import Peer


@pytest.mark.parametrize(
    ("module", "name"),
    [
        ("p2pledger.client.api.deliveries", "Intent"),  # The argument of Client.carry_out.
        ("p2pledger.engine.rpc.failover", "NodeStanding"),  # The result of Client.standing.
        ("p2pledger.client.api.cap_table", "Viewer"),  # The argument of cap_table_at.
    ],
)
def test_types_in_documented_signatures_stay_importable(module, name):
    assert hasattr(import_module(module), name)


def test_a_subclass_method_that_has_a_new_name_may_call_the_released_one():
    class Application(Client):
        def end_node_session(self):
            self.hang_up()

    assert Application.hang_up is not Application.end_node_session  # Otherwise it calls itself without end.


@pytest.mark.parametrize("name", ["settle", "look_around", "poll"])
@pytest.mark.parametrize("base", [Peer, object])
def test_a_users_peer_is_polled_under_the_name_of_any_release(base, name):
    own = type("Own", (base,), {name: lambda self, now_ms: [now_ms]})
    assert find_poll(own.__new__(own))(7) == [7]


def test_a_peer_that_wraps_ours_is_not_bypassed():
    class Wrapper:
        def __getattr__(self, name):
            return getattr(Peer, name)

        def look_around(self, now_ms):
            return [now_ms]

    assert find_poll(Wrapper())(7) == [7]


def test_a_peers_own_poll_method_does_not_replace_its_released_override():
    class Own(Peer):
        def look_around(self, now_ms):
            return [now_ms]

        def poll(self):
            return "unrelated"

    assert find_poll(Own.__new__(Own))(7) == [7]
