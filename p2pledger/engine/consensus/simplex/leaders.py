"""[D] Rates leaders by their recent proposals and votes, and shortens the views of slow ones.

A turn's *delay* is this node's wait for the proposal, or for the notarisation that the leader collected just before it.
The turn is *late* if that exceeds the leader's *limit*: twice the delay that a quorum of leaders keeps, plus an
allowance for its distance. So a network that is slow everywhere has no late turns. Late and nullified turns earn
penalty points, and prompt ones remove them. A leader with enough points is *skipped*: it collects no votes and no
batches, and the wait for its proposal is

    since its last turn        usually       in one turn every ``_RETRY_MS``
    no prompt notarise vote    none          its limit
    a prompt notarise vote     its limit     the full timeout

A prompt notarise vote shows that the line, disk, signer and execution all work, and costs the others nothing to see.
The retries help a leader whose votes go elsewhere, or which a Byzantine predecessor delays. Block time schedules them,
so that validators retry the same turn.

Neither votes nor a proposal show that a leader supplies its batches. One that has kept this node waiting for them is
late too, and is waited for only in the retries.

Any nullify vote is safe at any time, so validators need not agree. One that has given up on a view still notarises its
block. If too few give up, the turn takes place, and all rate it. Each skips less than a third of the weight, and nobody
while finality stalls, so the paper's argument for progress applies.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final

from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.chain.validators import Validators, max_faulty_weight
from p2pledger.primitives.chain.votes import VoteKind

SKIP_REASONS: Final = ("slow", "lagging", "not_voting")
"""Late votes or proposals; prompt finalise votes, but no block validated; no votes (down, observing or no signer)."""
_SLOW, _LAGGING, _NOT_VOTING = SKIP_REASONS
_LATE_POINTS: Final = 2
_SKIP_POINTS: Final = 3
_MAX_POINTS: Final = 4
"""Two late turns among three, or one timeout, get a leader skipped. Two prompt turns restore it."""
_JITTER_MS: Final = 20
_RETRY_MS: Final = 10_000
_RECENT_MS: Final = 3_000
"""How long a vote counts towards the reason in a report."""
_MAX_TIMED_VIEWS: Final = 512


@dataclass(frozen=True, slots=True)
class LeaderReport:
    """One node's opinion of a validator as a leader."""

    missed_turns: int
    """Its views that were nullified since this node started, skipped ones included."""
    is_skipped: bool
    reason: str
    """One of ``SKIP_REASONS``, or "" if it is not skipped."""
    delay_ms: int
    """The wait for its last proposal that arrived."""


@dataclass(slots=True)
class _Record:
    points: int = 0
    missed_turns: int = 0
    delay_ms: int = 0
    recent_delays_ms: tuple[int, ...] = ()
    """The delays of the last two turns. A turn without a proposal counts as the timeout."""
    is_responsive: bool = False
    """Whether its last turn, or a notarise vote since then, was prompt."""
    has_slow_batches: bool = False
    retry_period: int = 0
    slow_until_ms: int = 0
    lagging_until_ms: int = 0
    reason: str = ""


def quorum_time_ms(times: Iterable[tuple[int, int]], quorum: int) -> int | None:
    """Return the least time within which pairs of a time and a weight reach a quorum; None if they weigh less."""
    for time_ms, weight in sorted(times):
        quorum -= weight
        if quorum <= 0:
            return time_ms
    return None


