"""A mergeable latency histogram with three significant digits, which also counts samples that never ended.

A latency percentile must include every request that was due. Leaving out those that were abandoned or unfinished would
make a slow system look fast. So a histogram has a *limit*. Samples that took longer or never ended count as *over the
limit*, above every number. A percentile that falls among them is reported as "> limit".

The buckets are those of the HDR histogram (Gil Tene). Below 2,048 microseconds each value has its own. Above, each
power of two is divided into 1,024, so no bucket is wider than a thousandth of its values. Runs are merged exactly, by
adding the counts. Percentiles are never averaged.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Final, Self

from p2pledger.primitives.codec import Fields, Value, decode, encode
from p2pledger.primitives.errors import InvalidInput

_EXACT: Final = 2_048
_HALF: Final = _EXACT // 2
_MAX_BYTES: Final = 16_777_216
_RARE: Final = 0.999
_RARE_SAMPLES: Final = 10_000
"""The fewest samples for which the 99.9th and higher percentiles are reported."""


def bucket_of(microseconds: int) -> int:
    """Return the bucket number of a non-negative value. The mapping is monotonic."""
    if microseconds < _EXACT:
        return microseconds
    shift = microseconds.bit_length() - _EXACT.bit_length() + 1
    return _EXACT + (shift - 1) * _HALF + (microseconds >> shift) - _HALF


def ceiling_of(bucket: int) -> int:
    """Return the greatest value in a bucket, which is reported for a percentile that falls into it."""
    if bucket < _EXACT:
        return bucket
    shift, place = divmod(bucket - _EXACT, _HALF)
    return ((place + _HALF + 1) << (shift + 1)) - 1


@dataclass(slots=True)
class Histogram:
    """Counts of latencies in microseconds. Samples above ``limit_us`` are counted in ``over``, not in a bucket."""

    limit_us: int
    over: int = 0
    counts: Counter[int] = field(default_factory=Counter)

    def __post_init__(self) -> None:
        if self.limit_us <= 0:
            raise InvalidInput("the limit of a histogram must be positive", code="usage")

    def __len__(self) -> int:
        """Return the number of samples, including those over the limit."""
        return self.counts.total() + self.over

    def add(self, microseconds: int, count: int = 1) -> None:
        """Count a latency. A negative one, caused by a clock, counts as 0."""
        if microseconds > self.limit_us:
            self.over += count
        else:
            self.counts[bucket_of(max(0, microseconds))] += count

    def add_all(self, latencies_us: Iterable[int]) -> None:
        """Count many latencies. Sorted values are faster, since they need only one step for each bucket."""
        ordered = sorted(latencies_us)
        start, end = 0, bisect_right(ordered, self.limit_us)
        self.over += len(ordered) - end
        while start < end:
            bucket = bucket_of(max(0, ordered[start]))
            stop = bisect_right(ordered, ceiling_of(bucket), start, end)
            self.counts[bucket] += stop - start
            start = stop

    def add_missing(self, count: int = 1) -> None:
        """Count samples that were due and did not end within the limit."""
        self.over += count

    @classmethod
    def of(cls, limit_us: int, latencies_us: Iterable[int]) -> Self:
        histogram = cls(limit_us)
        histogram.add_all(latencies_us)
        return histogram

    def merge(self, other: Histogram) -> None:
        """Add another run's counts.

        Raises InvalidInput if its limit differs, since the counts over the limit would not be comparable.
        """
        if other.limit_us != self.limit_us:
            raise InvalidInput(
                "histograms of different limits cannot be merged",
                why=f"{self.limit_us} and {other.limit_us} microseconds",
                code="usage",
            )
        self.counts.update(other.counts)
        self.over += other.over

    def percentile_us(self, share: float) -> int | None:
        """Return the nearest-rank percentile, rounded up to the end of its bucket; None if it is over the limit.

        Raises InvalidInput if there are no samples, or if the share is outside (0, 1]. It also does so for 99.9 % or
        more of fewer than 10,000 samples, since a few outliers would decide that figure.
        """
        total = len(self)
        if not 0 < share <= 1:
            raise InvalidInput(f"a share of {share} is not in (0, 1]", code="usage")
        if not total:
            raise InvalidInput("a percentile needs at least one sample", code="no_samples")
        if _RARE <= share < 1 and total < _RARE_SAMPLES:
            raise InvalidInput(
                f"the percentile {share:.4%} cannot be determined from {total:,} samples",
                why="10,000 are needed",
                code="no_samples",
            )
        rank = max(1, -int(-share * total // 1))
        seen = 0
        for bucket in sorted(self.counts):
            seen += self.counts[bucket]
            if seen >= rank:
                return min(ceiling_of(bucket), self.limit_us)
        return None

    def text(self, share: float) -> str:
        """Format a percentile in milliseconds: ``12.3``, ``> 5000`` if over the limit, or ``-`` if
        it is unavailable.
        """
        try:
            value = self.percentile_us(share)
        except InvalidInput:
            return "-"
        return f"> {self.limit_us / 1000:g}" if value is None else f"{value / 1000:.4g}"

    def milliseconds(self, share: float) -> float | str | None:
        """Return a percentile for JSON: a number of milliseconds, a text such as ``"> 5000"``, or None."""
        text = self.text(share)
        if text == "-":
            return None
        return text if text.startswith(">") else float(text)

    def curve(self) -> Iterator[tuple[int, float]]:
        """Yield the cumulative distribution for plots, as ascending (microseconds, share of samples at or below)."""
        total, seen = len(self), 0
        for bucket in sorted(self.counts):
            seen += self.counts[bucket]
            yield min(ceiling_of(bucket), self.limit_us), seen / total

    def encode(self) -> bytes:
        """Return the canonical encoding: equal histograms have equal bytes."""
        rows = tuple((bucket, count) for bucket, count in sorted(self.counts.items()) if count)
        return encode((1, self.limit_us, self.over, rows))

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Decode a histogram. Raises PeerFault for invalid bytes."""
        values: Value = decode(data, limit_bytes=_MAX_BYTES, what="histogram")
        fields = Fields(values, what="histogram", count=4, version=1)
        limit_us, over = fields.integer("limit_us"), fields.integer("over")
        histogram = cls(limit_us, over)
        for row in fields.array("counts", most=1_000_000):
            item = Fields(row, what="bucket", count=2)
            bucket = item.integer("bucket")
            histogram.counts[bucket] = item.integer("count")
        return histogram
