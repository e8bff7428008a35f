"""Derives the FIX gateway's configuration from a venue file.

``[gateway]`` has the settings of the gateway's own file, and a venue's ``fix`` table those of its tenant.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, Final

from p2pledger.client.access.keyfiles import key_path
from p2pledger.primitives.errors import BadConfiguration, InvalidInput
from p2pledger.services.fix.gateway.config import Config, config_of, load_config
from p2pledger.services.venues.file import Problem, VenueEntry, VenueFile, read_venue_file

_DICTIONARIES: Final = ("dictionary", "transport_dictionary")


def gateway_config(file: VenueFile, venues: Iterable[VenueEntry]) -> Config:
    """Return the configuration with these venues as tenants. Raises BadConfiguration."""
    if "tenants" in file.gateway:
        raise BadConfiguration(
            "[gateway] must not list tenants: each venue's fix table defines one", where=str(file.path)
        )
    return config_of({**file.gateway, "tenants": [_tenant(file, each) for each in venues]}, file.path)


def served_config(path: Path) -> tuple[Config, list[str]]:
    """Read a gateway's own file, or a venue file. Also return the venues that are left out for lack of their keys."""
    try:
        file = read_venue_file(path)
    except InvalidInput:
        return load_config(path), []
    if not file.venues:
        return load_config(path), []
    if file.problems:
        raise BadConfiguration(str(file.problems[0]), where=str(path))
    tenants = gateway_config(file, venues := [each for each in file.venues.values() if each.fix]).tenants
    absent = [tenant.party for tenant in tenants if not tenant.key.exists()]
    if len(absent) == len(tenants):
        raise BadConfiguration("no venue's key is available here", where=str(tenants[0].key))
    return gateway_config(file, [each for each in venues if each.name not in absent]), absent


def gateway_problems(file: VenueFile, venues: Iterable[VenueEntry]) -> Iterator[Problem]:
    """Yield the faults of the ``fix`` tables. Dictionaries are not read: only the gateway's machine needs them."""
    owners: dict[str, str] = {}
    for entry in (each for each in venues if each.fix):
        tenant = _tenant(file, entry)
        if isinstance(sessions := tenant.get("sessions"), list) and all(isinstance(one, dict) for one in sessions):
            tenant["sessions"] = [{key: one[key] for key in one if key not in _DICTIONARIES} for one in sessions]
        try:
            [checked] = config_of({**file.gateway, "tenants": [tenant]}, file.path).tenants
        except BadConfiguration as error:
            error.where = error.where.removeprefix(str(file.path)).replace(", tenant 1", "").lstrip(", ")
            yield Problem(entry.name, "fix", str(error))
        else:
            if (owner := owners.setdefault(checked.comp_id, entry.name)) != entry.name:
                yield Problem(entry.name, "fix.comp_id", f"venue {owner} has the same value")


def _tenant(file: VenueFile, entry: VenueEntry) -> dict[str, Any]:
    """Return a venue's tenant. The CompID defaults to the MIC, and the key to the venue's in the ledger's directory."""
    defaults = {"comp_id": entry.mic or entry.name}
    if isinstance(ledger := file.gateway.get("ledger"), dict) and isinstance(ledger.get("directory"), str):
        defaults["key"] = str(key_path(Path(ledger["directory"]) / "keys", entry.name))
    return {**defaults, **entry.fix, "party": entry.name}
