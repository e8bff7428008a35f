"""The table that compares settlement models, printed by ``demo`` and ``bench day``."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

from p2pledger.cli.shared.fitting import table, wrap

if TYPE_CHECKING:
    from p2pledger.lab.bench.day import Day
    from p2pledger.lab.demo.venues.trading import Report
    from p2pledger.oversight.reports.liquidity import Figures


def _comparison(ways: Mapping[str, Figures], currency: str, decimals: int, more: Iterable[Sequence[str]]) -> str:
    """Return a table with one column for each settlement model, T+2 last, and ``more`` rows at the end."""
    last = list(ways.values())[-1]

    def whole(units: int) -> str:
        return f"{units / 10**decimals:,.0f}"

    cells: dict[str, Callable[[Figures], str]] = {
        "trades settled": lambda way: f"{way.settled:,}",
        "their value": lambda way: whole(way.value),
        "cash moved": lambda way: whole(way.cash_moved),
        "cut in cash moved": lambda way: f"{way.cash_cut:.1%}",
        "cut in securities moved": lambda way: f"{way.securities_cut:.1%}",
        "funding needed, cash": lambda way: whole(way.cash_funding),
        "funding needed, securities": lambda way: whole(way.securities_funding),
        "peak liquidity": lambda way: whole(way.peak_liquidity),
        "credit used": lambda way: whole(way.credit.used),
        "credit freed": lambda way: whole(way.credit.freed),
        "credit lines needed": lambda way: whole(way.credit.peak),
        "peak open positions": lambda way: whole(way.peak_open_positions),
        "margin (modelled)": lambda way: whole(way.modelled_margin),
        "margin freed (modelled)": lambda way: whole(last.modelled_margin - way.modelled_margin),
        "time to finality, p50": lambda way: _duration(way.finality_p50_ms),
        "time to finality, p99": lambda way: _duration(way.finality_p99_ms),
    }
    rows = [(title, *map(cell, ways.values())) for title, cell in cells.items()]
    return table((f"amounts in {currency}", *ways), [*rows, *more], right=tuple(ways))


def _duration(time_ms: int) -> str:
    if time_ms < 60_000:
        return f"{time_ms:,} ms" if time_ms else "same block"
    hours, minutes = divmod(round(time_ms / 60_000), 60)
    return f"{hours} h {minutes:02} min"


def day_text(day: Day) -> str:
    closes = ", ".join(f"{minute // 60:02}:{minute % 60:02}" for minute in day.cycle_minutes)
    lines = [
        f"{day.trades:,} trades in {day.securities:,} securities. Cycles close at {closes}.",
        f"The seller and buyer of each trade are drawn from {day.members} members with equal chances.",
    ]
    if day.without_a_unit:
        lines.append(f"Left out because their bars have fewer units than trades: {day.without_a_unit:,}.")
    if day.in_other_money:
        lines.append(f"Settled in another currency, and in no amount below: {day.in_other_money:,}.")
    costs = day.costs.values()
    more = [
        ("blocks", *(f"{cost.blocks:,}" for cost in costs), "", ""),
        ("processor time of blocks", *(f"{cost.processor_s:.1f} s" for cost in costs), "", ""),
        ("time elapsed", *(f"{cost.elapsed_s:.1f} s" for cost in costs), "", ""),
    ]
    ways = {name if name in day.costs else f"{name}\n(modelled)": way for name, way in day.ways.items()}
    reference = "DTCC publishes a cut of 98 to 99% in the value of payments, for netting once a day."
    return "\n".join(
        [*map(wrap, lines), "", _comparison(ways, day.currency, day.decimals, more), "", wrap(reference), ""]
    )


def venues_text(report: Report) -> str:
    failures, unit = report.failures.values(), 10**report.decimals
    more = [
        ("trades stopped by checks", *(f"{each.stopped:,}" for each in failures)),
        ("trades closed out", *(f"{way.closed_out:,}" for way in report.ways.values())),
        ("claims on the failed broker", *(f"{each.claims / unit:,.0f}" for each in failures)),
        ("losses beyond its cover", *(f"{each.losses / unit:,.0f}" for each in failures)),
        ("penalty of the late fund", *(f"{each.penalties_paid / unit:,.2f}" for each in failures)),
    ]
    roots = "equal" if report.state_roots_equal else "DIFFER"
    supply = "conserved" if report.supply_conserved else "NOT CONSERVED"
    lines = [
        f"\n{_comparison(report.ways, report.currency, report.decimals, more)}\n",
        "The ledger ran all four ways. 'p2pledger docs gross-and-net' defines each row.",
        *(f"FINDING  {finding}" for finding in report.findings),
        f"{report.trades:,} trades; state roots {roots}, supply {supply}; {report.seconds:.1f} s",
        f"VERDICT: {'GREEN' if report.passed else 'RED'}",
    ]
    return "\n".join(lines)
