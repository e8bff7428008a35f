"""The time of a quote for a payment among many standing offers, through ``Ledger.find_route``.

python benchmarks/bench_routes.py [--offers 10000] [--monies 2 5 20] [--quotes 20] [--any-lots]

For each number of monies, six dealers place the offers in random pairs on a cluster of one validator. A lot has 1,
10, 100 or 1,000 units, or with --any-lots any number up to 1,000. It costs up to 2 % more than its value. Each
quote is for another amount, from 100 to 100,000. The last one is paid, and must cost what it says.
"""

from __future__ import annotations

import argparse
import time
from collections.abc import Sequence
from decimal import Decimal
from random import Random
from statistics import median
from string import ascii_uppercase

from p2pledger import sync
from p2pledger.lab.bench.interruption import run_script

DEALERS = [f"broker-{number}" for number in range(3, 9)]
CENT = Decimal("0.01")


def place_offers(ledger: sync.Ledger, rates: dict[str, float], count: int, lots: Sequence[int], random: Random) -> None:
    for money in rates:
        ledger.market.define(asset=money, kind="money", decimals=2, issuer="ICBC", name=money).check()
        issues = [("issue", {"asset": money, "target": each, "amount": 10**10}) for each in ("broker-1", *DEALERS)]
        ledger.all_of(issues).check()
    for first in range(0, count, 200):
        offers, dealer = [], random.choice(DEALERS)
        for _ in range(min(200, count - first)):
            gives, takes = random.sample(sorted(rates), 2)
            lot = random.choice(lots)
            price = Decimal(lot * rates[takes] / rates[gives] * random.uniform(1, 1.02)).quantize(CENT, "ROUND_UP")
            terms = {"gives": gives, "gives_amount": lot, "takes": takes, "takes_amount": price}
            offers.append(("place_offer", {"by": dealer, **terms, "lots": random.randint(1, 100), "expires_ms": "1d"}))
        ledger.all_of(offers).check()


def measure(offers: int, monies: int, quotes: int, lots: Sequence[int]) -> None:
    random = Random(7)
    rates = {f"XA{letter}@ICBC": random.uniform(0.5, 2) for letter in ascii_uppercase[:monies]}
    source, target, *_ = rates
    with sync.Cluster(1, seed=7) as cluster:
        ledger = cluster.ledger("broker-1")
        place_offers(ledger, rates, offers, lots, random)
        times_s, routes = [], []
        for _ in range(quotes):
            amount = Decimal(10 ** random.uniform(2, 5)).quantize(CENT)
            began_s = time.perf_counter()
            routes.append(ledger.find_route("broker-1", "broker-2", target, amount, source=source))
            times_s.append(time.perf_counter() - began_s)
        held, cost = ledger.holdings("broker-1")[source], routes[-1].cost
        ledger.pay_by_route("broker-1", "broker-2", target, amount, source=source, at_most=cost).check()
        assert held - ledger.holdings("broker-1")[source] == cost
    print(
        f"{offers:,} offers in {monies} monies: median {median(times_s) * 1_000:.0f} ms, "
        f"slowest {max(times_s) * 1_000:.0f} ms; {sum(each.is_exhaustive for each in routes)} of {quotes} exhaustive; "
        f"up to {max(len(each.steps) for each in routes)} offers in a route"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--offers", type=int, default=10_000)
    parser.add_argument("--monies", type=int, nargs="+", default=[2, 5, 20])
    parser.add_argument("--quotes", type=int, default=20)
    parser.add_argument("--any-lots", action="store_true")
    options = parser.parse_args()
    for monies in options.monies:
        measure(options.offers, monies, options.quotes, range(1, 1_001) if options.any_lots else (1, 10, 100, 1_000))


if __name__ == "__main__":
    run_script(main)
