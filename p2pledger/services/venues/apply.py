"""Sends the steps of a plan that local keys can sign, and names the parties that must sign the others.

Each step is one transaction. Only a registration has two signers: the sponsor posts it as a draft, and the run that has
the venue's key completes it.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final, NamedTuple

import trio

from p2pledger.client.access.remote import RemoteNetwork
from p2pledger.engine.rpc.connection import ConnectionLost, RequestFailed, TimedOut
from p2pledger.market.features.drafts.rules import MAX_OPEN
from p2pledger.primitives.chain.transactions import Transaction
from p2pledger.primitives.market.drafts import DeclineDraft, ExecuteDraft, PostDraft, SignDraft, encode_operations
from p2pledger.primitives.market.opening_holdings import salt_of
from p2pledger.primitives.market.parties import RegisterParty
from p2pledger.primitives.market.trading import SetBook
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.keys import DraftLine
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.services.importing.market import PartialMarket
from p2pledger.services.importing.run import exclusive
from p2pledger.services.importing.sending import DRAFT_DAYS, refusal
from p2pledger.services.importing.standing import free_key_path
from p2pledger.services.venues.file import Problem, read_venue_file
from p2pledger.services.venues.gateway import gateway_problems
from p2pledger.services.venues.plan import Plan
from p2pledger.services.venues.steps import Kind, Report, Status, Step

_PAGE: Final = 500
_ATTEMPTS: Final = 3
"""How often a transaction is sent if it keeps expiring before a block includes it."""


async def apply_venues(
    path: str | Path,
    directory: str | Path,
    *,
    venues: Sequence[str] = (),
    dry_run: bool = False,
    prune: bool = False,
    node: str = "",
    timeout_s: float = 60.0,
) -> Report:
    """Bring the venues of a file, or those named, onto the network of ``directory``, with the keys there.

    Nothing is sent if an entry is bad, or in a ``dry_run``. ``prune`` also removes the books, members and securities of
    these venues that the file lacks. ``timeout_s`` is for each 500 steps. After any error, calling it again continues.
    """
    file = read_venue_file(Path(path))
    entries = {entry.name: entry for entry in map(file.venue, venues)} or file.venues
    async with exclusive(Path(directory), lambda *_: None):
        remote = RemoteNetwork(Path(directory), node=node)
        try:
            async with remote.connect(node=node) as client:
                market = PartialMarket(remote, client)
                await market.load()
                plan = await Plan(file, market, prune=prune).make(entries.values())
                if problems := [*plan.problems, *gateway_problems(file, entries.values())] or await _forbidden(
                    plan.steps, market
                ):
                    return Report(dry_run, tuple(problems), ())
                for key in () if dry_run else plan.new_keys:  # A key is durable before its account is opened.
                    await trio.to_thread.run_sync(key.save, free_key_path(remote.directory / "keys", key.name))
                run = _Run(plan.steps, market, dry_run, timeout_s)
                for kind in Kind:
                    await run.stage(kind)
                return Report(dry_run, (), tuple(run.lines))
        except (TimedOut, ConnectionLost) as error:
            error.hint = "Run the same command again: it continues"
            raise


async def _forbidden(steps: Sequence[Step], market: PartialMarket) -> list[Problem]:
    """Return the local parties' steps that the rulebook or a permission forbids."""
    problems, causes = [], dict[tuple[bytes, int, bytes], str]()
    for step in steps:
        if step.line.status is not Status.READY or (by := step.signers[0]) in market.absent or not market.keys_of(by):
            continue
        operation = step.operation
        assert operation is not None
        asset = operation.security if isinstance(operation, SetBook) else getattr(operation, "asset", b"")
        if (question := (by, operation.code, asset)) not in causes:
            try:
                found = (await market.client.explain(*question)).statement
                causes[question] = "" if found.is_allowed else f"{market.name(by)} may not: {found.why} ({found.rule})"
            except RequestFailed as error:
                if error.code != "not_entitled":
                    raise
                causes[question] = ""
        if causes[question]:
            problems.append(Problem(step.line.venue, f"{step.line.kind} {step.line.subject}", causes[question]))
    return problems


class _Job(NamedTuple):
    """The transaction of a step. ``then_waits_for``: if it posts a draft, the party that must complete it."""

    at: int
    operations: tuple[Operation, ...]
    signers: tuple[bytes, ...]
    then_waits_for: tuple[str, ...] = ()