class LeaderRatings:
    """The ratings of one epoch's validators, by signer index. Nobody is rated until the node sets ``pace_ms``."""

    def __init__(self, validators: Validators, seat: int | None) -> None:
        self._validators, self._seat = validators, seat
        self._records = [_Record() for _ in validators.members]
        self._proposed_ms: BoundedMap[int, int] = BoundedMap(limit=_MAX_TIMED_VIEWS)
        self._quorum_delay_ms: int | None = None
        self.pace_ms: int | None = None
        """The longest pause that a healthy leader makes before it proposes."""
        self.timeout_ms = 0
        self.distance_ms: Callable[[bytes], int] = lambda key: 0
        """Returns the round trip that a validator's location excuses."""
        self.penalised: set[int] = set()
        self.skipped: set[int] = set()
        self.is_own_turn_skipped = False

    def inherit(self, previous: LeaderRatings) -> None:
        """Take over the previous epoch's settings, and its records of the validators that stay."""
        self.pace_ms, self.timeout_ms, self.distance_ms = previous.pace_ms, previous.timeout_ms, previous.distance_ms
        for member, record in zip(previous._validators.members, previous._records, strict=True):
            if (signer := self._validators.signer_index(member.key)) is not None:
                self._records[signer] = record
        self._choose_skipped()

    def reports(self) -> dict[bytes, LeaderReport]:
        """Return a report for each node key. This node counts as skipped while the others nullify its views."""
        found = {}
        for signer, (member, record) in enumerate(zip(self._validators.members, self._records, strict=True)):
            is_skipped = self.is_own_turn_skipped if signer == self._seat else signer in self.skipped
            reason = record.reason if is_skipped else ""
            found[member.key] = LeaderReport(record.missed_turns, is_skipped, reason, record.delay_ms)
        return found

    def proposal_timeout_ms(self, leader: int, block_time_ms: int) -> int | None:
        """Return how long to wait for a leader's proposal; None for the full timeout."""
        if leader not in self.skipped:
            return None
        record = self._records[leader]
        is_retry = record.retry_period != block_time_ms // _RETRY_MS
        if record.is_responsive and is_retry:
            return None
        return self._limit_ms(leader) if (record.is_responsive and not record.has_slow_batches) or is_retry else 0

    def on_proposal(self, view: int, now_ms: int) -> None:
        if self.penalised:
            self._proposed_ms.put(view, now_ms)

    def on_vote(self, signer: int, kind: VoteKind, view: int, now_ms: int) -> None:
        """Time a vote from the arrival of its proposal. The vote may be unverified: a lie only lengthens a timer."""
        if signer not in self.penalised or kind is VoteKind.NULLIFY:
            return
        record, proposed_ms = self._records[signer], self._proposed_ms.get(view)
        is_prompt = proposed_ms is not None and not self._is_late(signer, now_ms - proposed_ms)
        if is_prompt and kind is VoteKind.FINALISE and signer != self._seat:
            record.lagging_until_ms = now_ms + _RECENT_MS
        else:
            record.slow_until_ms = now_ms + _RECENT_MS
            record.is_responsive |= is_prompt and signer != self._validators.leader(view)

    def on_turn_ended(
        self,
        leader: int,
        delay_ms: int,
        now_ms: int,
        block_time_ms: int,
        *,
        is_nullified: bool,
        was_idle: bool,
        batch_delay_ms: int = 0,
        is_given_up: bool = False,
    ) -> None:
        """Rate a turn. If this node ``was_idle`` in it, the leader may have had work for longer than ``delay_ms``.

        ``is_given_up`` means that more than f voted to nullify it. A node that held the batches must then join them at
        once, or the turns that need no fetch would cancel its points.
        """
        if self.pace_ms is None:
            return
        record = self._records[leader]
        record.has_slow_batches = self._is_late(leader, batch_delay_ms) or (is_nullified and record.has_slow_batches)
        if record.has_slow_batches and not is_nullified:
            delay_ms = max(delay_ms, batch_delay_ms)
        is_late = leader != self._seat and self._is_late(leader, delay_ms)
        if is_late and (is_nullified or (is_given_up and record.has_slow_batches)):
            record.points = _MAX_POINTS
        elif is_nullified or is_late:
            record.points = min(_MAX_POINTS, record.points + _LATE_POINTS)
        elif record.points and (record.is_responsive or not was_idle):
            record.points -= 1
        if is_nullified:
            record.missed_turns += 1
        else:
            record.delay_ms = delay_ms
        if not is_nullified or now_ms < record.slow_until_ms:
            record.reason = _SLOW
        else:
            record.reason = _LAGGING if now_ms < record.lagging_until_ms else _NOT_VOTING
        record.is_responsive = not is_nullified and not is_late
        record.retry_period = block_time_ms // _RETRY_MS
        record.recent_delays_ms = (*record.recent_delays_ms[-1:], self.timeout_ms if is_nullified else delay_ms)
        self._quorum_delay_ms = None
        if record.points or leader in self.penalised:
            self._choose_skipped()

    def on_turn_passed(self, leader: int) -> None:
        """Remove a point if the leader's votes are prompt. One that always passes has no turn in which to recover."""
        record = self._records[leader]
        if record.points and record.is_responsive and not record.has_slow_batches:
            record.points -= 1
            self._choose_skipped()

    def _is_late(self, signer: int, delay_ms: int) -> bool:
        return delay_ms > 2 * (self.pace_ms or 0) and delay_ms > self._limit_ms(signer)

    def _limit_ms(self, signer: int) -> int:
        members = self._validators.members
        if self._quorum_delay_ms is None:
            delays_ms = (max(record.recent_delays_ms, default=0) for record in self._records)
            weighted = zip(delays_ms, (member.weight for member in members), strict=True)
            self._quorum_delay_ms = quorum_time_ms(weighted, self._validators.quorum) or 0
        usual_ms = max(self.pace_ms or 0, self._quorum_delay_ms)
        return 2 * usual_ms + _JITTER_MS + 3 * self.distance_ms(members[signer].key) // 2

    def _choose_skipped(self) -> None:
        """Skip the worst leaders, within the weight that may be faulty."""
        records, room = self._records, max_faulty_weight(self._validators.total_weight)
        self.penalised = {signer for signer, record in enumerate(records) if record.points}
        self.is_own_turn_skipped = self._seat is not None and records[self._seat].points >= _SKIP_POINTS
        self.skipped = set()
        for signer in sorted(self.penalised, key=lambda at: (-records[at].points, records[at].reason == _SLOW, at)):
            weight = self._validators.members[signer].weight
            if signer != self._seat and records[signer].points >= _SKIP_POINTS and weight <= room:
                self.skipped.add(signer)
                room -= weight
