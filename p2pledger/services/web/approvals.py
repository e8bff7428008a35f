"""Open approval requests and posted drafts. Unlike the drafts of ``drafts.py``, they are part of the ledger."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from heapq import merge
from itertools import groupby
from typing import Annotated, Any, Final

from p2pledger.client.api.checks.booking_warnings import describe_crossed_posting, encode_deals, may_cross
from p2pledger.client.api.checks.confirmed_terms import confirm_drafted
from p2pledger.client.api.drafting.approval_text import ApprovalTotal, StepDescriber, operations_of
from p2pledger.client.api.drafting.approvals import OPEN_STATUSES, signatures_to_check
from p2pledger.client.api.reading.labels import identifiers_in
from p2pledger.client.api.reading.signer_context import referenced_records
from p2pledger.market.features.approvals.rules import ApprovalRow
from p2pledger.market.features.approvals.views import request_line, requests_of
from p2pledger.market.features.drafts.rules import DraftRow, drafts_of, with_other_routes
from p2pledger.market.reading.budget import page_of
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.approvals import DecideApproval
from p2pledger.primitives.market.drafts import encode_operations
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.approvals import ApprovalLine, ApprovalList, ApprovalStepLine, ApprovalSteps
from p2pledger.primitives.responses.keys import DraftLine, DraftList
from p2pledger.primitives.schema.field_types import Account, Reference
from p2pledger.primitives.schema.schemas import OPTIONAL, Operation
from p2pledger.services.web.read_context import ReadContext
from p2pledger.services.web.resources import Limit, Resource, do, read
from p2pledger.services.web.services import Errand

_Who = Annotated[Account, OPTIONAL]
_After = Annotated[Reference, OPTIONAL]


@dataclass(frozen=True, slots=True)
class ApprovalDetail:
    """A request with all its steps, and a description of each. ``counts`` and ``totals`` cover the pending steps."""

    request: ApprovalLine
    steps: tuple[ApprovalStepLine, ...]
    descriptions: tuple[str, ...]
    counts: Mapping[str, Any]
    totals: tuple[ApprovalTotal, ...]


@dataclass(frozen=True, slots=True)
class DescribedDraft:
    draft: DraftLine
    description: str


@dataclass(frozen=True, slots=True)
class DescribedDrafts:
    lines: tuple[DescribedDraft, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class CheckedDraft:
    """A posted draft. ``warning`` says why it may repeat earlier business; it is empty if nothing suggests that."""

    draft: DraftLine
    warning: str


def approvals(context: ReadContext, who: _Who = b"", after: _After = b"", limit: Limit = 100) -> ApprovalList:
    """The open approval requests that the reader may see, or those of a party."""
    if (accounts := _accounts(context, who)) is None:
        rows = context.read.books.rows(ApprovalRow, after=ApprovalRow.key(after))
        lines: Iterator[ApprovalLine] = (request_line(context.read, row) for _, row in rows)
    else:
        lines = iter(sorted(requests_of(context.read, accounts), key=lambda line: line.id))
    lines = (line for line in lines if line.status in OPEN_STATUSES)
    return ApprovalList(context.read.block.time_ms, *page_of(lines, lambda line: line.id, after, limit))


def approval(context: ReadContext, approval: Reference) -> ApprovalDetail:
    """One approval request, with its steps in words and their totals."""
    page: ApprovalSteps = context.view("approval", approval, b"")
    steps = page.lines
    while page.next:
        page = context.view("approval", approval, page.next)
        steps += page.lines
    words = _describer(context, steps)
    names = _names(context, words)
    return ApprovalDetail(page.request, steps, words.texts(names), words.counts(), words.totals(names))


def posted_drafts(context: ReadContext, who: _Who = b"", after: _After = b"", limit: Limit = 100) -> DescribedDrafts:
    """The open drafts on the ledger that the reader may see, or those that a party has posted or is asked to sign."""
    books, accounts = context.read.books, _accounts(context, who)
    everything = ((key[1:33], row) for key, row in books.rows(DraftRow, after=DraftRow.key(after)))
    sources = [everything] if accounts is None else [drafts_of(books, each, after) for each in accounts]
    found = merge(*((x for x, row in rows if with_other_routes(books, row).operations) for rows in sources))
    lines, cursor = page_of((context.view("posted_draft", x) for x, _ in groupby(found)), lambda x: x.id, after, limit)
    steps = tuple([ApprovalStepLine(number, "pending", "", line.operations) for number, line in enumerate(lines)])
    words = _describer(context, steps)
    return DescribedDrafts(tuple(map(DescribedDraft, lines, words.texts(_names(context, words)), strict=False)), cursor)


async def posted_draft(errand: Errand, draft: Reference, by: _Who = b"") -> CheckedDraft:
    """One draft on the ledger. With ``by``, it is checked for that signer, as the command draft sign checks it."""

    def read_draft(context: ReadContext) -> tuple[CheckedDraft, list[Operation]]:
        line: DraftLine = context.view("posted_draft", draft)
        if not by:
            return CheckedDraft(line, ""), []
        context.require("the drafts of", by)
        own = [x for x in operations_of(line) if by in context.view("signers", encode_operations([x])).accounts]
        return CheckedDraft(line, _find_repeat(context, by, [line])), own

    checked, own_operations = await errand.read_state(read_draft)
    if own_operations and not checked.warning:
        try:  # The node checks with its operator's rights, so it must get no operation of another account.
            await confirm_drafted(await errand.desk.client(), own_operations)
        except InvalidInput as error:
            checked = replace(checked, warning=error.what)
    return await errand.answer(lambda context: checked)


def find_repeated_deal(decision: DecideApproval, context: ReadContext) -> str:
    """Return the warning if a request would sign a deal that its firm may have booked or posted since, or "".

    It reads as the submitter, who must learn nothing about the requests of others.
    """
    signatures = signatures_to_check(context.view("approval", decision.approval, b"").lines)
    return _find_repeat(context, decision.by, (context.view("posted_draft", draft) for _, draft in signatures))


def _find_repeat(context: ReadContext, signer: bytes, drafts: Iterable[DraftLine]) -> str:
    postings: tuple[DraftLine, ...] = ()
    for line in drafts:
        batches = encode_deals(operations := operations_of(line))
        for batch in batches:
            for warning in context.view("booking_warnings", signer, batch).lines:
                if warning.sentence:
                    return str(warning.sentence)
        if may_cross(operations):
            postings = postings or _read_postings(context, signer)
            if sentence := describe_crossed_posting(operations, line.by, postings):
                return sentence
    return ""


def _read_postings(context: ReadContext, party: bytes) -> tuple[DraftLine, ...]:
    page: DraftList = context.view("posted_drafts", party, b"")
    lines = page.lines
    while page.next:
        page = context.view("posted_drafts", party, page.next)
        lines += page.lines
    return lines


def _describer(context: ReadContext, steps: tuple[ApprovalStepLine, ...]) -> StepDescriber:
    describer = StepDescriber(steps)
    for each in describer.referenced("draft"):
        with suppress(InvalidInput):
            describer.drafts[each] = operations_of(context.view("posted_draft", each))
    for each in describer.referenced("instruction"):
        with suppress(InvalidInput):
            describer.instructions[each] = context.view("instruction_terms", each)
    for each in describer.assets():
        if (asset := context.read.books.asset(each)) and asset.kind is not AssetKind.MONEY:
            describer.securities[each] = asset.name
    return describer


def _names(context: ReadContext, describer: StepDescriber) -> Names:
    batches = referenced_records(operations := describer.pending_operations())
    records = {line.id: line.summary for each in batches for line in context.view("record_summaries", each).lines}
    labels = context.labels(identifiers_in([operations, describer.instructions]))
    return replace(context.names, records=records, labels=labels)


def _accounts(context: ReadContext, who: bytes) -> list[bytes] | None:
    """Return the accounts whose business is listed, or None for all."""
    accounts, has_all = (context.read.accounts_for("the drafts of", who), True) if who else context.own_accounts()
    if not has_all:
        raise InvalidInput("there are too many accounts to find your clients", hint="Name a party", code="bad_field")
    return None if accounts is None else list(accounts)


RESOURCES: Final[tuple[Resource, ...]] = (
    read("/approvals", approvals, "Drafts"),
    read("/approvals/{approval}", approval, "Drafts"),
    read("/posted-drafts", posted_drafts, "Drafts"),
    do("GET", "/posted-drafts/{draft}", posted_draft, "Drafts"),
)
