"""The gas of one block (docs/reference/protocol/programs.md#gas).

A run starts only if its whole limit fits, and is then charged what it used. The budget is not in the state, because a
transaction that fails has done the work too.

Wake-ups come first, and may use a quarter. As with surcharges, half of the budget serves whoever comes first, and the
other half is reserved in equal parts for the makers of the block's batches.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import starmap
from struct import Struct
from typing import Final

from p2pledger import core
from p2pledger.primitives.chain.parameters import CALL_WORK, MAX_GAS, WAKE_UP_GAS
from p2pledger.primitives.codec import U64_MAX

GAS_PER_MS: Final = 10_000
"""The default budget for each millisecond of a view. The slowest program spends it in a quarter of that time
(``p2pledger bench programs``)."""
MIN_BLOCK_GAS: Final = MAX_GAS + WAKE_UP_GAS
GAS_PER_WORK: Final = 4 * GAS_PER_MS // 1_000
PREPAID_GAS: Final = CALL_WORK * GAS_PER_WORK
"""The gas that a call's fixed work charge already covers, so that a block full of ordinary calls can run them all."""
MAX_EVENT_BYTES_PER_PARTY: Final = 262_144
"""The event bytes that one party's programs may emit in a block, before further calls to them are deferred."""

_EMITTED_BYTES_RECORD: Final = Struct(">32sQ")

Observer = Callable[[core.evm.Step], None]


@dataclass(slots=True)
class GasBudget:
    """The gas accounting of one block.

    ``makers`` is the number of nodes that made the block's batches, and ``maker`` the one whose batch is executing.
    ``observer`` is given each step of a program that a query traces. ``is_trial`` marks runs for a query, which must
    not block consensus by holding the GIL.
    """

    limit: int = MIN_BLOCK_GAS
    makers: int = 1
    observer: Observer | None = None
    is_trial: bool = False
    maker: bytes = b""
    spent: int = 0
    work_limit: int = U64_MAX
    by_maker: Counter[bytes] = field(default_factory=Counter)
    event_bytes: Counter[bytes] = field(default_factory=Counter)

    def admit(self, gas: int) -> bool:
        """Return whether the current maker's next transaction may run with this gas limit. The core does the same."""
        is_within_share = 2 * self.makers * self.by_maker[self.maker] < self.limit
        may_go_on = is_within_share or self.makers == 1 or 2 * self.spent < self.limit
        if not may_go_on or self.spent + gas > min(self.limit, self.work_limit):
            return False
        self.work_limit += PREPAID_GAS
        return True

    def to_core_tuple(self, chain_id: int) -> tuple[int, int, int, int, int, int, bytes]:
        """Return this budget as the tuple that the core takes as the argument ``gas`` of ``Branch.execute_plain``."""
        emitted = b"".join(starmap(_EMITTED_BYTES_RECORD.pack, self.event_bytes.items())) if self.event_bytes else b""
        spent = self.spent, self.by_maker.get(self.maker, 0)
        return chain_id, self.limit, self.makers, *spent, min(self.work_limit, self.limit), emitted

    def count_calls(self, count: int, gas: int, emitted: bytes) -> None:
        """Count the calls that the core has admitted and run (``Branch.calls_run``)."""
        self.work_limit += count * PREPAID_GAS
        self.charge(gas)
        for party, size in _EMITTED_BYTES_RECORD.iter_unpack(emitted):
            self.event_bytes[party] += size

    def limit_to_work(self, work: int) -> None:
        """Limit the gas of transactions to the block's remaining work. One transaction of any size always fits."""
        self.work_limit = self.spent + max(work * GAS_PER_WORK, MAX_GAS)

    def wake_ups_left(self) -> int:
        """Return how many more scheduled wake-ups of programs are sure to fit. Only scheduled tasks may call this."""
        return max(0, self.limit // 4 - self.spent) // WAKE_UP_GAS

    def charge(self, gas: int) -> None:
        """Charge gas to the block and to the current batch maker. A negative amount is a refund."""
        self.spent += gas
        self.by_maker[self.maker] += gas
