"""Formats result rows for display: headings in words with units, and no uninformative columns.

Rows keep short names with the unit at the end (``p99_ms``, ``cores_used``), for scripts. Here they become words.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any, Final

_HEADINGS: Final[Mapping[str, str]] = MappingProxyType(
    {
        "asked": "asked for again",
        "binds": "bottleneck",
        "block_longest_ms": "longest block (ms)",
        "bytes_per_trade": "bytes a trade",
        "capacity_bytes": "capacity of a block (bytes)",
        "carried_share": "carried when saturated (%)",
        "committed": "committed in all",
        "compared_day": "the last day (after) is compared with day (before)",
        "cores_used": "processors used",
        "cpu_per_block_ms": "validator CPU per block (ms)",
        "cpu_per_trade_us": "validator CPU per trade (us)",
        "d90_ms": "known to 90 % after (ms)",
        "degree": "neighbours of a node",
        "faults": "what was wrong",
        "fill": "blocks full (%)",
        "fit": "time of a block over its size",
        "frontier": "sustained load by block size",
        "fsync_p50_ms": "disk sync, median (ms)",
        "fsync_p99_ms": "disk sync, 99th percentile (ms)",
        "generator_cpu_per_trade_us": "generator CPU per trade (us)",
        "index_cpu_per_trade_us": "index CPU per trade (us)",
        "index_lag_max_s": "index lag, longest (s)",
        "index_lag_s": "index lag at the end (s)",
        "index_mib": "index memory (MiB)",
        "interval_ms": "time between full blocks (ms)",
        "lag_p99_ms": "generator late, 99th percentile (ms)",
        "level": "instructions of the processor",
        "memory_mib": "memory (MiB)",
        "near": "latency near",
        "nullified": "failed slots",
        "offered_per_s": "offered per second",
        "p50_ms": "median (ms)",
        "p99_ms": "99th percentile (ms)",
        "paced_ms": "least time between blocks (ms)",
        "reasons": "reasons of the rejected",
        "relaxed": "gain without each constraint (0.2 is 20 %)",
        "restart_s": "start from the disk (s)",
        "saturated": "generator late",
        "service_cpu_per_trade_us": "gateway or web CPU per message (us)",
        "share": "offered of what is carried (%)",
        "size_bytes": "size (bytes)",
        "stale_share": "blocks made in vain (%)",
        "upper_bound": "failed slots at most (%)",
        "validator_mib": "validator memory (MiB)",
        "validator_peak_mib": "validator memory, peak (MiB)",
        "what": "figure",
        "why": "why not",
        "withheld": "withheld for the generator's lag",
        "wire_in": "bytes received for each byte",
        "wire_out_max": "bytes sent for each byte, at most",
    }
)
"""Explicit headings for the fields whose names would be unclear or misleading."""
_UNITS: Final = (
    ("_per_s", " per second"),
    ("_share", " (%)"),
    ("_bytes", " (bytes)"),
    ("_mib", " (MiB)"),
    ("_ms", " (ms)"),
    ("_s", " (s)"),
)
_PERCENT: Final = frozenset({"fill", "share", "upper_bound", "last_pass", "first_fail"})
"""The fields that hold fractions of 1 although their names do not say so."""
_VERDICTS: Final = ("correct", "sustained", "passed")
TEXTS: Final = frozenset(
    {"arrivals", "check", "faults", "figure", "item", "kind", "near", "node", "refusal", "stage", "what", "why"}
    | {"member", "outcome", "phase", "reasons", "withheld"}
)
"""The text columns, which are left-aligned and may wrap."""


def heading(name: str) -> str:
    """Return the heading for a field name, in words and with its unit."""
    what, _, where = name.partition(" in ")  # such as: bytes_per_trade in chain.log
    if where:
        return f"{heading(what)} in {where}"
    if name in _HEADINGS:
        return _HEADINGS[name]
    if name in _PERCENT:
        return f"{name.replace('_', ' ')} (%)"
    for ending, unit in _UNITS:
        if name.endswith(ending):
            return name.removesuffix(ending).replace("_", " ") + unit
    return name.replace("_", " ")


def informative_columns(rows: Sequence[Mapping[str, Any]]) -> list[str]:
    """Return the columns worth showing. An interval is shown in its figure's cell, and a verdict is always shown,
    especially a negative one.
    """
    if not rows:
        return []
    inside = {f"{name.removesuffix('_ms')}_{end}_ms" for name in rows[0] for end in ("low", "high")}
    return [
        name
        for name in rows[0]
        if name not in inside
        and any(row.get(name) not in (None, "") and (row[name] != 0 or name in _VERDICTS) for row in rows)
    ]


def figure_text(row: Mapping[str, Any], name: str) -> str:
    """Format one field of a result row for display."""
    value = row.get(name)
    if value is None:
        return "-"
    if type(value) is bool:
        return "yes" if value else "no"
    if isinstance(value, Mapping):
        return ", ".join(f"{heading(key)} {figure_text(value, key)}" for key in value)
    if isinstance(value, list | tuple):
        return ", ".join(figure_text({name: each}, name) for each in value)
    if name == "withheld" and value:
        return "; ".join(map(heading, value.split("; ")))
    if type(value) not in (int, float):
        return heading(str(value)) if name == "what" else str(value)
    return f"{100 * value:,.4g}" if name in _PERCENT or name.endswith("_share") else _number(value)


def interval_text(row: Mapping[str, Any], name: str) -> str:
    """Format the confidence interval of a figure, such as ``4.86 to 6.76``; empty if it has none."""
    stem = name.removesuffix("_ms")
    low, high = row.get(f"{stem}_low_ms"), row.get(f"{stem}_high_ms")
    return "" if low is None or high is None or low == high else f"{_number(low, 3)} to {_number(high, 3)}"


def cell_text(row: Mapping[str, Any], name: str) -> str:
    """Format one field of a result row, with its confidence interval if it has one."""
    around = interval_text(row, name)
    return f"{figure_text(row, name)} ({around})" if around else figure_text(row, name)


def _number(value: float, digits: int = 4) -> str:
    """Format a number with thousands separators and only its significant digits."""
    return f"{value:,}" if type(value) is int else f"{value:,.{digits}g}" if abs(value) < 1_000 else f"{value:,.0f}"
