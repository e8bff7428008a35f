"""Buffers messages of the next epoch that arrive early, up to a bound for each sender.

They cannot be validated yet, because this engine does not know their signers. So only the newest are kept: from each
sender one proposal, one certificate, and one vote of each kind for each of the last four views. Dropped messages are
sent again.
"""

from __future__ import annotations

from typing import Final

from p2pledger.engine.consensus.engine import CertificateArrived, Input, ProposalArrived, VoteArrived

_MAX_VOTE_VIEWS: Final = 4

EarlyMessage = ProposalArrived | CertificateArrived | VoteArrived


class EarlyMessages:
    """The buffered messages of the next epoch: at most 14 from each of at most ``senders`` peers."""

    __slots__ = ("_by_sender", "_max_senders")

    def __init__(self, senders: int) -> None:
        self._max_senders = senders
        self._by_sender: dict[bytes, dict[tuple[int, ...], EarlyMessage]] = {}

    def __len__(self) -> int:
        return sum(len(held) for held in self._by_sender.values())

    def add(self, event: EarlyMessage) -> bool:
        """Buffer a message. Return False if there is no room for its sender, or a newer one of its kind is held."""
        held = self._by_sender.get(event.sender)
        if held is None:
            if len(self._by_sender) >= self._max_senders:
                return False
            held = self._by_sender[event.sender] = {}
        sort, view = _buffer_key_and_view(event)
        known = held.get(sort)
        if known is not None and _buffer_key_and_view(known)[1] > view:
            return False
        held[sort] = event
        return True

    def drain(self) -> list[Input]:
        """Remove and return all messages, certificates and proposals first."""
        found = [(sort, event) for held in self._by_sender.values() for sort, event in held.items()]
        self._by_sender = {}
        return [event for _, event in sorted(found, key=lambda entry: (entry[0], _buffer_key_and_view(entry[1])[1]))]


def _buffer_key_and_view(event: EarlyMessage) -> tuple[tuple[int, ...], int]:
    if isinstance(event, CertificateArrived):
        return (0,), event.certificate.view
    if isinstance(event, ProposalArrived):
        return (1,), event.proposal.vote.view
    return (2, int(event.vote.kind), event.vote.view % _MAX_VOTE_VIEWS), event.vote.view