class _Run:
    def __init__(self, steps: Sequence[Step], market: PartialMarket, is_dry_run: bool, timeout_s: float) -> None:
        self._steps, self._market, self._is_dry_run, self._timeout_s = steps, market, is_dry_run, timeout_s
        self.lines = [step.line for step in steps]
        self._drafts: dict[bytes, list[DraftLine]] = {}
        self._posted: dict[bytes, int] = {}

    async def stage(self, kind: Kind) -> None:
        ready = [at for at, line in enumerate(self.lines) if line.kind is kind and line.status is Status.READY]
        jobs = [job for at in ready if (job := await self._job(at))]
        if self._is_dry_run:
            for job in filter(lambda job: job.then_waits_for, jobs):
                self._wait(job.at, job.then_waits_for)
            return
        for start in range(0, len(jobs), _PAGE):
            await self._send(jobs[start : start + _PAGE])

    def _wait(self, at: int, parties: Sequence[str]) -> None:
        self.lines[at] = replace(self.lines[at], status=Status.WAITING, waits_for=tuple(dict.fromkeys(parties)))

    async def _job(self, at: int) -> _Job | None:
        """Return the transaction of a step, or None after noting why there is none."""
        step, market = self._steps[at], self._market
        assert step.operation is not None
        needed = [self.lines[each] for each in step.needs]
        if failed := next((line for line in needed if line.status is Status.FAILED), None):
            cause = f"it needs the {failed.kind} {failed.subject}"
            self.lines[at] = replace(step.line, status=Status.FAILED, refusal=cause)
            return None
        earlier = [name for line in needed for name in line.waits_for]
        missing = [market.name(account) for account in step.signers if not market.keys_of(account)]
        if isinstance(step.operation, RegisterParty) and not earlier:
            return await self._registration(at, step.operation, missing)
        if earlier or missing:
            self._wait(at, earlier + missing)
            return None
        return _Job(at, (step.operation,), step.signers)

    async def _registration(self, at: int, operation: RegisterParty, missing: Sequence[str]) -> _Job | None:
        market, sponsor, venue = self._market, operation.sponsor, operation.party
        salt, wanted = salt_of("venue", operation.name), encode_operations([operation])
        drafts = await self._open_drafts(sponsor if market.keys_of(sponsor) else venue)
        drafts = [line for line in drafts if (line.by, line.salt) == (sponsor, salt.hex())]
        same = next((line for line in drafts if line.operations == (wanted[0].hex(),)), None)
        if same and same.missing == (venue,):
            if market.keys_of(venue):
                return _Job(at, (ExecuteDraft(same.id, venue), operation), (venue,))
            self._wait(at, [operation.name])
            return None
        if not market.keys_of(sponsor):
            self._wait(at, missing)
            return None
        outdated = tuple(DeclineDraft(line.id, sponsor, "replaced by a later venue file") for line in drafts)
        if not missing:
            return _Job(at, (*outdated, operation), (sponsor, venue))
        self._posted[sponsor] = self._posted.get(sponsor, 0) + 1 - len(outdated)
        if self._posted[sponsor] + sum(line.by == sponsor for line in self._drafts[sponsor]) > MAX_OPEN:
            self._wait(at, [market.name(sponsor), operation.name])
            return None
        post = PostDraft(sponsor, salt, wanted, market.now_ms + DRAFT_DAYS * DAY_MS)
        return _Job(at, (*outdated, post, SignDraft(post.id, sponsor)), (sponsor,), tuple(missing))

    async def _open_drafts(self, account: bytes) -> list[DraftLine]:
        if account not in self._drafts:
            lines, after = self._drafts.setdefault(account, []), b""
            while True:
                try:
                    page = (await self._market.client.posted_drafts(account, after=after)).statement
                except RequestFailed as error:
                    if error.code not in ("not_entitled", "unknown_account"):
                        raise
                    break
                lines += (line for line in page.lines if line.status == "open")
                if not (after := page.next):
                    break
        return self._drafts[account]

    async def _send(self, jobs: Sequence[_Job]) -> None:
        client = self._market.client
        for attempts_left in reversed(range(_ATTEMPTS)):
            height = await client.final_height() + client.genesis.parameters.replay_window * 9 // 10
            until = await client.next_valid_until(is_cached=False, else_height=height)
            signed = [self._signed(job, until) for job in jobs]
            outcomes, expired = await client.submit_and_wait(signed, timeout_s=self._timeout_s), []
            for job, outcome in zip(jobs, outcomes, strict=True):
                if outcome.code == Reason.EXPIRED and attempts_left:
                    expired.append(job)
                elif outcome.code not in (Reason.OK, Reason.ACCOUNT_EXISTS):  # A killed run may just have opened it.
                    self.lines[job.at] = replace(self.lines[job.at], status=Status.FAILED, refusal=refusal(outcome))
                elif job.then_waits_for:
                    self._wait(job.at, job.then_waits_for)
                else:
                    self.lines[job.at] = replace(self.lines[job.at], status=Status.DONE)
            if not (jobs := expired):
                return

    def _signed(self, job: _Job, valid_until: int) -> bytes:
        market = self._market
        payer = market.own[0] if market.fee and market.own else job.signers[0]  # New parties have no native money.
        network, fee = market.client.genesis.network_id, market.fee * len(job.operations)
        transaction = Transaction(network, valid_until, os.urandom(16), payer, job.operations, fee)
        return transaction.sign(key for account in {payer, *job.signers} for key in market.keys_of(account))
