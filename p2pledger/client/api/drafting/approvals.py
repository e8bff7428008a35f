"""Prepares, reads, approves and rejects approval requests (docs/integrating/approvals.md).

The client checks the steps against the request's identifier, and an approval names the steps that were shown as
pending. So a node can neither change nor hide a step that a clerk approves.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Awaitable, Callable, Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import field
from datetime import timedelta
from functools import partial
from hashlib import sha256
from itertools import zip_longest
from typing import Final

from p2pledger.client.api.checks.booking_warnings import require_no_unattributed
from p2pledger.client.api.checks.confirmed_terms import confirm_drafted
from p2pledger.client.api.checks.order_disclosure import confirm_disclosure
from p2pledger.client.api.checks.upgrade_risks import confirm_upgrades
from p2pledger.client.api.client import Client
from p2pledger.client.api.code.program_files import names_with_descriptions
from p2pledger.client.api.drafting.approval_text import ApprovalTotal, StepDescriber, operations_of, total_text
from p2pledger.client.api.drafting.draft_stamps import KEYED_DRAFTS_HINT, require_usable, with_request_key
from p2pledger.client.api.drafting.drafts import Draft, format_columns
from p2pledger.client.api.drafting.posted import PostedDrafts, deadline_ms
from p2pledger.client.api.ledger_base import FieldInput, LedgerBase
from p2pledger.client.api.outcomes import Outcome, Refused
from p2pledger.client.api.preparing.amendments import require_separate_records
from p2pledger.client.api.preparing.mentions import Mentions, PlainCall
from p2pledger.client.api.preparing.own_sides import names_booking
from p2pledger.client.api.preparing.party_cache import run_with_display
from p2pledger.client.api.preparing.references import resolve_identifier
from p2pledger.client.api.preparing.signers import no_signers_error
from p2pledger.client.api.reading.labels import names_with_labels
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.client.api.reading.signer_context import fetch_key_names, fetch_security_names
from p2pledger.client.api.sending.deliveries import TransactionIntent
from p2pledger.client.api.sending.idempotency import request_digest
from p2pledger.client.api.sending.key_routes import request_salt_prefix, require_not_sent
from p2pledger.client.risks import Risk, confirm_risk
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.failover import read_with_retry
from p2pledger.primitives.chain.idempotency import NO_KEY, key_digest
from p2pledger.primitives.chain.nested_operations import business_digest, with_drafts_expanded
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.hashing import ZERO_HASH
from p2pledger.primitives.key_rings import by_public_key
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.approvals import (
    MAX_STEP_BYTES,
    MAX_STEP_OPERATIONS,
    MAX_STEPS,
    AddApprovalStep,
    DecideApproval,
    ExecuteApproved,
    RequestApproval,
    StepSet,
    step_digest,
)
from p2pledger.primitives.market.drafts import (
    DRAFT_OPERATIONS,
    ExecuteDraft,
    PostDraft,
    SignDraft,
    StampDraft,
    encode_operations,
)
from p2pledger.primitives.market.escrow import FulfilEscrow
from p2pledger.primitives.names import opened_account_id
from p2pledger.primitives.notation.quoting import party_label
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.approvals import ApprovalLine, ApprovalList, ApprovalStepLine, ApprovalSteps
from p2pledger.primitives.schema.salts import digest_of
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import time_text
from p2pledger.primitives.text.display import escape_invisible

OPEN_STATUSES: Final = ("incomplete", "waiting", "approved")
_POSTED_AT_ONCE: Final = 24
"""The most steps in one transaction. With ``MAX_STEP_BYTES`` of content, its work fits the smallest block."""
_EXECUTED_AT_ONCE: Final = 256
_MAX_COMPARED_STEPS: Final = 256
"""The largest request with which the client compares a new one. Larger ones are imports."""


@dataclass(frozen=True, slots=True)
class ApprovalRequest:
    """An approval request, as it was when it was read. It has ``steps`` while it is waiting or approved.

    ``descriptions`` has each step in words. ``counts`` and ``totals`` cover the pending steps. After ``approve``,
    ``refusals`` has the outcomes of the steps that the ledger refused, by number, and ``outcomes`` those of the steps
    that this call has executed. ``key_names`` names the signers.
    ``operations`` has those of the pending steps, and of the drafts that these post. A signature on a posted draft is
    replaced by that draft's operations.
    """

    line: ApprovalLine
    account: str
    steps: tuple[ApprovalStepLine, ...]
    descriptions: tuple[str, ...]
    counts: Mapping[str, int]
    totals: tuple[ApprovalTotal, ...]
    refusals: Mapping[int, Outcome] = field(default_factory=dict)
    key_names: Mapping[bytes, str] = field(default_factory=dict)
    operations: tuple[Operation, ...] = field(default=(), repr=False)
    outcomes: Mapping[int, Outcome] = field(default_factory=dict, repr=False, compare=False)

    @property
    def id(self) -> bytes:
        """The request's identifier: a hash of its account, steps, deadline and note."""
        return self.line.id

    @property
    def status(self) -> str:
        """One of ``incomplete``, ``waiting``, ``approved``, ``executed``, ``rejected`` and ``expired``."""
        return self.line.status

    def text(self, *, steps: bool = True) -> str:
        """Describe the steps, their totals and the signatures."""
        line, shown = self.line, zip(self.steps, self.descriptions, strict=True) if steps else ()
        rows = [(f"{step.number}. {step.status}", words) for step, words in shown]
        rows += [
            ("request", line.id.hex()),
            ("account", party_label(self.account)),
            ("note", escape_invisible(line.note)),
        ]
        rows += [("status", line.status), ("deadline", time_text(line.expires_ms))]
        rows.append(("steps", f"{line.step_count:,}: {line.pending_count:,} pending, {line.executed_count:,} executed"))
        rows.append(("operations", ", ".join(f"{count:,} {name}" for name, count in self.counts.items())))
        rows += [("total", total_text(each)) for each in self.totals]
        rows += [
            ("prepared by", self._signer(line.prepared_by)),
            *(("signed by", self._signer(key)) for key in line.signed),
        ]
        rows.append(("weight", f"{line.weight} of {line.threshold} needed" if line.status == "waiting" else ""))
        rows += [("rejected by", self._signer(line.rejected_by)), ("reason", escape_invisible(line.reason))]
        return format_columns([row for row in rows if row[1]])

    def _signer(self, key: bytes) -> str:
        return f"{self.key_names[key]} ({key.hex()})" if key in self.key_names else key.hex()

    def __str__(self) -> str:
        return self.text()


