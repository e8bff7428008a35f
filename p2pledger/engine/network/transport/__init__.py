"""Moves frames: sockets, TLS, handshakes, queues. This is the only part of the layer that does I/O.

sessions.py    all sessions of one node: listens, dials, writes for many
opening.py     from an address to an open session
session.py     one session: its queue, its reader and its writer
poller.py      one selector, through which a node reads all its sessions
tls.py         TLS over a socket that does not block
"""

from p2pledger._compat.aliases import add_released_names
from p2pledger.engine.network.events import CLIENT, OBSERVER, VALIDATOR, Identity
from p2pledger.engine.network.handshake import LocalIdentity as LocalIdentity
from p2pledger.engine.network.handshake import Refused
from p2pledger.engine.network.transport.opening import Address, CannotConnect, connect, open_session
from p2pledger.engine.network.transport.session import CloseReason as CloseReason
from p2pledger.engine.network.transport.session import Counters, Session
from p2pledger.engine.network.transport.sessions import LinkFactory as LinkFactory
from p2pledger.engine.network.transport.sessions import Sessions

__all__ = [
    "CLIENT",
    "OBSERVER",
    "VALIDATOR",
    "Address",
    "CannotConnect",
    "Counters",
    "Identity",
    "Refused",
    "Session",
    "Sessions",
    "connect",
    "open_session",
]


add_released_names(__name__)
