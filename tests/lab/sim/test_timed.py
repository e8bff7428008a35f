"""Cores that threads share. Whole timed networks are tested in tests/lab/bench/test_predict.py."""

from p2pledger.lab.sim.schedule import Schedule
from p2pledger.lab.sim.timed import Cores, resume


def ends_us(cores_count, durations_us):
    schedule = Schedule()
    cores, ends = Cores(schedule, cores_count), {}

    def thread(number):
        yield cores.acquire
        yield from cores.spend(durations_us[number])
        cores.release()
        ends[number] = schedule.now_us

    for number in range(len(durations_us)):
        resume(thread(number))
    schedule.run_until(1_000_000)
    return [ends[number] for number in range(len(durations_us))]


def test_a_thread_waits_for_a_free_core():
    assert ends_us(2, [1_000, 2_000, 500]) == [1_000, 2_000, 1_500]


def test_long_work_yields_its_core_after_a_slice():
    assert ends_us(1, [10_000, 500]) == [10_500, 3_500]
