"""QuickFIX's acceptance definitions."""

import pytest

from p2pledger.services.fix.echo import echo_sessions
from p2pledger.services.fix.session import State
from p2pledger.services.fix.store import Store
from tests.services.fix.acceptance import VERSIONS, Wire, play, play_all
from tests.services.fix.harness import FakeClock

TIMED = ("4a_NoDataSentDuringHeartBtInt", "6_SendTestRequest")
"""These wait for most of a minute, so only the full size plays them in real time."""


@pytest.mark.slow
@pytest.mark.parametrize(("skipped", "count"), [(TIMED, 75), pytest.param((), 79, marks=pytest.mark.full_size)])
def test_the_command_passes_the_definitions(shared_data, skipped, count) -> None:
    assert play_all(shared_data / "fix", skipped) == (count, [])


class ClockedWire(Wire):
    """A connection to a session whose clock jumps to the next timer whenever the tester waits."""

    def __init__(self, session, clock):
        self.session, self.clock, self.close = session, clock, session.disconnected

    def send(self, raw):
        (self.session.accept if self.session.state is State.DISCONNECTED else self.session.receive)(raw)

    def read(self):
        while not (data := self.session.data_to_send()) and self.session.state is not State.CLOSING:
            self.clock.seconds += self.session.timeout_s() + 0.001
            self.session.tick()
        return data


@pytest.mark.parametrize("name", TIMED)
@pytest.mark.parametrize("version", VERSIONS)
def test_the_timed_definitions_pass_on_a_replaced_clock(shared_data, version, name) -> None:
    clock = FakeClock()
    with Store() as store:
        session = echo_sessions(store, None, clock)[VERSIONS.index(version)]
        path = shared_data / "fix" / version / f"{name}.def"
        play(path, lambda: ClockedWire(session, clock), lambda: clock.utc_ms() / 1_000)
    assert clock.seconds > 12
