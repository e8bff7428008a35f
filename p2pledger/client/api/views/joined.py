"""The views of positions, tasks and other lists that are returned whole, however many pages they take."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final, cast

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.codec import Value
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.schema.field_types import Account, AssetName, Reference
lazy from p2pledger.primitives.responses.netting import Losses
lazy from p2pledger.primitives.responses.pages import (
    ActionsPage,
    BeneficiariesPage,
    BreaksPage,
    ContractsPage,
    IncomePage,
    InvestorPage,
    LossesPage,
    PositionsPage,
    TasksPage,
    merge_pages,
)
lazy from p2pledger.primitives.responses.views import (
    Actions,
    Beneficiaries,
    Breaks,
    Contracts,
    Income,
    Investor,
    Positions,
    Tasks,
)

_TRUNCATED_VIEWS: Final = ("actions", "breaks", "contracts", "income")
"""The views that cut their list off after ``_TRUNCATION_LIMIT`` lines, instead of refusing a long one."""
_TRUNCATION_LIMIT: Final = 1_000


class JoinedViews(Views):
    async def _fetch_whole_view[T](self, kind: type[T], page: type[Any], name: str, *arguments: Value) -> Viewed[T]:
        """Return a view's whole list, from one reply if it fits and else from all pages.

        The height is that of the last page.
        """
        try:
            ask = self._contracts(name, *arguments) if kind is Contracts else self.view(kind, name, *arguments)
            first = cast("Viewed[Any]", await ask)
            if name not in _TRUNCATED_VIEWS or len(first.statement.lines) < _TRUNCATION_LIMIT:
                return first
        except RequestFailed as refusal:
            if refusal.code != "too_large":
                raise
        answer = await self.view(page, f"{name}_page", *arguments, b"")
        pages, after = [answer.statement], b""
        while answer.statement.next:
            if answer.statement.next <= after:
                raise PeerFault(f"the cursor of the view {name}_page does not advance", code="malformed")
            after = answer.statement.next
            answer = await self.view(page, f"{name}_page", *arguments, after)
            pages.append(answer.statement)
        return replace(answer, statement=merge_pages(kind, pages))

    @checks_arguments
    async def positions(self, subject: Account) -> Viewed[Positions]:
        """Return the holdings of an account, or of all of a party's, by bucket, with the regulatory orders on them."""
        return await self._fetch_whole_view(Positions, PositionsPage, "positions", subject)

    @checks_arguments
    async def investor(self, reader: Account, party: Account) -> Viewed[Investor]:
        """Return an investor's holdings in all registers. ``reader`` is an entitled account of this client."""
        return await self._fetch_whole_view(Investor, InvestorPage, "investor", reader, party)

    @checks_arguments
    async def beneficiaries(self, reader: Account, account: Account, asset: AssetName) -> Viewed[Beneficiaries]:
        """Return the beneficiaries of an omnibus holding, for entitled readers."""
        return await self._fetch_whole_view(Beneficiaries, BeneficiariesPage, "look_through", reader, account, asset)

    @checks_arguments
    async def tasks(self, party: Account) -> Viewed[Tasks]:
        """Return a party's pending affirmations, holds and payments, with their deadlines."""
        return await self._fetch_whole_view(Tasks, TasksPage, "tasks", party)

    @checks_arguments
    async def breaks(self, asset: AssetName = b"", *, with_closed: bool = False) -> Viewed[Breaks]:
        """Return the mirrors (one or all) that disagree with their external registers.

        ``with_closed`` adds resolved breaks.
        """
        return await self._fetch_whole_view(Breaks, BreaksPage, "breaks", asset, with_closed)

    @checks_arguments
    async def actions(self, asset: AssetName) -> Viewed[Actions]:
        """Return an asset's corporate actions, with their payments, dates and next step."""
        return await self._fetch_whole_view(Actions, ActionsPage, "actions", asset)

    @checks_arguments
    async def income(self, party: Account) -> Viewed[Income]:
        """Return a party's entitlements from corporate actions that are announced but not yet paid."""
        return await self._fetch_whole_view(Income, IncomePage, "income", party)

    @checks_arguments
    async def losses(self, market: str, member: Account) -> Viewed[Losses]:
        """Return the claims on a defaulted member, and the amounts that its cover paid."""
        return await self._fetch_whole_view(Losses, LossesPage, "losses", market, member)

    @checks_arguments
    async def contracts(self, party: Account) -> Viewed[Contracts]:
        """Return the contracts of a party's accounts that have not ended, the next to be due first."""
        return await self._fetch_whole_view(Contracts, ContractsPage, "contracts", party)

    @checks_arguments
    async def contract(self, contract: Reference) -> Viewed[Contracts]:
        """Return one contract, ended or not."""
        return await self._contracts("contract", contract)

    async def _contracts(self, name: str, *arguments: Value) -> Viewed[Contracts]:
        """Ask the twin view, since a node of 0.7.0 reports the progress only there."""
        return await self.view(Contracts, f"{name}_with_progress", *arguments)
