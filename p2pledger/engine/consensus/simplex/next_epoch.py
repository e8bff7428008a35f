"""Buffers messages of the next epoch that arrive early, up to a bound for each sender.

They cannot be validated yet, because this engine does not know their signers. So only the newest are kept: from each
sender one proposal, one certificate, and one vote of each kind for each of the last four views. Dropped messages are
sent again.
"""

from __future__ import annotations

from typing import Final

from p2pledger.engine.consensus.engine import CertificateArrived, Input, ProposalArrived, VoteArrived

__all__ = ["EarlyMessages"]

_VIEWS_OF_VOTES: Final = 4

Early = ProposalArrived | CertificateArrived | VoteArrived


class EarlyMessages:
    """The buffered messages of the next epoch: at most 14 from each of at most ``senders`` peers."""

    __slots__ = ("_held", "_senders")

    def __init__(self, senders: int) -> None:
        self._senders = senders
        self._held: dict[bytes, dict[tuple[int, ...], Early]] = {}

    def __len__(self) -> int:
        return sum(len(held) for held in self._held.values())

    def keep(self, event: Early) -> bool:
        """Buffer a message. Return False if there is no room for its sender, or a newer one of its kind is held."""
        held = self._held.get(event.sender)
        if held is None:
            if len(self._held) >= self._senders:
                return False
            held = self._held[event.sender] = {}
        sort, view = _sort_of(event)
        known = held.get(sort)
        if known is not None and _sort_of(known)[1] > view:
            return False
        held[sort] = event
        return True

    def take(self) -> list[Input]:
        """Remove and return all messages, certificates and proposals first."""
        found = [(sort, event) for held in self._held.values() for sort, event in held.items()]
        self._held = {}
        return [event for _, event in sorted(found, key=lambda entry: (entry[0], _sort_of(entry[1])[1]))]


def _sort_of(event: Early) -> tuple[tuple[int, ...], int]:
    if isinstance(event, CertificateArrived):
        return (0,), event.certificate.view
    if isinstance(event, ProposalArrived):
        return (1,), event.proposal.vote.view
    return (2, int(event.vote.kind), event.vote.view % _VIEWS_OF_VOTES), event.vote.view
