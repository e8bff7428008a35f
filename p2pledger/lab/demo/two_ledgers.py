"""The scenario ``two_ledgers``: a bond on one network is sold for money on another."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trio

from p2pledger.lab.demo.explorer import explored
from p2pledger.lab.demo.live import View
from p2pledger.lab.demo.play import PlayReport, audited
from p2pledger.lab.demo.scenario import TWO_LEDGERS
from p2pledger.lab.demo.story import Story
from p2pledger.oversight.verification.stores import audit_directory
from p2pledger.primitives.market.cross_ledger import CrossTerms
from p2pledger.primitives.reasons import Reason
from p2pledger.services.relay.clusters import CASH, DOLLARS, SECURITIES, linked_clusters
from p2pledger.services.relay.linked import LinkedLedgers

_TITLE: Final = "A bond on one ledger for money on another"
_BOND: Final = "CND100000017@CSDC"
_CNY: Final = "CNY@ICBC"
_SALE: Final = (f"{SECURITIES}: broker-1 -> broker-2 50 {_BOND}", f"{CASH}: broker-2 -> broker-1 5012.50 {_CNY}")


@asynccontextmanager
async def played(
    view: View, *, validators: int, seed: int, directory: Path | None, explorer: bool
) -> AsyncIterator[PlayReport]:
    """Play the scenario, and yield its report while both clusters still run."""
    began_s = time.monotonic()
    view.echo(f"{_TITLE}\nstarting two networks of {validators} validators; each votes a link to the other")
    async with (
        linked_clusters(seed=seed, directory=directory, validators=validators, index=explorer or None) as pair,
        explored(pair.clusters[SECURITIES], view, is_wanted=explorer),
        explored(pair.clusters[CASH], view, is_wanted=explorer),
    ):
        story = _Story(view, pair.ledgers)
        await story.sale()
        await story.failed_sale()
        await story.exchange()
        await story.moved_money()
        all_agree, findings, height = True, list[str](), 0
        for name, cluster in pair.clusters.items():
            client = pair.ledgers[name].client
            agree, counted, height = await audited(cluster, client, view, await client.final_height())
            [audit], _, stored = await trio.to_thread.run_sync(audit_directory, cluster.directory, cluster.nodes[0])
            view.echo(f"{name}: {audit.height} blocks executed again from the genesis")
            all_agree &= agree
            findings += [f"{name}: {finding}" for finding in (*counted, *stored)]
        steps, seconds = tuple(story.steps), time.monotonic() - began_s
        yield PlayReport(TWO_LEDGERS, _TITLE, steps, all_agree, not findings, tuple(findings), {}, height, seconds)


@dataclass
class _Story(Story):
    linked: LinkedLedgers

    async def sale(self) -> None:
        linked, terms = self.linked, await self._agree("Delivery versus payment", *_SALE)
        self._did("the seller earmarks the bonds", await linked.earmark(terms, SECURITIES))
        self._saw("the trade", "waiting", (await linked.status(terms)).status)
        self._did("the buyer earmarks the money", await linked.earmark(terms, CASH))
        self._saw("a relayer carries both proofs", "settled", (await linked.wait(terms)).status)
        await self._has(SECURITIES, "broker-2", _BOND, "1,000,050")
        await self._has(CASH, "broker-1", _CNY, "10,005,012.50")
        late = await linked.refuse(terms, CASH, by="broker-1")
        self._did("the seller tries to back out", late, Reason.ALREADY_VOTED)

    async def failed_sale(self) -> None:
        linked, terms = self.linked, await self._agree("The buyer does not pay", *_SALE)
        self._did("the seller earmarks the bonds", await linked.earmark(terms, SECURITIES))
        await self._has(SECURITIES, "broker-1", _BOND, "999,900")
        self._did("the seller refuses on the cash ledger", await linked.refuse(terms, CASH, by="broker-1"))
        self._did("the buyer comes too late", await linked.earmark(terms, CASH), Reason.ALREADY_VOTED)
        self._saw("a relayer carries the refusal", "returned", (await linked.wait(terms)).status)
        await self._has(SECURITIES, "broker-1", _BOND, "999,950")

    async def exchange(self) -> None:
        await self._settle(
            "A buyer with dollars pays through a dealer",
            f"{SECURITIES}: broker-3 -> broker-4 70 {_BOND}",
            f"{SECURITIES}: broker-5 -> broker-3 7017.50 {_CNY}",
            f"{CASH}: broker-4 -> broker-5 1000 {DOLLARS}",
        )
        await self._has(SECURITIES, "broker-3", _CNY, "10,007,017.50")
        await self._has(CASH, "broker-5", DOLLARS, "10,001,000.00")

    async def moved_money(self) -> None:
        legs = f"{CASH}: broker-6 -> ICBC 2000 {_CNY}", f"{SECURITIES}: ICBC -> broker-6 2000 {_CNY}"
        await self._settle("The bank moves a customer's money to the other ledger", *legs, issues=True)
        await self._has(CASH, "broker-6", _CNY, "9,998,000.00")
        await self._has(SECURITIES, "broker-6", _CNY, "10,002,000.00")

    async def _agree(self, chapter: str, *legs: str) -> CrossTerms:
        self._begin(chapter)
        self.view.echo("\n".join(f"     {leg}" for leg in legs))
        return await self.linked.terms(*legs)

    async def _settle(self, chapter: str, *legs: str, issues: bool = False) -> None:
        linked, terms = self.linked, await self._agree(chapter, *legs)
        self._did(f"the earmark on {CASH}", await linked.earmark(terms, CASH))
        self._did(f"the earmark on {SECURITIES}", await linked.earmark(terms, SECURITIES, issue=issues))
        self._saw("the trade", "settled", (await linked.wait(terms)).status)

    async def _has(self, on: str, who: str, asset: str, expected: str) -> None:
        self._saw(f"free {asset} of {who} on {on}", expected, f"{(await self.linked[on].holdings(who))[asset]:,f}")
