"""Writes an invitation for each imported party whose registration waits for its own key."""

from __future__ import annotations

from collections.abc import AsyncIterator
from functools import partial

import trio

from p2pledger.client.access.invitations import Invitation, find_registration
from p2pledger.client.access.keyfiles import key_path
from p2pledger.client.api.drafting.posted import verified_operations
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.cluster.status import invitation as fetch_network_file
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.services.importing.market import Market


async def write_invitations(market: Market) -> dict[str, str]:
    """Write the files into the directory's folder ``invitations``, and return their paths by the parties' names."""
    invitations = [each async for each in _open_invitations(market)]
    if not invitations:
        return {}
    directory, paths = market.remote.directory, dict[str, str]()
    network = await fetch_network_file(directory)
    for each in sorted(invitations, key=lambda each: each.name):
        path = key_path(directory / "invitations", each.name).with_suffix(".invitation")
        await trio.to_thread.run_sync(each.save, path, network)
        paths[each.name] = str(path)
    return paths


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
