"""The scenario ``rscoin``: notes of a central bank, a mintette that is killed, one that cheats, and two that cheat."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from p2pledger.client.access.consortium import MemberPlan
from p2pledger.client.api.ledger import Ledger
from p2pledger.cluster.local import Cluster
from p2pledger.lab.demo.explorer import explored
from p2pledger.lab.demo.live import View
from p2pledger.lab.demo.play import PlayReport, audited
from p2pledger.lab.demo.scenario import RSCOIN
from p2pledger.lab.demo.story import Story
from p2pledger.services.rscoin.bank import Bank, Closing
from p2pledger.services.rscoin.committee import committee_of
from p2pledger.services.rscoin.local import LocalMintettes, local_mintettes
from p2pledger.services.rscoin.party import Party
from p2pledger.services.rscoin.protocol import Output, Payment, note_of
from p2pledger.services.rscoin.wallet import Wallet

MONEY: Final = "CNY@PBOC"
CENTRAL_BANK: Final = MemberPlan("PBOC", ("central_bank",), "PBOC")
_TITLE: Final = "RSCoin: central-bank money in two tiers"
_PAYER, _PAYEE, _CHEAT = "broker-1", "broker-2", "broker-3"


async def found_money(ledger: Ledger, *holders: str) -> None:
    """Define the base money, and give each holder 1,000."""
    bank = CENTRAL_BANK.name
    (await ledger.do("define", asset=MONEY, kind="money", decimals=2, issuer=bank, name="Central-bank yuan")).check()
    (await ledger.do("authorise_money", central_bank=bank, asset=MONEY, kind="base")).check()
    (await ledger.all_of([("issue", {"asset": MONEY, "target": who, "amount": "1000"}) for who in holders])).check()


@asynccontextmanager
async def played(
    view: View, *, validators: int, seed: int, directory: Path | None, explorer: bool
) -> AsyncIterator[PlayReport]:
    """Play the scenario, and yield its report while the cluster and the mintettes still run."""
    began_s = time.monotonic()
    view.echo(f"{_TITLE}\nstarting {validators} validator{'s' * (validators != 1)}")
    async with (
        Cluster(validators, seed=seed, directory=directory, members=[CENTRAL_BANK], index=explorer or None) as cluster,
        explored(cluster, view, is_wanted=explorer),
    ):
        ledger, keys, folder = await cluster.ledger(), cluster.consortium.member_keys, cluster.directory / "rscoin"
        await found_money(ledger, CENTRAL_BANK.name, _PAYER, _CHEAT)
        names = CENTRAL_BANK.name, _PAYER, _PAYEE, _CHEAT
        parties = {who: await Party.of(ledger, who, MONEY, keys[who]) for who in names}
        bank = parties[CENTRAL_BANK.name]
        with local_mintettes(folder, bank.scheme_id, bank.keypair.public_key) as mintettes:
            wallets = {who: Wallet(parties[who], folder) for who in names[1:]}
            story = _Story(view, ledger, parties, Bank(bank, folder), wallets, mintettes)
            await story.play()
            client = await cluster.client(oversees=True)
            agree, findings, height = await audited(cluster, client, view, await ledger.client.final_height())
            steps, seconds = tuple(story.steps), time.monotonic() - began_s
            yield PlayReport(RSCOIN, _TITLE, steps, agree, not findings, findings, {}, height, seconds)


@dataclass
class _Story(Story):
    ledger: Ledger
    parties: dict[str, Party]
    bank: Bank
    wallets: dict[str, Wallet]
    mintettes: LocalMintettes

    async def play(self) -> None:
        bank, mintettes, payer, payee = self.bank, self.mintettes, self.wallets[_PAYER], self.wallets[_PAYEE]
        self._begin("Notes against locked money")
        honest, cheats = await mintettes.start(0, 1, 2, 3), await mintettes.start(4, 5, 6, cheats=True)
        self._saw("PBOC names four mintettes", "0 unreached", f"{len(await bank.open(honest))} unreached")
        await payer.issue("500")
        await self.wallets[_CHEAT].issue("100")
        await self._closed(f"{_PAYER} locks 500.00, and {_CHEAT} 100.00", await bank.close(), "600.00")

        self._begin("Payments off the ledger")
        paid = await payer.pay(_PAYEE, "120.50")
        self._saw(f"{_PAYEE} verifies a receipt", "120.50", f"{await payee.receive(paid.receipt)}")
        mintettes.kill(0)
        paid = await payer.pay(_PAYEE, "9.50")
        self._saw("another, with mintette 0 killed", "9.50", f"{await payee.receive(paid.receipt)}")
        await payee.redeem("100")
        closing = await bank.close(mintettes=[*honest[:3], cheats[0]])
        self._saw(
            "PBOC closes without it",
            "3 payments, 1 silent",
            f"{closing.payments} payments, {len(closing.silent)} silent",
        )
        await payee.collect()
        self._saw(f"{_PAYEE} redeems on the ledger", "100.00", f"{(await self.ledger.holdings(_PAYEE))[MONEY]}")
        await mintettes.start(0)
        self._saw("mintette 0 returns", "0 unreached", f"{len(await bank.resume())} unreached")

        self._begin("One cheat of four")
        self._saw(f"{_CHEAT} spends 100.00 twice", "1 receipt", f"{await self._spend_twice()} receipt")
        closing = await bank.close(mintettes=[*honest[:2], *cheats[1:]])
        await self._closed("the audit", closing, "500.00", "mintette 4: conflicting_votes")

        self._begin("Two cheats of four")
        self._saw(f"{_CHEAT} spends 100.00 twice", "2 receipts", f"{await self._spend_twice()} receipts")
        closing = await bank.close(spares=honest[2:], cover="100")
        named = "mintette 5: conflicting_votes, mintette 6: conflicting_votes"
        await self._closed("PBOC covers the loss", closing, "600.00", named)
        balances = [(await each.balance()).spendable for each in self.wallets.values()]
        self._saw("the wallets hold", "370.00 + 30.00 + 200.00", " + ".join(map(str, balances)))

    async def _spend_twice(self) -> int:
        """Attempt a double spend, and return how many of the two payments get a receipt.

        Each payment goes to a different honest mintette, and to the last two mintettes.
        """
        party = self.parties[_CHEAT]
        period, receipts = party.period_of(await party.scheme()), 0
        async with committee_of(period, party.keypair) as committee:
            [note] = [each.note for each in (await committee.own_notes())[0]]
            owner, amount = party.keypair.public_key, note_of(note).amount
            for at, outputs in enumerate(([Output(owner, amount)], [Output(owner, 1), Output(owner, amount - 1)])):
                payment = Payment.signed(period.id, party.keypair, [note], outputs)
                settlement = await committee.settle([payment], (period.mintettes[at], *period.mintettes[2:]))
                receipts += not settlement.refused
        return receipts

    async def _closed(self, title: str, closing: Closing, total: str, named: str = "") -> None:
        party = self.parties[CENTRAL_BANK.name]
        scheme = await party.scheme()
        if named:
            numbers = {address[:64]: number for number, address in self.mintettes.addresses.items()}
            lines = [line for line in scheme.named if line.key.hex() in closing.expelled]
            found = sorted(f"mintette {numbers[line.key.hex()]}: {line.offence}" for line in lines)
            self._saw("the ledger expels", named, ", ".join(found))
        found_totals = f"notes {closing.total}, reserve {party.amount(scheme.reserve)}"
        self._saw(title, f"notes {total}, reserve {total}", found_totals)
