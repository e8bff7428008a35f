"""Measure how old settlement fails delay a funded trade, in blocks and processor time from its match to its settlement.

Two chains get the same funded trades in alternation. One also has the fails, which bear penalties. Blocks are 20 ms of
ledger time apart, and are validated and executed in this process. Consensus would add the same time to each block of
both. The funded trades are in a market that never closes, so that they also meet the work after the other's cut-off.
"""

from __future__ import annotations

import argparse
import gc
from statistics import mean, median
from time import process_time

import p2pledger.market.application  # noqa: F401  (no timed block may include an import)
from p2pledger.lab.bench.interruption import run_script
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.market.instructions import Instruct, Leg, Origin
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.text.dates import DAY_MS, day_text
from p2pledger.validation import Sandbox

BOND, CASH = "DE0001102580@CSD", "EUR@CSD"
FIRMS = [f"firm-{number}" for number in range(20)]
HOUR_MS, BLOCK_MS, UNITS = 3_600_000, 20, 1_000_000
MOMENTS = {
    "noon": 12 * HOUR_MS,
    "settlement time": 16 * HOUR_MS,
    "before the cut-off": 18 * HOUR_MS - 60_000,
    "after the cut-off": 18 * HOUR_MS + 1_000,
    "next opening": 32 * HOUR_MS,
}


class Market:
    def __init__(self, rules: int) -> None:
        self.chain = chain = Sandbox(FIRMS, {BOND: UNITS, CASH: 10**10}, rules=rules)
        self.first_day, self.count = chain.time_ms // DAY_MS, 0
        terms = {
            "by": "issuer",
            "utc_offset": "+00:00",
            "late": "move",
            "real_time": True,
            "settlement_minute": "16:00",
        }
        setup = [
            chain.operation("set_calendar", name="DAY", opening_minute="08:00", cut_off_minute="18:00", **terms),
            chain.operation("set_calendar", name="ALWAYS", opening_minute="00:00", cut_off_minute="24:00", **terms),
            chain.operation("set_fail_rules", by="issuer", calendar="DAY", money=CASH, publishers=["issuer"]),
            chain.operation("publish_value", by="issuer", name=BOND, day=day_text(self.first_day), value="1"),
        ]
        setup += [
            chain.operation("authorise_penalties", account=firm, calendar="DAY", money=CASH, daily_limit=10**9)
            for firm in FIRMS
        ]
        for operation, signer in zip(setup, ["issuer"] * 4 + FIRMS, strict=True):
            self.execute([chain.sign([operation], signer)])

    def execute(self, transactions: list[bytes], time_ms: int = 0) -> float:
        """Execute a block, and return its processor time in milliseconds."""
        block = self.chain.build(transactions, time_ms=max(self.chain.time_ms + BLOCK_MS, time_ms))
        began_s = process_time()
        result = self.chain.execute(block)
        spent_s = process_time() - began_s
        assert not result.refused(), result.refused()
        return 1_000 * spent_s

    def run_until(self, offset_ms: int) -> None:
        """Make the blocks of an idle network, so that the next one is at this time after the first midnight."""
        end_ms = self.first_day * DAY_MS + offset_ms - BLOCK_MS
        while (due_ms := next_due_ms(self.chain.state)) is not None and due_ms < end_ms:
            self.execute([], due_ms)
        self.execute([], end_ms)

    def sides(self, seller: str, buyer: str, units: int, calendar: str) -> list[bytes]:
        chain, self.count = self.chain, self.count + 1
        giver, taker, day = chain.account(seller), chain.account(buyer), chain.time_ms // DAY_MS
        legs = Leg(giver, taker, asset_id(BOND), units), Leg(taker, giver, asset_id(CASH), 100)
        return [
            chain.sign(
                [Instruct(by, self.count.to_bytes(16), Origin.PARTY, other, "", day, day, calendar, 0, 2, legs)], name
            )
            for name, by, other in ((seller, giver, taker), (buyer, taker, giver))
        ]

    def add_fails(self, count: int) -> None:
        for first in range(0, count, 250):
            numbers = range(first, min(count, first + 250))
            trades = [self.sides(FIRMS[x % 10], FIRMS[10 + x % 7], 2 * UNITS + x, "DAY") for x in numbers]
            self.execute([side for trade in trades for side in trade])

    def settle_funded(self) -> tuple[int, float]:
        """Return the blocks and milliseconds of one trade. A tenth of the fails wait on its seller's holding."""
        before = self.chain.balance(FIRMS[-1], BOND)
        times_ms = [self.execute(self.sides(FIRMS[0], FIRMS[-1], 1, "ALWAYS"))]
        while self.chain.balance(FIRMS[-1], BOND) == before:
            times_ms.append(self.execute([]))
        return len(times_ms), sum(times_ms)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--fails", type=int, default=40_000)
    parser.add_argument("--trades", type=int, default=100, help="the funded trades at each moment")
    parser.add_argument("--rules", type=int, default=NEWEST_RULES, help="the rules version, from 9 on")
    options = parser.parse_args()
    clean, failing = Market(options.rules), Market(options.rules)
    failing.add_fails(options.fails)
    gc.freeze()
    failing.run_until(8 * HOUR_MS + BLOCK_MS)
    blocks, spent_ms = failing.settle_funded()
    print(f"behind the first attempts of all {options.fails:,} fails: {blocks} blocks, {spent_ms:,.0f} ms\n")
    print(
        f"{'':20}{'most blocks':>12}{'none, ms':>12}{'median, ms':>12}{'x median':>12}{'x mean':>12}{'worst, ms':>12}"
    )
    for moment, offset_ms in MOMENTS.items():
        for market in clean, failing:
            market.run_until(offset_ms)
        pairs = [(clean.settle_funded()[1], *failing.settle_funded()) for _ in range(options.trades)]
        alone, counts, beside = zip(*pairs, strict=True)
        figures = median(alone), median(beside), median(beside) / median(alone), mean(beside) / mean(alone), max(beside)
        print(f"{moment:20}{max(counts):12}" + "".join(f"{each:12.2f}" for each in figures), flush=True)


if __name__ == "__main__":
    run_script(main)
