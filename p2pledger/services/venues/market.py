"""The ledger as a venue file sees it."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from p2pledger.client.api.party_cache import fetch_names, fetch_parties
from p2pledger.primitives.notation.values import Names
from p2pledger.services.importing.market import Market


class VenueMarket(Market):
    """It knows only the founders, the parties of local keys, and those that are looked up."""

    _is_complete = False

    @property
    def names(self) -> Names:
        return self._names

    async def _load_parties(self) -> None:
        founders = [member.account for member in self.client.genesis.members]
        await self.look_up([*founders, *self.remote.consortium.member_keys])

    async def look_up(self, keys: Iterable[str | bytes], leis: Iterable[str] = ()) -> None:
        """Read the parties with these accounts or LEIs, and those whose names look like these."""
        keys = [key for key in keys if key and key not in self.parties]
        self.parties |= await fetch_parties(self.client, keys, leis)
        new, old = await fetch_names(self.client, (), keys), self._names
        self._names = replace(new, accounts={**new.accounts, **old.accounts}, imitated={*new.imitated, *old.imitated})
        self._accounts = {**self._names.accounts, **self._accounts}

    async def account(self, column: str, name: str) -> bytes:
        if not (self._is_complete or self.find_party(name) or self._names.find_account(name)):
            planned, self._is_complete = self._accounts, True
            await super()._load_parties()  # The error suggests the nearest name.
            self._accounts |= planned
        return await super().account(column, name)
