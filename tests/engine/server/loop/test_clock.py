"""The node's clock: one that follows the machine's without going back, and a steady one."""

from __future__ import annotations

from itertools import pairwise

import pytest
from trio.testing import MockClock

from p2pledger.engine.network.events import ClockSet
from p2pledger.engine.server.loop.clock import Clock


class Machine:
    """A machine whose time runs with the clock of the test."""

    def __init__(self, clock: MockClock) -> None:
        self._clock = clock
        self._began_s = clock.current_time()

    def time_s(self) -> float:
        return 1_000_000.0 + self._clock.current_time() - self._began_s

    @property
    def time_ms(self) -> float:
        return 1_000 * self.time_s()


async def test_the_clock_jumps_forward(mock_clock: MockClock) -> None:
    machine = Machine(mock_clock)
    clock = Clock(machine.time_s)
    clock.set_skew(400)
    assert round(clock.exact_ms() - machine.time_ms) == 400
    mock_clock.jump(10)
    assert round(clock.exact_ms() - machine.time_ms) == 400
    clock.set_skew(5_000)
    assert round(clock.exact_ms() - machine.time_ms) == 5_000


async def test_the_clock_slews_back_at_half_speed(mock_clock: MockClock) -> None:
    machine = Machine(mock_clock)
    clock = Clock(machine.time_s)
    seen = [clock.exact_ms()]
    clock.set_skew(-3_000)
    behind_ms = []
    for _ in range(80):
        mock_clock.jump(0.1)
        seen.append(clock.exact_ms())
        behind_ms.append(round(machine.time_ms - seen[-1]))
    assert all(later > earlier for earlier, later in pairwise(seen))
    assert behind_ms[9] == 500, "half of a second"
    assert behind_ms[58] == 2_950
    assert behind_ms[60:] == [3_000] * 20


async def test_a_reverted_skew_leaves_no_offset(mock_clock: MockClock) -> None:
    machine = Machine(mock_clock)
    clock = Clock(machine.time_s)
    for skew_ms in (700, -700, 20_000, -1_500, 0):
        clock.set_skew(skew_ms)
        mock_clock.jump(1)
        clock.exact_ms()
    for _ in range(100):
        mock_clock.jump(1)
        clock.exact_ms()
    assert round(clock.exact_ms() - machine.time_ms) == 0


async def test_the_clock_follows_a_machine_that_slept(mock_clock: MockClock) -> None:
    slept_s = 0.0
    machine = Machine(mock_clock)
    clock = Clock(lambda: machine.time_s() + slept_s)
    clock.set_skew(-2_000)
    mock_clock.jump(10)
    assert round(clock.exact_ms() - machine.time_ms) == -2_000
    slept_s = 3_600.0
    assert round(clock.exact_ms() - machine.time_ms) == 3_598_000


@pytest.mark.parametrize("wrong_ms", [3_600_000, 1_000, 200])
async def test_the_clock_slews_after_a_backward_step_of_system_time(mock_clock: MockClock, wrong_ms: int) -> None:
    """A machine that was wrong at the start, or that puts in a leap second."""
    machine = Machine(mock_clock)
    wrong_s = wrong_ms / 1_000
    clock = Clock(lambda: machine.time_s() + wrong_s)
    mock_clock.jump(5)
    seen = [clock.exact_ms()]
    wrong_s = 0.0
    for _ in range(20):
        mock_clock.jump(wrong_ms / 10_000)
        seen.append(clock.exact_ms())
    steps = [later - earlier for earlier, later in pairwise(seen)]
    assert steps == pytest.approx([wrong_ms / 20] * 20), "half speed until nothing is left"
    assert seen[-1] == pytest.approx(machine.time_ms)
    mock_clock.jump(60)
    assert clock.exact_ms() == pytest.approx(seen[-1] + 60_000), "and then as fast as everybody"


async def test_the_clock_follows_a_forward_step_of_up_to_a_leap_second(mock_clock: MockClock) -> None:
    machine = Machine(mock_clock)
    behind_s = 0.9
    clock = Clock(lambda: machine.time_s() - behind_s)
    mock_clock.jump(5)
    clock.exact_ms()
    behind_s = 0.0
    assert clock.exact_ms() == pytest.approx(machine.time_ms)


async def test_the_clock_resumes_from_a_known_time(mock_clock: MockClock) -> None:
    machine = Machine(mock_clock)
    clock = Clock(machine.time_s)
    assert clock.advance_to(machine.time_ms - 1) == 0
    assert clock.advance_to(machine.time_ms + 8_000) == pytest.approx(8_000)
    assert clock.exact_ms() == pytest.approx(machine.time_ms + 8_000)
    mock_clock.jump(4)
    assert clock.exact_ms() == pytest.approx(machine.time_ms + 6_000)


async def test_a_steady_clock_reports_each_step_of_the_machine_and_follows_none(mock_clock: MockClock) -> None:
    machine, wrong_s = Machine(mock_clock), 0.0
    clock = Clock(lambda: machine.time_s() + wrong_s)
    clock.stop_following_wall_clock()
    for wrong_s in (86_400.0, -3.0, 0.0):
        mock_clock.jump(7)
        assert clock.detect_clock_step() == ClockSet(round(1_000 * wrong_s))
        assert clock.detect_clock_step() is None
        assert clock.exact_ms() == pytest.approx(machine.time_ms, abs=1)
        assert clock.unix_ms() == pytest.approx(machine.time_ms + 1_000 * wrong_s, abs=1)
    clock.set_skew(-40)
    assert clock.detect_clock_step() == ClockSet(-40)
    assert clock.advance_to(machine.time_ms + 8_000) == pytest.approx(8_040, abs=1)
    assert clock.exact_ms() == pytest.approx(machine.time_ms, abs=1)
