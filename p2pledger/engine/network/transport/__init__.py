"""Moves frames: sockets, TLS, handshakes, queues. This is the only part of the layer that does I/O.

sessions.py    all sessions of one node: listens, dials, writes for many
opening.py     from an address to an open session
session.py     one session: its queue, its reader and its writer
poller.py      one selector, through which a node reads all its sessions
tls.py         TLS over a socket that does not block
"""

from p2pledger.engine.network.events import CLIENT as CLIENT
from p2pledger.engine.network.events import OBSERVER as OBSERVER
from p2pledger.engine.network.events import VALIDATOR as VALIDATOR
from p2pledger.engine.network.events import Identity as Identity
from p2pledger.engine.network.handshake import LocalIdentity as LocalIdentity
from p2pledger.engine.network.handshake import Refused as Refused
from p2pledger.engine.network.transport.opening import Address as Address
from p2pledger.engine.network.transport.opening import CannotConnect as CannotConnect
from p2pledger.engine.network.transport.opening import connect as connect
from p2pledger.engine.network.transport.opening import open_session as open_session
from p2pledger.engine.network.transport.session import CloseReason as CloseReason
from p2pledger.engine.network.transport.session import Counters as Counters
from p2pledger.engine.network.transport.session import Session as Session
