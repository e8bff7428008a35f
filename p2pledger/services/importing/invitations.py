"""Writes an invitation for each imported party whose registration waits for its own key."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from functools import partial

import trio

from p2pledger.client.access.invitations import Invitation, find_registration
from p2pledger.client.access.keyfiles import key_path
from p2pledger.client.api.drafting.posted import verified_operations
from p2pledger.client.api.preparing.names import rows_of_kind
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.cluster.status import invitation as fetch_network_file
from p2pledger.engine.ledger.parameters_in_force import KEYS
from p2pledger.engine.ledger.tables import ParameterRow, Table
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.services.importing.market import Market


async def write_invitations(market: Market, warn: Callable[[str], None]) -> dict[str, str]:
    """Write the files into the directory's folder ``invitations``, and return their paths by the parties' names.

    Where the parties could not connect to accept them, write none, and ``warn`` with the remedy.
    """
    invitations = [each async for each in _open_invitations(market)]
    if not invitations:
        return {}
    if not await _admits_invited_parties(market):
        warn(
            "no invitation was written, because only members can connect to this network. To admit the new parties,"
            " vote with 'p2pledger network proposal make --set party_access=1', and then import again"
        )
        return {}
    directory, paths = market.remote.directory, dict[str, str]()
    network = await fetch_network_file(directory)
    for each in sorted(invitations, key=lambda each: each.name):
        path = key_path(directory / "invitations", each.name).with_suffix(".invitation")
        await trio.to_thread.run_sync(each.save, path, network)
        paths[each.name] = str(path)
    return paths


async def _admits_invited_parties(market: Market) -> bool:
    """Return whether an account that is no member may connect to sign its registration (``serving/members.py``)."""
    genesis = market.client.genesis
    if genesis.profile == "public" or (genesis.application is not None and genesis.application.is_open):
        return True
    stored = (await rows_of_kind(market.client, Table.PARAMETERS)).get(KEYS["party_access"])
    if stored is None:  # A development cluster that has never had the parameter admits all accounts.
        return market.remote.institution is None
    return bool(ParameterRow.decode(stored).value)


async def _open_invitations(market: Market) -> AsyncIterator[Invitation]:
    for poster in market.own:
        try:
            drafts = await fetch_all_pages(partial(market.client.posted_drafts, poster))
        except RequestFailed as error:
            if error.code != "not_entitled":
                raise
            continue  # In a closed network the session reads as only one of the directory's parties.
        for line in drafts.statement.lines:
            if line.by == poster and line.status == "open":
                party = find_registration(verified_operations(line, line.id))
                if party and party.party in line.missing and party.party in market.listed:
                    yield Invitation(party.name, party.party, line.id)
