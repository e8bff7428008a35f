"""p2pledger report export --follow: reports the progress of a data set, and turns signals into a clean stop."""

from __future__ import annotations

import signal
import threading
from collections.abc import Callable, Generator, Iterator
from contextlib import closing, contextmanager
from dataclasses import asdict
from typing import Final

from p2pledger.cli.output import counted, emit, say
from p2pledger.oversight.data.follow import Reached, Waiting, Written

_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM)


def report(start: Callable[..., Generator[Written | Reached | Waiting, None, None]], *, as_json: bool) -> None:
    """Run the export that ``start(stop=...)`` returns, and print a line for each event."""
    stop, height = threading.Event(), -1
    with _stopped_by_signals(stop), closing(start(stop=stop)) as events:
        for event in events:
            if as_json:
                emit("p2pledger.export.follow/1", {"event": type(event).__name__.lower(), **asdict(event)})
            elif isinstance(event, Written):
                print(f"{event.path}  {counted(event.rows, 'row')}", flush=True)
            if isinstance(event, Reached):
                height = event.height
            elif isinstance(event, Waiting):
                say(f"{event.why}; trying again in {event.seconds:g} s")
    say(f"the data set is complete up to height {height}" if height >= 0 else "stopped before the first round")


@contextmanager
def _stopped_by_signals(stop: threading.Event) -> Iterator[None]:
    """The first signal asks for a stop. A second one ends the process, which loses nothing either."""

    def ask(*_: object) -> None:
        for number in _SIGNALS:
            signal.signal(number, signal.SIG_DFL)
        threading.Thread(target=stop.set).start()  # The interrupted thread may hold the event's lock.

    before = [signal.signal(number, ask) for number in _SIGNALS]
    try:
        yield
    finally:
        for number, handler in zip(_SIGNALS, before, strict=True):
            signal.signal(number, handler)
