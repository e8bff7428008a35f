"""The interface between the chain engine and its four rules for choosing producers.

The engine (``chain.py``) keeps the tree of blocks and knows nothing of work, stake or turns; a rule knows nothing of
trees. Each rule has its own module, which explains its theory: ``pow.py``, ``pos.py``, ``dpos.py``, ``poa.py``.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Protocol

from p2pledger.engine.consensus.eligibility import Eligibility
from p2pledger.engine.consensus.engine import BlockRef
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.validators import quorum_of
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.keys import Keypair


@dataclass(frozen=True, slots=True)
class SlotClock:
    """Slots of ``slot_ms``, counted from the genesis time."""

    genesis_time_ms: int
    slot_ms: int

    def slot(self, time_ms: int) -> int:
        """Return the slot that contains a time; negative before the genesis."""
        return (time_ms - self.genesis_time_ms) // self.slot_ms

    def start_ms(self, slot: int) -> int:
        return self.genesis_time_ms + slot * self.slot_ms


@dataclass(frozen=True, slots=True)
class ConfirmingMembers:
    """The keys that confirm blocks, as (key, weight), sorted by key."""

    seats: tuple[tuple[bytes, int], ...]

    @property
    def quorum(self) -> int:
        return quorum_of(sum(weight for _, weight in self.seats))


@dataclass(frozen=True, slots=True)
class ProducerTurn:
    """A slot in which a key may produce, its earliest time, and the part of the proof that is already known."""

    slot: int
    at_ms: int
    proof: bytes = b""


@dataclass(frozen=True, slots=True)
class PastBlock:
    """A final block and its ``ProducerRule.note``, kept to evaluate chains that conflict with it."""

    ref: BlockRef
    note: object


def walk_with_depths(tree: Iterable[Header]) -> Iterator[tuple[int, Header]]:
    """Yield each header of a tree that is listed depth first, with the number of its ancestors in the tree."""
    depths: dict[bytes, int] = {}
    depth = -1
    for header in tree:
        depths[header.id] = depth = depths.get(header.parent, depth) + 1
        yield depth, header


class ProducerRule(Protocol):
    """A rule for choosing block producers. All methods are pure, and ``standing`` is always of the rule's own type."""

    slotted: bool
    """Whether views are slots of the clock. Otherwise they are heights."""
    ranged: bool
    """Whether blocks confirm ranges of heights, so that finality comes from confirmations and not from depth."""
    rests: bool
    """Whether block production pauses while there is no work."""

    def form(self, header: Header) -> str | None:
        """Return why a header's proof is malformed regardless of the state, or None."""
        ...

    def validate(self, header: Header, parent: BlockRef, standing: Eligibility) -> int | str:
        """Return the weight of a block on an executed parent, or the reason why it is invalid there."""
        ...

    def turn(self, standing: Eligibility, parent: BlockRef, key: bytes, slot: int, now_ms: int) -> ProducerTurn | None:
        """Return a key's next turn to build on ``parent``, in ``slot`` or later; None if there is none soon."""
        ...

    def prove(
        self, standing: Eligibility, turn: ProducerTurn, parent: BlockRef, confirm_from: int, keypair: Keypair
    ) -> bytes:
        """Return the header's proof for a block made in this turn.

        Only rules that confirm ranges use ``confirm_from``.
        """
        ...

    def confirms(self, turn: ProducerTurn, standing: Eligibility, key: bytes) -> bool:
        """Return whether a block made in this turn may carry confirmations of heights."""
        ...

    def confirm_from(self, header: Header) -> int:
        """Return the first height that the block confirms, up to its own; its height + 1 if it confirms none."""
        ...

    def members(self, standing: Eligibility) -> ConfirmingMembers:
        """Return the keys and weights that confirm the following blocks."""
        ...

    def note(self, header: Header | None, standing: Eligibility, before: Eligibility | None) -> object:
        """Return the data to keep for a block that becomes final. ``before`` is the standing at its parent, if
        known.
        """
        ...

    def usual_weight(self, note: object) -> int | None:
        """Return the weight of a block's child from the block's ``note``; None if that would need the state."""
        ...

    def rival_weight(self, branch: Sequence[Header], past: Sequence[PastBlock], standing: Eligibility) -> int:
        """Return the weight of a chain that forks from ours after ``past[0]``, from its headers alone.

        The states on it are not known here, so a rule counts only weight that a small minority cannot fake. ``past`` is
        our own chain from there up to its head, and ``standing`` the one at that head.

        ``branch`` may be a tree, listed depth first. The result is the weight of its heaviest path.
        """
        ...
