"""The votes, certificates and proposal of each view above the final one. A finalisation supersedes earlier views.

    final view              rounds above it                                   the current view
    ---------- + ---------- + ---------- + ---------- + ---------- + --------------------------------
    finalised    notarised    nullified    nullified    notarised    votes, a proposal, the timer

A block may extend a parent if the parent is notarised and every view between the two is nullified: ``best_parent``
finds one for this node's block, and ``check_parent`` validates another leader's. Both also return the views whose
certificates are missing here and may exist elsewhere.
"""

from __future__ import annotations

from collections.abc import Container
from dataclasses import dataclass, field

from p2pledger.engine.consensus.engine import Proposal
from p2pledger.engine.consensus.tally import Tally
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.chain.votes import Certificate, Vote, VoteKind

ViewRange = tuple[int, int]
"""A range of views: its first and its last."""


@dataclass(slots=True)
class Round:
    """One view that is not superseded: its votes, certificates and proposal."""

    tally: Tally
    own: dict[VoteKind, Vote] = field(default_factory=dict)
    certificates: dict[VoteKind, Certificate] = field(default_factory=dict)
    """The notarisation and the nullification, if held."""
    proposal: Proposal | None = None
    """The leader's first proposal with a valid signature and valid header constants."""
    check_asked: bool = False
    verdict: bool | None = None
    """Whether the proposal may be voted for; None while unknown."""
    build_asked: bytes | None = None
    """The id of the parent on which the node was asked to build a block; None if no request is pending."""
    build_declined_ms: int | None = None
    """When the node last said that there was nothing to build."""
    nullify_asked: bool = False
    """Whether the key was asked for a nullify vote. An external signer may have signed one and failed to deliver it."""
    proposed_ms: int = 0
    """When ``proposal`` arrived."""
    batch_delay_ms: int = 0
    """The longest wait for a batch that was requested from the leader."""
    is_build_early: bool = False
    """Whether the node was asked for this view's block in the view before."""
    is_withdrawn: bool = False
    """Whether the leader has voted to nullify the view: in advance, or while its proposal lacked a notarised parent."""


class Rounds:
    """The rounds of the views above ``final_view``. Only views near the current one hold votes."""

    __slots__ = ("_network_id", "_rounds", "_validators", "final_view", "top_notarised", "top_nullified")

    def __init__(self, network_id: bytes, validators: Validators, final_view: int) -> None:
        self._network_id = network_id
        self._validators = validators
        self._rounds: dict[int, Round] = {}
        self.final_view = final_view
        """The view of the newest finalisation, whether its block has been handed over or not."""
        self.top_notarised = self.top_nullified = final_view

    def get(self, view: int) -> Round | None:
        return self._rounds.get(view)

    def get_or_create(self, view: int) -> Round:
        """Return a view's round, creating it if needed."""
        held = self._rounds.get(view)
        if held is None:
            held = self._rounds[view] = Round(Tally(self._network_id, self._validators))
        return held

    def certificate(self, view: int, kind: VoteKind) -> Certificate | None:
        held = self._rounds.get(view)
        return None if held is None else held.certificates.get(kind)

    def certificates(self, view: int) -> list[Certificate]:
        """Return the view's notarisation and nullification, as far as they are held, in that order."""
        held = self._rounds.get(view)
        return [] if held is None else [held.certificates[kind] for kind in sorted(held.certificates)]

    def first_open_view(self, view: int) -> int:
        """Return the first view from this one on that is not nullified yet."""
        while view <= self.top_nullified and self.certificate(view, VoteKind.NULLIFY):
            view += 1
        return view

    def own_votes(self, kind: VoteKind) -> list[Vote]:
        """Return this node's votes, ordered by view."""
        return [self._rounds[view].own[kind] for view in sorted(self._rounds) if kind in self._rounds[view].own]

    @property
    def has_unfinalised_block(self) -> bool:
        """Whether a notarised block is not final yet."""
        return self.top_notarised > self.final_view

    def drop_up_to(self, view: int) -> None:
        """Drop the rounds up to this view, which has a final block."""
        self.final_view = view
        self.top_notarised = max(self.top_notarised, view)
        for old in [old for old in self._rounds if old <= view]:
            del self._rounds[old]

    def forget_votes_below(self, view: int) -> None:
        """Drop the votes of views below this one, and keep their certificates."""
        for old, held in self._rounds.items():
            if old < view:
                held.tally.clear()

    def best_parent(self, view: int, base: bytes, linked: Container[bytes]) -> tuple[bytes | None, ViewRange | None]:
        """[P1] Return the parent for a proposal in ``view``, or None, and the views whose certificates are missing.

        The parent is the highest notarised block in ``linked`` above which every view is nullified. ``base`` is the
        block of the final view.
        """
        missing: list[int] = []
        for below in range(view - 1, self.final_view, -1):
            notarisation = self.certificate(below, VoteKind.NOTARISE)
            if notarisation is not None and not missing and notarisation.block in linked:
                return notarisation.block, None
            if self.certificate(below, VoteKind.NULLIFY) is None:
                if notarisation is not None:
                    break
                missing.append(below)
        else:
            if not missing:
                return (base if base in linked else None), None
        return None, (missing[-1], missing[0]) if missing else None

    def check_parent(self, view: int, parent: bytes, base: bytes) -> tuple[bool, ViewRange | None]:
        """[P3] Whether a block of ``view`` may extend ``parent``, which must be notarised, with the views between
        nullified.

        The second value is the range of views with missing certificates: either nullifications, or the parent's
        notarisation, perhaps of a view that is nullified as well.
        """
        missing: list[int] = []
        for below in range(view - 1, self.final_view, -1):
            notarisation = self.certificate(below, VoteKind.NOTARISE)
            if notarisation is not None and notarisation.block == parent:
                return (False, (missing[-1], missing[0])) if missing else (True, None)
            if self.certificate(below, VoteKind.NULLIFY) is None:
                missing.append(below)
        if missing:
            return False, (missing[-1], missing[0])
        if parent == base:
            return True, None
        return False, (self.final_view + 1, view - 1) if view - 1 > self.final_view else None
