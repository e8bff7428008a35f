"""The disturbances. Each may change when a party is paid, and none may change what it gets."""

from contextlib import contextmanager, nullcontext
from fractions import Fraction
from typing import ClassVar
from unittest.mock import patch

from p2pledger.market import agenda
from p2pledger.market.catalogue import HANDLERS
from p2pledger.market.holdings.due import Parked as ParkedRow
from p2pledger.primitives.market.escrow import OpenEscrow
from p2pledger.primitives.market.faults import RetryTask
from p2pledger.primitives.market.orders import StopMarket
from tests.market.market_world import PARAMETERS, account
from tests.market.twins.deal import WIND_DOWN, Deal, Input, Printed, described
from tests.market.twins.events import Event, Reorganisation
from tests.market.twins.market import ASSETS, CENTRAL, REGULATORS


@described
class Disturbance(Printed):
    """As it is, it disturbs nothing: the calm twin has it."""

    is_delay: ClassVar[bool] = False

    def own_deals(self):
        """Return the deals that only the disturbed twin gets."""
        return ()

    def shared_deals(self):
        return ()

    def factor(self, asset, day):
        return 1

    def block_time(self, last_ms, due_ms):
        """Return the time of the block that serves a task."""
        return max(due_ms, last_ms + 1)

    def input_time(self, time_ms):
        """Return the first time from this one on at which a transaction can reach the ledger."""
        return time_ms

    def applied(self, twin, time_ms):
        """Return the context in which a block is executed."""
        return nullcontext()

    def has_acted(self, twin):
        """Return whether the twin was disturbed as intended. Otherwise the pair proves nothing."""
        return all(deal in twin.sent for deal in self.own_deals())


@described
class Delay(Disturbance):
    begins_at: int
    ends_at: int

    is_delay = True


@described
class Outage(Delay):
    """The network makes no blocks."""

    def block_time(self, last_ms, due_ms):
        return self.input_time(super().block_time(last_ms, due_ms))

    def input_time(self, time_ms):
        return self.ends_at if self.begins_at <= time_ms < self.ends_at else time_ms


@described
class _StopOrder(Deal):
    ends_at: int

    states_units = False

    def inputs(self):
        yield Input(self.at, lambda twin: [StopMarket(*REGULATORS, self.salt(), self.ends_at)])


@described
class Stop(Delay):
    """Two regulators stop the market."""

    def own_deals(self):
        return (_StopOrder(self.begins_at, "unrelated", self.ends_at),)


@described
class _Flood(Deal):
    tasks: int

    def inputs(self):
        terms = ASSETS[self.asset], 1, account("court")
        times = {"after_ms": 1, "expires_ms": self.at + 1_000}
        escrows = [OpenEscrow(account(CENTRAL), self.salt(str(n)), *terms, **times) for n in range(self.tasks)]
        yield Input(self.at, lambda twin: escrows)


@described
class Backlog(Delay):
    """Blocks have a small budget for tasks, and follow each other slowly. A flood of other tasks may come first."""

    due_per_block: int
    block_s: int
    flood: int = 0

    def own_deals(self):
        return (_Flood(self.begins_at, "unrelated", self.flood),) if self.flood else ()

    def block_time(self, last_ms, due_ms):
        if not self.begins_at <= last_ms < self.ends_at:
            return super().block_time(last_ms, due_ms)
        return max(due_ms, min(last_ms + 1_000 * self.block_s, self.ends_at))

    def applied(self, twin, time_ms):
        is_slow = self.begins_at <= time_ms < self.ends_at
        if is_slow != getattr(twin.world, "is_slow", False):
            twin.world.set_parameters(due_per_block=self.due_per_block if is_slow else PARAMETERS.due_per_block)
            twin.world.is_slow = is_slow
        return nullcontext()


@described
class Split(Disturbance):
    """A security is split, later business is stated in the new units, and the result is counted in the old ones."""

    at: int
    asset: str
    record_day: int
    ratio: str

    def own_deals(self):
        return (Reorganisation(self.at, self.asset, self.record_day, "split", ((self.asset, self.ratio, 1),)),)

    def factor(self, asset, day):
        return Fraction(self.ratio) if asset == self.asset and day > self.record_day else 1

    def has_acted(self, twin):
        [split] = self.own_deals()
        return split in twin.sent and split.stage(twin, twin.sent[split]) != "lapsed"


@described
class Lapse(Disturbance):
    """An action is announced that cannot be funded, misses its minimum, or is withdrawn."""

    action: Reorganisation

    def own_deals(self):
        return (self.action,)

    def has_acted(self, twin):
        return self.action in twin.sent and not self.action.stage(twin, twin.sent[self.action]).startswith("done")


@described
class _Retry(Deal):
    states_units = False

    def inputs(self):
        yield Input(self.at, self._retry)

    def _retry(self, twin):
        return [RetryTask(account("operator"), key[1:42]) for key, _ in twin.books.rows(ParkedRow)]


@described
class Parked(Disturbance):
    """An injected fault parks the ``run``-th task of an action in an unrelated security until the wind-down."""

    action: Event
    run: int

    def own_deals(self):
        return (_Retry(WIND_DOWN, "unrelated"),)

    def shared_deals(self):
        return (self.action,)

    @contextmanager
    def applied(self, twin, time_ms):
        world = twin.world
        if self.action not in twin.sent or getattr(world, "task_runs", 0) >= self.run:
            yield
            return

        def faulty(handler):
            def run(books, place, reference):
                if reference == twin.sent[self.action][0].id:
                    world.task_runs = min(getattr(world, "task_runs", 0) + 1, self.run)
                    if world.task_runs == self.run:
                        world.may_fault = True
                        raise KeyError("an injected fault")
                return handler(books, place, reference)

            return run

        with patch.object(agenda, "HANDLERS", {kind: faulty(each) for kind, each in HANDLERS.items()}):
            yield
        world.may_fault = False
