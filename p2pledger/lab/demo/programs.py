"""The scenario ``programs``: an escrow, a revenue share and an autocallable note, from the compiled templates."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from decimal import Decimal
from pathlib import Path
from typing import Any, Final

from p2pledger.client.api.ledger import Ledger
from p2pledger.client.programs.compiler import template
from p2pledger.cluster.local import Cluster
from p2pledger.lab.demo.explorer import explored
from p2pledger.lab.demo.live import View
from p2pledger.lab.demo.play import PlayReport, audited
from p2pledger.lab.demo.scenario import PROGRAMS
from p2pledger.lab.demo.story import Story
from p2pledger.primitives.decimals import EXACT
from p2pledger.primitives.reasons import Reason

_TITLE: Final = "An escrow, a revenue share and an autocallable note"
_CNY: Final = "CNY@ICBC"
_INDEX: Final = "CSI-300"


@asynccontextmanager
async def played(
    view: View, *, validators: int, seed: int, directory: Path | None, explorer: bool
) -> AsyncIterator[PlayReport]:
    """Play the scenario, and yield its report while the cluster still runs."""
    began_s = time.monotonic()
    view.echo(f"{_TITLE}\nstarting {validators} validator{'s' * (validators != 1)}")
    async with (
        Cluster(validators, seed=seed, directory=directory, index=True) as cluster,
        explored(cluster, view, is_wanted=explorer),
    ):
        story = _Story(view, cluster, await cluster.ledger())
        await story.escrow()
        await story.revenue_share()
        await story.note()
        client = await cluster.client(oversees=True)
        agree, findings, height = await audited(cluster, client, view, await story.ledger.client.final_height())
        steps, seconds = tuple(story.steps), time.monotonic() - began_s
        yield PlayReport(PROGRAMS, _TITLE, steps, agree, not findings, findings, {}, height, seconds)


@dataclass
class _Story(Story):
    cluster: Cluster
    ledger: Ledger
    opening: dict[str, Decimal] = field(default_factory=dict)

    async def escrow(self) -> None:
        ledger, buyer, seller = self.ledger, "broker-1", "broker-2"
        await self._watch("An escrow with an arbiter", buyer, seller)
        terms = {"seller": seller, "arbiter": "CCDC", "money": _CNY, "amount": "2500", "deadline": "14d"}
        deployed = await ledger.deploy_program(buyer, template("escrow"), terms, allow=f"2500 {_CNY}")
        escrow = self._did(f"{buyer} puts 2,500.00 in escrow for {seller}", deployed).made
        release = await ledger.call_program(seller, escrow, "release")
        self._did("the seller tries to release it", release, Reason.PROGRAM_REVERTED)
        self._did("the seller calls the arbiter", await ledger.call_program(seller, escrow, "dispute"))
        self._did("the arbiter awards 1,500.00", await ledger.call_program("CCDC", escrow, "rule", ["1500"]))
        await self._gained(f"{buyer} -1,500.00, {seller} +1,500.00")

    async def revenue_share(self) -> None:
        ledger, company, payer = self.ledger, "broker-3", "broker-4"
        await self._watch("A revenue share of 10%, up to 50,000.00", "broker-1", "broker-2", company)
        terms: dict[str, Any] = {"money": _CNY, "share": "10%", "cap": "50000", "ends": "365d", "period_days": 7}
        terms["backers"] = [{"account": "broker-1", "weight": 3}, {"account": "broker-2", "weight": 1}]
        deployed = await ledger.deploy_program(company, template("revenue_share"), terms)
        share = self._did(f"{company} deploys it for two backers", deployed).made
        greedy = await ledger.call_program(payer, share, "pay_in", ["8000"], allow=f"80 {_CNY}")
        self._did("a call tries to take more than its signer allows", greedy, Reason.PROGRAM_REVERTED)
        self._did(
            "a customer pays 8,000.00",
            await ledger.call_program(payer, share, "pay_in", ["8000"], allow=f"8000 {_CNY}"),
        )
        await self.cluster.fast_forward("7d")
        await self._gained(f"broker-1 +600.00, broker-2 +200.00, {company} +7,200.00", "a week later")

    async def note(self) -> None:
        ledger, issuer, investor, venue = self.ledger, "broker-1", "broker-2", "VENUE-A"
        await self._watch("An autocallable note: coupon 200.00, barrier 70%, trigger 100%", issuer, investor)
        publisher = venue if venue in self.cluster.consortium.member_keys else "CCDC"
        published = await ledger.publish_price(publisher, _INDEX, "4000", day="today UTC")
        self._did(f"{publisher} publishes {_INDEX} at 4000", published)
        terms: dict[str, Any] = {"investor": investor, "money": _CNY, "notional": "10000", "coupon": "200"}
        terms |= {"publisher": publisher, "underlying": _INDEX, "trigger": "100%", "barrier": "70%"}
        terms["dates"] = ["today+7", "today+14", "today+21", "today+28"]
        deployed = await ledger.deploy_program(issuer, template("autocallable"), terms, allow=f"800 {_CNY}")
        note = self._did(f"{issuer} deploys the note, and pays in four coupons", deployed).made
        subscribed = await ledger.call_program(investor, note, "subscribe", allow=f"10000 {_CNY}")
        self._did(f"{investor} pays in 10,000.00; from now on nobody calls it", subscribed)
        observations = (
            ("3600", "a coupon", f"{issuer} -800.00, {investor} -9,800.00"),
            ("2400", "no coupon", f"{issuer} -800.00, {investor} -9,800.00"),
            ("4100", "called, with two coupons", f"{issuer} -600.00, {investor} +600.00"),
        )
        for date, (price, meaning, gains) in zip(
            await ledger.read_program(note, "schedule"), observations, strict=False
        ):
            await self.cluster.fast_forward(date)
            (await ledger.publish_price(publisher, _INDEX, price, day="today UTC")).check()
            await self.cluster.fast_forward("1d")
            await self._gained(gains, f"at {price}, {meaning}")
        self._saw("the note", "finished", (await ledger.program(note)).status)
        later = await ledger.program_runs(note, since=subscribed.height + 1)
        self._saw(
            f"callers of its last {len(later)} runs",
            "none",
            ", ".join(run.caller for run in later if run.caller) or "none",
        )

    async def _watch(self, chapter: str, *parties: str) -> None:
        self.opening = {who: (await self.ledger.holdings(who))[_CNY] for who in parties}
        self._begin(chapter)

    async def _gained(self, expected: str, title: str = "the result") -> None:
        gains = [
            f"{who} {EXACT.subtract((await self.ledger.holdings(who))[_CNY], had):+,f}"
            for who, had in self.opening.items()
        ]
        self._saw(title, expected, ", ".join(gains))
