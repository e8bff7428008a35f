"""Finds the reasons why one ledger would not accept the proof of another's vote.

A ledger shows a link as *live* from its own rows alone, as of its last block. If it then refuses the other ledger's
proof, a trade settles on one ledger only. Most causes are visible only to a client of both ledgers.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from math import inf
from typing import Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.ledger import Ledger
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.staleness import allow_stale
from p2pledger.market.conditions.cross_ledger import LedgerLink
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.responses.cross_ledger import LedgerLinkLine, LedgerLinks
from p2pledger.primitives.text.dates import time_text
from p2pledger.services.relay.views import hash_of, links_of

_VALID_S: Final = 1.0
"""How long a link that passed its checks is cached, so that successive earmarks share the queries."""


class LinkChecks:
    """Checks the links between ledgers, which are given by name."""

    def __init__(self, ledgers: Mapping[str, Ledger]) -> None:
        self._ledgers = ledgers
        self._labels = {hash_of(ledger.client): label for label, ledger in ledgers.items()}
        self._sound: dict[tuple[str, bytes], tuple[float, LedgerLinkLine]] = {}

    async def find_fault(self, on: str, source: bytes, deadline_ms: int = 0, *, is_fresh: bool = True) -> str:
        """Return why the ledger ``on`` would refuse proofs from ``source``, and the remedy, or else "".

        ``deadline_ms`` is that of a trade. Without ``is_fresh``, a link that was just found sound is not read again.
        """
        now_ms = await self._ledgers[on].clock_ms()
        until_s, link = self._sound.get((on, source), (-inf, None))
        if is_fresh or link is None or trio.current_time() >= until_s or _is_ending(link, now_ms, U64_MAX):
            self._sound.pop((on, source), None)
            with allow_stale():
                links = (await links_of(self._ledgers[on].client)).statement
                link, now_ms = _link_to(links, source), max(now_ms, links.time_ms)
                if link is None:
                    return self._sentence(on, source, "is missing", "create")
                if link.status != "live":
                    return self._sentence(on, source, f"is {link.status}")
                if source in self._labels and (fault := await self._fault(on, link, now_ms)):
                    return self._sentence(on, source, fault)
            self._sound[on, source] = trio.current_time() + _VALID_S, link
        if link.trusted_until_ms < now_ms:  # An idle ledger has no block that would show it.
            return self._sentence(on, source, "is lapsed")
        if _is_ending(link, now_ms, deadline_ms):
            lapse = f"lapses at {time_text(link.trusted_until_ms)}, before the trade's deadline"
            return f"{self._subject(on, source)} {lapse}; extend it by running a relayer: p2pledger link relay"
        return ""

    async def _fault(self, on: str, link: LedgerLinkLine, now_ms: int) -> str:
        """Compare a live link with the ledger that it describes."""
        label = self._labels[link.ledger]
        source = self._ledgers[label]
        if await predates_restart(self._ledgers[on].client, link, source.client):
            return f"predates the restart of {label}"
        with suppress(RequestFailed):  # The source's node has pruned the block, or has not reached it.
            if link.height and (await _header(source.client, link.height)).id != link.block:
                return f"has accepted a block that is not in the chain of {label}"
        if not link.height:  # No proof has tested the validators that the vote named.
            header = await _header(source.client, await source.client.final_height())
            is_named = header.height and (header.epoch == link.epoch or max(header.epoch, link.epoch) <= 1)
            if is_named and Validators(header.epoch, link.validators).hash != header.validators_hash:
                return f"does not name the validators of {label}"
        oldest_ms = now_ms - link.trust_period_s * 1_000
        if await source.clock_ms() < oldest_ms and (await links_of(source.client)).statement.time_ms < oldest_ms:
            return f"has too short a trust period: the clock of {label} is further behind than that"
        return ""

    def _subject(self, on: str, source: bytes) -> str:
        return f"the link of {on} to {self._labels.get(source, source.hex()[:16])}"

    def _sentence(self, on: str, source: bytes, fault: str, verb: str = "renew") -> str:
        commands = "p2pledger link describe, link propose and link vote"
        return f"{self._subject(on, source)} {fault}; a vote on {on} must {verb} it ({commands})"


def _is_ending(link: LedgerLinkLine, now_ms: int, deadline_ms: int) -> bool:
    """Return whether a link lapses before the deadline, and within a quarter of its trust period from now.

    A running relayer keeps three quarters of the period left, so this suggests that none is running.
    """
    return link.trusted_until_ms < min(deadline_ms, now_ms + link.trust_period_s * 1_000 // 4)


def _link_to(links: LedgerLinks, ledger: bytes) -> LedgerLinkLine | None:
    return next((line for line in links.lines if line.ledger == ledger), None)


async def predates_restart(target: Client, link: LedgerLinkLine, source: Client) -> bool:
    """Return whether the source has restarted by agreement since the target voted on this link."""
    if not (restarts := source.genesis.restarts):
        return False
    key = LedgerLink.key(link.ledger)
    try:
        before = (int.from_bytes(key) - 1).to_bytes(len(key))
        [(_, row)] = (await target.rows(int(Table.LEDGER_LINKS), after=before, limit=1)).lines
    except RequestFailed as error:
        if error.code != "not_entitled":
            raise
        # A closed network shows most readers only the view, which does not count the restarts.
        last = restarts[-1]
        return link.epoch < last.header.epoch or (
            link.epoch <= last.header.epoch + 1 and link.validators != last.validators.members
        )
    return LedgerLink.decode(row).restarts < len(restarts)


async def _header(client: Client, height: int) -> Header:
    return Block.decode((await client.block(height)).block).header
