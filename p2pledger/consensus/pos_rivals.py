"""What the headers of a rival chain prove under proof of stake. Either of two proofs stops a node.

**A majority has left.** An honest producer builds only on its own head. So its seal on a header far enough above the
fork says that a conflicting block is final for it. If rows with more than half of all stake say so, one of them is
honest. This needs no lots, and nothing from before a restart (``has_majority_left``).

**The rival is heavier** (``proved_coin_age``). Its states are not known, but its lots can be checked. The modifiers of
its first blocks are those of our own chain below the fork, and the later ones follow from its kernels. The targets
follow from its slots. A row that has not moved since the fork stands in our state as it was; one that has made blocks
of our chain since then is remembered in a ``Note``.

A minority can outweigh us with hoarded coin-age, or with a row far larger than ours. So lots count only if the rival's
winners hold as much as the rows that made our chain since the fork. A short chain shows only a few of our rows, so the
winners must also hold a third of all stake.

A header that cannot be verified may be real, with a stake that is unknown here. But a minority can also make such
headers up, to age its rows and to choose its modifiers. So a lot after it counts only once it is *vouched* for: rows
that hold more than those of our chain have won with that lot or a later one. Earlier winners vouch for nothing, because
anybody can extend an abandoned branch.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from p2pledger.consensus.eligibility import PosStanding, Retarget, Stake
from p2pledger.consensus.pos_lots import coin_age, kernel, kernel_wins, next_modifier
from p2pledger.consensus.rule import Past, with_depths
from p2pledger.primitives.chain.blocks import Header

_EASIER: Final = 2
"""How much easier lots may get on a rival chain after its first header that cannot be verified."""
_MAX_VOUCHED: Final = 64
"""The most headers of a rival that one header can newly vouch for, which bounds the work for each."""


@dataclass(frozen=True, slots=True)
class Note:
    """Of a final block: what its successors' lots hashed, and the row that made it, as it was before."""

    base_target: int
    modifier: bytes
    coin_age_cap: int
    stake_id: bytes
    stake: Stake | None
    retarget: Retarget | None


def has_majority_left(
    tree: Sequence[Header], fork_height: int, finality_depth: int, standing: PosStanding, own: Sequence[Past] = ()
) -> bool:
    """Return whether more than half of our stake has built on a chain on which the rival's first block was final.

    A row that has won on our chain since the fork (``own``) does not count, so the proof fades once its owners return.
    If it has been withdrawn since, it stays in the total: the other side counts it for us, and both would stop.
    """
    signed = {(each.proof, each.proposer) for each in tree if each.height - 1 - finality_depth > fork_height}
    rows = [row for name, key in signed if (row := standing.stake(name)) and row.key == key]
    support = sum(row.amount for row in rows if row.since_height <= fork_height)
    total = standing.total_stake() if support and standing.total_stake else None
    own_rows = {each.note.stake_id: each.note.stake for each in own if isinstance(each.note, Note)}
    withdrawn = sum(row.amount for name, row in own_rows.items() if row and standing.stake(name) is None)
    return total is not None and 2 * support > total + withdrawn


