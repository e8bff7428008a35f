"""The response of the view ``obligations``."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class ObligationLine:
    """An open debt. ``amount`` is an exact decimal text such as ``12.50``, because a debt can exceed 64 bits.

    ``cause`` is market_claim, income, contract, repo, clearing, collateral or held, and ``reference`` names the
    object that caused it. ``is_for_customer``: the creditor is an omnibus account, and a customer is the beneficiary.
    """

    obligation: bytes
    debtor: bytes
    creditor: bytes
    asset: bytes
    amount: str
    cause: str
    reference: bytes
    since_ms: int
    is_for_customer: bool

    @property
    def units(self) -> int:
        """The amount in the asset's smallest unit."""
        return int(self.amount.replace(".", ""))


@dataclass(frozen=True, slots=True)
class Obligations:
    """A page of the debts of a party's ``accounts``, then of the debts to them. ``next`` starts the next page."""

    accounts: tuple[bytes, ...]
    lines: tuple[ObligationLine, ...]
    next: bytes
