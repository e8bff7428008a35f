"""Measures latency over a grid of settings, as ``p2pledger bench finality`` does for one.

The guide is docs/operating/benchmarks.md.
"""

from __future__ import annotations

import logging
import os
from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass, field, replace
from itertools import product
from math import inf, isfinite
from numbers import Real
from pathlib import Path
from types import FunctionType
from typing import Any, Final

from p2pledger.lab.bench.capacity.settings import sized
from p2pledger.lab.bench.custom_workload import is_scripted
from p2pledger.lab.bench.finality import COLUMNS, rows_of
from p2pledger.lab.bench.network_plan import read_network
from p2pledger.lab.bench.plots import Line, plot, standalone_svg
from p2pledger.lab.bench.runner import fresh_run
from p2pledger.lab.bench.settlement_run import Plan, moments_of, trades_for
from p2pledger.lab.bench.user_modules import name_of, refuse_while_loading
from p2pledger.primitives.chain.parameters import BATCH_OVERHEAD_BYTES, VOTE_ONLY_PARAMETERS, Parameters
from p2pledger.primitives.conversions import convert_integer
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.names import suggest_name

__all__ = ["plot_rows", "sweep"]

_PLAN_TYPES: Final[Mapping[str, type]] = {
    name: type(default) for name, default in asdict(Plan()).items() if name not in ("parameters", "trace", "stages")
}
_PARAMETERS: Final = (*asdict(Parameters()), *sorted(VOTE_ONLY_PARAMETERS))
_TYPES: Final[Mapping[str, type]] = {"rate": float, **_PLAN_TYPES, **dict.fromkeys(_PARAMETERS, int)}
_PATH_SETTINGS: Final = ("workload", "network", "arrivals", "disk")
_TYPE_NAMES: Final[Mapping[type, str]] = {int: "an integer", float: "a number", str: "a string", bool: "True or False"}
_log: Final = logging.getLogger("p2pledger.bench")


def sweep(*, runs: int = 3, **settings: object) -> list[dict[str, Any]]:
    """Measure each combination of settings on fresh local clusters, and return a row for each, for a DataFrame.

    A setting is one value, or a list or array of values. It is ``rate`` (Poisson arrivals a second), a parameter of
    the network such as ``block_bytes``, or an option of the benchmark such as ``validators`` or ``seconds``. A lower
    ``block_bytes`` also lowers ``max_batch_bytes`` and ``max_transaction_bytes``, unless they are given.

    ``workload`` is a name, a top-level function of a file, or the path of a CSV file or of a tape's folder. ``network``
    is a manifest's text or path, ``arrivals`` a pattern or the path of a trace, and ``disk`` the path of a folder.

    A row has its settings and the columns of ``bench finality``, over ``runs`` runs. A figure is None if a run failed,
    or if a late load generator can have changed it, and a warning is logged. A percentile among timeouts is infinite.
    The call blocks. It checks every combination first, and raises InvalidInput before anything runs.
    """
    refuse_while_loading("sweep")
    runs = _convert_setting("runs", runs, int)
    if runs < 1:
        raise InvalidInput("runs must be positive", code="usage")
    if "rate" in settings and "arrivals" in settings:
        raise InvalidInput("rate and arrivals cannot both be given", code="usage")
    axes = [_list_values(name, given) for name, given in settings.items()]
    combinations = [dict(zip(settings, values, strict=True)) for values in product(*axes)]
    points = [
        _Point({name: _label(value) for name, value in each.items()}, _make_plan(each, runs)) for each in combinations
    ]
    for turn in range(runs):  # The points alternate, so that changes on the machine affect all alike.
        for point in points:
            _log.info("run %d of %d: %s", turn + 1, runs, point.settings)
            point.measure(turn)
    return [point.make_row() for point in points]


def plot_rows(rows: Iterable[Mapping[str, Any]], x: str, *columns: str, by: str = "", log: bool = False) -> str:
    """Return an SVG file's text that plots numeric ``columns`` against ``x``, omitting None, NaN and infinity.

    ``by`` names a column whose values each get their own lines, and ``log`` makes the numeric axes logarithmic. If
    ``x`` has texts, such as the engines' names, they label the axis in the order of the rows. Raises InvalidInput for
    an unknown column, or ``no_results`` if there is nothing to draw.
    """
    points = defaultdict[str, list[tuple[float, float]]](list)
    rows = list(rows)
    for row in rows:
        if not hasattr(row, "keys"):  # A DataFrame yields the names of its columns.
            raise InvalidInput("each row must be a dict", hint='Pass a DataFrame as .to_dict("records")', code="usage")
        for name in (x, *columns, by or x):
            if name not in row:
                raise InvalidInput(f"there is no column {name!r}", hint=suggest_name(name, list(row)), code="usage")
    rows = [row for row in rows if row[x] is not None and row[x] == row[x]]  # A DataFrame has NaN for None.
    is_text = any(isinstance(row[x], str | bool | os.PathLike) for row in rows)
    categories = list(dict.fromkeys(str(row[x]) for row in rows)) if is_text else []
    for row in rows:
        position = categories.index(str(row[x])) if is_text else _convert_setting(x, row[x], float)
        for name in columns:
            if row[name] is None:
                continue
            point = position, _convert_setting(name, row[name], float)
            if all(map(isfinite, point)):
                points[f"{name}, {by} {row[by]}" if by else name].append(point)
    lines = [Line(name, tuple(sorted(each))) for name, each in points.items()]
    y = ", ".join(columns)
    labels = [" ".join(text.split()) or "none" for text in categories]
    return standalone_svg(
        plot(f"{y} against {x}", x, y, lines, log_x=log and not is_text, log_y=log, categories=labels)
    )


