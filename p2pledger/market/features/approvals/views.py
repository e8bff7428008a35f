"""Approval requests, for the readers of their accounts."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from p2pledger.market.features.accounts.key_names import key_names_of
from p2pledger.market.features.approvals.rules import AccountApproval, ApprovalRow, ApprovalStep
from p2pledger.market.features.drafts.views import NOTICE_MS
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.market.reading.budget import cursor_of, page_of
from p2pledger.market.rule import require_account
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.responses.approvals import ApprovalLine, ApprovalList, ApprovalStepLine, ApprovalSteps
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.text.display import escape_invisible


def approval(read: Reading, fields: Fields) -> ApprovalSteps:
    """An approval request with its steps, and the keys that have signed it."""
    identifier, after = fields.binary("approval", 32), cursor_of(fields)
    row = read.books.row(ApprovalRow, ApprovalRow.key(identifier))
    if row is None or not read.scope.may_read(row.terms.by):
        raise NoView("unknown_approval", f"there is no approval request {identifier.hex()} that this key may read")
    pending = row.pending_steps
    executed = row.executed_steps

    def steps() -> Iterator[ApprovalStepLine]:
        start = ApprovalStep.key(identifier, after[:2])
        for key, step in read.books.rows(ApprovalStep, ApprovalStep.prefix(identifier), start):
            _, number = ApprovalStep.split_key(key)
            status = "pending" if number in pending else "executed" if number in executed else "rejected"
            yield ApprovalStepLine(number, status, step.salt.hex(), tuple(map(bytes.hex, step.operations)))

    shown = steps() if pending and row.is_complete else ()
    return ApprovalSteps(request_line(read, row), *page_of(shown, lambda line: line.number.to_bytes(2), after))


def approvals(read: Reading, fields: Fields) -> ApprovalList:
    """The approval requests of a party's accounts, with those that ended lately."""
    accounts, after = read.accounts_for("the approval requests of", fields.binary("party", 32)), cursor_of(fields)
    page = page_of(requests_of(read, accounts, after), lambda line: line.by + bytes.fromhex(line.salt), after)
    return ApprovalList(read.block.time_ms, *page)


def approval_tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the requests that wait for approval or execution, and those that expired or a colleague rejected."""
    now_ms = read.block.time_ms
    for line in requests_of(read, accounts):
        note = f' "{escape_invisible(line.note)}"' if line.note else ""
        if line.status in ("waiting", "approved"):
            awaited = "approval" if line.status == "waiting" else "execution"
            what = f"a request{note} waits for {awaited} ({line.pending_count:,} of {line.step_count:,} steps)"
            what += f"; signed by {_keys_text(read, line, line.signed) or 'nobody'}"
            yield TaskLine("approve_request", line.id, line.by, line.expires_ms, what)
        elif now_ms <= line.expires_ms + NOTICE_MS and (ending := _failure_text(read, line)):
            what = f"a request{note} of {_keys_text(read, line, [line.prepared_by])} {ending}"
            what += f" ({line.executed_count:,} of {line.step_count:,} steps executed)"
            yield TaskLine(
                "review_request", line.id, line.by, line.expires_ms if now_ms <= line.expires_ms else 0, what
            )


def _failure_text(read: Reading, line: ApprovalLine) -> str:
    """Describe why an ended request left steps undone; empty if it left none, or its preparer withdrew them."""
    if line.status == "expired":
        return "has expired"
    if line.status == "incomplete" or line.executed_count == line.step_count or line.rejected_by == line.prepared_by:
        return ""
    text = f"was rejected by {_keys_text(read, line, [line.rejected_by])}" if line.rejected_by else "was rejected"
    return f"{text}: {escape_invisible(line.reason)}" if line.reason else text


def _keys_text(read: Reading, line: ApprovalLine, keys: Iterable[bytes]) -> str:
    names = key_names_of(read.books, line.by)
    return " and ".join(names.get(key, key.hex()[:8]) for key in keys)


def requests_of(read: Reading, accounts: Iterable[bytes], after: bytes = b"") -> Iterator[ApprovalLine]:
    """Yield these accounts' requests by account and salt, after a cursor of that form."""
    for account in sorted(each for each in accounts if each >= after[:32]):
        start = AccountApproval.key(after[:48]) if account == after[:32] else None
        for _, entry in read.books.rows(AccountApproval, AccountApproval.prefix(account), start):
            if row := read.books.row(ApprovalRow, ApprovalRow.key(entry.approval)):
                yield request_line(read, row)


def request_line(read: Reading, row: ApprovalRow) -> ApprovalLine:
    terms, policy = row.terms, require_account(read.books, row.terms.by).policy
    signed = {key: weight for key, weight in policy.keys if key in row.keys}
    unsigned = tuple([key for key, _ in policy.keys if key not in signed])
    status = "incomplete" if not row.is_complete else "approved" if policy.satisfied_by(signed) else "waiting"
    keys, weight = row.keys if row.ending else tuple(signed), sum(signed.values())
    return ApprovalLine(
        *(terms.id, row.ending or status, terms.by, terms.salt.hex(), terms.digest, terms.step_count, terms.expires_ms),
        *(terms.note, row.prepared_by, keys, unsigned, weight, policy.threshold),
        *(len(row.pending_steps), len(row.executed_steps), row.rejected_by, row.reason),
    )
