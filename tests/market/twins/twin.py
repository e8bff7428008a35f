"""One ledger of a pair. It makes blocks as an idle network does, as far as its disturbance lets it."""

from copy import copy
from fractions import Fraction

from p2pledger.market.features.corporate_actions.reorganisation_rows import Reorganisation, Step
from p2pledger.market.sweep import next_work_ms
from tests.market.twins.market import ASSETS, LOT, SIGNER, founded, time_text

MAX_BLOCKS = 3_000
"""A scenario needs a few hundred. More mean that a task polls while it waits."""


class Restless(Exception):
    """The ledger keeps making blocks without any business."""


class Twin:
    """``sent`` has the operations with which each deal began. ``today`` is the day of the input that is being built.

    ``begun`` has the time and the rules version at which each deal of both twins began.
    """

    def __init__(self, disturbance, rules_version, crossed, upgrade_ms=None):
        self.disturbance, self.world = disturbance, founded(5 if upgrade_ms else rules_version)
        self._rules_version, self._upgrade_ms, self._crossed = rules_version, upgrade_ms or 0, crossed
        self.sent, self.begun, self.today = {}, {}, 0

    # The terms of an input

    def factor(self, asset, day=None):
        """Return the units that one unit of the calm twin has become on a day, by default today."""
        return Fraction(self.disturbance.factor(asset.split()[0], self.today if day is None else day))

    def units(self, asset, lots):
        return int(lots * LOT * self.factor(asset))

    def price(self, asset, fen, day=None):
        """Return the price of one unit, with eight decimals."""
        return int(fen * 10**6 / self.factor(asset, day))

    def registers(self, asset):
        """Return the names of a security in each register that may hold it. Each needs its own corporate action."""
        return (asset, f"{asset} abroad") if asset in self._crossed else (asset,)

    # Blocks

    def advance(self, until_ms):
        """Make the blocks that scheduled tasks need before this time."""
        while (due_ms := next_work_ms(self.world.version)) is not None:
            time_ms = self.disturbance.block_time(self.world.now_ms, due_ms)
            if time_ms >= until_ms:
                return
            if self.world.height > MAX_BLOCKS:
                raise Restless(f"over {MAX_BLOCKS:,} blocks by {time_text(time_ms)}")
            self._block((), time_ms)

    def send(self, operations, time_ms):
        """Execute operations in one block. Return the first refusal, or an empty text, and the world to go back to."""
        before = copy(self.world)
        outcome = self._block([self.world.signed(each, SIGNER) for each in operations], time_ms)
        for index, receipt in enumerate(outcome.receipts()):
            if not receipt.succeeded:
                return f"{receipt.reason.title} {outcome.rules.get(index, '')}".strip(), before
        return "", before

    def accepts(self, operations, time_ms):
        """Send operations to this twin alone, and undo them if one is refused."""
        refusal, before = self.send(operations, max(time_ms, self.world.now_ms + 1))
        if refusal:
            self.world = before
        return not refusal

    def _block(self, transactions, time_ms):
        if time_ms >= self._upgrade_ms:
            self.world.rules_version = self._rules_version
        with self.disturbance.applied(self, time_ms):
            return self.world.outcome(transactions, at_ms=time_ms)

    # Reading

    @property
    def books(self):
        return self.world.books

    def unfinished(self, asset):
        """Return the terms of the reorganisations of a security that have not ended."""
        rows = (row for _, row in self.books.rows(Reorganisation) if row.step is not Step.ENDED)
        return {row.terms.id: row.terms for row in rows if row.terms.asset[:12] == ASSETS[asset][:12]}