@dataclass(slots=True)
class _Point:
    """One combination of settings, with its runs so far."""

    settings: dict[str, Any]
    plan: Plan
    runs: list[dict[str, Any]] = field(default_factory=list)
    failure: str = ""

    def measure(self, turn: int) -> None:
        if self.failure:
            return
        plan = replace(self.plan, seed=self.plan.seed + turn)
        try:
            self.runs.append(fresh_run("settling", asdict(plan), _LoggedProgress()))
        except P2PLedgerError as error:  # The other points' runs must not be lost.
            self.failure = str(error)

    def make_row(self) -> dict[str, Any]:
        figures: dict[str, Any] = dict.fromkeys(COLUMNS)
        if self.failure:
            figures.update(arrivals=self.plan.arrivals, runs=len(self.runs), correct=False, faults=self.failure)
        else:
            [figures] = rows_of(self.runs)
        for name in ("p50_ms", "p99_ms"):
            if isinstance(figures[name], str):  # "> 10000" would make a DataFrame's column one of texts.
                figures[name] = inf
        if figures["faults"]:
            _log.warning("%s has no figures: %s", self.settings, figures["faults"])
        elif figures["withheld"]:
            _log.warning("%s lacks %s: the load generator was late", self.settings, figures["withheld"])
        parameters = self.plan.cluster_parameters()
        limits = {name: getattr(parameters, name) for name in ("max_batch_bytes", "max_transaction_bytes")}
        return self.settings | limits | figures


class _LoggedProgress:
    def echo(self, sentence: str) -> None:
        _log.debug("%s", sentence)

    def show(self, elapsed_s: float, expected_s: float, done: int) -> None:
        """A log has no progress bar."""


def _list_values(name: str, given: object) -> list[Any]:
    if name not in _TYPES:
        raise InvalidInput(f"no setting is called {name!r}", hint=suggest_name(name, list(_TYPES)), code="usage")
    values = list(given) if isinstance(given, Iterable) and not isinstance(given, str | bytes) else [given]
    if not values:
        raise InvalidInput(f"{name} has no values", code="usage")
    return [value if _is_reference(name, value) else _convert_setting(name, value, _TYPES[name]) for value in values]


def _is_reference(name: str, value: object) -> bool:
    """Return whether a setting is given as a path or a function, and may be."""
    return (name in _PATH_SETTINGS and isinstance(value, os.PathLike)) or (name == "workload" and callable(value))


def _label(value: Any) -> Any:
    """Return a setting as a row states it."""
    if isinstance(value, FunctionType):
        return f"{value.__module__}:{value.__name__}".removeprefix("__main__:")
    return os.fspath(value) if isinstance(value, os.PathLike) else value


def _resolve(name: str, value: Any) -> Any:
    """Return a setting as a plan holds it."""
    if callable(value):
        return name_of(value)
    is_path = isinstance(value, os.PathLike)
    if name == "network" and (is_path or (value.endswith(".toml") and "\n" not in value)):
        return read_network(Path(value))
    if not is_path:
        return value
    text = os.fspath(value)
    if name == "arrivals":
        return f"trace:{text}"
    if name == "workload" and ".py" not in Path(text).suffix:  # It may be FILE.py:FUNCTION.
        return f"tape:{text}" if os.path.isdir(text) else f"file:{text}"
    return text


def _convert_setting(name: str, given: object, kind: type) -> Any:
    value = convert_integer(given)
    accepted: type = Real if kind is float else kind
    if not isinstance(value, accepted) or isinstance(value, bool) != (kind is bool):
        raise InvalidInput(f"{name} must be {_TYPE_NAMES[kind]}, not {given!r}", code="usage")
    return kind(value)


def _make_plan(settings: Mapping[str, Any], runs: int) -> Plan:
    """Return the plan of a combination. Raises InvalidInput if one of its runs could not be made."""
    try:
        plan = Plan(**{name: _resolve(name, value) for name, value in settings.items() if name in _PLAN_TYPES})
        if "rate" in settings:
            plan = replace(plan, arrivals=f"poisson:{settings['rate']:.12g}")
        parameters = {name: value for name, value in settings.items() if name in _PARAMETERS}
        plan = replace(plan, parameters=_derive_limits(plan, parameters) | parameters).check()
        has_trades = not is_scripted(plan.workload)
        for turn in range(runs):  # Each seed has its own arrivals and trades.
            seeded = replace(plan, seed=plan.seed + turn)
            seeded.check_window()
            if has_trades:
                trades_for(seeded, sum(1 for _ in moments_of(seeded)))
    except InvalidInput as error:
        error.where = error.where or ", ".join(f"{name}={_label(value)!r}" for name, value in settings.items())
        raise
    return plan


def _derive_limits(plan: Plan, given: Mapping[str, int]) -> dict[str, int]:
    """Return limits by which a transaction fits a batch, and a batch fits a block as in ``bench capacity``."""
    defaults = Parameters()
    batch_bytes = defaults.max_batch_bytes
    if given.get("block_bytes", defaults.block_bytes) < defaults.block_bytes:
        batch_bytes = sized(plan, given["block_bytes"]).parameters["max_batch_bytes"]
    batch_bytes = max(batch_bytes, given.get("max_transaction_bytes", 0) + BATCH_OVERHEAD_BYTES)
    batch_bytes = given.get("max_batch_bytes", batch_bytes)
    transaction_bytes = min(defaults.max_transaction_bytes, batch_bytes - BATCH_OVERHEAD_BYTES)
    return {"max_batch_bytes": batch_bytes, "max_transaction_bytes": transaction_bytes}
