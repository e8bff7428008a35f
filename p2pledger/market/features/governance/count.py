"""Tallies ballots. A yes/no vote is a ranking of two options, so one tally serves all methods.

Ranked votes use the Schulze method with winning votes: an option wins if no other has a stronger path of pairwise
victories to it than it has in return. Among several winners the lowest number wins, and 0 means no change.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import permutations

from p2pledger.primitives.market.changes import CONSTITUTIONAL_CATEGORIES, Default, Method, SetVotingRule
from p2pledger.primitives.market.governance import NO_CHANGE
from p2pledger.primitives.responses.governance import ProposalStatus, VoterLine

type Preferences = tuple[tuple[int, ...], ...]
"""``[a][b]``: the weight that prefers option a to option b."""


@dataclass(frozen=True, slots=True)
class Verdict:
    status: ProposalStatus
    winner: int = NO_CHANGE
    why: str = ""


def preferences_of(ballots: Iterable[tuple[Sequence[int], int]], options: int) -> Preferences:
    """Return the pairwise preferences from (ranking, weight) ballots.

    The options are 0, for no change, to ``options``. Those that a ranking omits tie for its last place.
    """
    counts = [[0] * (options + 1) for _ in range(options + 1)]
    for ranking, weight in ballots:
        worse = set(range(options + 1))
        for better in ranking:
            worse.discard(better)
            for other in worse:
                counts[better][other] += weight
    return tuple(map(tuple, counts))


def schulze_winners(prefer: Preferences) -> list[int]:
    """Return the winning options in ascending order. There is always at least one."""
    options = range(len(prefer))
    path = [[prefer[a][b] if prefer[a][b] > prefer[b][a] else 0 for b in options] for a in options]
    for via, a, b in permutations(options, 3):
        path[a][b] = max(path[a][b], min(path[a][via], path[via][b]))
    return [a for a in options if all(path[a][b] >= path[b][a] for b in options)]


def condorcet_cycle(prefer: Preferences) -> tuple[int, ...]:
    """Return the first shortest cycle in which each option beats the next; empty if there is none."""
    options = range(len(prefer))
    paths: list[tuple[int, ...]] = [(start,) for start in options]
    for path in paths:  # breadth first: it grows while it is read
        for beaten in options:
            if prefer[path[-1]][beaten] > prefer[beaten][path[-1]]:
                if beaten == path[0]:
                    return path
                if beaten > path[0] and beaten not in path:
                    paths.append((*path, beaten))
    return ()


def verdict_of(rules: Sequence[SetVotingRule], voters: Sequence[VoterLine], options: int, *, is_over: bool) -> Verdict:
    """Return a proposal's verdict. It is open while missing votes could change the outcome, unless ``is_over``.

    A proposal is accepted only if all of ``rules`` accept it. They cannot pick different options, because every rule
    decides among several options by the same ranked vote of the seats.
    """
    verdicts = [_by_rule(rule, voters, options, is_over) for rule in rules]
    order = (ProposalStatus.REJECTED, ProposalStatus.LAPSED, ProposalStatus.OPEN, ProposalStatus.ACCEPTED)
    return min(verdicts, key=lambda verdict: (order.index(verdict.status), not verdict.why))


def _by_rule(rule: SetVotingRule, voters: Sequence[VoterLine], options: int, is_over: bool) -> Verdict:
    # If nobody has a stake left, seats count: otherwise the question could never be decided again.
    by_stake = rule.method is Method.STAKE and any(voter.stake for voter in voters)
    weighed = [(voter.ranking, voter.stake if by_stake else voter.seats) for voter in voters]
    ballots = [(ranking, weight) for ranking, weight in weighed if ranking is not None]
    total, cast = sum(weight for _, weight in weighed), sum(weight for _, weight in ballots)
    missing = 0 if is_over else total - cast
    has_quorum = 100 * cast > rule.quorum * total
    prefer = preferences_of(ballots, options)
    winners = schulze_winners(prefer) if rule.method is Method.RANKED else [1]
    winner = winners[0]

    def carries(option: int, more_for: int, more_against: int) -> bool:
        in_favour, against = prefer[option][NO_CHANGE] + more_for, prefer[NO_CHANGE][option] + more_against
        if rule.question in CONSTITUTIONAL_CATEGORIES and 2 * in_favour <= total:
            return False
        return 100 * in_favour > rule.threshold * (total if rule.method is Method.THRESHOLD else in_favour + against)

    rivals = [other for other in range(options + 1) if other != winner and rule.method is Method.RANKED]
    is_safe = not missing or all(prefer[winner][other] > prefer[other][winner] + missing for other in rivals)
    if has_quorum and is_safe and winner != NO_CHANGE and carries(winner, 0, missing):
        return Verdict(ProposalStatus.ACCEPTED, winner, "a tie went to the first option" if winners[1:] else "")
    if rule.default is Default.ACCEPT and all(ranking[0] == 1 for ranking, _ in ballots if ranking):
        if is_over or len(ballots) == len(voters):
            return Verdict(ProposalStatus.ACCEPTED, 1, "by default: nobody objected")
        return Verdict(ProposalStatus.OPEN)
    if missing and any(carries(option, missing, 0) for option in range(1, options + 1)):
        return Verdict(ProposalStatus.OPEN)
    if is_over and not has_quorum:
        return Verdict(ProposalStatus.LAPSED, why="by default: the deadline passed without a quorum")
    return Verdict(ProposalStatus.REJECTED, why=f"too few were in favour, by the rule for {rule.question.name.lower()}")
