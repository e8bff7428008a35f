"""Posted drafts, for the accounts that posted them or are asked to sign."""

from __future__ import annotations

from collections.abc import Iterator
from heapq import merge
from operator import itemgetter
from typing import Final

from p2pledger.market.conditions.rulebook import name_of
from p2pledger.market.features.drafts.rules import DraftRow, DraftStatus, drafts_of, signed_by, with_other_routes
from p2pledger.market.reading.access import NoView, Reading, optional
from p2pledger.market.reading.terms import terms_text, units_text
from p2pledger.primitives.chain.transactions import Issue, Open, decode_operation
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.market.drafts import StampDraft, without_stamp
from p2pledger.primitives.market.instructions import Instruct
from p2pledger.primitives.market.opening_holdings import find_opening_issue
from p2pledger.primitives.responses.keys import DraftLine, DraftList
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.primitives.text.display import escape_invisible

_PAGE_BYTES: Final = 262_144
_LINE_BYTES: Final = 1_024
"""The estimated size in bytes of one draft in a response, without its operations."""
_MAX_NAMED: Final = 3
_OPENING_CODES: Final = (Open.code, Open.code, Issue.code)
NOTICE_MS: Final = 3 * DAY_MS
"""How long after its deadline a failed draft or approval request is listed. No operation dismisses the task."""


def posted_draft(read: Reading, fields: Fields) -> DraftLine:
    """A draft on the ledger: its operations, its deadline, who has signed and who is missing."""
    identifier = fields.binary("draft", 32)
    row = read.books.row(DraftRow, DraftRow.key(identifier))
    if row is None or not read.scope.may_read_any(row.concerned):
        raise NoView("unknown_draft", f"there is no draft {identifier.hex()} that this key may read")
    return _line(read, identifier, row)


def posted_drafts(read: Reading, fields: Fields) -> DraftList:
    """The drafts on the ledger that a party has posted or is asked to sign, with those that ended lately."""
    accounts, after = read.accounts_for("the drafts of", fields.binary("party", 32)), optional(fields, "after")
    lines: list[DraftLine] = []
    size = 0
    for identifier, row in merge(*(drafts_of(read.books, one, after) for one in accounts), key=itemgetter(0)):
        if lines and lines[-1].id == identifier:
            continue
        if size >= _PAGE_BYTES:
            return DraftList(read.block.time_ms, tuple(lines), lines[-1].id)
        lines.append(_line(read, identifier, row))
        size += _LINE_BYTES + sum(map(len, row.operations))
    return DraftList(read.block.time_ms, tuple(lines), b"")


def draft_tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the drafts that wait for a signature of these accounts."""
    for account in sorted(accounts):
        for identifier, row in drafts_of(read.books, account):
            if row.status is DraftStatus.OPEN and account in row.asked and account not in signed_by(read.books, row):
                if with_other_routes(read.books, row).status is DraftStatus.OPEN:
                    yield TaskLine("sign_draft", identifier, account, row.expires_ms, _signing_text(read, row))


def failed_draft_tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the drafts that these accounts have posted or signed, and that expired or another party declined."""
    now_ms = read.block.time_ms
    drafts = {identifier: row for account in accounts for identifier, row in drafts_of(read.books, account)}
    for identifier, row in drafts.items():
        has_failed = row.status in (DraftStatus.DECLINED, DraftStatus.EXPIRED) and row.ended_by not in accounts
        if not has_failed or now_ms > row.expires_ms + NOTICE_MS:
            continue
        signers = [account for account, version in zip(row.asked, row.versions, strict=True) if version]
        if account := next((each for each in (row.by, *signers) if each in accounts), None):
            ending = f"was declined by {read.called(row.ended_by)}" if row.ended_by else "has expired"
            sentence = f"a draft of {read.called(row.by)} ({_operations_text(row)}) {ending}"
            if row.reason:
                sentence += f": {escape_invisible(row.reason)}"
            deadline_ms = row.expires_ms if now_ms <= row.expires_ms else 0
            yield TaskLine("review_draft", identifier, account, deadline_ms, sentence)


def _signing_text(read: Reading, row: DraftRow) -> str:
    text, signers = f"a draft of {read.called(row.by)}", signed_by(read.books, row)
    if set(signers) - {row.by}:
        text += f", signed by {' and '.join(map(read.called, signers))},"
    text += " waits for your signature: "
    if row.codes == _OPENING_CODES and (issue := find_opening_issue([*map(decode_operation, row.operations)])):
        units = units_text(read, issue.amount, issue.asset)
        return f"{text}issue {units} to {read.called(issue.target)} as an opening holding"
    text += _operations_text(row)
    if Instruct.code in row.codes:  # The feature bookings describes trades.
        return text
    terms = (terms_text(read, each) for each in without_stamp(map(decode_operation, row.operations[:_MAX_NAMED])))
    return f"{text} ({'; '.join(terms)})"


def _operations_text(row: DraftRow) -> str:
    if row.codes == _OPENING_CODES and not row.operations:  # An ended draft keeps only its codes.
        return "issue of an opening holding"
    return ", ".join(_about(row)[:_MAX_NAMED]) + (", ..." if len(_about(row)) > _MAX_NAMED else "")


def _about(row: DraftRow) -> tuple[str, ...]:
    return tuple([name_of(code) or str(code) for code in row.codes if code != StampDraft.code])


def _line(read: Reading, identifier: bytes, row: DraftRow) -> DraftLine:
    row = with_other_routes(read.books, row)
    signed = row.asked if row.status is DraftStatus.EXECUTED else signed_by(read.books, row)
    return DraftLine(
        identifier,
        row.status.name.lower(),
        row.by,
        row.salt.hex(),
        _about(row),
        tuple(map(bytes.hex, row.operations)),
        row.expires_ms,
        signed,
        tuple([one for one in row.asked if one not in signed]),
        row.ended_height,
        row.ended_by,
        row.reason,
    )
