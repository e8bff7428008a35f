"""Pairs the two sides of a trade, and passes their tickets, legs and signatures on.

Such a pairing, a *meeting*, lasts as long as both sessions. When one ends, the keeper forgets the signatures that it
has collected, and the other side waits for a new meeting. The keeper signs last, so nothing can settle without it.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

import trio

from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.confidential.messages import Consent, KeeperRefused, Meet, Offer, Sign
from p2pledger.client.confidential.notes import SignedTicket
from p2pledger.primitives.chain.transactions import Transaction, decode_operation
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.market.confidential import TransferNotes
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.services.keeper.signing import Keeper

_POLL_S: Final = 1.0
_STEP_S: Final = 30.0
"""The time that a party has for its leg, and again for its signatures."""


@dataclass(eq=False, slots=True)
class Seat:
    """One party's side of a meeting. ``number`` is that of its leg: 0 for the seller, 1 for the buyer."""

    account: bytes
    number: int
    request: Meet
    other: Seat | None = None
    leg: Operation | None = None
    transaction: Transaction | None = None
    signed: Sign | None = None
    outcome: Outcome | None = None
    has_left: bool = False
    changed: trio.lowlevel.ParkingLot = field(default_factory=trio.lowlevel.ParkingLot)

    @property
    def terms(self) -> tuple[bytes, ...]:
        return self.request.seller, self.request.buyer, self.request.security, self.request.terms


class Meetings:
    """The parties (``Seat``) that wait for a counterparty. A session has at most one seat."""

    def __init__(self, keeper: Keeper) -> None:
        self._keeper = keeper
        self._waiting: list[Seat] = []

    def sit(self, account: bytes, request: Meet) -> Seat:
        if account not in (request.seller, request.buyer) or request.seller == request.buyer:
            raise KeeperRefused("the account is not one of the trade's two parties", code="bad_transaction")
        self._keeper.pool(request.security)
        if SignedTicket.decode(request.ticket).account != account:  # An empty one would keep the other side asking.
            raise KeeperRefused("each party must present its own ticket", code="bad_ticket")
        seat = Seat(account, int(account == request.buyer), request)
        other = next((each for each in self._waiting if each.terms == seat.terms and each.number != seat.number), None)
        if other is None:
            self._waiting.append(seat)
        else:
            self._waiting.remove(other)
            seat.other, other.other = other, seat
            other.changed.unpark_all()
        return seat

    def leave(self, seat: Seat) -> None:
        seat.has_left = True
        if seat in self._waiting:
            self._waiting.remove(seat)
        if seat.other is not None:
            seat.other.changed.unpark_all()

    async def ticket(self, seat: Seat) -> bytes:
        """Wait briefly for the counterparty, and return its ticket; empty bytes if it has not arrived."""
        with trio.move_on_after(_POLL_S):
            while seat.other is None:
                await seat.changed.park()
        return b"" if seat.other is None else seat.other.request.ticket

    async def offer(self, seat: Seat, request: Offer) -> Transaction:
        leg, other = decode_operation(request.operation), seat.other
        if other is None or seat.leg is not None or not isinstance(leg, TransferNotes):
            raise PeerFault(
                "a party may offer only one leg, and only after the counterparty has joined", code="out_of_turn"
            )
        seat.leg = leg
        if other.leg is not None:
            legs = (other.leg, leg) if seat.number else (leg, other.leg)
            seat.transaction = other.transaction = await self._keeper.draft(legs)
            other.changed.unpark_all()
        await self._until(seat, other, lambda: seat.transaction is not None, _STEP_S)
        assert seat.transaction is not None
        return seat.transaction

    async def sign(self, seat: Seat, request: Sign) -> Outcome:
        transaction, other = seat.transaction, seat.other
        if other is None or transaction is None or seat.signed is not None:
            raise PeerFault(
                "a party may sign only once, and only after both have offered their legs", code="out_of_turn"
            )
        if request.consent is not None:  # A party learns only of the faults of its own leg.
            await self._keeper.check(transaction, seat.number, seat.account, request.consent)
        seat.signed = request
        other.changed.unpark_all()
        if other.signed is None:
            await self._until(seat, other, lambda: other.signed is not None, _STEP_S)
            await self._until(seat, other, lambda: seat.outcome is not None, float("inf"))
        elif other.has_left:
            raise _left()
        else:
            consents: dict[int, tuple[bytes, Consent]] = {
                side.number: (side.account, signed.consent)
                for side, signed in ((seat, request), (other, other.signed))
                if signed.consent is not None
            }
            try:
                signatures = dict(other.signed.signatures + request.signatures)
                seat.outcome = other.outcome = await self._keeper.submit(transaction, signatures, consents)
            except InvalidInput:
                raise _left() from None
            other.changed.unpark_all()
        assert seat.outcome is not None
        return seat.outcome

    async def _until(self, seat: Seat, other: Seat, has_happened: Callable[[], bool], timeout_s: float) -> None:
        with trio.move_on_after(timeout_s):
            while not has_happened() and not other.has_left:
                await seat.changed.park()
        if not has_happened():
            raise _left()


def _left() -> KeeperRefused:
    return KeeperRefused("the counterparty has left, or its leg was refused", code="counterparty_left")
