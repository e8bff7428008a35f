"""A share with many holders, the corporate actions that are measured on it, and what each holder must have after them.

The expected holdings are plain integer arithmetic, and share no code with the ledger's rules.
"""

from __future__ import annotations

import random
from collections.abc import Iterable, Iterator
from enum import StrEnum
from typing import Final

from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, Outturn, ReorganisationKind
from p2pledger.primitives.names import asset_id, asset_text
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.prices import PRICE_SCALE

SHARE: Final = asset_id("US0378331005@CSDC")
MONEY: Final = asset_id("USD@ICBC")
_MAX_UNITS: Final = 9_999
CASH_PER_HOLDER: Final = 10**6
"""The issuer's cents for each holder: enough for each action once, in any order."""
_PLEDGED_EVERY: Final = 100


class Action(StrEnum):
    """A corporate action to measure.

    The dividend is 0.375 a share, the split is 2 for 1, and the reverse split is 1 for 7 with fractions paid at 86.15.
    """

    DIVIDEND = "dividend"
    SPLIT = "split"
    REVERSE_SPLIT = "reverse-split"


class Register:
    """The expected free and locked shares and cents of each holder.

    Every hundredth holder has pledged half its shares.
    """

    def __init__(self, accounts: Iterable[bytes]) -> None:
        rng = random.Random("p2pledger bench register")
        self.accounts = list(accounts)
        units = [rng.randint(2, _MAX_UNITS) for _ in self.accounts]
        locked = [0 if number % _PLEDGED_EVERY else each // 2 for number, each in enumerate(units)]
        self._shares = [each - pledged for each, pledged in zip(units, locked, strict=True)], locked
        self._cents = [0] * len(units), [0] * len(units)

    def holdings(self, asset: bytes = SHARE) -> Iterator[tuple[bytes, int, int]]:
        """Yield each holder's account, and its free and locked units."""
        return zip(self.accounts, *(self._shares if asset == SHARE else self._cents), strict=True)

    def announce(
        self, action: Action, issuer: bytes, day: int
    ) -> tuple[AnnounceAction | AnnounceReorganisation, list[Operation]]:
        """Return an action's announcement for this record date, and all operations that the issuer must send.

        This also updates the expected holdings to those after the action.
        """
        salt = day.to_bytes(16, "big")
        if action is Action.DIVIDEND:
            due = [(free + locked) * 375 // 10 for _, free, locked in self.holdings()]
            self._cents[0][:] = map(sum, zip(self._cents[0], due, strict=True))
            terms = AnnounceAction(issuer, salt, ActionKind.DIVIDEND, SHARE, 10, MONEY, 375, day, day + 1)
            return terms, [terms, FundAction(terms.id, MONEY, max(1, sum(due)))]
        for shares, cents in zip(self._shares, self._cents, strict=True):
            if action is Action.REVERSE_SPLIT:
                cents[:] = [had + units % 7 * 8_615 // 7 for had, units in zip(cents, shares, strict=True)]
            shares[:] = [units * 2 if action is Action.SPLIT else units // 7 for units in shares]
        outturn, money = Outturn(SHARE, 2 * PRICE_SCALE), b""
        if action is Action.REVERSE_SPLIT:
            outturn, money = Outturn(SHARE, PRICE_SCALE, 7, 8_615 * PRICE_SCALE // 100), MONEY
        split = AnnounceReorganisation(issuer, salt, ReorganisationKind.SPLIT, SHARE, day, (outturn,), money=money)
        return split, [split]

    def recount(self, asset: bytes, found: dict[bytes, tuple[int, int]], issuer: bytes) -> None:
        """Raise P2PLedgerError ``wrong_holdings`` unless the ledger's holdings of an asset are as expected."""
        expected = {account: (free, locked) for account, free, locked in self.holdings(asset) if free or locked}
        if asset == MONEY:
            expected[issuer] = len(self.accounts) * CASH_PER_HOLDER - sum(map(sum, self._cents)), 0
        if found != expected:
            wrong = [each for each in found.keys() | expected.keys() if found.get(each) != expected.get(each)]
            raise P2PLedgerError(
                f"{len(wrong):,} holdings of {asset_text(asset)} are wrong",
                why=f"account {wrong[0].hex()} has {found.get(wrong[0])}, not {expected.get(wrong[0])} (free, locked)",
                code="wrong_holdings",
            )
