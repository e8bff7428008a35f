"""Simulates a network in which one validator gets all trades, with batches sent whole and in pieces.

    python benchmarks/bench_broadcast.py
    python benchmarks/bench_broadcast.py --validators 10 --mbit 10 --rows whole:280 pieces:1400 silent:1400

It uses the simulator of ``bench sim predict`` with free processors, so only the links and the protocol limit the rate,
and a seed always gives the same figures. A row is a kind and the trades offered a second:

    whole        the maker sends each batch to every validator
    pieces       it sends pieces, which the others forward
    withholding  the most validators that consensus tolerates vote, but forward no pieces
    corrupting   they forward damaged pieces, and call again a second after they are disconnected
    silent       they keep their sessions and send nothing, so their views time out too

Bytes are all that a validator sent to others until the last trade settled. Exit code 1 if a trade did not settle.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Final

from p2pledger.cli.output import echo, table
from p2pledger.engine.network.topology import Topology
from p2pledger.lab.bench.interruption import run_script
from p2pledger.lab.bench.predict.trial import Sample, Setup, Silent, Trial
from p2pledger.lab.sim.timed import Costs
from p2pledger.primitives.chain.messages import Piece, decode_message
from p2pledger.primitives.chain.validators import max_faulty_weight
from p2pledger.primitives.errors import P2PLedgerError

ROWS: Final = (
    "whole:900",
    "whole:4000",
    "pieces:900",
    "pieces:4000",
    "withholding:4000",
    "corrupting:4000",
    "silent:4000",
)
_LIMIT_S: Final = 120.0
_SLOT_US: Final = 10_000


def withhold(payload: bytes) -> bytes | None:
    return None if isinstance(decode_message(payload), Piece) else payload


def corrupt(payload: bytes) -> bytes:
    message = decode_message(payload)
    return replace(message, data=bytes(len(message.data))).encode() if isinstance(message, Piece) else payload


KINDS: Final[dict[str, Callable[[bytes], bytes | None] | None]] = {
    "whole": None,
    "pieces": None,
    "withholding": withhold,
    "corrupting": corrupt,
    "silent": lambda payload: None,
}


@dataclass(frozen=True, slots=True)
class Result:
    sample: Sample
    unsettled: int
    sent: list[float]
    """By each correct validator, for each byte of trades. The origin is the first."""


def measure(kind: str, rate: int, *, validators: int, mbit: int, seconds: float, seed: int = 1) -> Result:
    links = Topology.parse(f"[network]\nlatency_ms = 15.0\nbandwidth_mbit = {mbit}\n")
    setup = Setup(validators, links, {"block_interval_ms": 20}, seed)
    trial = Trial(setup, Costs(), Silent(), meter_ns=lambda: 0)
    if kind == "whole":
        for each in trial.network.validators:
            each.peer._dispersal.is_enabled = False
    for faulty in trial.network.validators[validators - max_faulty_weight(validators) :]:
        faulty.tamper = KINDS[kind]
    correct = [(each, each.usage.sent_bytes) for each in trial.network.validators if each.tamper is None]
    sample = trial.offer(rate, seconds, seconds / 4, slot_us=_SLOT_US, limit_s=_LIMIT_S, origins=1)
    sent = [(each.usage.sent_bytes - before) / sample.trades / sample.trade_bytes for each, before in correct]
    return Result(sample, sample.trades - len(trial.network.settled_us), sent)


def row_of(text: str) -> tuple[str, int]:
    kind, _, rate = text.partition(":")
    if kind not in KINDS or not rate.isdecimal() or not int(rate):
        raise argparse.ArgumentTypeError(f"{text!r} is not KIND:RATE, with one of {', '.join(KINDS)}")
    return kind, int(rate)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--rows", nargs="+", type=row_of, default=list(map(row_of, ROWS)), metavar="KIND:RATE")
    add("--validators", type=int, default=30)
    add("--mbit", type=int, default=100, help="each validator's uplink; every link takes 15 ms")
    add("--seconds", type=float, default=4.0, help="simulated, of which the first quarter is warm-up")
    add("--seed", type=int, default=1)
    options = parser.parse_args()
    if options.validators < 2 or options.mbit < 1 or not 0.1 <= options.seconds <= 600:
        parser.error("--validators must be at least 2, --mbit positive, and --seconds between 0.1 and 600")
    sizes = {name: getattr(options, name) for name in ("validators", "mbit", "seconds", "seed")}
    lines, unsettled = [], 0
    for kind, rate in options.rows:
        echo(f"{kind}, {rate:,} trades/s")
        try:
            result = measure(kind, rate, **sizes)
        except P2PLedgerError as error:
            sys.exit(f"bench_broadcast: {error}")
        sample, (origin, *others) = result.sample, result.sent
        counts = (rate, sample.settled_per_s, sample.percentile_ms(0.5), sample.percentile_ms(0.99), result.unsettled)
        lines.append((kind, *(f"{count:,.0f}" for count in counts), f"{origin:.2f}", f"{max(others):.2f}"))
        unsettled += result.unsettled
    titles = ("kind", "offered/s", "settled/s", "p50 ms", "p99 ms", "unsettled", "origin's bytes", "most of another")
    print(table(titles, lines, right=titles[1:]))
    return 1 if unsettled else 0


if __name__ == "__main__":
    run_script(main)
