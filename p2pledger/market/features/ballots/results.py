"""The result of a vote, as a pure function of its terms and tallies. All comparisons are exact."""

from __future__ import annotations

import re
from collections.abc import Sequence
from fractions import Fraction
from typing import Final, NamedTuple

from p2pledger.market.features.ballots.rows import Tally
from p2pledger.primitives.market.ballots import CallVote, MajorityBase

_THRESHOLD: Final = re.compile(r"(more than|at least) ([0-9]{1,6}/[1-9][0-9]{0,5}|[0-9]{1,3}(?:\.[0-9]{1,6})?%)")


class Threshold(NamedTuple):
    fraction: Fraction
    is_strict: bool

    def is_reached(self, votes: Fraction | int, of: Fraction | int) -> bool:
        """Return whether ``votes`` out of ``of`` reach the threshold. Zero votes never do."""
        needed = self.fraction * of
        return votes > 0 and (votes > needed if self.is_strict else votes >= needed)


class Result(NamedTuple):
    word: str
    elected: tuple[str, ...] = ()
    tied: tuple[str, ...] = ()


def threshold_of(text: str) -> Threshold | None:
    """Parse a threshold. Return None if it is malformed, or if all votes together could not reach it."""
    if (match := _THRESHOLD.fullmatch(text)) is None:
        return None
    fraction = Fraction(match[2].removesuffix("%")) / (100 if text.endswith("%") else 1)
    threshold = Threshold(fraction, match[1] == "more than")
    return threshold if threshold.is_reached(1, 1) else None


def result_of(terms: CallVote, tallies: Sequence[Tally]) -> Result:
    """Return the result of all classes. A class without eligible votes has no veto."""
    if not terms.by_class:
        return joint_result(terms, tallies)
    words = {joint_result(terms, [tally]).word for tally in tallies if tally.eligible} or {"no_quorum"}
    return Result(next(word for word in ("no_quorum", "rejected", "passed") if word in words))


def joint_result(terms: CallVote, tallies: Sequence[Tally]) -> Result:
    """Return the result of these classes, counted together."""
    quorum, majority = threshold_of(terms.quorum), threshold_of(terms.majority)
    assert quorum is not None, "a vote was called with an invalid quorum"
    assert majority is not None, "a vote was called with an invalid majority"
    finest = max(tally.decimals for tally in tallies)
    scaled = [
        [n * 10 ** (finest - each.decimals) for n in (each.eligible, each.present, *each.votes)] for each in tallies
    ]
    eligible, present, *votes, _ = map(sum, zip(*scaled, strict=True))
    if not quorum.is_reached(present, eligible):
        return Result("no_quorum")
    cast = Fraction(sum(votes), terms.multiplier)
    base = {MajorityBase.CAST: cast, MajorityBase.ELIGIBLE: Fraction(eligible)}.get(
        terms.majority_of, Fraction(present)
    )
    if not terms.candidates:
        return Result("passed" if majority.is_reached(votes[0], base) else "rejected")
    qualified = {name: n for name, n in zip(terms.candidates, votes, strict=True) if majority.is_reached(n, base)}
    ranking = sorted(qualified, key=lambda name: -qualified[name])
    best_loser = qualified[ranking[terms.seats]] if len(ranking) > terms.seats else 0
    elected = tuple(name for name in ranking if qualified[name] > best_loser)
    if len(elected) == terms.seats:
        return Result("elected", elected)
    return Result("seats_vacant", elected, tuple(name for name in ranking if qualified[name] == best_loser))