class ApprovalQueue:
    """A clerk's calls on approval requests. She signs with all local keys of the account's policy."""

    def __init__(self, client: Client, keypairs: Iterable[Keypair], names: Names, timeout_s: float = 60.0) -> None:
        self.client, self.names, self._timeout_s = client, names, timeout_s
        self._keypairs = by_public_key(keypairs)
        self.warn: Callable[[str], None] = logging.getLogger("p2pledger").warning
        self.confirm: Callable[[Client, Sequence[Operation]], Awaitable[None]] = confirm_upgrades

    async def for_party(self, party: bytes) -> ApprovalList:
        return await self._fetch(ApprovalList, "approvals", party)

    async def fetch_steps(self, identifier: bytes) -> ApprovalSteps:
        """Return a request with all its steps. Raises PeerFault unless they match the identifier."""
        found = await self._fetch(ApprovalSteps, "approval", identifier)
        line, is_open = found.request, found.request.status in ("waiting", "approved")
        try:
            digest = _chain([(bytes.fromhex(x.salt), tuple(map(bytes.fromhex, x.operations))) for x in found.lines])[0]
            terms = bytes.fromhex(line.salt), digest if is_open else line.digest, line.step_count, line.expires_ms
            fits = RequestApproval(line.by, *terms, line.note).id == line.id == identifier
        except ValueError:
            fits = False
        if not fits or any(step.number != number for number, step in enumerate(found.lines, 1)):
            what = "the node's approval request does not match its identifier"
            raise PeerFault(what, hint="Ask another node", code="other_draft")
        return found if is_open else replace(found, lines=())

    async def get(self, identifier: bytes) -> ApprovalRequest:
        found = await self.fetch_steps(identifier)
        line, describer = found.request, await self._read(partial(self._look_up, found.lines))

        async def describe() -> ApprovalRequest:
            names = await names_with_descriptions(self.client, self.names, describer.pending_operations())
            names = await names_with_labels(self.client, names, describer.instructions)
            describer.securities = await fetch_security_names(self.client, describer.assets())
            account = escape_invisible(names.name_of(line.by) or line.by.hex())
            words = describer.texts(names), describer.counts(), describer.totals(names)
            key_names, pending = await fetch_key_names(self.client, line.by), describer.pending_operations()
            operations = tuple(x for x in pending if not (isinstance(x, SignDraft) and describer.drafts.get(x.draft)))
            return ApprovalRequest(line, account, found.lines, *words, key_names=key_names, operations=operations)

        return await self._read(partial(run_with_display, self.client, self.names, describe))

    async def _look_up(self, steps: Sequence[ApprovalStepLine]) -> StepDescriber:
        describer, drafts = StepDescriber(steps), PostedDrafts(self.client, (), self.names)
        for kind in ("draft", "instruction"):
            for each in describer.referenced(kind):
                try:
                    if kind == "draft":
                        describer.drafts[each] = (await drafts.get(each)).operations
                    else:
                        describer.instructions[each] = (await self.client.instruction_terms(each)).statement
                except RequestFailed as error:
                    if error.code not in (f"unknown_{kind}", "retired", "not_entitled"):
                        raise
        return describer

    async def prepare(
        self,
        transactions: Sequence[Sequence[Operation]],
        now_ms: int,
        deadline: str | timedelta = "3d",
        note: str = "",
        once: str = "",
        content: bytes = b"",
        who: str = "",
        draft_ids: Sequence[bytes] = (),
        separate: bool = False,
        is_key_automatic: bool = False,
        step_salts: Sequence[bytes] = (),
    ) -> ApprovalRequest:
        """Request approval for the first signer of which a key is local. A step that needs others posts a draft.

        ``content`` identifies the call for ``once``. The default is a digest of the operations. ``who`` names the
        only signer to consider. ``draft_ids`` has the ID of each step that comes from a draft, and else is empty there.
        ``is_key_automatic`` means that ``once`` only recognises an interrupted command, and names no payment.
        ``step_salts`` has the unique salt of each step that affirms with an own reference, and else is empty there.
        """
        if any(isinstance(x, FulfilEscrow) and x.preimage for each in transactions for x in with_drafts_expanded(each)):
            what = "a request would publish the hash lock's secret before it claims the escrow"
            raise InvalidInput(what, hint="Have your colleagues sign a draft file", code="usage")
        signers = [
            (await self._read(partial(self.client.signers, encode_operations(each)))).statement.accounts
            for each in transactions
        ]
        if not signers or not all(signers):
            error = no_signers_error() if signers else InvalidInput("there is nothing to approve", code="usage")
            if signers and once:
                error.hint = "An earlier request may have ended it: 'p2pledger account approval list ACCOUNT --all'"
            raise error
        common = [account for account in signers[0] if all(account in each for each in signers)]
        common = [account for account in common if not who or account == self.names.find_account(who)]
        by = next(iter([account for account in common if (await self._local_keys(account))[1]]), None)
        if by is None:
            raise InvalidInput("no local key belongs to an account that signs every step", code="no_key")
        content = content or digest_of(each for operations in transactions for each in operations)
        salt = _salt_of(once, content) if once else os.urandom(16)
        expires_ms = deadline_ms(deadline, max(now_ms, (await self.for_party(by)).time_ms))
        first = await self._find_first(by, salt) if once else b""
        if once and not first:
            await self._read(partial(require_not_sent, self.client, by, once))
        is_key_chosen = bool(once) and not is_key_automatic and once != _key_of_drafts(draft_ids)
        if is_key_chosen and not first and await self._is_in_force(Gate.HELD_KEYS):
            stamp_steps = partial(with_request_key, self.client, transactions, signers, once, by, expires_ms)
            transactions = await self._read(stamp_steps)
        steps = []
        for operations, accounts, draft, step_salt in zip_longest(transactions, signers, draft_ids, step_salts):
            post = PostDraft(by, os.urandom(16), encode_operations(operations), expires_ms, separate)
            is_own = len(accounts) == 1 or isinstance(operations[0], DRAFT_OPERATIONS)
            named = draft or step_salt or (b"" if separate else _signed_draft(operations)) or post.salt
            steps.append((named[:16], operations if is_own else (post, SignDraft(post.id, by))))
        is_further = separate or is_key_chosen
        if not (first or is_further or Gate.EQUAL_STEPS.applies(self.client.genesis.rules)):
            await self._require_no_equal(by, [operations for _, operations in steps])
        for operations in () if first or separate else transactions:
            await self._read(partial(require_no_unattributed, self.client, operations, by))
        for operations in () if first else transactions:
            if not isinstance(operations[0], DRAFT_OPERATIONS):  # Those answer a draft that is already posted.
                await self._read(partial(confirm_disclosure, self.client, operations, self.warn))
        unique = {each[:16] for each in (*draft_ids, *step_salts)}
        key = b"" if first else await self._key_to_hold(once, transactions)
        try:
            posted = first or await self.post(by, salt, steps, expires_ms, note, unique, key, separate=is_further)
        except Refused as refusal:
            if refusal.outcome.code == Reason.BAD_APPROVAL and any(step_salts):
                await self._require_first_affirmation(by, step_salts)
            raise
        return await self.get(posted)

    async def _is_in_force(self, gate: Gate) -> bool:
        return await self._read(partial(self.client.signing_clock.is_in_force, gate))

    async def _require_no_equal(self, by: bytes, steps: Sequence[Sequence[Operation]]) -> None:
        """Refuse a step that equals a pending one. The ledger compares only those posted from rules version 10 on."""
        numbers = {business_digest(by, operations): number for number, operations in enumerate(steps, 1)}
        for request, step in await self._fetch_pending_steps(by):
            if number := numbers.get(business_digest(by, operations_of(step))):
                raise _equal_step_error(f"step {number} repeats request {request.hex()[:16]}")

    async def _require_first_affirmation(self, by: bytes, step_salts: Sequence[bytes]) -> None:
        """Raise InvalidInput ``already_booked`` if a pending step has the salt of one of these affirmations."""
        numbers = {salt.hex(): number for number, salt in enumerate(step_salts, 1) if salt}
        for request, step in await self._fetch_pending_steps(by):
            if number := numbers.get(step.salt):
                what = f"step {number} is already pending in {request.hex()[:16]}"
                why = "that request affirms the same instruction"
                hint = "Approve or reject that one. For a further trade, enter your side"
                raise InvalidInput(what, why=why, hint=hint, code="already_booked") from None

    async def _fetch_pending_steps(self, by: bytes) -> list[tuple[bytes, ApprovalStepLine]]:
        """Return each pending step of an account with its request, except those of very large requests."""
        found: list[tuple[bytes, ApprovalStepLine]] = []
        for line in (await self.for_party(by)).lines:
            if line.by == by and line.pending_count and line.step_count <= _MAX_COMPARED_STEPS:
                steps = (await self.fetch_steps(line.id)).lines
                found += [(line.id, step) for step in steps if step.status == "pending"]
        return found

    async def _key_to_hold(self, once: str, transactions: Sequence[Sequence[Operation]]) -> bytes:
        """Return the digest of a request's key, unless the rules lack held keys, or its draft needs the key.

        Raises InvalidInput if that draft has other steps beside it, which the key would then not protect.
        """
        if not once or not await self._is_in_force(Gate.HELD_KEYS):
            return b""
        key, drafts = key_digest(once), PostedDrafts(self.client, (), self.names, self._timeout_s)
        for operations in transactions:
            first = operations[0]
            drafted = (await drafts.get(first.draft)).operations if isinstance(first, SignDraft) else operations
            if any(isinstance(each, StampDraft) and each.by and each.idempotency_key == key for each in drafted):
                if len(transactions) > 1:
                    what = "one of several steps is a draft with the request's idempotency key"
                    raise InvalidInput(what, why="only one of them can keep it", hint=KEYED_DRAFTS_HINT, code="usage")
                return b""
        return key

    async def find_repeated(self, who: str, once: str, content: bytes) -> ApprovalRequest | None:
        """Return an account's complete request with this key and content, without building its steps again."""
        by = self.names.find_account(who) if who and once and content else None
        for line in (await self.for_party(by)).lines if by else ():
            if (line.by, line.salt) == (by, _salt_of(once, content).hex()) and line.status != "incomplete":
                return await self.get(line.id)
        return None

    async def _find_first(self, by: bytes, salt: bytes) -> bytes:
        """Return the complete request with a salt's idempotency key, if any. An interrupted one is withdrawn."""
        for line in (await self.for_party(by)).lines:
            if line.by == by and line.salt[:20] == salt.hex()[:20]:
                if line.salt != salt.hex():
                    raise InvalidInput("the idempotency key was used for another request", code="name_reused")
                if line.status != "incomplete":
                    return line.id
                await self.reject(line, "interrupted")
        return b""

    async def post(
        self,
        by: bytes,
        salt: bytes,
        steps: Sequence[tuple[bytes, Sequence[Operation]]],
        expires_ms: int,
        note: str,
        unique: Container[bytes] = (),
        key: bytes = b"",
        *,
        separate: bool = False,
    ) -> bytes:
        """Post a request whose steps each have a salt and operations, and return its identifier.

        The ledger refuses a step whose salt is in ``unique``, if another request has it pending or executed. The
        request holds the idempotency key with the digest ``key``. Unless the steps are ``separate``, one that equals a
        pending step raises InvalidInput ``already_booked``.
        """
        encoded = [(step_salt, encode_operations(operations)) for step_salt, operations in steps]
        sizes, digests = [sum(map(len, operations)) for _, operations in encoded], _chain(encoded)
        if len(steps) > MAX_STEPS or max(sizes) > MAX_STEP_BYTES or any(len(x) > MAX_STEP_OPERATIONS for _, x in steps):
            why = f"it can have {MAX_STEPS:,} steps of {MAX_STEP_OPERATIONS} operations and {MAX_STEP_BYTES:,} bytes"
            raise InvalidInput("the request is too large", why=why, code="too_large")
        request = RequestApproval(by, salt, digests[0], len(steps), expires_ms, note, key)
        separate = separate and await self._is_in_force(Gate.EQUAL_STEPS)
        pages: list[list[Operation]] = [[request]]
        room, max_count = MAX_STEP_BYTES, min(_POSTED_AT_ONCE, self.client.genesis.parameters.max_operations)
        for step, size, rest in zip(encoded, sizes, digests[1:], strict=True):
            if size > room or len(pages[-1]) == max_count:
                pages.append([])
                room = MAX_STEP_BYTES
            pages[-1].append(AddApprovalStep(request.id, by, *step, rest, step[0] in unique, separate))
            room -= size
        for page in pages:
            outcome = await self._send(page, by)
            if outcome.code == Reason.IDENTIFIER_USED:  # A concurrent call has the same idempotency key.
                for line in (await self.for_party(by)).lines:
                    if (line.by, line.salt) == (by, salt.hex()):
                        return line.id
            if not outcome.ok and page is not pages[0]:
                await self._send([DecideApproval(request.id, by, False, b"", "interrupted")], by)
            if outcome.code == Reason.ALREADY_BOOKED:
                raise _equal_step_error(outcome.rule)
            outcome.check()
        return request.id

    async def approve(self, shown: ApprovalRequest) -> ApprovalRequest:
        """Sign the pending steps that were shown, and execute them if no signature is missing."""
        line, pending = shown.line, [step for step in shown.steps if step.status == "pending"]
        if line.status not in ("waiting", "approved", "executed"):
            code = "bad_approval" if line.status == "incomplete" else "approval_ended"
            raise InvalidInput(f"the request is {line.status}", why=escape_invisible(line.reason), code=code)
        if line.status == "waiting":
            describer = await self._read(partial(self._look_up, pending))
            if number := next(describer.unverified(), 0):
                what = f"step {number} answers a draft or trade that has ended, has changed or cannot be read"
                raise InvalidInput(what, hint="Reject that step first", code="unseen_draft")
            await self._read(partial(self.confirm, self.client, describer.pending_operations()))
            await self._confirm_new(line.by, pending, describer)
            decision = DecideApproval(line.id, line.by, True, _bitmap(step.number for step in pending))
            outcome = await self._send([decision], line.by)
            line = (await self.fetch_steps(line.id)).request
            if line.status not in ("approved", "executed"):  # Otherwise a colleague has approved it meanwhile.
                outcome.check()
        successes, refusals = await self._execute(line, pending) if line.status == "approved" else ({}, {})
        return replace(await self.get(line.id), refusals=refusals, outcomes=successes)

    async def _confirm_new(self, by: bytes, steps: Sequence[ApprovalStepLine], describer: StepDescriber) -> None:
        """Look again for the repeats that were excluded at the request, since business has gone on meanwhile."""
        await self._read(partial(confirm_drafted, self.client, describer.pending_operations()))
        drafts = PostedDrafts(self.client, (), self.names, self._timeout_s)
        for number, draft in signatures_to_check(steps):
            try:
                await drafts.require_new(await drafts.get(draft), by)
            except InvalidInput as error:
                if error.code != "already_booked":
                    raise
                confirm_risk(Risk.REPEATED_DEAL, f"step {number} may repeat a deal: {error.why}", "Reject that step")

    async def _execute(
        self, line: ApprovalLine, steps: Sequence[ApprovalStepLine]
    ) -> tuple[dict[int, Outcome], dict[int, Outcome]]:
        """Execute steps, and return the outcomes of the successful and of the refused ones.

        The refused ones are repeated while others succeed: one may deliver what another needs.
        """
        payer, keypairs = await self._payer_and_keys(line.by)
        successes: dict[int, Outcome] = {}
        while True:
            refusals: dict[int, Outcome] = {}
            for start in range(0, len(steps), _EXECUTED_AT_ONCE):
                intents = {}
                for step in steps[start : start + _EXECUTED_AT_ONCE]:
                    operations = ExecuteApproved(line.id, line.by, step.number, line.signed), *operations_of(step)
                    intents[step.number] = TransactionIntent(operations, payer, keypairs, "", b"")
                await self.client.execute_intents(list(intents.values()), self._timeout_s)
                for number, intent in intents.items():
                    if intent.outcome is not None and intent.outcome.code != Reason.APPROVAL_ENDED:
                        (successes if intent.outcome.ok else refusals)[number] = intent.outcome
            if len(refusals) in (0, len(steps)):
                return successes, refusals
            steps = [step for step in steps if step.number in refusals]

    async def reject(self, line: ApprovalLine, reason: str, steps: Sequence[int] = ()) -> None:
        """Reject these steps, or all pending ones. Raises ``Refused`` if that is too late."""
        if not all(0 < number <= line.step_count for number in steps):
            raise InvalidInput(f"the request has the steps 1 to {line.step_count:,}", code="bad_field")
        if steps or line.status != "rejected":
            (await self._send([DecideApproval(line.id, line.by, False, _bitmap(steps), reason)], line.by)).check()

    async def _local_keys(self, account: bytes) -> tuple[Policy, list[bytes]]:
        policy = Policy.decode((await self._read(partial(self.client.party, account))).policy)
        return policy, [key for key, _ in policy.keys if key in self._keypairs]

    async def _payer_and_keys(self, by: bytes) -> tuple[bytes, list[Keypair]]:
        policy, keys = await self._local_keys(by)
        if not keys:
            raise InvalidInput(f"no key of {self.names.name_of(by) or by.hex()} is available here", code="no_key")
        if not policy.satisfied_by(keys) and await self._read(self.client.least_fee) > 0:
            by = opened_account_id(by, bytes(16), Policy.of(keys[0]).values())  # The clerk's fee account.
        return by, [self._keypairs[key] for key in keys]

    async def _send(self, operations: Sequence[Operation], by: bytes) -> Outcome:
        payer, keypairs = await self._payer_and_keys(by)
        outcome = await self.client.transact(operations, payer, keypairs, timeout_s=self._timeout_s)
        if payer != by and outcome.code in (Reason.UNKNOWN_ACCOUNT, Reason.CANNOT_PAY_FEE):
            hint = "Your firm opens and funds it; see 'p2pledger docs approvals'"
            raise InvalidInput(f"your fee account {payer.hex()} cannot pay", hint=hint, code="cannot_pay_fee")
        return outcome

    async def _fetch[T](self, kind: type[T], view: str, subject: bytes) -> T:
        fetch = partial(fetch_all_pages, lambda after: self.client.view(kind, view, subject, after))
        return (await self._read(fetch)).statement

    async def _read[T](self, fetch: Callable[[], Awaitable[T]]) -> T:
        return await read_with_retry([self.client], fetch, self._timeout_s)


