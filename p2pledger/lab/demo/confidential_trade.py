"""The scenario ``confidential_trade``: one trade as its parties, a rival validator and the regulator each see it."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.access.consortium import MemberPlan
from p2pledger.client.access.remote import open_wallet
from p2pledger.client.api.ledger import Ledger
from p2pledger.client.api.ledger_base import find_payer_and_keys
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.confidential.disclosing import write_opening
from p2pledger.client.confidential.opening import check_opening
from p2pledger.client.confidential.oversight import next_pool_key, read_register
from p2pledger.cluster.local import Cluster
from p2pledger.lab.demo.explorer import explored
from p2pledger.lab.demo.live import View
from p2pledger.lab.demo.play import PlayReport, audited
from p2pledger.lab.demo.scenario import CONFIDENTIAL_TRADE
from p2pledger.lab.demo.story import Story
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.codec import encode
from p2pledger.primitives.decimals import EXACT
from p2pledger.primitives.market.confidential import OpenPool, TransferNotes
from p2pledger.primitives.names import asset_id, asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.services.keeper.service import Settings, serve

_TITLE: Final = "A trade with hidden names and amounts"
_BOND, _CNY = "CND100000017@CSDC", "CNY@ICBC"
_SELLER, _BUYER, _REGULATOR = "broker-1", "broker-2", "CSRC"
_KEEPERS: Final = {_BOND: "CSDC", _CNY: "ICBC"}
_QUANTITY, _PRICE = 731, Decimal("73282.75")


@asynccontextmanager
async def played(
    view: View, *, validators: int, seed: int, directory: Path | None, explorer: bool
) -> AsyncIterator[PlayReport]:
    """Play the scenario, and yield its report while the cluster and the keepers still run."""
    began_s, members = time.monotonic(), [MemberPlan(name, ("regulator",)) for name in (_REGULATOR, "CBIRC")]
    view.echo(f"{_TITLE}\nstarting {validators} validator{'s' * (validators != 1)}")
    async with (
        Cluster(validators, seed=seed, directory=directory, index=True, members=members) as cluster,
        explored(cluster, view, is_wanted=explorer),
        trio.open_nursery() as keepers,
    ):
        story = _Story(view, cluster, await cluster.ledger())
        await story.prepare(keepers)
        outcome = await story.as_parties()
        await story.as_rival(outcome)
        await story.as_regulator(outcome)
        client = await cluster.client(oversees=True)
        agree, findings, height = await audited(cluster, client, view, await story.ledger.client.final_height())
        steps, seconds = tuple(story.steps), time.monotonic() - began_s
        yield PlayReport(CONFIDENTIAL_TRADE, _TITLE, steps, agree, not findings, findings, {}, height, seconds)
        keepers.cancel_scope.cancel()


@dataclass
class _Story(Story):
    cluster: Cluster
    ledger: Ledger

    async def prepare(self, keepers: trio.Nursery) -> None:
        self._begin("In public")
        consortium, client = self.cluster.consortium, self.ledger.client
        keypairs, regulator = list(consortium.member_keys.values()), consortium.account(_REGULATOR)
        for asset, keeper in _KEEPERS.items():
            account, named = consortium.account(keeper), asset_id(asset)
            keys = [await next_pool_key(client, named, reader, keypairs) for reader in (regulator, account)]
            opening = [OpenPool(named, regulator, *keys)]
            opened = await client.transact(
                opening, *await find_payer_and_keys(client, opening, keypairs, await self.ledger.names())
            )
            self._did(f"{asset} gets a pool, which {keeper} keeps and {_REGULATOR} can read", opened)
            node = keeper if keeper in self.cluster.nodes else ""
            store = self.cluster.directory / "keepers" / account.hex()[:16]
            settings = Settings(account, [consortium.keypair(keeper)], store, is_own_node=bool(node))
            await keepers.start(serve, await self.cluster.client(keeper, node), settings)
        for party in (_SELLER, _BUYER, "broker-3"):
            self._did(f"{party} puts 2,000 bonds into the pool", await self.ledger.enter_pool(party, _BOND, 2_000))
            self._did(f"{party} puts in 100,000.00", await self.ledger.enter_pool(party, _CNY, 100_000))

    async def as_parties(self) -> Outcome:
        self._begin("The parties, each with only its own key")
        ledgers, outcomes = {}, {}
        for party in (_SELLER, _BUYER):
            client = await self.cluster.client(party, "CSDC" if "CSDC" in self.cluster.nodes else "")
            ledgers[party] = Ledger(client, [self.cluster.consortium.keypair(party)], open_wallet=open_wallet)

        async def trade(party: str) -> None:
            terms = _SELLER, _BUYER, _BOND, _QUANTITY
            outcomes[party] = await ledgers[party].trade(*terms, price=f"{_PRICE} {_CNY}", confidential=True)

        async with trio.open_nursery() as nursery:
            for party in ledgers:
                nursery.start_soon(trade, party)
        self._did(f"{_SELLER} sells {_QUANTITY} bonds to {_BUYER} for {_PRICE:,}", outcomes[_SELLER])
        for party, expected in ((_SELLER, "1,269 bonds, 173,282.75"), (_BUYER, "2,731 bonds, 26,717.25")):
            held = await ledgers[party].holdings(party, confidential=True)
            self._saw(f"the wallet of {party}", expected, f"{held[_BOND]:,f} bonds, {held[_CNY]:,f}")
        return outcomes[_SELLER]

    async def as_rival(self, outcome: Outcome) -> None:
        rival, consortium = self.cluster.nodes[-1], self.cluster.consortium
        self._begin(f"The validator {rival}, from its own copy of the block")
        client = await self.cluster.client(node=rival, oversees=True)
        while await client.final_height() < outcome.height:  # noqa: ASYNC110
            await trio.sleep(0.02)
        [line] = (await client.transactions(outcome.height, [outcome.id])).lines
        transaction = SignedTransaction.decode(line.signed).transaction
        self._saw(
            f"a transaction of {len(line.signed):,} bytes, paid by", "CSDC", consortium.name_of(transaction.fee_payer)
        )
        for operation in transaction.operations:
            assert isinstance(operation, TransferNotes)
            spent = ", ".join(note.note.hex()[:8] for note in operation.leg.inputs)
            self.view.echo(f"              {asset_text(operation.asset)} spends the notes {spent}, and makes")
            for note in operation.leg.outputs:
                self.view.echo(f"                owner {note.ticket.hex()[:16]}...  amount {note.low.hex()[:16]}...")
        secrets = {"the price": encode(int(EXACT.multiply(_PRICE, 100)))}
        for party in (_SELLER, _BUYER):
            secrets[f"the name {party}"] = party.encode()
            secrets[f"the account of {party}"] = consortium.account(party)
            secrets[f"the key of {party}"] = consortium.keypair(party).public_key
        found = ", ".join(what for what, data in secrets.items() if data in line.signed)
        self._saw("the parties' names, accounts and keys, and the price, in those bytes", "none", found or "none")
        self._saw("its own check of the proofs and signatures", "ok", Reason(line.code).title)
        self.view.echo("              It can follow links: these notes came straight from public entries, which hints")
        self.view.echo("              at who traded. Each further trade blurs that, and the amounts stay hidden.")

    async def as_regulator(self, outcome: Outcome) -> None:
        self._begin(f"The regulator {_REGULATOR}, with its key and without asking anybody")
        consortium, client = self.cluster.consortium, await self.cluster.client(_REGULATOR)
        while await client.final_height() < outcome.height:  # noqa: ASYNC110
            await trio.sleep(0.02)
        decimals = (await self.ledger.names()).decimals
        expected = f"{_SELLER} 1,269, {_BUYER} 731", f"{_SELLER} 73,282.75, {_BUYER} 26,717.25"
        for asset, wanted in zip(map(asset_id, _KEEPERS), expected, strict=True):
            entries = await read_register(
                client, asset, consortium.account(_REGULATOR), [consortium.keypair(_REGULATOR)]
            )
            made = [
                f"{consortium.name_of(entry.account)} {amount_text(entry.amount, decimals[asset])}"
                for entry in entries
                if entry.line.created_height == outcome.height
            ]
            self._saw(f"the new notes of {asset_text(asset)}", wanted, ", ".join(sorted(made)))
        data = await write_opening(client, outcome.id, [consortium.keypair(_REGULATOR)])
        legs = check_opening(data, consortium.genesis.hash).legs
        paid = [
            f"{note.party} gets {amount_text(note.amount, decimals[asset_id(asset)])}"
            for asset, leg in zip(_KEEPERS, legs, strict=True)
            for note in leg.outputs
            if note.amount is not None
        ]
        proved = f"{_BUYER} gets {_QUANTITY}, {_SELLER} gets {_PRICE:,}"
        self._saw("its opening, a file that anybody checks offline, proves", proved, ", ".join(paid))
