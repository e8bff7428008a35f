"""The polling functions that the tests share."""

from functools import partial

import anyio
import pytest
import trio

from tests.polling import await_until, wait_until


def poll_in_trio(*arguments, **options):
    return trio.run(partial(await_until, *arguments, **options))


def poll_async_probe(backend, probe, *arguments, **options):
    async def async_probe():
        return probe()

    return anyio.run(partial(await_until, async_probe, *arguments, **options), backend=backend)


@pytest.fixture(
    params=[wait_until, poll_in_trio, partial(poll_async_probe, "trio"), partial(poll_async_probe, "asyncio")],
    ids=["thread", "trio", "trio-async-probe", "asyncio-async-probe"],
)
def poll(request):
    return partial(request.param, interval_s=0.001)


def test_the_first_true_value_is_returned(poll):
    values = iter([None, [], "first", "second"])
    assert poll(lambda: next(values)) == "first"


def test_a_predicate_may_accept_a_false_value(poll):
    values = iter([2, 1, 0])
    assert poll(lambda: next(values), lambda count: count == 0) == 0


def test_a_timeout_reports_the_last_value(poll):
    seen = []

    def probe():
        seen.append(f"state {len(seen)}")
        return seen[-1]

    with pytest.raises(AssertionError) as failure:
        poll(probe, lambda state: state == "ready", timeout_s=0.01)
    assert str(failure.value) == f"condition not met within 0.01 s; last value: '{seen[-1]}'"


def test_an_exception_of_the_probe_propagates(poll):
    with pytest.raises(ZeroDivisionError):
        poll(lambda: 1 / 0)


async def test_a_hanging_probe_is_cancelled(autojump_clock):
    with pytest.raises(AssertionError, match="the probe never returned"):
        await await_until(trio.sleep_forever, timeout_s=7)
    assert trio.current_time() == 7


async def test_the_timeout_expires_while_a_mock_clock_stands_still(mock_clock):
    with pytest.raises(AssertionError, match="last value: None"):
        await await_until(lambda: None, timeout_s=0.01, interval_s=0)
