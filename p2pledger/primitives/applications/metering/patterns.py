"""Charges a regular expression for the work that it could take on a text, before it runs.

``re`` backtracks, and cannot be interrupted. Its work is at most the number of paths through the pattern that match
some part of the text. Paths that reach the same position are counted together here, so the count takes little time even
where they are exponentially many, as for ``(a+)+$``. A pattern that can match a text in only one way costs a few steps
for each character.
"""

from __future__ import annotations

import copy
import re
from collections.abc import Callable, Sequence
from functools import lru_cache, partial
from heapq import heappop, heappush
from itertools import pairwise
from re import _compiler, _parser  # type: ignore[attr-defined]
from typing import Any, Final

from p2pledger.primitives.applications.metering.meter import Meter

type _Paths = dict[int, int]
"""The number of paths that have reached each position of the text."""
type _Part = Callable[[Meter, Any, _Paths], _Paths]
"""A part of a pattern. It charges for the paths that enter it, and returns those that leave it."""
_PATHS_PER_STEP: Final = 16
_PART_STEPS: Final = 6
_MAX_COUNTED_REPEATS: Final = 16
"""A character that may be repeated more often is treated as if it had no limit, which is faster to count."""
_CHARACTERS: Final = ("LITERAL", "NOT_LITERAL", "ANY", "IN")


def compiling_steps(pattern: str | bytes) -> int:
    """Return the steps for compiling a pattern. They must not depend on whether ``re`` has it in its cache."""
    return len(pattern) + len(pattern) ** 2 // 100


def charge_pattern(meter: Meter, pattern: re.Pattern[Any], text: Any, starts: range) -> None:
    """Spend the steps for trying a pattern at each of these positions of a text."""
    meter.spend(len(starts))
    _parse(pattern.pattern, pattern.flags)(meter, text, dict.fromkeys(starts, 1))


@lru_cache(maxsize=512)
def _parse(pattern: str | bytes, flags: int) -> _Part:
    parsed = _parser.parse(pattern, flags & ~re.DEBUG)
    return _sequence_of(parsed, parsed.state)


def _sequence_of(nodes: Any, state: Any) -> _Part:
    return partial(_follow_sequence, [_part_of(node, state) for node in nodes])


def _part_of(node: Any, state: Any) -> _Part:
    kind, value = node[0].name, node[1]
    if kind in (*_CHARACTERS, "AT", "FAILURE"):
        return partial(_follow_match, _compile([node], state))
    if kind == "SUBPATTERN":
        inner = copy.copy(state)
        inner.flags = _compiler._combine_flags(state.flags, value[1], value[2])
        return _sequence_of(value[3], inner)
    if kind == "BRANCH":
        return partial(_follow_branches, [_sequence_of(each, state) for each in value[1]])
    if kind == "GROUPREF_EXISTS":
        return partial(_follow_branches, [_sequence_of(each or (), state) for each in value[1:]])
    if kind in ("ASSERT", "ASSERT_NOT"):
        behind = value[1].getwidth()[0] if value[0] < 0 else 0
        return partial(_follow_assertion, _sequence_of(value[1], state), behind)
    if kind == "GROUPREF":  # The group's text is unknown here, so it may have any length.
        return partial(_follow_run, lambda text, _: len(text))
    if kind == "ATOMIC_GROUP":
        return partial(_follow_atomic, _sequence_of(value, state), _compile([node], state))
    repeat = _repeat_of(value[0], value[1], value[2], state)
    return partial(_follow_atomic, repeat, _compile([node], state)) if kind == "POSSESSIVE_REPEAT" else repeat


def _repeat_of(least: int, most: int, nodes: Any, state: Any) -> _Part:
    body = _sequence_of(nodes, state)
    if len(nodes) == 1 and nodes[0][0].name in _CHARACTERS and most - least > _MAX_COUNTED_REPEATS:
        match_run = _compile([(_parser.MAX_REPEAT, (0, _parser.MAXREPEAT, nodes))], state)
        optional = partial(_follow_run, lambda text, start: match_run(text, start).end())
    elif most == _parser.MAXREPEAT:
        optional = partial(_follow_loop, body)
    else:
        optional = partial(_follow_rounds, body, most - least, True)
    return partial(_follow_sequence, [partial(_follow_rounds, body, least, False), optional])


def _compile(nodes: list[Any], state: Any) -> Any:
    return _compiler.compile(_parser.SubPattern(state, nodes)).match


def _charge(meter: Meter, paths: _Paths) -> None:
    meter.spend(_PART_STEPS + len(paths) + sum(paths.values()) // _PATHS_PER_STEP)


def _add(total: _Paths, paths: _Paths) -> None:
    for position, count in paths.items():
        total[position] = total.get(position, 0) + count


def _follow_sequence(parts: Sequence[_Part], meter: Meter, text: Any, paths: _Paths) -> _Paths:
    for part in parts:
        if paths:
            paths = part(meter, text, paths)
    return paths


def _follow_match(match: Any, meter: Meter, text: Any, paths: _Paths) -> _Paths:
    _charge(meter, paths)
    after: _Paths = {}
    for position, count in paths.items():
        if found := match(text, position):
            after[found.end()] = after.get(found.end(), 0) + count
    return after


def _follow_branches(branches: Sequence[_Part], meter: Meter, text: Any, paths: _Paths) -> _Paths:
    _charge(meter, paths)
    after: _Paths = {}
    for branch in branches:
        _add(after, branch(meter, text, paths))
    return after


def _follow_assertion(body: _Part, behind: int, meter: Meter, text: Any, paths: _Paths) -> _Paths:
    _charge(meter, paths)
    body(meter, text, {position - behind: count for position, count in paths.items() if position >= behind})
    return paths


def _follow_atomic(body: _Part, match: Any, meter: Meter, text: Any, paths: _Paths) -> _Paths:
    _charge(meter, body(meter, text, paths))
    return _follow_match(match, meter, text, paths)


def _follow_rounds(body: _Part, rounds: int, may_stop: bool, meter: Meter, text: Any, paths: _Paths) -> _Paths:
    """Repeat a part this often, or with ``may_stop`` at most this often."""
    stopped: _Paths = {}
    while rounds and paths:
        _charge(meter, paths)
        if may_stop:
            _add(stopped, paths)
        paths, rounds = body(meter, text, paths), rounds - 1
    _add(stopped, paths)
    return stopped


def _follow_loop(body: _Part, meter: Meter, text: Any, paths: _Paths) -> _Paths:
    """Repeat a part any number of times. Positions are visited in order, so that each is visited once."""
    after, waiting = dict(paths), sorted(paths)
    while waiting:
        start = heappop(waiting)
        meter.spend(_PART_STEPS)
        reached = body(meter, text, {start: after[start]})
        for position in reached.keys() - after.keys():
            heappush(waiting, position)
        _add(after, reached)
    return after


def _follow_run(end_of_run: Callable[[Any, int], int], meter: Meter, text: Any, paths: _Paths) -> _Paths:
    """Repeat one character any number of times."""
    after: _Paths = {}
    end, count = -1, 0
    for start, following in pairwise([*sorted(paths), len(text) + 1]):
        if start > end:
            end, count = end_of_run(text, start), 0
        count += paths[start]
        after.update(dict.fromkeys(range(start, min(end + 1, following)), count))
    _charge(meter, after)
    return after
