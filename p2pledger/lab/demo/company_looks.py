"""A scenario's looks at a company: its offerings, sales, votes, reorganisations and cap table, as texts by name."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import asdict
from decimal import Decimal
from typing import Any, Final

from p2pledger.client.api.cap_table import cap_table_of
from p2pledger.client.api.client import Client
from p2pledger.primitives.responses.offerings import Campaign, OfferingLine
from p2pledger.primitives.text.amounts import amount_text


def _texts(record: Any) -> dict[str, str]:
    return {name: value for name, value in asdict(record).items() if isinstance(value, str)}


async def _offering(client: Client, identifier: bytes) -> dict[str, str]:
    return _texts((await client.view(OfferingLine, "offering", identifier)).statement)


async def _campaign(client: Client, identifier: bytes) -> dict[str, str]:
    campaign = (await client.view(Campaign, "campaign", identifier)).statement
    return _texts(campaign.offering) | _texts(campaign)


async def _sale(client: Client, identifier: bytes) -> dict[str, str]:
    line = (await client.sale(identifier)).statement
    quantities = ("quantity", "sold", "consenting", "needed")
    return _texts(line) | {name: amount_text(getattr(line, name), line.decimals) for name in quantities}


async def _vote(client: Client, identifier: bytes) -> dict[str, str]:
    line, votes = (await client.vote(identifier)).statement, defaultdict[str, Decimal](Decimal)
    for each in line.classes:
        counts = [("eligible", each.eligible), ("present", each.present)]
        for name, amount in (*counts, *((one.choice, one.amount) for one in each.choices)):
            votes[name] += Decimal(amount).scaleb(-each.decimals)
    return {name: f"{amount:f}" for name, amount in votes.items()} | _texts(line)


async def _reorganisation(client: Client, identifier: bytes) -> dict[str, str]:
    return _texts((await client.reorganisation(identifier)).statement)


async def _cap_table(client: Client, company: bytes) -> dict[str, str]:
    table, shares = (await cap_table_of(client, company)).statement, defaultdict[str, Decimal](Decimal)
    for stake in table.stakes:
        shares[stake.name or stake.account.hex()] += Decimal(stake.shares)
    holders = str(sum(map(bool, shares.values())))
    return {name: f"{amount:f}" for name, amount in shares.items()} | _texts(table) | {"holders": holders}


COMPANY_LOOKS: Final[Mapping[str, Callable[[Client, bytes], Awaitable[dict[str, str]]]]] = {
    "offering": _offering,
    "campaign": _campaign,
    "sale": _sale,
    "vote": _vote,
    "reorganisation": _reorganisation,
    "cap_table": _cap_table,
}
"""Each takes the one identifier or account that its look names."""
