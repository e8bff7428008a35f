"""Holds a tenant's sessions to the FIX definitions that the members have voted for.

The vote is stored, so it also applies after a restart while no node answers.
"""

from __future__ import annotations

import logging
from typing import Final

import trio

from p2pledger.client.api.reading.queries import Queries
from p2pledger.primitives.market.definitions import FIX_BYLAW, Definition, find_objection
from p2pledger.services.definitions import fetch_definitions
from p2pledger.services.fix.dictionary import FIX44, FIX50SP2, FIXT11
from p2pledger.services.fix.gateway.tenant import Tenant

_POLL_S: Final = 2.0

_log: Final = logging.getLogger("p2pledger.fix")


def find_session_objection(tenant: Tenant, name: str) -> str:
    """Return why the vote excludes a session's dictionaries; empty if it does not."""
    config, voted = tenant.configs[name], tenant.records.voted_definitions()
    used = {FIX44 if config.settings.begin_string == FIX44 else FIX50SP2: ""}
    if FIX50SP2 in used and any(each.version == FIXT11 for each in voted):
        used[FIXT11] = ""
    used.update(config.definitions)
    objections = (
        find_objection(
            voted, Definition(version, digest), "transport_dictionary" if version == FIXT11 else "dictionary"
        )
        for version, digest in used.items()
    )
    return "; ".join(filter(None, objections))


async def apply_definitions(tenant: Tenant, client: Queries) -> None:
    """Read the vote, and log out the sessions that it excludes."""
    voted = await fetch_definitions(client, FIX_BYLAW)
    if voted != tenant.records.voted_definitions():
        with tenant.store.transaction():
            tenant.records.set_voted_definitions(voted)
    for name, session in tenant.sessions.items() if voted else ():
        if session.is_logged_on and (objection := find_session_objection(tenant, name)):
            _log.warning("%s: %s", name, objection)
            session.logout(objection)
            session.close(objection)


async def follow_definitions(tenant: Tenant, client: Queries) -> None:
    while True:
        await trio.sleep(_POLL_S)
        await apply_definitions(tenant, client)
