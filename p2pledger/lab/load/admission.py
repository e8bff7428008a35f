"""The steps that the test security needs before it can be issued on a network with ``accredited_issuers``."""

from __future__ import annotations

import shlex
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from p2pledger.client.api.client import Client
from p2pledger.client.api.preparing.names import rows_of_kind
from p2pledger.engine.ledger.parameters_in_force import KEYS
from p2pledger.engine.ledger.tables import ParameterRow, Table
from p2pledger.market.conditions.instruments import Accreditation, InstrumentRow, holds_until
from p2pledger.primitives.market.instruments import InstrumentStatus
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.notation.options import options_for

_SETUP_MS: Final = 120_000
"""How long an accreditation must still last, so that a run can fund its accounts."""
_REFERENCE_DATA: Final = {
    "nature": "native",
    "cfi": "ESVUFR",
    "ticker": "ZZLOADTEST",
    "currency": "XTS",
    "issue_size": "any",
    "issue_day": "2020-01-01",
    "maturity_day": "none",
    "governing_law": "none",
}


@dataclass(frozen=True, slots=True)
class AdmissionStep:
    """An operation of the member, and the command by which somebody else would send it."""

    description: str
    operation: str
    command: str
    fields: Mapping[str, str]


async def missing_admission(client: Client, member: str, account: bytes, asset: str) -> list[AdmissionStep]:
    """Return what the member must still do to issue its test security; nothing if the network needs no description."""
    instrument = (await rows_of_kind(client, Table.INSTRUMENTS)).get(asset_id(asset))
    setting = (await rows_of_kind(client, Table.PARAMETERS)).get(KEYS["accredited_issuers"])
    if instrument is None and not (setting and ParameterRow.decode(setting).value):
        return []
    steps = []
    accreditation = (await rows_of_kind(client, Table.ACCREDITATIONS)).get(account)
    needed_until_ms = time.time_ns() // 1_000_000 + client.signing_clock.ahead_ms() + _SETUP_MS
    if accreditation is None or not holds_until(Accreditation.decode(accreditation).until_ms, needed_until_ms):
        fields = {"by": member, "issuer": member, "until_ms": "1h"}
        steps.append(AdmissionStep(f"accrediting {member} for an hour", "accredit", "party accredit", fields))
    if instrument is None:
        fields = {"by": member, "asset": asset, **_REFERENCE_DATA}
        steps.append(AdmissionStep(f"describing {asset}", "describe", "asset describe", fields))
    if instrument is None or InstrumentRow.decode(instrument).status is not InstrumentStatus.ACTIVE:
        fields = {"by": member, "asset": asset, "status": "active"}
        steps.append(AdmissionStep(f"activating {asset}", "set_status", "asset set-status", fields))
    return steps


def admission_hint(steps: Sequence[AdmissionStep]) -> str:
    """Return the commands of these steps, each on a line of its own."""
    hint, lines = "Repeat this after the following commands", []
    for step in steps:
        fields = dict(step.fields)
        if step.operation == "accredit":
            fields["by"] = "AUTHORITY"
            hint += ". AUTHORITY is a depository, a regulator or an operator, and runs the first"
        lines.append(f"    p2pledger {step.command} {shlex.join(options_for(step.operation, fields))}")
    return "\n".join([f"{hint}:", *lines])
