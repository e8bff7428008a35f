"""Measure how fast one core validates and executes a block of signed transfers."""

import random
from dataclasses import asdict
from statistics import median

from p2pledger import core
from p2pledger.validation import Sandbox

ACCOUNTS = [f"account-{number}" for number in range(1_000)]
BLOCKS, TRANSFERS = 5, 5_000

chain = Sandbox(ACCOUNTS, {"EUR@BANK": 1_000_000})
rng = random.Random(1)
timings = []
for _ in range(BLOCKS):
    pairs = (rng.sample(ACCOUNTS, 2) for _ in range(TRANSFERS))
    block = chain.build(chain.transfer(payer, payee, "EUR@BANK", 10) for payer, payee in pairs)
    result = chain.execute(block)
    assert result.count == TRANSFERS
    assert not result.refused()
    timings.append(result.timings)

print(f"{core.description()}; median of {BLOCKS} blocks of {TRANSFERS:,} transfers")
for stage in asdict(timings[0]):
    print(f"{stage.removesuffix('_s'):<12}{1_000 * median(getattr(each, stage) for each in timings):8.2f} ms")
print(f"{TRANSFERS / median(each.total_s for each in timings):,.0f} transfers a second")
print("state root", chain.state_root.hex())
