"""Refuses an issuer's announcement that repeats an earlier one, or that leaves out a register (``registers.py``).

A corporate action, an offering or a vote has no reference, so a job that ran twice would announce it twice. Two things
prevent that under every rules version, unless the author gives a salt:

- The salt follows from the terms, so equal announcements are one record, also in a race or as two drafts.
- An announcement beside a *twin*, such as a dividend with the same record date, needs its risk accepted. It may be a
  special dividend, but it may also be meant as a correction. An equal payment with a nearby record date is a twin too.
  A draft is compared again when it is sent, approved, or signed on the ledger.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import count
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from p2pledger.client.api.checks.open_actions import Action, decode_terms, fetch_open_actions
from p2pledger.client.api.checks.registers import (
    confirm_action,
    confirm_servicing,
    confirm_withdrawal,
    is_same_event,
    kind_text,
)
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.client.risks import Risk, confirm_risk
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.actions import AnnounceAction, ServiceBond, WithdrawAction
from p2pledger.primitives.market.ballots import CallVote
from p2pledger.primitives.market.offerings import OpenCampaign, OpenOffering
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.market.repeats import MAX_ENTRIES, announcement_salt
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.schema.amendments import with_guard, without_guard
from p2pledger.primitives.text.dates import day_text

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.primitives.schema.schemas import Operation

_Announcement = Action | OpenOffering | OpenCampaign | CallVote
_WITHOUT_EFFECT: Final = ("withdrawn", "void", "failed", "cancelled")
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
        if isinstance(operation, Action):
            await confirm_action(client, operation, operations)
        elif isinstance(operation, ServiceBond):
            await confirm_servicing(client, operation, operations)
        elif isinstance(operation, WithdrawAction):
            await confirm_withdrawal(client, operation, operations)
    return checked


async def _as_new(client: Client, announcement: _Announcement) -> Operation:
    """Return an announcement with the first salt of its terms whose record was not withdrawn."""
    for number in count():
        made = replace(announcement, salt=announcement_salt(announcement, number))
        subject, records = await _fetch_records(client, made)
        statuses = {record.id: record.status for record in records}
        if made.id not in statuses:
            break
        if statuses[made.id] not in _WITHOUT_EFFECT:
            hint = "Do not send it again. Only a further one with equal terms gets a salt of its own"
            what = f"{subject} was announced before, as {made.id.hex()[:16]}"
            raise InvalidInput(what, hint=hint, code="identifier_used")
    _confirm_twins(subject, records)
    if isinstance(made, AnnounceAction) and await client.signing_clock.is_in_force(Gate.GUARDED_AMENDMENTS):
        return with_guard(made, ())  # Otherwise a late copy would undo a correction.
    return made


async def confirm_drafted_announcements(client: Client, operations: Sequence[Operation]) -> None:
    """Raise InvalidInput ``risk_not_accepted`` for a draft beside a twin, which may have come after it was prepared."""
    for each in operations:
        if isinstance(each, _Announcement) and _has_derived_salt(each):
            subject, records = await _fetch_records(client, each)
            if all(record.id != each.id for record in records):  # Otherwise it is a correction, or has settled.
                _confirm_twins(subject, records)


def _has_derived_salt(announcement: _Announcement) -> bool:
    terms = without_guard(announcement) if announcement.amends else announcement
    return any(terms.salt == announcement_salt(terms, number) for number in range(MAX_ENTRIES))


def _confirm_twins(subject: str, records: Sequence[_Record]) -> None:
    if twins := [each.id.hex()[:16] for each in records if each.is_twin and each.status not in _WITHOUT_EFFECT]:
        confirm_risk(
            Risk.REPEATED_ACTION,
            f"{subject} may repeat {', '.join(twins)}, and both would take effect",
            "To correct it, withdraw or cancel it first. To add a further one, give it a salt of its own",
        )


async def _fetch_records(client: Client, terms: _Announcement) -> tuple[str, list[_Record]]:
    """Return a description of the announcement, and the records of its asset that it may repeat."""
    records = []
    if isinstance(terms, Action):
        [found] = (await fetch_open_actions(client, [terms.asset], terms.id)).values()
        records = [_Record(x.action, x.status, _is_twin(decode_terms(x), x.status, terms)) for x in found.lines]
        records += [_Record(terms.id, found.status, is_twin=False)] if found.status else []
        return f"the {kind_text(terms)} of {asset_text(terms.asset)} on {day_text(terms.record_day)}", records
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


def _is_twin(earlier: Action, status: str, terms: Action) -> bool:
    if is_same_event(earlier, terms):
        return terms.kind is not ReorganisationKind.TENDER or earlier.by == terms.by  # Rival offerors are no twins.
    # An announcement may be meant to correct the record date of a payment that has not reached it.
    return (
        isinstance(earlier, AnnounceAction)
        and isinstance(terms, AnnounceAction)
        and (status, earlier.kind, earlier.money) == ("announced", terms.kind, terms.money)
        and earlier.amount * terms.per == terms.amount * earlier.per
        and abs(earlier.record_day - terms.record_day) <= _MAX_MOVED_DAYS
    )


async def _fetch_lines(fetch_page: Any) -> Sequence[Any]:
    try:
        lines: Sequence[Any] = (await fetch_all_pages(fetch_page)).statement.lines
    except RequestFailed as refusal:
        if refusal.code != "unknown_asset":
            raise
        return ()
    return lines
