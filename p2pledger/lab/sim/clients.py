"""Simulated clients, which submit orders, wait for their finality, and rely on no single node.

A client has a session with one node. When the session ends or an order times out, it moves to the next node and
resubmits the same bytes of every unfinished order. The ledger prevents double execution. An order is finished once a
node has reported a final outcome or a refusal.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from p2pledger.engine.network.events import CLIENT, Identity
from p2pledger.lab.sim.evidence import Notice, ProgressNotice
from p2pledger.lab.sim.machine import Machine
from p2pledger.lab.sim.market import Order
from p2pledger.lab.sim.world import World
from p2pledger.primitives.chain.messages import Follow, Progress, Settled, Submit, Submitted, decode_message
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.reasons import Reason

_TIMEOUT_US: Final = 2_500_000
_KEPT: Final = (Reason.OK, Reason.ALREADY_PENDING, Reason.DUPLICATE)
_LATER: Final = (Reason.BUSY, Reason.NOT_READY)


@dataclass(slots=True)
class _Standing:
    order: Order
    since_us: int
    where: str = "not handed in"


@dataclass(slots=True, eq=False)
class Client:
    """One customer of the network. ``ended`` is called for each order that comes to an end, with its code."""

    world: World
    name: str
    keypair: Keypair
    nodes: list[Machine]
    chance: random.Random
    ended: Callable[[Order, int], None]
    follows: bool = False
    """Whether the client wants status updates before its orders are final."""
    timeout_us: int = _TIMEOUT_US
    outcomes: dict[str, int] = field(default_factory=dict)
    """The number of finished orders by reason."""
    trial_refusals: list[tuple[bytes, int, str]] = field(default_factory=list)
    """The calls that honest nodes have refused after a trial, as (id, code, rule). Its reader empties it."""
    _at: int = 0
    _session: int | None = None
    _is_dialling: bool = False
    _is_watching: bool = False
    _request: int = 0
    _requests: dict[int, tuple[Order, ...]] = field(default_factory=dict)
    _open: dict[bytes, _Standing] = field(default_factory=dict)
    _seen_height: int = 0

    @property
    def node(self) -> Machine:
        return self.nodes[self._at % len(self.nodes)]

    @property
    def waiting(self) -> list[tuple[bytes, str]]:
        """Return (id, status) of the unfinished orders."""
        return [(name, standing.where) for name, standing in self._open.items()]

    def hand_in(self, order: Order, *others: Order) -> None:
        """Submit orders now, in one request."""
        for each in (order, *others):
            if each.has_end:
                self._open.setdefault(each.id, _Standing(each, self.world.now_us))
                self._watch()
        if self._session is None:
            self._dial(0)
        else:
            self._submit((order, *others))

    # Sessions

    def _dial(self, delay_us: int) -> None:
        if self._is_dialling:
            return
        self._is_dialling = True
        identity = Identity(self.keypair.public_key, CLIENT, self.name)
        self.world.after(delay_us, lambda: self.world.dial(self, identity, self.node))

    def session_opened(self, session: int, identity: Identity) -> None:
        self._is_dialling = False
        self._session = session
        self.world.trace.record(self.world.now_us, self.name, "opened", session, identity.name.encode())
        connection = self.world.connection_of(self)
        if self.follows and connection is not None:
            self.world.send(connection, self, Follow(True).encode(), bulk=False)
        if self._open:
            self._submit(tuple(standing.order for standing in self._open.values()))

    def session_closed(self, session: int) -> None:
        """Handle the end of a session, and connect to the next node if orders are still open.

        ``session`` is 0 if the connection attempt got no answer. It is a number unknown to this client if the session
        ended while it was being opened.
        """
        if session != self._session and not self._is_dialling:
            return
        self.world.trace.record(self.world.now_us, self.name, "closed", session)
        self._session = None
        self._is_dialling = False
        self._requests.clear()
        self._at += 1
        if self._open:
            self._dial(50_000 + self.chance.randrange(200_000))

    # Orders

    def _submit(self, orders: tuple[Order, ...]) -> None:
        connection = self.world.connection_of(self)
        if connection is None:
            return
        self._request += 1
        self._requests[self._request] = orders
        session = connection.numbers[connection.side_of(self)]
        self.world.evidence.asked.update((self.name, session, order.id) for order in orders if order.has_end)
        payload = Submit(self._request, tuple(order.data for order in orders)).encode()
        self.world.send(connection, self, payload, bulk=False)

    def frame_arrived(self, session: int, payload: bytes) -> None:
        self.world.trace.record(self.world.now_us, self.name, "received", session, payload)
        match decode_message(payload):
            case Submitted(request, codes, retry_after_ms):
                orders = self._requests.pop(request, ())
                later = []
                for order, code in zip(orders, codes, strict=True):
                    if code in _KEPT:
                        self._stands(order, f"kept by {self.node.name}")
                    elif code in _LATER or (code == Reason.TOO_FAR_AHEAD and self._is_node_behind()):
                        self._stands(order, f"put off by {self.node.name}")
                        later.append(order)
                    else:
                        self._end(order, code)
                if later:
                    self.world.after(retry_after_ms * 1_000, lambda: self._submit_again(session, tuple(later)))
            case Settled(height, _, ids, codes) if height:  # At height 0 it only explains a refusal.
                for index in range(len(codes) // 4):
                    name, outcome = ids[32 * index : 32 * index + 32], codes[4 * index : 4 * index + 4]
                    code, operation = int.from_bytes(outcome[:2], "big"), int.from_bytes(outcome[2:], "big")
                    self._receive(session, height, name, code, operation)
            case Settled(_, _, ids, codes, rules) if self.node.is_honest:
                for index in range(len(codes) // 4):
                    name, code = ids[32 * index : 32 * index + 32], int.from_bytes(codes[4 * index : 4 * index + 2])
                    self.trial_refusals.append((name, code, dict(rules).get(index, "")))
            case Progress(status, height, _, ids, codes):
                node = self.node
                for index in range(len(codes) // 4 if node.is_honest else 0):
                    name, outcome = ids[32 * index : 32 * index + 32], codes[4 * index : 4 * index + 4]
                    self.world.evidence.progress.append(
                        ProgressNotice(
                            self.world.now_us, node.name, self.name, session, name, int(status), height, outcome
                        )
                    )

    def _is_node_behind(self) -> bool:
        """Return whether the node lacks a block that this client has heard of. The library asks the node for that."""
        peer = self.node.peer
        return peer is not None and peer.final_height < self._seen_height

    def _submit_again(self, session: int, orders: tuple[Order, ...]) -> None:
        if self._session == session:
            self._submit(tuple(order for order in orders if order.id in self._open))

    def _stands(self, order: Order, where: str) -> None:
        standing = self._open.get(order.id)
        if standing is not None:
            standing.where = where

    def _receive(self, session: int, height: int, name: bytes, code: int, operation: int) -> None:
        node = self.node
        if node.is_honest:
            self._seen_height = max(self._seen_height, height)
            self.world.evidence.notices.append(
                Notice(self.world.now_us, node.name, self.name, session, name, height, code, operation)
            )
        else:
            self.world.evidence.hearsay.append((name, height))
        standing = self._open.get(name)
        if standing is not None:
            self._end(standing.order, code)

    def _end(self, order: Order, code: int) -> None:
        if order.has_end and self._open.pop(order.id, None) is None:
            return
        title = Reason(code).title
        self.outcomes[title] = self.outcomes.get(title, 0) + 1
        self.ended(order, code)

    # Patience

    def _watch(self) -> None:
        if not self._is_watching:
            self._is_watching = True
            self.world.after(self.timeout_us, self._look)

    def _look(self) -> None:
        self._is_watching = False
        if not self._open:
            return
        self._watch()
        overdue = [s for s in self._open.values() if self.world.now_us - s.since_us >= self.timeout_us]
        if not overdue:
            return
        for standing in overdue:
            standing.since_us = self.world.now_us
        connection = self.world.connection_of(self)
        if connection is not None:
            self.world.close(connection)
        elif self._session is None:
            self._dial(0)
