"""Seeded sales of a bond on the securities ledger for money on the cash ledger, and books kept apart from both."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from random import Random
from typing import Final

from p2pledger.primitives.market.cross_ledger import CrossLeg, CrossTerms, LedgerPart
from p2pledger.primitives.names import asset_id, asset_text, genesis_account_id
from p2pledger.services.relay.clusters import CASH, SECURITIES
from p2pledger.services.relay.linked import LinkedLedgers
from p2pledger.services.relay.views import hash_of

BROKERS: Final = {genesis_account_id(f"broker-{number}"): f"broker-{number}" for number in range(1, 8)}
BOND: Final = asset_id("CND100000017@CSDC")
MONEY: Final = asset_id("CNY@ICBC")

Balances = Counter[tuple[str, bytes, bytes]]
"""Free units by ledger, account and asset."""


def sale(random: Random, linked: LinkedLedgers, deadline_ms: int, *, is_funded: bool = True) -> CrossTerms:
    """Return the terms of a random bond sale. ``parts`` has the securities ledger first, then the cash ledger."""
    seller, buyer = random.sample(list(BROKERS), 2)
    quantity = random.randint(1, 20)
    price = quantity * random.randint(9_900, 10_100) if is_funded else 10**12
    legs = {SECURITIES: CrossLeg(seller, buyer, BOND, quantity), CASH: CrossLeg(buyer, seller, MONEY, price)}
    parts = tuple(LedgerPart(hash_of(linked[on].client), (leg,)) for on, leg in legs.items())
    return CrossTerms(random.randbytes(16), deadline_ms, parts)


async def balances(linked: LinkedLedgers) -> Balances:
    found: Balances = Counter()
    for on, ledger in linked.ledgers.items():
        for account in BROKERS:
            for line in (await ledger.client.holdings(account)).lines:
                found[on, account, line.asset] = line.free
    return found


async def discrepancies(linked: LinkedLedgers, opening: Balances, settled: Iterable[CrossTerms]) -> list[str]:
    """Return the differences between both ledgers' balances and the expected ones.

    The expected balances are ``opening`` with both legs of each ``settled`` trade applied.
    """
    labels, expected = {hash_of(ledger.client): on for on, ledger in linked.ledgers.items()}, opening.copy()
    for part in (part for terms in settled for part in terms.parts):
        for leg in part.legs:
            expected[labels[part.ledger], leg.deliverer, leg.asset] -= leg.amount
            expected[labels[part.ledger], leg.receiver, leg.asset] += leg.amount
    found = await balances(linked)
    findings = [
        f"{on}: {BROKERS[account]} has {found[on, account, asset]} free units of {asset_text(asset)}, not {units}"
        for (on, account, asset), units in expected.items()
        if found[on, account, asset] != units
    ]
    for on, ledger in linked.ledgers.items():
        supply = await ledger.client.supply()
        findings += [f"{on}: {finding}" for finding in supply.findings]
        findings += [f"{on}: {asset_text(line.asset)} is still locked" for line in supply.lines if line.locked]
    return findings
