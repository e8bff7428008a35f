"""The views of limits, and pre-trade checks."""

from __future__ import annotations

import struct
from collections.abc import Sequence

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.schema.field_types import Account, AssetName
lazy from p2pledger.primitives.responses.credit import MAX_CHECKS, ChecksAnswer, Limits


class CreditViews(Views):
    async def check_trades(
        self, venue: Account, accounts: Sequence[Account], assets: Sequence[AssetName], amounts: Sequence[int]
    ) -> ChecksAnswer:
        """Check before trading whether each account can deliver an amount at a venue. Nothing is reserved.

        The three columns have the same length, 1 to 256. Amounts are in smallest units. The checks are independent.
        """
        try:
            count = len(accounts)
            columns = b"".join(accounts), b"".join(assets), struct.pack(f">{count}Q", *amounts)
            fits = {len(venue), *map(len, accounts)} == {32} and set(map(len, assets)) == {16} and len(assets) == count
        except TypeError, struct.error:
            fits = False
        if not fits or count > MAX_CHECKS:
            raise RequestFailed(
                "check_trades cannot use these arguments",
                why=f"it takes a venue and three columns of the same length, 1 to {MAX_CHECKS}",
                hint="Accounts have 32 bytes and assets 16; amounts are integers from 0 to 2^64 - 1",
                code="bad_arguments",
            )
        answer = await self._query_and_decode(ChecksAnswer, "check", venue, *columns)
        if (len(answer.verdicts), len(answer.amounts)) != (count, 8 * count):
            raise self._protocol_error(f"the node's answer to {count} checks has the wrong number of results")
        return answer

    @checks_arguments
    async def limits(self, party: Account = b"", *, after: bytes = b"") -> Viewed[Limits]:
        """Return a page of up to 1,000 limits and committed positions: all, or those a party has or has granted."""
        return await self.view(Limits, "limits", party, after)
