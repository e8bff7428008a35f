"""Plays days of market business within seconds of a simulation, by moving all clocks forward together.

The clocks move when the last transaction is final and no task is due, and only to the next cue or scheduled task. So
the ledger sees a punctual network, except in the planned outages and on days without fails, and every fault of the run
hits business in progress.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.lab.sim.business import Cue
from p2pledger.lab.sim.world import World
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.features.settlement.timing.outages import without_routine_watches
from p2pledger.market.holdings.due import DueItem, DueKind
from p2pledger.market.sweep import next_work_ms
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation

POLL_US: Final = 10_000
_RESTART_US: Final = 100_000
_MAX_TASKS: Final = 1_000
_DELAYS_MS: Final[dict[int, int]] = {
    DueKind.CONTRACT: 50 * 60_000,
    DueKind.COLLECT_DEBTS: 2**62,
    DueKind.COLLECT_PENALTIES: 2**62,
}
"""How late a scheduled task of each kind may run without counting as an outage, in milliseconds.

Letting tasks wait saves stops of the clocks, each of which costs blocks.
"""


class Business(ABC):
    """Supplies a run with transactions that it draws from the newest final ``state``, and moves the clocks."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.state, self.height = genesis_state(world.genesis), 0
        self.is_done = False
        self._ahead_ms = 0

    @abstractmethod
    def step(self) -> None:
        """Advance the simulated business by one step if the network is ready, and schedule the next call."""

    @abstractmethod
    def ended(self, code: int) -> None:
        """Note the outcome of a transaction."""

    def findings(self) -> Iterable[str]:
        """Return the faults that the business itself finds in the evidence of the finished run."""
        return ()

    @property
    def now_ms(self) -> int:
        """The true Unix time."""
        return self.world.genesis.time_ms + self._ahead_ms + self.world.now_us // 1_000

    def follow(self) -> None:
        """Update ``state`` and ``height`` to the newest final state that any honest node has."""
        for machine in self.world.machines.values():
            if machine.is_honest and machine.peer is not None and machine.peer.final_height > self.height:
                if (state := machine.final_state(self.state)) is not None:
                    self.state, self.height = state, machine.peer.final_height

    def move_clocks(self, by_ms: int) -> None:
        if by_ms > 0:
            self._ahead_ms += by_ms
            self.world.trace.record(self.world.now_us, "world", "clocks", by_ms)
            for machine in self.world.machines.values():
                machine.move_clock(by_ms)


class Timekeeper(Business):
    """Plays the planned events (cues) in order, and moves the clocks between them.

    ``submit`` sends a transaction, whose outcome must be reported to ``ended``.
    """

    def __init__(self, world: World, cues: Iterable[Cue], submit: Callable[[Sequence[Operation]], None]) -> None:
        super().__init__(world)
        self._cues, self._submit = deque(cues), submit
        self._pending: Cue | None = None

    def ended(self, code: int) -> None:
        if code and self._pending is not None and not self._pending.time_ms:
            sentence = f"the opening of the market was refused: {Reason(code).title}"
            self.world.evidence.breaches.append(("progress", "world", sentence))
        self._pending = None

    def step(self) -> None:
        self.follow()
        work_ms = next_work_ms(self.state)
        if self._pending is None and (work_ms is None or work_ms > self.now_ms):
            page = self.state.scan(Table.DUE, limit=_MAX_TASKS)
            tasks = without_routine_watches([DueItem.of(key) for key, _ in page])
            if not self._cues:
                self.is_done = True
                if tasks:
                    self.world.evidence.breaches.append(("progress", "world", "a scheduled task never ends"))
                return
            stops_ms = (each.time_ms + _DELAYS_MS.get(each.kind, 0) for each in tasks)
            self.move_clocks(min([self._cues[0].time_ms, *stops_ms]) - self.now_ms)
            if self._cues[0].time_ms <= self.now_ms:
                self._play(self._cues.popleft())
        self.world.after(POLL_US, self.step)

    def _play(self, cue: Cue) -> None:
        if cue.outage_ms:
            for machine in self.world.machines.values():
                if machine.is_up:
                    machine.crash()
                    self.world.after(_RESTART_US, machine.start)
            self.move_clocks(cue.outage_ms)
        elif operations := cue.operations(Books(self.state)):
            self._pending = cue
            self._submit(operations)