def proved_coin_age(tree: Sequence[Header], past: Sequence[Past], standing: PosStanding, modifier_depth: int) -> int:
    """Return the greatest coin-age that a path of the tree has provably consumed. See ``Rule.rival_weight``."""
    notes = [each.note for each in past if isinstance(each.note, Note)]
    if len(notes) < len(past) or (total := standing.total_stake() if standing.total_stake else 0) is None:
        return 0
    path, best = _Path(past[0].ref.height, notes, standing, modifier_depth, -(-total // 3)), 0
    for depth, header in with_depths(tree):
        path.cut(depth)
        if len(notes) > min(depth, modifier_depth - 1):  # Otherwise our own chain is too short to tell.
            best = max(best, path.extend(header))
    return best


@dataclass(frozen=True, slots=True)
class _Step:
    """A header on a rival's path. ``consumed`` is its stake row as it was before, ``total`` the weight so far.

    ``is_verified`` covers its ancestors too. ``share`` is the winning row's amount at the fork plus its amount in our
    state. ``support`` sums the shares of the rows that have won at depth ``vouched`` or above.
    """

    base_target: int
    retarget: Retarget | None
    modifier: bytes = b""
    lot: bytes = b""
    stake_id: bytes = b""
    consumed: Stake | None = None
    total: int = 0
    is_verified: bool = True
    share: int = 0
    support: int = 0
    vouched: int = 0


class _Path:
    """One path of a rival tree. ``notes`` belong to our own chain, from the fork to the head."""

    def __init__(
        self, fork_height: int, notes: Sequence[Note], standing: PosStanding, modifier_depth: int, min_stake: int
    ) -> None:
        self._fork_height, self._notes, self._standing = fork_height, notes, standing
        self._modifier_depth = modifier_depth
        self._start = _Step(notes[0].base_target, notes[0].retarget)
        self._steps: list[_Step] = []
        self._moved: dict[bytes, Stake] = {}
        """The rows that have won on the path, as they are now."""
        self._own_rows = {note.stake_id: note.stake for note in reversed(notes[1:])}
        """The rows that made our chain, as they were before their first win."""
        # Our rows count at their larger amount, or a withdrawal would lower the stake that a forger needs.
        own_stake = sum(max(row.amount, self._held(name)) for name, row in self._own_rows.items() if row)
        self._own_support = 2 * max(own_stake, min_stake)

    def cut(self, depth: int) -> None:
        """Keep only the first ``depth`` headers."""
        while len(self._steps) > depth:
            if (step := self._steps.pop()).consumed is not None:
                self._moved[step.stake_id] = step.consumed

    def extend(self, header: Header) -> int:
        """Append a header, and return the coin-age that it proves."""
        self._steps.append(step := self._draw(header))
        if step.is_verified:
            return step.total if step.support >= self._own_support else 0
        if step.support <= self._own_support:
            return 0
        self._steps[-1] = step = self._vouch(step)
        return self._steps[step.vouched].total

    def _draw(self, header: Header) -> _Step:
        """Check the header's lot, and consume its row's coin-age if it wins."""
        depth, name = len(self._steps), header.proof
        last = self._steps[-1] if depth else self._start
        if depth < self._modifier_depth:
            modifier = self._notes[depth].modifier
        else:
            modifier = next_modifier(last.modifier, self._steps[depth - self._modifier_depth].lot)
        lot, row = kernel(modifier, name, header.view), self._moved.get(name) or self._at_fork(name)
        age = coin_age(row, header.height, self._notes[0].coin_age_cap) if row else 0
        target, retarget = last.base_target, last.retarget
        allowed_target = target if last.is_verified else target * _EASIER
        if row is None or row.key != header.proposer or not kernel_wins(lot, allowed_target, age):
            return _Step(target, retarget, modifier, lot, name, None, last.total, False, 0, last.support, last.vouched)
        self._moved[name] = Stake(row.amount, header.height, row.key)
        share = row.amount + self._held(name)
        is_counted = row.since_height > self._fork_height + last.vouched  # Its previous win is in the sum.
        total, support = last.total + age, last.support + (0 if is_counted else share)
        if last.is_verified and retarget is not None:
            target, retarget = retarget(header.view)
        return _Step(target, retarget, modifier, lot, name, row, total, last.is_verified, share, support, last.vouched)

    def _vouch(self, step: _Step) -> _Step:
        """Raise the last step's ``vouched`` for as long as the later winners still hold more than our rows."""
        support, vouched = step.support, step.vouched
        while vouched < step.vouched + _MAX_VOUCHED:
            oldest, height = self._steps[vouched], self._fork_height + 1 + vouched
            is_latest_win = oldest.share and self._moved[oldest.stake_id].since_height == height
            if (rest := support - (oldest.share if is_latest_win else 0)) <= self._own_support:
                break
            support, vouched = rest, vouched + 1
        return replace(step, support=support, vouched=vouched)

    def _at_fork(self, name: bytes) -> Stake | None:
        row = self._own_rows[name] if name in self._own_rows else self._standing.stake(name)
        return row if row is not None and row.since_height <= self._fork_height else None

    def _held(self, name: bytes) -> int:
        """Return a row's amount in our state."""
        return row.amount if (row := self._standing.stake(name)) else 0
