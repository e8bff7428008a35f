"""Decides when a node is ready: it hears from enough peers, and is not behind them."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from p2pledger.engine.network.effects import CLIENT, Event, Received, SessionClosed, SessionOpened
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.validators import Validators

__all__ = ["AGREEING", "Readiness", "hears_enough"]

AGREEING: Final = ("simplex", "poa")
"""The engines that need a quorum of validators to make progress."""


@dataclass(slots=True)
class Readiness:
    """Whether this node hears enough others.

    Where validators have to agree (simplex, poa) it must hear a quorum of them; elsewhere one other
    node will do, and none where there is none to be called. With a ``degree`` the others are heard through neighbours:
    half of ``degree`` will do, or all that there could be. A node counts when a frame of its has been stepped through:
    the first one tells its height, so before that nobody knows whether this node is behind.
    """

    genesis: Genesis
    own_key: bytes
    is_alone: bool
    degree: int = 0
    keys: dict[int, bytes] = field(default_factory=dict)
    heard: set[int] = field(default_factory=set)
    validators: Validators | None = None
    """The validators of the current epoch; None means those of the genesis."""

    def saw(self, event: Event) -> None:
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
    def hears_enough(self) -> bool:
        heard = {self.keys[session] for session in self.heard if session in self.keys}
        if self.genesis.engine not in AGREEING and self.is_alone:
            return True
        validators = self.validators or self.genesis.validator_set
        return hears_enough(self.genesis.engine, validators, self.own_key, heard, self.degree)


def hears_enough(engine: str, validators: Validators, own_key: bytes, heard: set[bytes], degree: int) -> bool:
    """The rule of ``Readiness``, for the keys that are heard."""
    if engine not in AGREEING:
        return bool(heard)
    if degree:
        return 2 * len(heard) >= min(degree, len(validators) - 1)
    return (
        sum(seat.weight for seat in validators.members if seat.key in heard or seat.key == own_key) >= validators.quorum
    )
