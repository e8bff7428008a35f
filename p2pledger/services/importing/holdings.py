"""Checks and enters opening holdings, which their issuer issues.

Their markers (``primitives/market/opening_holdings.py``) show whether a row was imported, and with which quantity.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Final

from p2pledger.client.api.outcomes import Outcome
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.transactions import Open, Transaction
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.opening_holdings import opening_operations
from p2pledger.primitives.names import AssetKind, asset_text, opened_account_id
from p2pledger.primitives.reasons import Reason
from p2pledger.services.importing.arithmetic import StatedAmounts
from p2pledger.services.importing.mapping import Format
from p2pledger.services.importing.market import Market, Position, description_key, units
from p2pledger.services.importing.quantities import resolve_holding
from p2pledger.services.importing.report import MAX_LISTED, Problem
from p2pledger.services.importing.sending import Job, Sender, refusal
from p2pledger.services.importing.staging import BadCell, Row, Staging, State

_CHANGED: Final = (
    "this holding was already imported with a different quantity. An import never changes existing entries"
)


def _marker_account(marker: Open) -> bytes:
    return opened_account_id(marker.opener, marker.salt, marker.policy.values())


class Holdings:
    """The opening holdings of an import. After ``check``, a row's data are its account, asset and units."""

    def __init__(self, market: Market, staging: Staging, format: Format) -> None:
        self._market, self._staging, self._format = market, staging, format
        self._issued = {asset: line.issued for asset, line in market.assets.items()}
        self._repeats: list[Row] = []
        self._unconfirmed: list[Problem] = []
        self._unconfirmed_count = 0
        self._converted_count = 0

    def stated(self, *states: State) -> dict[Position, int]:
        """Return the opening units that the rows in these states give, by account and asset."""
        return {row.data[:2]: row.data[2] for row in self._staging.rows("holdings", *states)}

    async def check(self) -> None:
        await self._staging.check("holdings", self._check, self._prefetch)
        await self._market.prefetch(())  # Later checks must see what other imports have entered since.

    async def _prefetch(self, page: list[Row]) -> None:
        """Read the policies and the markers that the rows' checks will probably ask for."""
        market = self._market
        accounts = market.accounts_without_policy(row.data[0] for row in page)
        for party, code, quantity, *_ in (row.data for row in page):
            account, line = market.known_account(party), market.sole_asset(code)
            if account and line and market.absent.isdisjoint((account, line.asset)):
                with suppress(BadCell, ValueError):
                    markers = opening_operations(line.issuer, account, line.asset, units("quantity", quantity, line))
                    accounts += map(_marker_account, markers[:2])
        await market.prefetch(accounts)

    def warnings(self) -> Iterator[str]:
        """Yield warnings about the accepted rows whose numbers do not confirm their quantities."""
        yield from map(str, self._unconfirmed)
        if more := self._unconfirmed_count - len(self._unconfirmed):
            yield f"further holdings that are already imported, but not confirmed by their rows: {more:,}"
        if self._converted_count:
            cause = "because the market value is in another currency than the price"
            yield f"holdings whose quantity is not checked, {cause}: {self._converted_count:,}"

    async def _check(self, row: Row) -> None:
        market, (party, code, quantity, amounts, is_template, money_fault) = self._market, row.data
        market.note_instrument(code)
        account, line = await market.account("party", party), market.asset("instrument", code)
        asset, doubt = line.asset, None
        if line.kind == AssetKind.MONEY and money_fault:
            raise BadCell("quantity", money_fault)
        if line.kind == AssetKind.SECURITY and not quantity.startswith("-"):
            stated, quotation = StatedAmounts(*amounts), await market.quotation(asset)
            legs = resolve_holding(stated, self._format, quotation, is_template=is_template)
            quantity, doubt = legs.quantity, legs.doubt
            self._converted_count += stated.is_value_converted and not doubt
        try:
            amount = units("quantity", quantity, line)
        except BadCell as bad:
            raise (BadCell(*doubt) if doubt else bad) from None
        self._staging.claim("holdings", account + asset, row, "party and instrument")
        row = row._replace(data=(account, asset, amount))
        await market.read_policy(line.issuer)
        if await self._is_imported(account, asset):
            if not await self._is_imported(account, asset, amount):
                raise BadCell(*doubt or ("quantity", _CHANGED))
            if doubt:  # An earlier release may have misread the row in the same way.
                self._record_unconfirmed(row, *doubt)
            return self._staging.rewrite(row, row.data, State.PRESENT)
        if doubt:
            raise BadCell(*doubt)
        for other in market.namesakes(code):
            if other != asset and await self._is_imported(account, other):
                cause = f"this party's {code} was imported as {asset_text(other)}"
                raise BadCell("instrument", f"{cause}. For a further holding, write {asset_text(asset)}")
        self._issued[asset] = self._issued.get(asset, 0) + amount
        if self._issued[asset] > U64_MAX:
            raise BadCell("quantity", f"all holdings of {market.asset_label(asset)} together exceed 64 bits")
        if amount and len(market.namesakes(asset_text(asset)[:12])) == 1:  # The ledger adds up several registers.
            described = await market.description(asset)
            if described and 0 < described.issue_size < self._issued[asset] - line.redeemed:
                size = market.amount(asset, described.issue_size)
                raise BadCell("quantity", f"with this row, all holdings together exceed the issue size, {size}")
        return self._staging.rewrite(row, row.data, State.NEW if amount else State.PRESENT)

    def _record_unconfirmed(self, row: Row, column: str, cause: str) -> None:
        self._unconfirmed_count += 1
        if len(self._unconfirmed) < MAX_LISTED:
            remark = f"check this holding, which is already imported: {cause}"
            self._unconfirmed.append(self._staging.describe(row, column, remark))

    async def check_empty(self, opening: Mapping[Position, int]) -> None:
        """Fail the new opening holdings of accounts that already hold the asset from outside the files.

        ``opening`` has the ledger's holdings without the effect of the files' trades.
        """
        for row in self._staging.rows("holdings", State.NEW):
            account, asset, _ = row.data
            if not opening.get((account, asset)):
                continue
            if await self._is_imported(*row.data):  # A run that was killed has sent it just before.
                self._staging.mark(row, State.PRESENT)
            else:
                holds = (
                    f"{self._market.name(account)} already has {self._market.asset_label(asset)} from outside the files"
                )
                self._staging.fail(row, "quantity", f"{holds}, so this cannot be an opening holding")

    async def enter(self, sender: Sender) -> None:
        pages = (list(map(self._job, page)) for page in self._staging.pages("holdings", State.NEW))
        await sender.enter(pages, self._done, self._compare_repeats)

    async def _compare_repeats(self) -> None:
        """Check the quantities of the holdings that another import has entered since ``check``."""
        while self._repeats:
            row = self._repeats.pop()
            if await self._is_imported(*row.data):
                self._staging.mark(row, State.PRESENT)
            else:
                self._staging.fail(row, "quantity", _CHANGED)

    def _job(self, row: Row) -> Job:
        account, asset, amount = row.data
        issuer = self._market.assets[asset].issuer
        operations = opening_operations(issuer, account, asset, amount)
        return Job(row, operations[0].salt, operations, (issuer,), (account, asset, description_key(asset)))

    def _done(self, job: Job, outcome: Outcome) -> None:
        if outcome.ok:
            self._staging.mark(job.row, State.ENTERED)
        elif outcome.code == Reason.ACCOUNT_EXISTS:
            self._repeats.append(job.row)
        else:
            self._staging.fail(job.row, "", refusal(outcome, self._market))

    async def _is_imported(self, account: bytes, asset: bytes, amount: int | None = None) -> bool:
        """Return whether a holding is known to be imported: with this amount, or with any if that is None."""
        market = self._market
        if account in market.absent or asset in market.absent:
            return False
        issuer = await market.read_policy(market.assets[asset].issuer)
        for_any, for_amount, _ = opening_operations(issuer, account, asset, amount or 0)
        marker = for_any if amount is None else for_amount
        try:
            await market.party(_marker_account(marker))
        except RequestFailed as error:
            if error.code != "unknown_account":
                raise
            if not market.keys_of(issuer) or await market.sees_holding(account, asset):
                return False
            return await self._simulate_marker(marker)
        return True

    async def _simulate_marker(self, marker: Open) -> bool:
        """Return whether a marker exists that is hidden from this session, by a simulation that the issuer signs.

        The transaction repeats the marker, so it fails even if a node submits it.
        """
        market, client = self._market, self._market.client
        payer, until = market.own[0], await client.next_valid_until(is_cached=False)
        trial = Transaction(client.genesis.network_id, until, os.urandom(16), payer, (marker, marker), 2 * market.fee)
        keys = [key for account in {payer, marker.opener} for key in market.keys_of(account)]
        answer = await client.simulate(trial.sign(keys))
        return (answer.code, answer.operation) == (Reason.ACCOUNT_EXISTS, 0)
