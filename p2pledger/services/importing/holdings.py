"""Checks and enters opening holdings, which their issuer issues.

An issue has no identifier, so the ledger would repeat it. Its transaction therefore also opens two *marker* accounts,
for which no key can sign. The identifier of the first follows from holder and asset: the ledger refuses to open it
again, and with it the second issue, whatever its retention. The second also depends on the quantity, and so shows
whether the row has changed.
"""

from __future__ import annotations

from collections.abc import Mapping

from p2pledger.client.api.client import Outcome, RequestFailed
from p2pledger.primitives.chain.transactions import Issue, Open
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.names import AssetKind, asset_text, opened_account_id
from p2pledger.primitives.policies import SUSPENDED_POLICY
from p2pledger.primitives.reasons import Reason
from p2pledger.services.importing.arithmetic import StatedAmounts
from p2pledger.services.importing.mapping import Format
from p2pledger.services.importing.market import Market, Position, units
from p2pledger.services.importing.quantities import resolve_holding
from p2pledger.services.importing.sending import Job, Sender, refusal, salt_of
from p2pledger.services.importing.staging import BadCell, Row, Staging, State


class Holdings:
    """The opening holdings of an import. After ``check``, a row's data are its account, asset and units."""

    def __init__(self, market: Market, staging: Staging, format: Format) -> None:
        self._market, self._staging, self._format = market, staging, format
        self._issued = {asset: line.issued for asset, line in market.assets.items()}

    def stated(self, *states: State) -> dict[Position, int]:
        """Return the opening units that the rows in these states give, by account and asset."""
        return {row.data[:2]: row.data[2] for row in self._staging.rows("holdings", *states)}

    async def check(self) -> None:
        await self._staging.check("holdings", self._check)

    async def _check(self, row: Row) -> None:
        market, (party, code, quantity, amounts, is_template, money_fault) = self._market, row.data
        account, line = await market.account("party", party), market.asset("instrument", code)
        asset, doubt = line.asset, None
        if line.kind == AssetKind.MONEY and money_fault:
            raise BadCell("quantity", money_fault)
        if line.kind == AssetKind.SECURITY and not quantity.startswith("-"):
            stated, quotation = StatedAmounts(*amounts), await market.quotation(asset)
            quantity, _, doubt, _ = resolve_holding(stated, self._format, quotation, is_template=is_template)
        try:
            amount = units("quantity", quantity, line)
        except BadCell as bad:
            raise (BadCell(*doubt) if doubt else bad) from None
        self._staging.claim("holdings", account + asset, row, "party and instrument")
        row = row._replace(data=(account, asset, amount))
        await market.read_policy(line.issuer)
        first, second = self._markers(row)
        if not market.absent.intersection((account, asset)) and await self._exists(first):
            if not await self._exists(second):
                cause = "this holding was already imported with a different quantity"
                raise BadCell(*doubt or ("quantity", f"{cause}. An import never changes existing entries"))
            return self._staging.rewrite(row, row.data, State.PRESENT)
        if doubt:
            raise BadCell(*doubt)
        for other in () if account in market.absent else market.namesakes(code):
            if other != asset and await self._exists(self._markers(row._replace(data=(account, other, amount)))[0]):
                cause = f"this party's {code} was imported as {asset_text(other)}"
                raise BadCell("instrument", f"{cause}. For a further holding, write {asset_text(asset)}")
        self._issued[asset] = self._issued.get(asset, 0) + amount
        if self._issued[asset] > U64_MAX:
            raise BadCell("quantity", f"all holdings of {asset_text(asset)} together exceed 64 bits")
        return self._staging.rewrite(row, row.data, State.NEW if amount else State.PRESENT)

    async def check_empty(self, opening: Mapping[Position, int]) -> None:
        """Fail the new opening holdings of accounts that already hold the asset from outside the files.

        ``opening`` has the ledger's holdings without the effect of the files' trades.
        """
        for row in self._staging.rows("holdings", State.NEW):
            account, asset, _ = row.data
            if not opening.get((account, asset)):
                continue
            if await self._exists(self._markers(row)[1]):  # A run that was killed has sent it just before.
                self._staging.mark(row, State.PRESENT)
            else:
                holds = f"{self._market.name(account)} already has {asset_text(asset)} from outside the files"
                self._staging.fail(row, "quantity", f"{holds}, so this cannot be an opening holding")

    async def enter(self, sender: Sender) -> None:
        await sender.enter(
            (list(map(self._job, page)) for page in self._staging.pages("holdings", State.NEW)), self._done
        )

    def _job(self, row: Row) -> Job:
        (account, asset, amount), markers = row.data, self._markers(row)
        operations = (*markers, Issue(asset, account, amount))
        return Job(row, markers[0].salt, operations, (markers[0].opener,), (account, asset))

    def _done(self, job: Job, outcome: Outcome) -> None:
        if outcome.code in (Reason.OK, Reason.ACCOUNT_EXISTS):
            self._staging.mark(job.row, State.ENTERED if outcome.ok else State.PRESENT)
        elif outcome.code == Reason.NOT_ACCREDITED:
            how = "Its depository runs 'p2pledger party accredit', 'asset describe' and 'asset set-status'"
            self._staging.fail(job.row, "", f"{refusal(outcome).rstrip('.')}. {how}. Then import again")
        else:
            self._staging.fail(job.row, "", refusal(outcome))

    def _markers(self, row: Row) -> tuple[Open, Open]:
        issuer = self._market.assets[row.data[1]].issuer
        return (
            Open(issuer, salt_of("holding", *row.data[:2]), SUSPENDED_POLICY),
            Open(issuer, salt_of("holding", *row.data), SUSPENDED_POLICY),
        )

    async def _exists(self, marker: Open) -> bool:
        try:
            await self._market.client.party(opened_account_id(marker.opener, marker.salt, marker.policy.values()))
        except RequestFailed as error:
            if error.code != "unknown_account":
                raise
            return False
        return True