def _equal_step_error(what: str) -> InvalidInput:
    hint = "Approve or reject that one. Give a further payment its own key, with --once"
    return InvalidInput(
        what, why="an equal step is pending there, and both could be approved", hint=hint, code="already_booked"
    )


def _key_of_drafts(identifiers: Iterable[bytes]) -> str:
    return b"".join(sorted(identifiers)).hex()


def _signed_draft(operations: Sequence[Operation]) -> bytes:
    return operations[0].draft if isinstance(operations[0], SignDraft | ExecuteDraft) else b""


def signatures_to_check(steps: Iterable[ApprovalStepLine]) -> Iterator[tuple[int, bytes]]:
    """Yield the number and the posted draft of each pending signature that was not declared a separate deal.

    The salt of such a step is the start of the draft's identifier. An import compares its deals itself.
    """
    for step in steps:
        if step.status == "pending" and (draft := _signed_draft(operations_of(step))).hex().startswith(step.salt):
            yield step.number, draft


def _salt_of(once: str, content: bytes) -> bytes:
    return request_salt_prefix(once) + content[:6]


def _chain(steps: Sequence[tuple[bytes, tuple[bytes, ...]]]) -> list[bytes]:
    """Return the digest of the steps from each one on, followed by zeros."""
    digests = [ZERO_HASH]
    for step in reversed(steps):
        digests.append(step_digest(*step, digests[-1]))
    return digests[::-1]


