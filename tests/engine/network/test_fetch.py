"""Whom to ask for what, and when to ask somebody else."""

from __future__ import annotations

from p2pledger.engine.network.fetch import Fetcher, Request

A, B, C = b"a" * 32, b"b" * 32, b"c" * 32
ITEM, OTHER = b"1" * 32, b"2" * 32


def test_the_hinted_peer_is_asked_first_and_only_once() -> None:
    fetcher = Fetcher()
    fetcher.add_wanted([ITEM], (C,))
    assert fetcher.due_requests([A, B, C], 0) == [Request(C, (ITEM,))]
    assert fetcher.due_requests([A, B, C], 1) == []
    assert fetcher.next_due_ms == 500


def test_a_timeout_rotates_to_the_next_peer() -> None:
    fetcher = Fetcher()
    fetcher.add_wanted([ITEM], (C,))
    asked = [fetcher.due_requests([A, B, C], at)[0].peer for at in (0, 500, 1_000, 1_500)]
    assert asked == [C, A, B, C]


def test_a_peer_that_lacks_the_item_or_disconnects_is_replaced_at_once() -> None:
    fetcher = Fetcher()
    fetcher.add_wanted([ITEM], (C,))
    fetcher.due_requests([A, B, C], 0)
    fetcher.mark_missing_at(A, [ITEM])
    assert fetcher.due_requests([A, B, C], 1) == []
    fetcher.mark_missing_at(C, [ITEM])
    assert fetcher.due_requests([A, B, C], 2) == [Request(A, (ITEM,))]
    fetcher.on_disconnect(A)
    assert fetcher.due_requests([B, C], 3) != []


def test_a_received_item_is_no_longer_requested() -> None:
    fetcher = Fetcher()
    fetcher.add_wanted([ITEM, OTHER], ())
    assert fetcher.due_requests([A], 0) == [Request(A, (ITEM, OTHER))]
    assert fetcher.mark_received(ITEM)
    assert not fetcher.mark_received(ITEM)
    assert fetcher.due_requests([A], 500) == [Request(A, (OTHER,))]


def test_requests_wait_until_a_peer_connects() -> None:
    fetcher = Fetcher()
    fetcher.add_wanted([ITEM], ())
    assert fetcher.due_requests([], 0) == []
    assert fetcher.due_requests([A], 500) == [Request(A, (ITEM,))]


def test_many_items_are_asked_for_in_pieces_and_the_list_is_bounded() -> None:
    fetcher = Fetcher()
    items = [number.to_bytes(32, "big") for number in range(9_000)]
    fetcher.add_wanted(items, ())
    assert (len(fetcher), fetcher.abandoned_fetches) == (8_192, 808)
    assert items[-1] in fetcher
    assert items[0] not in fetcher
    requests = fetcher.due_requests([A], 0)
    assert max(len(request.items) for request in requests) == 32
    assert sum(len(request.items) for request in requests) == 8_192


def test_an_unavailable_item_is_abandoned_after_many_rounds() -> None:
    fetcher = Fetcher()
    fetcher.add_wanted([ITEM], ())
    for turn in range(600):
        fetcher.due_requests([A, B], 5_000_000 * turn)
    assert ITEM not in fetcher


def test_an_unavailable_item_is_requested_with_backoff() -> None:
    fetcher = Fetcher()
    fetcher.add_wanted([ITEM], ())
    asked = []
    for at_ms in range(0, 60_000, 100):
        for request in fetcher.due_requests([A, B], at_ms):
            asked.append(at_ms)
            fetcher.mark_missing_at(request.peer, request.items)
    assert asked[:8] == [100 * turn for turn in range(8)], "at first at once, from one to the other"
    assert asked[8::2] == [1_300, 2_500, 4_700, 8_900, 17_100, 33_300]


def test_an_item_that_nobody_has_is_forgotten_when_it_is_no_longer_needed() -> None:
    needed = {ITEM, OTHER}
    fetcher = Fetcher(needed.__contains__)
    fetcher.add_wanted([ITEM, OTHER], (C,))
    needed.remove(OTHER)
    for _ in range(20):
        fetcher.due_requests([A, B, C], fetcher.next_due_ms)
    assert (ITEM in fetcher, OTHER in fetcher) == (True, False)
