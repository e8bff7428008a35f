"""Plots latency against block size on a local cluster: python latency_by_block_size.py > latency.svg

It needs matplotlib: pip install 'p2pledger[plots]'
"""

from p2pledger.lab.bench.sweep import plot_rows, sweep

# The smallest block barely holds the trades of one interval, so they queue. Use longer runs for figures to keep.
rows = sweep(
    block_bytes=[3_000, 6_000, 48_000],
    block_interval_ms=50,
    rate=100,
    validators=2,
    through="library",
    seconds=4,
    warmup_s=1,
    runs=1,
)
print(plot_rows(rows, "block_bytes", "p50_ms", "p99_ms", log=True))  # or: pandas.DataFrame(rows).plot(...)
