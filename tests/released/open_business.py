"""Business that members begin with the commands of 0.7.0, and complete with today's under the new rules."""

from dataclasses import dataclass
from datetime import datetime, timedelta

from p2pledger.lab.load.trades import Trade, isin_of
from tests.released.institutions import Installation
from tests.released.mixed_business import CALENDAR, CASH, DEPOSITORY, VENUE, MixedMarket

SELLER, BUYER = "broker-1", "broker-2"
SHARE = f"{isin_of('CNE00000001')}@{DEPOSITORY}"
QUANTITIES = {"unmatched": 11, "break": 12, "held": 13, "later": 14, "reported": 15, "unreported": 16}
"""The trades by common reference. Each unit costs one yuan."""
DUE_TOMORROW = "later", "reported"
DEPOSIT_FEN, WITHDRAWAL_FEN = 900, 400


@dataclass(frozen=True)
class OpenBusiness:
    market: MixedMarket
    now: datetime

    async def begin(self, release: Installation) -> None:
        await self._enter(release, SELLER, "unmatched")
        await self._enter(release, SELLER, "break")
        await self._enter(release, BUYER, "break", price=99)
        await self._enter(release, SELLER, "held")
        await release.run(SELLER, "instruction hold", instruction=f"{SELLER}-held", by=SELLER)
        await self._enter(release, BUYER, "held")
        await self._enter(release, SELLER, "later")
        await self._enter(release, BUYER, "later")
        await self._enter(release, VENUE, "reported")
        await self._enter(release, SELLER, "unreported", venue=VENUE)

        await self._deposit(release)
        self.market.book_deposit(0, SELLER, DEPOSIT_FEN)
        tomorrow_ms = int((self.now + timedelta(days=1)).timestamp() * 1000)
        arguments = f"time_ms={tomorrow_ms}", f"units={WITHDRAWAL_FEN}"
        await release.run(SELLER, "application call withdraw_at", *arguments, by=SELLER)

    async def complete(self, release: Installation) -> None:
        """Take the remaining steps. The rest is due tomorrow."""
        await self._enter(release, BUYER, "unmatched")
        legs = _legs_of("break", QUANTITIES["break"])
        await release.run(BUYER, "instruction correct", instruction=f"{BUYER}-break", by=BUYER, legs=legs)
        await release.run(SELLER, "instruction hold --off", instruction=f"{SELLER}-held", by=SELLER)
        await self._enter(release, BUYER, "reported", venue=VENUE)
        await self._enter(release, VENUE, "unreported")
        for reference, quantity in QUANTITIES.items():
            trade = Trade.plain(SELLER, BUYER, SHARE, quantity, CASH, price=100 * quantity)
            self.market.book_instructed(reference, trade)
        self.market.book_withdrawal(SELLER, WITHDRAWAL_FEN)

    async def repeat(self, release: Installation) -> None:
        """Run jobs again that the earlier release has run. The books get no entry, so the ledger must get none."""
        for by, reference in (SELLER, "later"), (BUYER, "later"), (VENUE, "reported"):
            done = await release.attempt(by, "instruction enter", **self._terms_of(by, reference))
            assert "identifier_used" in done.data, done
        await self._deposit(release)

    async def _deposit(self, release: Installation) -> None:
        payment = f"{CASH}={DEPOSIT_FEN // 100}.00"
        await release.run(SELLER, "application call deposit number=0", by=SELLER, pay=payment, once="deposit-0")

    async def _enter(self, release: Installation, by: str, reference: str, price: int = 0, **more: str) -> None:
        await release.run(by, "instruction enter", **self._terms_of(by, reference, price), **more)

    def _terms_of(self, by: str, reference: str, price: int = 0) -> dict[str, str]:
        terms = {
            "by": by,
            "reference": reference,
            "calendar": CALENDAR,
            "trade_date": f"{self.now:%F}",
            "settlement_date": f"{self.now + timedelta(days=reference in DUE_TOMORROW):%F}",
            "legs": _legs_of(reference, price or QUANTITIES[reference]),
        }
        if by == VENUE:
            return terms | {"origin": "venue"}
        return terms | {"counterparty": BUYER if by == SELLER else SELLER, "own_reference": f"{by}-{reference}"}


def _legs_of(reference: str, price: int) -> str:
    return f"{SELLER},{BUYER},{SHARE},{QUANTITIES[reference]}; {BUYER},{SELLER},{CASH},{price}"
