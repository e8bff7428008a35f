"""Sends each row as one transaction, or posts it as a draft if a signer's keys are elsewhere.

The ledger refuses a row that it has, so a transaction may be signed anew at any time: expiry and the replay window do
not matter here. A draft carries its row's salt, by which a later run finds it.
"""

from __future__ import annotations

import os
from collections import Counter, defaultdict, deque
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

import trio

from p2pledger.client.access.invitations import find_registration
from p2pledger.client.api.drafting.posted import verified_operations
from p2pledger.client.api.outcomes import Outcome, Refused
from p2pledger.client.api.sending.bundling import sign_transactions
from p2pledger.client.api.sending.outbox import OutboxEntry
from p2pledger.client.api.sending.submissions import TURNS_TO_SEND
from p2pledger.engine.rpc.background import background_tasks
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.failover import read_with_retry
from p2pledger.engine.rpc.staleness import allow_stale_while_preparing
from p2pledger.market.features.drafts.rules import MAX_OPEN
from p2pledger.primitives.chain.transactions import Transaction, decode_operation
from p2pledger.primitives.market.drafts import DeclineDraft, ExecuteDraft, PostDraft, SignDraft, encode_operations
from p2pledger.primitives.market.instructions import Instruct
from p2pledger.primitives.market.parties import RegisterParty
from p2pledger.primitives.reasons import Reason, reason_message
from p2pledger.primitives.responses.keys import DraftLine
from p2pledger.primitives.responses.labels import label_assets
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.services.importing.market import Market
from p2pledger.services.importing.rehearsal import Rehearsal, Step
from p2pledger.services.importing.report import MAX_LISTED
from p2pledger.services.importing.staging import PAGE, Row, Staging, State

DRAFT_DAYS: Final = 7
ENTERED_AS_SIDE: Final = "we have entered our own side of this trade. Import your file again"
_WITHDRAWN: Final = "replaced by a later import"
_CORRECTED: Final = "the trade has been cancelled or corrected"
_PAGES_IN_FLIGHT: Final = 3
_ATTEMPTS: Final = 3
"""How often a transaction is sent if it keeps expiring before a block includes it."""
_DESCRIBE: Final = (
    "Import its row of instruments with a column currency, "
    "or run 'p2pledger party accredit', 'asset describe' and 'asset set-status'"
)
_ENTER_AGAIN: Final = (
    "A row cannot mark its legs. Run 'p2pledger instruction cancel', and enter the side again under a new reference"
)
_REMEDIES: Final = (
    (Reason.BAD_LEGS, "charge between the traders", _ENTER_AGAIN),
    (Reason.BAD_LEGS, "paying agent", _ENTER_AGAIN),
    (Reason.NOT_ACCREDITED, "no description", _DESCRIBE),
    (Reason.NOT_ACCREDITED, "", "Its depository accredits the issuer with 'p2pledger party accredit'"),
    (Reason.INACTIVE, "", "Its depository activates it with 'p2pledger asset set-status --status active'"),
    (Reason.INELIGIBLE, "", "If the holder lacks a claim, a trusted issuer runs 'p2pledger party claim issue'"),
    (Reason.NOT_PERMITTED, "", "'p2pledger party permissions explain' shows who may do this"),
)
"""For a refusal's code and words of its rule, the command that removes the cause."""


def refusal(outcome: Outcome, market: Market | None = None) -> str:
    """Return the text that explains why the ledger refused a row. ``market`` adds the names of securities."""
    rule = label_assets(outcome.rule, market.asset_label) if market else outcome.rule
    rule = f" ({rule})" * bool(rule)
    remedies = (text for code, words, text in _REMEDIES if code == outcome.code and words in outcome.rule)
    message = reason_message(outcome.code).rstrip(".")
    if outcome.code == Reason.NOT_ACCREDITED and "no description" in outcome.rule:  # The code has two causes.
        message = "This network issues only described securities"
    return ". ".join([f"the ledger refused it: {message}{rule}", *islice(remedies, 1)])


class Job(NamedTuple):
    """The operations of a row. ``needs`` has the accounts and assets that must exist before they are sent."""

    row: Row
    salt: bytes
    operations: tuple[Operation, ...]
    signers: tuple[bytes, ...]
    needs: tuple[bytes, ...] = ()
    missing: tuple[bytes, ...] = ()
    """The parties that have yet to sign, if the operations post a draft."""
    is_separate: bool = False


