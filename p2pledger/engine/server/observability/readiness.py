"""Decides when a node is ready: it hears from enough peers, and is not behind them."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from p2pledger.engine.network.events import CLIENT, Event, Received, SessionClosed, SessionOpened
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.validators import Validators

QUORUM_ENGINES: Final = ("simplex", "poa")
"""The engines that need a quorum of validators to make progress."""


@dataclass(slots=True)
class Readiness:
    """Decides whether this node has heard from enough peers.

    Under simplex and poa it needs a quorum of validators. Under other engines it needs one peer, or none if it has none
    to dial. With a ``degree`` it needs half that many neighbours, or half of all possible ones if they are fewer. A
    peer counts once its first frame is processed, because that frame reports its height.
    """

    genesis: Genesis
    own_key: bytes
    is_alone: bool
    degree: int = 0
    keys: dict[int, bytes] = field(default_factory=dict)
    heard: set[int] = field(default_factory=set)
    validators: Validators | None = None
    """The validators of the current epoch; None means those of the genesis."""

    def on_event(self, event: Event) -> None:
        match event:
            case SessionOpened(session, identity) if identity.role != CLIENT:
                self.keys[session] = identity.node_key
            case SessionClosed(session):
                self.keys.pop(session, None)
                self.heard.discard(session)
            case Received(session, _):
                self.heard.add(session)
            case _:
                pass

    @property
    def has_enough_peers(self) -> bool:
        heard = {self.keys[session] for session in self.heard if session in self.keys}
        if self.genesis.engine not in QUORUM_ENGINES and self.is_alone:
            return True
        validators = self.validators or self.genesis.validator_set
        return has_enough_peers(self.genesis.engine, validators, self.own_key, heard, self.degree)


def has_enough_peers(engine: str, validators: Validators, own_key: bytes, heard: set[bytes], degree: int) -> bool:
    """Return whether the peers in ``heard`` are enough for the node to be ready (see ``Readiness``)."""
    if engine not in QUORUM_ENGINES:
        return bool(heard)
    if degree:
        return 2 * len(heard) >= min(degree, len(validators) - 1)
    return (
        sum(seat.weight for seat in validators.members if seat.key in heard or seat.key == own_key) >= validators.quorum
    )
