"""Refuses an issuer's announcement that repeats an earlier one, or a reorganisation that leaves out a register.

A corporate action, an offering or a vote has no reference, so a job that ran twice would announce it twice. Two things
prevent that under every rules version, unless the author gives a salt:

- The salt follows from the terms, so equal announcements are one record, also in a race or as two drafts.
- An announcement beside a *twin*, such as a dividend with the same record date, needs its risk accepted. It may be a
  special dividend, but it may also be meant as a correction. An equal payment with a nearby record date is a twin too.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import count
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeAlias

from p2pledger.client.api.checks.upgrade_risks import confirm_risk
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.actions import AnnounceAction
from p2pledger.primitives.market.ballots import CallVote
from p2pledger.primitives.market.offerings import OpenCampaign, OpenOffering
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, ReorganisationKind
from p2pledger.primitives.market.repeats import announcement_salt
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.schema.amendments import with_guard
from p2pledger.primitives.text.dates import day_text

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.primitives.responses.views import ActionLine
    from p2pledger.primitives.schema.forms import Operation

_Action: TypeAlias = AnnounceAction | AnnounceReorganisation
_Announcement: TypeAlias = _Action | OpenOffering | OpenCampaign | CallVote
_WITHOUT_EFFECT: Final = ("withdrawn", "void", "failed", "cancelled")
_OWN_TO_A_REGISTER: Final = (ReorganisationKind.TENDER, ReorganisationKind.PARTIAL_CALL)
_CHANGE_THE_UNIT: Final = (ReorganisationKind.SPLIT, ReorganisationKind.STOCK_DIVIDEND)
_MAX_REGISTERS: Final = 256
_MAX_MOVED_DAYS: Final = 20
"""Equal payments whose record dates are further apart are regular ones, such as monthly coupons."""


class _Record(NamedTuple):
    """An action, offering or vote of the asset that an announcement names."""

    id: bytes
    status: str
    is_twin: bool


async def with_checked_announcements(
    client: Client, operations: Sequence[Operation], written: Sequence[Mapping[str, Any]]
) -> list[Operation]:
    """Return the operations of one transaction, with derived salts for announcements whose fields give none.

    Raises InvalidInput ``identifier_used`` for a repeat, or ``risk_not_accepted``.
    """
    checked = []
    for operation, fields in zip(operations, written, strict=True):
        if isinstance(operation, _Announcement) and "salt" not in fields:
            checked.append(await _as_new(client, operation))
        else:
            checked.append(operation)
        if isinstance(operation, AnnounceReorganisation) and operation.kind not in _OWN_TO_A_REGISTER:
            await _confirm_registers(client, operation, operations)
    return checked


async def _as_new(client: Client, announcement: _Announcement) -> Operation:
    """Return an announcement with the first salt of its terms whose record was not withdrawn."""
    subject, records = await _fetch_records(client, announcement)
    statuses = {record.id: record.status for record in records}
    for number in count():
        made = replace(announcement, salt=announcement_salt(announcement, number))
        if made.id not in statuses:
            break
        if statuses[made.id] not in _WITHOUT_EFFECT:
            hint = "Do not send it again. Only a further one with equal terms gets a salt of its own"
            what = f"{subject} was announced before, as {made.id.hex()[:16]}"
            raise InvalidInput(what, hint=hint, code="identifier_used")
    if twins := [each.id.hex()[:16] for each in records if each.is_twin and each.status not in _WITHOUT_EFFECT]:
        confirm_risk(
            f"{subject} may repeat {', '.join(twins)}, and both would take effect",
            "To correct it, withdraw or cancel it first. To add a further one, give it a salt of its own",
        )
    if isinstance(made, AnnounceAction) and await client.signing_clock.is_in_force(Gate.GUARDED_AMENDMENTS):
        return with_guard(made, ())  # Otherwise a late copy would undo a correction.
    return made


async def _fetch_records(client: Client, terms: _Announcement) -> tuple[str, list[_Record]]:
    """Return a description of the announcement, and the records of its kind that its asset has."""
    records = []
    if isinstance(terms, _Action):
        for line in await _fetch_actions(client, terms.asset):
            is_twin = _is_same_event(line, terms) or _is_moved_payment(line, terms)
            if is_twin and terms.kind is ReorganisationKind.TENDER:  # Rival offerors are no twins.
                is_twin = (await client.reorganisation(line.action)).statement.by == terms.by
            records.append(_Record(line.action, line.status, is_twin))
        return f"the {_kind_text(terms)} of {asset_text(terms.asset)} on {day_text(terms.record_day)}", records
    if isinstance(terms, CallVote):
        for vote in await _fetch_lines(partial(client.votes, terms.assets[0])):
            is_twin = (vote.question, vote.record_day) == (terms.question, terms.record_day)
            records.append(_Record(vote.vote, vote.status, is_twin))
        return f"a vote on this question with the record date {day_text(terms.record_day)}", records
    method = (terms.offering() if isinstance(terms, OpenCampaign) else terms).method.name.lower()
    own = terms.registration, isinstance(terms, OpenCampaign), method
    for each in await _fetch_lines(partial(client.offerings, terms.security)):
        records.append(_Record(each.offering, each.status, (each.registration, each.is_campaign, each.method) == own))
    return f"offering {terms.registration} of {asset_text(terms.security)}", records


async def _confirm_registers(client: Client, action: AnnounceReorganisation, together: Sequence[Operation]) -> None:
    """Refuse a reorganisation that another register of its security lacks, unless the risk is accepted.

    A split matters even to an empty register, whose later units would count in the old size.
    """
    instrument, changes_unit = action.asset[:12], action.kind in _CHANGE_THE_UNIT
    covered = {
        each.asset
        for each in together
        if isinstance(each, AnnounceReorganisation) and (each.kind, each.record_day) == (action.kind, action.record_day)
    }
    lacking = []
    for other in (await client.assets(after=instrument + bytes(4), limit=_MAX_REGISTERS)).lines:
        is_sibling = other.asset[:12] == instrument and other.kind == AssetKind.SECURITY and other.asset not in covered
        if is_sibling and (changes_unit or other.issued > other.redeemed):
            lines = await _fetch_actions(client, other.asset)
            if not any(_is_same_event(line, action) and line.status not in _WITHOUT_EFFECT for line in lines):
                lacking.append(asset_text(other.asset))
    if lacking:
        confirm_risk(
            f"no {_kind_text(action)} on {day_text(action.record_day)} is announced for {', '.join(lacking)}, "
            "so its units would differ from those of the same security here",
            "Announce it for all registers in one transaction, or accept the risk and announce the others next",
        )


def _is_same_event(line: ActionLine, terms: _Action) -> bool:
    return (line.kind, line.record_day) == (terms.kind.name.lower(), terms.record_day)


def _is_moved_payment(line: ActionLine, terms: _Action) -> bool:
    """Return whether an announcement may be meant to correct the record date of a payment that has not reached it."""
    return (
        isinstance(terms, AnnounceAction)
        and (line.status, line.kind, line.money) == ("announced", terms.kind.name.lower(), terms.money)
        and line.amount * terms.per == terms.amount * line.per
        and abs(line.record_day - terms.record_day) <= _MAX_MOVED_DAYS
    )


def _kind_text(terms: _Action) -> str:
    return terms.kind.name.lower().replace("_", " ")


async def _fetch_actions(client: Client, asset: bytes) -> Sequence[ActionLine]:
    try:
        return (await client.actions(asset)).statement.lines
    except RequestFailed as refusal:
        if refusal.code != "unknown_asset":  # The same transaction may define it.
            raise
        return ()


async def _fetch_lines(fetch_page: Any) -> Sequence[Any]:
    try:
        lines: Sequence[Any] = (await fetch_all_pages(fetch_page)).statement.lines
    except RequestFailed as refusal:
        if refusal.code != "unknown_asset":
            raise
        return ()
    return lines
