"""The interface for exchanging blocks between nodes, implemented once for each family of consensus.

The implementations are ``voting.py`` and ``heaviest.py``. A ``BlockExchange`` handles consensus messages, tracks the
progress of other nodes, serves requests for parts of the chain, and chooses what to request next.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Protocol

from p2pledger.engine.consensus import engine as consensus
from p2pledger.engine.network.peer_protocol import PeerProtocol
from p2pledger.engine.network.session import PeerSession
from p2pledger.engine.node.effects import Effect
from p2pledger.engine.node.node import Node
from p2pledger.engine.node.outbox import NodeEffect
from p2pledger.engine.node.timers import earliest_ms
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.messages import Message, Status


class Host(Protocol):
    """The part of a ``Peer`` that its protocols may use."""

    is_dirty: bool
    now_ms: int

    @property
    def genesis(self) -> Genesis: ...
    @property
    def node(self) -> Node: ...
    @property
    def nodes(self) -> Mapping[bytes, PeerSession]:
        """The sessions with other nodes, by node key."""
        ...

    @property
    def is_relaying(self) -> bool:
        """Whether this node lacks sessions with some nodes, and so reaches them through its neighbours."""
        ...

    def send(self, session: PeerSession, message: Message, *, bulk: bool = False) -> None: ...

    def send_all(self, message: Message, *, bulk: bool = False, but: bytes = b"", first: bytes = b"") -> None:
        """Send a message to all connected nodes except the one with the key ``but``, beginning with ``first``."""
        ...

    def broadcast(self, message: Message, *, first: bytes = b"") -> None:
        """Send a message to all nodes of the network, beginning with ``first``."""
        ...

    def emit(self, *effects: Effect) -> None:
        """Queue an effect for the shell."""
        ...

    def apply_effects(self, effects: list[NodeEffect]) -> None:
        """Carry out the effects that the node has returned."""
        ...

    def allow_request(self, session: PeerSession, items: int) -> bool:
        """Return whether this session's request is within its rate limit."""
        ...

    def chain_status(self) -> Status:
        """Return this node's chain position, to be sent to peers."""
        ...


class BlockExchange(PeerProtocol, Protocol):
    """One node's side of the block exchange."""

    tolerates_offences: bool
    """Whether offences may be accidental, and are scored. If false, the first one ends the session."""

    @property
    def due_ms(self) -> int | None:
        return earliest_ms(self.timers_ms())

    def poll(self) -> None:
        self.request_missing_blocks()

    def on_disconnect(self, session: PeerSession) -> None:
        self.forget_peer(session.key)

    def on_message(self, session: PeerSession, message: Message, sender: bytes) -> None:
        """Handle a message about blocks. Raises PeerFault if this consensus family has no such message.

        ``sender`` is the key that is blamed for a fault. For a relayed message it is not the session's key.
        """
        ...

    def on_block(self, session: PeerSession, block: Block) -> None:
        """Handle a single received block."""
        ...

    @property
    def own_height(self) -> int:
        """Return this node's height, for comparison with the final heights that peers claim."""
        ...

    def credible_height(self) -> int:
        """Return the greatest final height that peers have credibly claimed."""
        ...

    def request_missing_blocks(self) -> None:
        """Request missing blocks, and the next piece of the chain while a peer is ahead."""
        ...

    def timers_ms(self) -> Iterable[int | None]:
        """Return the times at which requests are due to be repeated."""
        ...

    def forget_peer(self, key: bytes) -> None:
        """Handle the end of the session with the node that has this key."""
        ...

    @property
    def abandoned_fetches(self) -> int:
        """The number of blocks and branches that were abandoned because no peer sent them."""
        ...

    def apply_effect(self, effect: consensus.Effect | Effect) -> None:
        """Carry out an engine effect that concerns other nodes."""
        ...
