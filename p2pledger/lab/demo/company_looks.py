"""The queries that a scenario can make about a company: its cap table and the views that declare ``facts``."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping
from decimal import Decimal
from functools import partial
from typing import Final, get_type_hints

from p2pledger.client.api.client import Client
from p2pledger.client.api.reading.cap_table import fetch_cap_table
from p2pledger.market.catalogue import FEATURES
from p2pledger.market.feature import View, texts_of
from p2pledger.primitives.decimals import EXACT


async def _viewed(view: View, client: Client, identifier: bytes) -> dict[str, str]:
    assert view.facts is not None
    return view.facts((await client.view(get_type_hints(view.respond)["return"], view.name, identifier)).statement)


async def _cap_table(client: Client, company: bytes) -> dict[str, str]:
    table, shares = (await fetch_cap_table(client, company)).statement, defaultdict[str, Decimal](Decimal)
    for stake in table.stakes:
        holder = stake.name or stake.account.hex()
        shares[holder] = EXACT.add(shares[holder], Decimal(stake.shares))
    holders = str(sum(map(bool, shares.values())))
    return {name: f"{amount:f}" for name, amount in shares.items()} | texts_of(table) | {"holders": holders}


VIEW_LOOKS: Final = {view.name: view for feature in FEATURES for view in feature.views if view.facts}
COMPANY_LOOKS: Final[Mapping[str, Callable[[Client, bytes], Awaitable[dict[str, str]]]]] = {
    **{name: partial(_viewed, view) for name, view in VIEW_LOOKS.items()},
    "cap_table": _cap_table,
}
"""The company queries by name. Each takes the one identifier or account that its ``look`` step names."""
