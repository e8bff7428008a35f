"""The checks of ``node doctor`` on what a network exposes."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import trio

from p2pledger.client.access.access_settings import ACCESS_PARAMETERS, describe_access
from p2pledger.client.access.consortium import load_genesis
from p2pledger.client.access.directory import CARD_FILE
from p2pledger.client.access.remote import RemoteNetwork
from p2pledger.client.api.preparing.names import rows_of_kind
from p2pledger.engine.ledger.parameters_in_force import KEYS
from p2pledger.engine.ledger.tables import ParameterRow, Table
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.errors import P2PLedgerError

_ANSWER_S: Final = 20.0


def access_checks(directory: Path | None) -> list[dict[str, Any]]:
    """Return who may read, who may issue and whether investors connect. These checks warn, and never fail.

    They apply to an institution that has joined a network. A local cluster keeps all keys in one directory anyway.
    """
    if directory is None or not (directory / CARD_FILE).is_file():
        return []
    try:
        genesis = load_genesis(directory)
    except P2PLedgerError:
        return []
    parameters, is_closed, source = genesis.parameters, bool(genesis.parameters.starts_closed), ""
    try:
        parameters, is_closed = trio.run(_fetch_settings, directory)
    except P2PLedgerError, trio.TooSlowError:
        source = " (in the genesis; no node answers)"
    return [
        {"name": one.subject, "ok": True, "warning": one.is_exposed, "found": one.effect + source, "advice": one.remedy}
        for one in describe_access(genesis.profile, parameters, is_closed=is_closed)
    ]


async def _fetch_settings(directory: Path) -> tuple[Parameters, bool]:
    """Return the parameters with the access settings in force, and whether the network is closed."""
    with trio.fail_after(_ANSWER_S):
        async with RemoteNetwork(directory).connect() as client:
            rows = await rows_of_kind(client, Table.PARAMETERS)
            stored = [name for name in ACCESS_PARAMETERS if KEYS[name] in rows]
            values = {name: ParameterRow.decode(rows[KEYS[name]]).value for name in stored}
            return replace(client.genesis.parameters, **values), (await client.readers()).statement.is_closed
