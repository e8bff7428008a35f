"""A cluster with a central bank, mintettes and wallets."""

import trio

from p2pledger.lab.demo.rscoin import MONEY, found_money
from p2pledger.services.rscoin.bank import Bank
from p2pledger.services.rscoin.party import Party
from p2pledger.services.rscoin.server import serve
from p2pledger.services.rscoin.wallet import Wallet


class Market:
    async def start(self, cluster, nursery, folder):
        self.ledger, self.nursery, self.folder, self.scopes = await cluster.ledger(), nursery, folder, {}
        await found_money(self.ledger, "broker-1")
        keys = cluster.consortium.member_keys
        self.parties = [await Party.of(self.ledger, who, MONEY, keys[who]) for who in ("PBOC", "broker-1", "broker-2")]
        self.bank, self.payer, self.payee = (
            Bank(self.parties[0], folder),
            *(Wallet(x, folder) for x in self.parties[1:]),
        )
        self.addresses = [await nursery.start(self.mintette, number, 0) for number in range(8)]

    async def mintette(self, number, port, task_status):
        bank, self.scopes[number] = self.parties[0], (trio.CancelScope(), trio.Event())
        scope, ended = self.scopes[number]
        with scope:
            keys = bank.scheme_id, bank.keypair.public_key
            await serve(self.folder / str(number), *keys, "127.0.0.1", port, task_status.started)
        ended.set()

    async def stop(self, *numbers):
        for scope, ended in map(self.scopes.get, numbers):
            scope.cancel()
            await ended.wait()

    async def restart(self, *numbers):
        for number in numbers:
            await self.nursery.start(self.mintette, number, self.addresses[number].port)

    async def held(self):
        """Return the payer's and the payee's notes, which must equal the reserve."""
        held = [(await each.balance()).spendable for each in (self.payer, self.payee)]
        assert sum(held) == self.parties[0].amount((await self.parties[0].scheme()).reserve)
        return held
