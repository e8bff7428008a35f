"""The interface by which ``Ledger`` uses a confidential wallet. ``confidential/wallet.py`` implements it."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.outcomes import Outcome
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.keys import Keypair


@dataclass(frozen=True, slots=True)
class TradeTerms:
    """The terms of a delivery versus payment, in smallest units."""

    seller: bytes
    buyer: bytes
    security: bytes
    quantity: int
    money: bytes
    price: int


@dataclass(frozen=True, slots=True)
class NoteBalance:
    """An account's balance in a confidential pool, in smallest units, and the number of its notes."""

    asset: bytes
    decimals: int
    free: int
    frozen: int
    notes: int


class Wallet(Protocol):
    async def balances(self) -> list[NoteBalance]: ...

    async def lodge(self, asset: bytes, *, timeout_s: float) -> None: ...

    async def waiting_income(self, asset: bytes, *, in_public: bool, timeout_s: float) -> Mapping[bytes, int]: ...

    async def enter(self, asset: bytes, amount: int, *, once: str, timeout_s: float) -> Outcome: ...

    async def leave(self, asset: bytes, amount: int, *, once: str, timeout_s: float) -> Outcome: ...

    async def transfer(self, receiver: bytes, asset: bytes, amount: int, *, once: str, timeout_s: float) -> Outcome: ...

    async def trade(self, deal: TradeTerms, *, once: str, timeout_s: float) -> Outcome: ...

    async def withdraw(self, asset: bytes, *, timeout_s: float) -> list[Outcome]: ...


type WalletFactory = Callable[[Client, bytes, Sequence[Keypair]], Wallet]
"""A function that returns the wallet of an account, given the local keys."""


async def settle_local_sides(wallets: Sequence[Wallet], deal: TradeTerms, once: str, timeout_s: float) -> Outcome:
    """Settle each side of a deal for which the keys are local.

    Raises InvalidInput ``no_key`` if neither side has keys.
    """
    outcomes: list[Outcome] = []
    errors: list[P2PLedgerError] = []

    async def settle_side(wallet: Wallet, both: trio.CancelScope) -> None:
        try:
            outcomes.append(await wallet.trade(deal, once=once, timeout_s=timeout_s))
        except P2PLedgerError as error:
            if error.code == "no_key":
                return
            errors.append(error)
        both.cancel()

    async with trio.open_nursery() as nursery:
        for wallet in wallets:
            nursery.start_soon(settle_side, wallet, nursery.cancel_scope)
    if outcomes:
        return outcomes[0]
    raise errors[0] if errors else InvalidInput("neither party's keys are available here", code="no_key")