@dataclass(slots=True)
class _Delivery:
    """A page that is on its way."""

    ended: trio.Event = field(default_factory=trio.Event)
    error: Exception | None = None


def pages_of(jobs: Sequence[Job]) -> Iterator[Sequence[Job]]:
    return (jobs[start : start + PAGE] for start in range(0, len(jobs), PAGE))


class Sender:
    """Sends the jobs of an import. In a dry run the ledger only rehearses them (``rehearsal.py``)."""

    def __init__(self, market: Market, staging: Staging, *, is_dry_run: bool, timeout_s: float) -> None:
        self._market, self._staging, self.is_dry_run, self._timeout_s = market, staging, is_dry_run, timeout_s
        self.rehearsal = Rehearsal(market.client, market.now_ms)
        self._valid_until = 0
        """The expiry of the next transactions. It stays 0 in a dry run."""
        self._posted: defaultdict[bytes, list[DraftLine]] = defaultdict(list)
        self._asked: defaultdict[bytes, list[DraftLine]] = defaultdict(list)
        self._open: defaultdict[bytes, int] = defaultdict(int)
        self.drafts: dict[str, tuple[str, ...]] = {}
        """The open drafts of the rows, with who has yet to sign."""
        self.approvals = Counter[str]()
        self.queued: set[int] = set()
        """The rows whose operations wait for a colleague's approval (``approvals.py``)."""

    async def load(self) -> None:
        """Read the drafts that the local parties have posted, and the trades and accounts that await them."""
        for account in self._market.own:
            after = b""
            while True:
                try:
                    page = (await self._market.client.posted_drafts(account, after=after)).statement
                except RequestFailed as error:
                    if error.code != "not_entitled":
                        raise
                    break
                for line in page.lines:
                    if line.by == account and line.status in ("open", "declined"):
                        self._posted[bytes.fromhex(line.salt)].append(line)
                        self._open[account] += line.status == "open"
                    elif line.status == "open" and line.about[0] in ("instruct", "register_account", "register_party"):
                        if not self._market.is_own(line.by) and account in (*line.signed, *line.missing):
                            self._asked[bytes.fromhex(line.salt)].append(replace(line, missing=(account,)))
                if not (after := page.next):
                    break

    async def enter(
        self,
        pages: Iterable[Sequence[Job]],
        done: Callable[[Job, Outcome], object],
        after_page: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint,
        *,
        are_independent: bool = False,
    ) -> None:
        """Send pages of jobs in order, and call ``done`` with each sent job and its outcome.

        If a job cannot be sent, its row's state records why. The next page is built and signed while the ledger
        executes the current one. It is sent after that, unless the jobs ``are_independent`` of each other's outcomes.
        """
        deliveries: deque[_Delivery] = deque()

        async def deliver(signed: Sequence[tuple[Job, OutboxEntry]], delivery: _Delivery) -> None:
            try:
                await self._deliver(signed, done)
            except Exception as error:  # It is raised in the caller's task.
                delivery.error = error
            delivery.ended.set()

        async def wait_until_below(count: int) -> None:
            while len(deliveries) >= count:
                await deliveries[0].ended.wait()
                if error := deliveries.popleft().error:
                    raise error
                await after_page()

        await after_page()  # It reports the start.
        async with background_tasks() as nursery:
            for page in pages:
                ready = [sendable for job in page if (sendable := await self._sendable(job))]
                signed = await self._sign_now(ready)
                await wait_until_below(_PAGES_IN_FLIGHT if are_independent else 1)
                deliveries.append(_Delivery())
                nursery.start_soon(deliver, signed, deliveries[-1])
                if self.is_dry_run:  # A rehearsal takes one step after the other.
                    await wait_until_below(1)
                for _ in range(TURNS_TO_SEND):
                    await trio.lowlevel.checkpoint()
            await wait_until_below(1)

    async def _sendable(self, job: Job) -> Job | None:
        """Return the job to send for a row: the job itself if all keys are local, or else one that posts it as a draft.

        Return None, after marking the row, if nothing can be sent now.
        """
        market = self._market
        if not market.absent.isdisjoint(job.needs):
            self._staging.mark(job.row, State.WAITING)
            return None
        if market.has_sub_accounts:
            job = job._replace(signers=tuple(dict.fromkeys(map(market.signer, job.signers))))
        if job.salt not in self._posted and all(map(market.keys_of, job.signers)):
            return job
        here = [account for account in job.signers if market.keys_of(account)]
        missing = tuple(account for account in job.signers if account not in here)
        theirs = self.drafted_by_others(job.salt, job.operations)
        if (
            theirs and here and missing and set(missing) <= set(theirs.signed)
        ):  # The counterparty has imported the same row.
            await self.withdraw(job.row, job.salt)
            return job._replace(
                salt=theirs.id[:16], operations=(ExecuteDraft(theirs.id, here[0]), *job.operations), signers=tuple(here)
            )
        if theirs and here and isinstance(job.operations[0], RegisterParty):  # The party has yet to accept.
            if here[0] in theirs.signed:
                self._note(job, theirs.id, missing)
                return None
            return job._replace(operations=(SignDraft(theirs.id, here[0]),), signers=(here[0],), missing=missing)
        for line in sorted(self._posted.pop(job.salt, ()), key=lambda line: line.status != "open"):
            if (
                not missing
                or PostDraft(line.by, job.salt, encode_operations(job.operations), line.expires_ms).id != line.id
            ):
                await self._withdraw(job, line)
            elif line.status == "open":
                self._note(job, line.id, line.missing)
                return None
            elif line.reason not in (_WITHDRAWN, ENTERED_AS_SIDE):  # An equal row may have matched that side.
                cause = f"{market.name(line.ended_by)} declined its draft" + f": {line.reason}" * bool(line.reason)
                self._staging.fail(job.row, "", cause)
                return None
        if not missing:
            return job
        posters = list(filter(market.is_own, here)) or market.own[:1]  # Those that ``load`` asks.
        by = next((account for account in posters if self._open[account] < MAX_OPEN), None)
        if by is None:
            self._staging.mark(job.row, State.WAITING)
            return None
        self._open[by] += 1
        expires_ms = market.now_ms + DRAFT_DAYS * DAY_MS
        post = PostDraft(by, job.salt, encode_operations(job.operations), expires_ms, job.is_separate)
        operations = (post, *(SignDraft(post.id, account) for account in here))
        return job._replace(operations=operations, signers=(by, *here), missing=missing)

    async def _sign_now(self, jobs: Sequence[Job]) -> list[tuple[Job, OutboxEntry]]:
        client = self._market.client
        if jobs and not self.is_dry_run:
            window = client.genesis.parameters.replay_window
            choose = partial(client.next_valid_until, else_height=client.seen_height + window - window // 10)
            with allow_stale_while_preparing():
                self._valid_until = await read_with_retry([client], choose, self._timeout_s)
        return await trio.to_thread.run_sync(self._sign, jobs)

    def _sign(self, jobs: Sequence[Job]) -> list[tuple[Job, OutboxEntry]]:
        market, genesis, unsigned = self._market, self._market.client.genesis, []
        salts = os.urandom(16 * len(jobs))
        for at, job in enumerate(jobs):
            payer = market.own[0] if market.fee else job.signers[0]  # New parties have no native money.
            fee = market.fee * len(job.operations)
            transaction = Transaction(
                genesis.network_id, self._valid_until, salts[16 * at : 16 * at + 16], payer, job.operations, fee
            )
            keys = [key for account in {payer, *job.signers} for key in market.keys_of(account)]
            unsigned.append((transaction, keys))
        signed = sign_transactions(unsigned, has_bundles=True, max_bytes=genesis.parameters.max_transaction_bytes)
        return [(job, OutboxEntry(*each)) for job, each in zip(jobs, signed, strict=True)]

    async def _deliver(self, signed: Sequence[tuple[Job, OutboxEntry]], done: Callable[[Job, Outcome], object]) -> None:
        for attempts_left in reversed(range(_ATTEMPTS)):
            if self.is_dry_run or not signed:
                steps = [Step(job.row.id, job.operations, job.needs + job.signers, x.signed) for job, x in signed]
                outcomes = await self.rehearsal.run(steps)
            else:
                entries = [entry for _, entry in signed]
                outcomes = await self._market.client.submit_outbox_entries(entries, timeout_s=self._timeout_s)
            expired = []
            for (job, _), outcome in zip(signed, outcomes, strict=True):
                if outcome.code == Reason.EXPIRED and attempts_left:
                    expired.append(job)
                elif isinstance(signature := job.operations[0], SignDraft) and outcome.ok:
                    self._note(job, signature.draft, job.missing)
                elif not isinstance(post := job.operations[0], PostDraft):
                    done(job, outcome)
                elif outcome.ok:
                    self._note(job, b"" if self.is_dry_run else post.id, job.missing)
                elif outcome.code == Reason.ALREADY_BOOKED:
                    self._open[post.by] -= 1
                    done(job, outcome)
                else:
                    self._staging.fail(job.row, "", refusal(outcome, self._market))
            if not expired:
                return
            await self._market.client.final_height()
            self._market.client.signing_clock.reset()
            signed = await self._sign_now(expired)

    def _note(self, job: Job, draft: bytes, missing: Sequence[bytes]) -> None:
        self._staging.mark(job.row, State.DRAFTED)
        if draft and len(self.drafts) < MAX_LISTED:
            self.drafts[draft.hex()] = tuple(map(self._market.name, missing))

    async def withdraw_superseded(self) -> None:
        """Decline the drafts of trades that have reached the ledger in another way: they would enter twice."""
        for salt in list(self._posted):
            if (row := self._staging.find("trades", salt)) and row.state == State.PRESENT:
                with suppress(Refused):  # The draft itself was completed meanwhile.
                    await self.withdraw(row, salt)

    @property
    def has_drafts(self) -> bool:
        """Whether any posted drafts, from earlier runs or from other parties, are not matched to a row yet."""
        return bool(self._posted or self._asked)

    def drafted_trades(self) -> Iterator[Instruct]:
        """Yield the new trades in the open drafts of earlier runs."""
        for line in (line for lines in self._posted.values() for line in lines if line.status == "open"):
            operation = decode_operation(bytes.fromhex(line.operations[0]))
            if isinstance(operation, Instruct) and operation.salt.hex() == line.salt and operation.legs:
                yield operation

    def open_trade_drafts(self) -> Iterator[tuple[DraftLine, Instruct]]:
        """Yield the instructions in the open drafts that the local parties have posted or are asked to sign."""
        for line in (line for lines in (*self._posted.values(), *self._asked.values()) for line in lines):
            for each in line.operations if line.status == "open" else ():
                if isinstance(operation := decode_operation(bytes.fromhex(each)), Instruct):
                    yield line, operation

    def registrations_by_others(self, salt: bytes) -> Iterator[tuple[bytes, RegisterParty]]:
        """Yield the registrations that other parties have drafted for a row, each after its poster."""
        for line in self._asked.get(salt, ()):
            if registration := find_registration(verified_operations(line, line.id)):
                yield line.by, registration

    def drafted_by_others(self, salt: bytes, operations: Sequence[Operation]) -> DraftLine | None:
        for line in self._asked.get(salt, ()):
            if tuple(map(bytes.fromhex, line.operations)) == encode_operations(operations):
                return line
        return None

    def has_open_draft(self, salt: bytes, operations: Sequence[Operation]) -> bool:
        """Return whether an earlier run's draft for a row is open, or another party's with the same operations."""
        is_declined = salt in self._posted and all(line.status != "open" for line in self._posted[salt])
        return (self.has_draft(salt) and not is_declined) or self.drafted_by_others(salt, operations) is not None

    def has_draft(self, salt: bytes) -> bool:
        """Return whether an earlier run has posted a draft for a row, which is open or was declined."""
        return salt in self._posted

    def was_refused(self, salt: bytes) -> bool:
        """Return whether a job of an earlier run was approved, but not executed (``approvals.py``)."""
        return False

    async def withdraw(self, row: Row, salt: bytes) -> None:
        """Decline the open drafts of a row. Raises ``Refused`` if that is too late."""
        for line in self._posted.pop(salt, ()):
            await self._withdraw(Job(row, salt, (), ()), line)

    async def decline(self, row: Row, salt: bytes, is_wrong: Callable[[Operation], bool]) -> None:
        """Decline other parties' drafts for a row if ``is_wrong`` is true of their first operation.

        Raises ``Refused`` if that is too late.
        """
        for line in {line.id: line for line in self._asked.pop(salt, ())}.values():
            if is_wrong(decode_operation(bytes.fromhex(line.operations[0]))):
                job = Job(row, salt, (DeclineDraft(line.id, line.missing[0], _CORRECTED),), line.missing)
                await self._deliver(await self._sign_now([job]), lambda _, outcome: outcome.check())

    async def _withdraw(self, job: Job, line: DraftLine) -> None:
        """Decline a row's outdated draft, so that nobody can complete both. Raises ``Refused`` if that is too late."""
        if line.status == "open":
            job = job._replace(operations=(DeclineDraft(line.id, line.by, _WITHDRAWN),), signers=(line.by,))
            await self._deliver(await self._sign_now([job]), lambda _, outcome: outcome.check())
            self._open[line.by] -= 1
