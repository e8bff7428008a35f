"""A sender that a busy node has paused goes on afterwards."""

from itertools import count

import pytest
import trio

from p2pledger.engine.rpc.send_window import MIN_WINDOW, SendWindow


class TickingClock(trio.abc.Clock):
    """Advances by a millisecond at each reading, so a pause can end between any two of them."""

    def __init__(self):
        self._readings = count()

    def start_clock(self):
        pass

    def current_time(self):
        return next(self._readings) / 1_000

    def deadline_to_sleep_time(self, deadline):
        return 0


@pytest.mark.parametrize("pause_ms", range(1, 16))
def test_a_waiting_sender_enters_whenever_the_pause_ends(pause_ms):
    async def wait_after_refusal():
        window = SendWindow()
        window.acquire(1)
        window.release(1, refused=1, pause_ms=pause_ms)
        with trio.fail_after(1):
            await window.wait()
        return window.free_slots(1_000)

    assert trio.run(wait_after_refusal, clock=TickingClock()) == MIN_WINDOW


async def test_a_full_window_waits_for_an_answer_and_for_its_pause(autojump_clock):
    window = SendWindow(MIN_WINDOW)
    window.acquire(MIN_WINDOW)

    async def refuse_later():
        await trio.sleep(1)
        window.release(1, refused=1, pause_ms=500)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(refuse_later)
        await window.wait()
        assert trio.current_time() == 1.5
