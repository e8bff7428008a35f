"""The stream of an application's events, against a node that misbehaves or goes back."""

from types import SimpleNamespace

import pytest

from p2pledger import InvalidInput, PeerFault
from p2pledger.client.api.code.application_events import ApplicationEvents
from p2pledger.client.api.views.base import Viewed
from p2pledger.primitives.responses.application_reads import EventSelection
from p2pledger.primitives.responses.applications import EventLine


def client_with(*pages):
    """Return a client whose node answers with the events of these numbers, one page after the other."""
    left = list(pages)

    async def select(*, after, names):
        lines = tuple(EventLine(number, 1, 0, b"", "tick", b"\x80") for number in left.pop(0))
        return Viewed(1, b"", EventSelection(lines, lines[-1].number, 1, 99))

    return SimpleNamespace(application_event_selection=select, failover_endpoints=list, times_restored=0)


@pytest.mark.parametrize("second_page", [[2, 3], [4, 3], [4]])
async def test_a_repeated_or_missing_event_is_a_fault(second_page):
    stream = ApplicationEvents(client_with([1, 2], second_page), 0, (), None)
    assert [each.number for each in await stream.page()] == [1, 2]
    with pytest.raises(PeerFault):
        await stream.page()


async def test_a_stream_does_not_continue_in_a_restored_network():
    stream = ApplicationEvents(client := client_with([1], [2]), 0, (), None)
    assert (await anext(stream)).number == 1
    client.times_restored += 1
    with pytest.raises(InvalidInput, match="restored"):
        await anext(stream)