def _bitmap(numbers: Iterable[int]) -> bytes:
    return StepSet.of(*numbers).encode()


async def unsigned_operations(draft: Draft, client: Client) -> Sequence[Operation]:
    """Return a draft's operations. Raises InvalidInput if it could also be executed from its file."""
    if draft.check(client.genesis.network_id).signatures or draft.transaction.once:
        raise InvalidInput(
            "the draft has a signature or an idempotency key", hint="Make a new one", code="signed_draft"
        )
    await read_with_retry([client], partial(require_usable, client, draft, "request"))
    return draft.transaction.operations


def idempotency_key(steps: Sequence[object], once: str = "") -> str:
    """Return a request's key. A draft settles at most once, so a request of drafts has a key by default."""
    drafts = [each.id for each in steps if isinstance(each, Draft)]
    if len(set(drafts)) < len(drafts):
        raise InvalidInput("a draft is given twice", code="usage")
    return once or (_key_of_drafts(drafts) if len(drafts) == len(steps) else "")


class ApprovalCalls(LedgerBase):
    """The methods of ``Ledger`` for four-eyes approval."""

    @checks_arguments
    async def request_approval(
        self,
        steps: Sequence[tuple[str, Mapping[str, FieldInput]] | Draft],
        *,
        note: str = "",
        deadline: str | timedelta = "3d",
        once: str = NO_KEY,
        timeout_s: float = 60.0,
    ) -> ApprovalRequest:
        """Prepare and sign steps with one of an account's keys, for its other keys to approve.

        A step is the name and the fields that ``do`` takes, or an unsigned draft. Repeating the call with the same
        ``once``, or else with the same drafts, returns the first request. Raises ``Refused``.
        """
        transactions, content, by = [], sha256(), ""
        failure: InvalidInput | None = None
        salts = [b""] * len(steps)
        for at, step in enumerate(steps):
            if isinstance(step, Draft):
                transactions.append(await unsigned_operations(step, self.client))
                content.update(digest_of(transactions[-1]))
                continue
            call = self._normalise_operations([step])
            try:
                salts[at] = await self._fetch_step_salt(call)
                transactions.append(await self._read_with_retry(partial(self._build_operations, call)))
            except InvalidInput as error:  # The first request may have ended the step's subject.
                if not once:
                    raise
                named, failure = step[1].get("by"), failure or error
                by = by or (named if isinstance(named, str) else "")
            content.update(request_digest([step]))
        queue, once = await self._approval_queue(timeout_s), idempotency_key(steps, once)
        digest = b"" if all(isinstance(step, Draft) for step in steps) else content.digest()
        draft_ids = [step.id if isinstance(step, Draft) else b"" for step in steps]
        if failure is None:
            try:
                require_separate_records(transactions, "step")
                return await queue.prepare(
                    transactions, self._now_ms, deadline, note, once, digest, draft_ids=draft_ids, step_salts=salts
                )
            except InvalidInput as error:  # An ended subject has no signers.
                failure = error
        if first := await queue.find_repeated(by, once, digest):
            return first
        raise failure

    @checks_arguments
    async def approvals(self, who: str, *, ended: bool = False) -> list[ApprovalRequest]:
        """Return a party's open approval requests, earliest deadline first; with ``ended``, also the others."""
        account, queue = await self._resolve_party(who), await self._approval_queue()
        lines = sorted((await queue.for_party(account)).lines, key=lambda line: line.expires_ms)
        return [await queue.get(line.id) for line in lines if ended or line.status in OPEN_STATUSES]

    @checks_arguments
    async def approval(self, request: str | bytes) -> ApprovalRequest:
        """Return the approval request with this ``id`` or unique prefix."""
        identifier = await self._read_with_retry(partial(resolve_identifier, self.client, "approval", request))
        return await (await self._approval_queue()).get(identifier)

    @checks_arguments
    async def approve(self, request: ApprovalRequest, *, timeout_s: float = 60.0) -> ApprovalRequest:
        """Sign a request as it was read. The last signature also executes its steps, and another call resumes that.

        A refused step stays pending, and is in ``refusals``. Raises ``Refused`` if the request has changed.
        """
        return await (await self._approval_queue(timeout_s)).approve(request)

    @checks_arguments
    async def reject(
        self, request: ApprovalRequest, *, steps: Sequence[int] = (), reason: str = "", timeout_s: float = 60.0
    ) -> ApprovalRequest:
        """Reject a request's pending steps, or those with the numbers in ``steps``. One key suffices."""
        queue = await self._approval_queue(timeout_s)
        await queue.reject(request.line, reason, steps)
        return await queue.get(request.id)

    async def _fetch_step_salt(self, call: PlainCall) -> bytes:
        """Return the unique salt of a step that affirms with an own reference; empty for any other step."""
        name, fields = call[0]
        if not names_booking(name, fields):
            return b""
        from p2pledger.client.api.preparing.affirming import fetch_step_salt

        fetch = partial(fetch_step_salt, self.client, fields=fields)
        return await self._read_with_retry(partial(self._resolver.run, fetch, Mentions(call).accounts))

    async def _approval_queue(self, timeout_s: float = 60.0) -> ApprovalQueue:
        names = await self._read_with_retry(partial(self._resolver.display_names, fresh=True))
        self._resolver.read_key_files()
        return ApprovalQueue(self.client, self._keypairs, names, timeout_s)
