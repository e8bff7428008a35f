"""The relayer: carries each ledger's votes, with their proofs, to the ledgers that wait for them.

It needs no trust, because the receiving ledger checks every proof; a relayer can only fail to act. It stores nothing,
because each round begins from the ledgers' own rows. So it may be killed at any moment, and several may run at once:
the slower one's proofs are refused as replayed.

One task serves each direction of each link, from a *source* to a *target*. A round

1. proves the source's new validator sets to the target;
2. reports a fork, if a header that the target has accepted is not in the source's chain;
3. reads which votes the target awaits, refuses the expired trades on the source, and relays the votes that are cast;
4. now and then writes a checkpoint on the source and relays it. That renews the trust period of an idle link, and lets
   the target retire its old votes.

The next round begins with the next final block. A round waits for its transactions, so under load the votes that
arrive meanwhile share one certificate.
"""

from __future__ import annotations

import logging
import os
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import permutations
from math import inf
from typing import Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.ledger import Ledger
from p2pledger.client.api.outcomes import Outcome, Refused
from p2pledger.engine.ledger.finality import ValidatorSetProof
from p2pledger.engine.ledger.proofs import parse
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.rpc.connection import ConnectionLost, RequestFailed
from p2pledger.engine.rpc.fetch import fetch_certified_headers
from p2pledger.engine.rpc.staleness import allow_stale
from p2pledger.engine.server.observability.monitoring import (
    Metrics,
    Probe,
    Status,
    blocked_status,
    find_ledger_faults,
    label_set,
    serving_status,
)
from p2pledger.market.features.cross_ledger.packing import checkpoint_key, pack_votes, vote_key
from p2pledger.primitives.backoff import Backoff
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.transactions import Transaction
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.cross_ledger import (
    CheckpointLink,
    RefuseTrade,
    RelayValidators,
    RelayVotes,
    ReportFork,
)
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.cross_ledger import AwaitedVote, LedgerLinkLine
from p2pledger.primitives.responses.queries import ProofsAnswer
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.services.relay.views import awaited_from, hash_of, links_of, next_block_of_any, votes_on

_log: Final = logging.getLogger("p2pledger.relay")

_MAX_PROOFS: Final = 64
"""The maximum number of rows in one query ``proofs``."""
_MAX_PER_ROUND: Final = 1_024
"""The maximum number of votes, and of refusals, in one round."""
_MAX_UNCHECKED: Final = 1_024
_ENVELOPE_BYTES: Final = 512
"""An upper bound on the size of a transaction without its operations, in bytes per signer."""
_FINAL_WITHIN_S: Final = 30.0
_CERTIFIED_WITHIN_S: Final = 1.0
"""Time after which a source that has not certified its newest state is prompted to make a block."""
_REFRESH_S: Final = 2.0
_FEE_REFRESH_S: Final = 30.0
_CHECKPOINT_MS: Final = 3_600_000
_RETRY_CHECKPOINT_MS: Final = 60_000
_MIN_ROUND_S: Final = 0.01
_MIN_PAUSE_S: Final = 0.05
_MAX_PAUSE_S: Final = 2.0
_MAX_REFUSED_PAUSE_S: Final = 60.0
"""The longest pause after the ledger refuses the relayer's transactions. Each refused transaction costs a fee."""
_EXPIRY_BACKOFF_S: Final = Backoff(1.0, _MAX_REFUSED_PAUSE_S)
_KINDS: Final = ("votes", "refusals", "validator sets", "checkpoints", "forks")
_LOST_RACE: Final = (Reason.REPLAYED_PROOF, Reason.ALREADY_VOTED)


class Relayer:
    """Relays between all pairs of these ledgers that are linked. ``payers`` names the fee payer on each ledger.

    ``done`` counts the work that the ledgers accepted: votes, refusals, validator sets, checkpoints and forks. The
    logger ``p2pledger.relay`` reports it too, and warns of obstacles.
    """

    def __init__(self, ledgers: Mapping[str, Ledger], payers: Mapping[str, str]) -> None:
        self._ledgers, self._payers = ledgers, payers
        self.done: Counter[str] = Counter()
        self._directions: list[_Direction] = []

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Relay until cancelled, or until one of the ledgers is closed.

        Raises InvalidInput at the start if a payer is unknown or its key is missing.
        """

        async def end_with(client: Client) -> None:
            await client.wait_closed()
            nursery.cancel_scope.cancel()

        with allow_stale():  # A ledger may be halted.
            senders = [
                _Sender(name, ledger, *await ledger.signing((), payer=self._payers[name]))
                for name, ledger in self._ledgers.items()
            ]
        self._directions = [_Direction(source, target, self.done) for source, target in permutations(senders, 2)]
        task_status.started()
        async with trio.open_nursery() as nursery:
            for sender in senders:
                nursery.start_soon(end_with, sender.client)
            for direction in self._directions:
                nursery.start_soon(direction.run)


def report_relayer(relayer: Relayer, probe: Probe) -> None:
    """Publish a relayer's status and metrics on a health probe. A link that a vote has closed needs no relaying."""

    def linked() -> list[tuple[_Direction, LedgerLinkLine]]:
        return [(each, each.link) for each in relayer._directions if each.link and each.link.status != "closed"]

    async def check() -> Status:
        reads = {name: ledger.client.final_height for name, ledger in relayer._ledgers.items()}
        if faults := await find_ledger_faults(reads):
            return blocked_status(*faults.values())
        return (
            serving_status(*(each.obstacle for each, _ in linked()))
            if linked()
            else serving_status("the ledgers have no link")
        )

    def measure(metrics: Metrics) -> None:
        links = {label_set(**each.ends): link for each, link in linked()}
        live = {labels: int(link.status == "live") for labels, link in links.items()}
        metrics.add("link_live", "1 while the target accepts proofs of the source.", live)
        ends = {labels: link.trusted_until_ms / 1_000 for labels, link in links.items()}
        metrics.add("link_expiry_timestamp_seconds", "End of the link's trust period.", ends)
        periods = {labels: link.trust_period_s for labels, link in links.items()}
        metrics.add("link_trust_period_seconds", "Length of the link's trust period.", periods)
        earmarks = {labels: link.open for labels, link in links.items()}
        metrics.add("link_open_earmarks", "Unfinished earmarks on the target.", earmarks)
        done = {label_set(kind=kind.replace(" ", "_")): relayer.done[kind] for kind in _KINDS}
        metrics.add("relayed_total", "Work that the ledgers have accepted.", done)

    probe.set_callbacks(check, measure)


class _Sender:
    """Signs and submits transactions of one operation each on one ledger."""

    def __init__(self, name: str, ledger: Ledger, payer: bytes, keypairs: Sequence[Keypair]) -> None:
        self.name, self.ledger, self.payer, self._keypairs = name, ledger, payer, keypairs
        self.client: Client = ledger.client
        self.hash = hash_of(self.client)
        self.room_bytes = self.client.genesis.parameters.max_transaction_bytes - _ENVELOPE_BYTES * len(keypairs)
        self._fee, self._fee_due_s = 0, -inf

    async def send(self, operations: Sequence[Operation]) -> list[Outcome]:
        client, genesis = self.client, self.client.genesis
        if not operations:
            return []
        if trio.current_time() >= self._fee_due_s:
            self._fee, self._fee_due_s = await client.least_fee(), trio.current_time() + _FEE_REFRESH_S
        valid_until = await client.next_valid_until()
        keypairs = client.key_replacements.with_successors(self._keypairs)

        def sign() -> list[bytes]:
            return [
                Transaction(genesis.network_id, valid_until, os.urandom(16), self.payer, (each,), self._fee).sign(
                    keypairs
                )
                for each in operations
            ]

        is_external = any(keypair.is_external for keypair in keypairs)
        signed = await trio.to_thread.run_sync(sign) if is_external else sign()
        outcomes = await client.submit_and_wait(signed, timeout_s=_FINAL_WITHIN_S)
        if any(outcome.code == Reason.FEE_TOO_LOW for outcome in outcomes):
            self._fee_due_s = -inf
        return outcomes


class _Direction:
    """Relays from one ledger to another. Its attributes are only caches, which save queries and fees."""

    def __init__(self, source: _Sender, target: _Sender, done: Counter[str]) -> None:
        self._source, self._target, self._done = source, target, done
        self.link: LedgerLinkLine | None = None
        self._link_due_s = -inf
        self._checkpoint_ms = 0
        self._expiry_due_s, self._expiry_pause_s = -inf, 0.0
        self._prompt_due_s = -inf
        self._unchecked: dict[int, bytes] = {}
        """The source's block ids that the target has accepted, by height, which await the check for a fork.

        Each is checked once the source's final height has reached it.
        """
        self._checked = b""
        self._refusals: list[Outcome] = []
        self._gist = self.obstacle = ""
        self.ends = {"source": source.name, "target": target.name}

    async def run(self) -> None:
        pause_s = 0.0
        while True:
            began_s, max_pause_s = trio.current_time(), _MAX_PAUSE_S
            self._refusals.clear()
            try:
                # Votes and proofs stay true, so a halted ledger's last ones are relayed too.
                with allow_stale() as marks:
                    heights = await self._round()
                if not self._refusals:
                    pause_s = 0.0
                    self._warn(str(marks[-1]) if marks else self._why_closed())
                    await next_block_of_any(heights)
                    await trio.sleep_until(began_s + (_MAX_PAUSE_S / 4 if marks else _MIN_ROUND_S))
                    continue
                for outcome in self._refusals:
                    if outcome.code not in _LOST_RACE:
                        max_pause_s = _MAX_REFUSED_PAUSE_S
                        outcome.check()
            except ConnectionLost:
                for sender in (self._source, self._target):
                    if not await sender.client.try_reconnect():
                        self._warn(f"no node of {sender.name} answers")
            except P2PLedgerError as error:
                self._warn(f"{error.code}: {error}")
            self._link_due_s = -inf
            await trio.sleep(pause_s)
            pause_s = Backoff(_MIN_PAUSE_S, max_pause_s).after(pause_s)

    async def _round(self) -> dict[Client, int]:
        """Run one round of relaying. Return, by client, the height after which a new block calls for another round."""
        source, target = self._source.client, self._target.client
        if trio.current_time() >= self._link_due_s:
            await self._maintain_link()
        if self._why_closed():
            return {target: target.seen_height}
        awaited = await awaited_from(target, self._source.hash)
        heights, lines = {target: awaited.height}, awaited.statement.lines
        if not lines:
            return heights
        heights[source] = source.seen_height
        votes = await votes_on(source, [line.trade for line in lines])
        if cast := [vote_key(line.trade) for line, vote in zip(lines, votes, strict=True) if vote]:
            await self._relay(cast[:_MAX_PER_ROUND], "votes")
        if trio.current_time() >= self._expiry_due_s:
            # Failures have a pause of their own, so that they delay no votes.
            count = len(self._refusals)
            await self._refuse_expired([line for line, vote in zip(lines, votes, strict=True) if not vote])
            failed = [outcome for outcome in self._refusals[count:] if outcome.code not in _LOST_RACE]
            del self._refusals[count:]
            self._expiry_pause_s = _EXPIRY_BACKOFF_S.after(self._expiry_pause_s) if failed else 0
            self._expiry_due_s = trio.current_time() + self._expiry_pause_s
            if failed:
                _log.warning("%s: an expired trade was not refused: %s", self._source.name, Refused(failed[0]))
        return heights

    def _why_closed(self) -> str:
        if self.link is None:
            return f"{self._target.name} has no link to {self._source.name}"
        return "" if self.link.status == "live" else f"the link is {self.link.status}; a vote can renew it"

    async def _read_link(self) -> LedgerLinkLine | None:
        """Return the link if it is live."""
        lines = (await links_of(self._target.client)).statement.lines
        self.link = next((line for line in lines if line.ledger == self._source.hash), None)
        self._link_due_s = trio.current_time() + _REFRESH_S
        return None if self._why_closed() else self.link

    async def _maintain_link(self) -> None:
        if (link := await self._read_link()) is None:
            return
        source = self._source
        height = await source.client.final_height()
        await self._prove_validators(max(0, height - 1) // source.client.genesis.parameters.epoch_blocks)
        await self._watch_for_fork(link, height)
        now_ms, every_ms = await source.ledger.clock_ms(), min(_CHECKPOINT_MS, link.trust_period_s * 1_000 // 4)
        if self._checkpoint_ms > now_ms:  # The clock has been set back.
            self._checkpoint_ms = 0
        if now_ms - max(self._checkpoint_ms, link.foreign_checkpoint_ms) >= every_ms:
            self._checkpoint_ms = now_ms - every_ms + min(every_ms // 4, _RETRY_CHECKPOINT_MS)
            # Without a link back the source refuses the checkpoint, but the block still renews the trust period.
            [outcome] = await source.send([CheckpointLink(self._target.hash)])
            await self._relay([checkpoint_key(self._target.hash)] * outcome.ok, "checkpoints", outcome.height)
            if not self._refusals:
                self._checkpoint_ms = now_ms

    async def _prove_validators(self, epoch: int) -> None:
        while self.link is not None and not self._why_closed() and (known := max(1, self.link.epoch)) < epoch:
            turns = map(ValidatorSetProof.decode, (await self._source.client.turns(known + 1)).turns[: epoch - known])
            proofs = [RelayValidators(self._source.hash, *turn.values()) for turn in turns]
            self._count("validator sets", await self._target.send(proofs))
            link = await self._read_link()
            if link is None or link.epoch <= known:
                return

    async def _watch_for_fork(self, link: LedgerLinkLine, final_height: int) -> None:
        if link.height and link.block != self._checked and len(self._unchecked) < _MAX_UNCHECKED:
            self._unchecked[link.height], self._checked = link.block, link.block
        for height in [height for height in self._unchecked if height <= final_height]:
            try:
                if Block.decode((await self._source.client.block(height)).block).id != self._unchecked[height]:
                    headers, certificate, _ = await fetch_certified_headers(self._source.client, height)
                    await self._report_fork(headers, certificate)
            except RequestFailed as error:
                if error.code != "pruned":
                    raise
            del self._unchecked[height]

    async def _report_fork(self, headers: tuple[bytes, ...], certificate: bytes) -> None:
        self._warn(f"{self._target.name} has accepted a header that is not in the chain of {self._source.name}")
        self._count("forks", await self._target.send([ReportFork(self._source.hash, headers, certificate)]))
        await self._read_link()

    async def _refuse_expired(self, lines: Sequence[AwaitedVote]) -> None:
        now_ms = await self._source.ledger.clock_ms() if lines else 0
        expired = [line for line in lines if line.deadline_ms < now_ms][:_MAX_PER_ROUND]
        if expired := await self._confirmed(expired):
            await self._refuse(expired)

    async def _confirmed(self, expired: Sequence[AwaitedVote]) -> list[AwaitedVote]:
        """Return the trades that have expired by the source ledger's clock. If it is idle, prompt it to make a block.

        This machine's clock must not decide. The relayer's fee payer may be a party to the trade, and the ledger would
        accept a party's refusal even before the deadline.
        """
        source = self._source
        if not expired:
            return []
        ledger_ms = (await links_of(source.client)).statement.time_ms
        if all(line.deadline_ms >= ledger_ms for line in expired) and trio.current_time() >= self._prompt_due_s:
            await source.send([CheckpointLink(self._target.hash)])
            ledger_ms = (await links_of(source.client)).statement.time_ms
            if (early_ms := min(line.deadline_ms for line in expired) - ledger_ms) >= 0:
                self._prompt_due_s = trio.current_time() + min(early_ms / 1_000, _MAX_REFUSED_PAUSE_S)
        return [line for line in expired if line.deadline_ms < ledger_ms]

    async def _refuse(self, expired: Sequence[AwaitedVote]) -> None:
        refusals = [RefuseTrade(self._source.payer, line.deadline_ms, line.parts) for line in expired]
        outcomes = await self._source.send(refusals)
        self._count("refusals", [outcome for outcome in outcomes if outcome.code != Reason.TOO_MANY_REFUSALS])
        # Beyond the payer's quota a refusal must prove the earmark that it ends.
        beyond = [each for each, end in zip(refusals, outcomes, strict=True) if end.code == Reason.TOO_MANY_REFUSALS]
        for first in range(0, len(beyond), _MAX_PROOFS):
            page = beyond[first : first + _MAX_PROOFS]
            if answer := await _certified(self._target, self._source, [vote_key(each.id) for each in page]):
                proved = [
                    with_witness(each, self._target.hash, answer, row)
                    for each, row in zip(page, answer.proofs, strict=True)
                    if _is_present(row)
                ]
                self._count("refusals", await self._source.send(proved))

    async def _relay(self, keys: Sequence[bytes], kind: str, height: int = 0) -> None:
        """Prove rows of the source's final state to the target, under a header above ``height``."""
        relays: list[RelayVotes] = []
        for answer in await _certified_pages(self._source, self._target, keys, height):
            header = Block.decode(answer.block).header
            await self._prove_validators(header.epoch)
            present = [proof for proof in answer.proofs if _is_present(proof)]
            relays += self._packed((header.encode(),), answer.finalisation, present)
        for relay, outcome in zip(relays, await self._target.send(relays), strict=True):
            if outcome.code == Reason.CONFLICTING_PROOF:
                await self._report_fork(relay.headers, relay.certificate)
            else:
                self._count(kind, [outcome], len(relay.votes) or 1)

    def _packed(self, headers: tuple[bytes, ...], certificate: bytes, proofs: Sequence[bytes]) -> list[RelayVotes]:
        relay = pack_votes(self._source.hash, headers, certificate, proofs)
        if len(proofs) <= 1 or len(encode(relay.values())) <= self._target.room_bytes:
            return [relay]
        halves = proofs[: len(proofs) // 2], proofs[len(proofs) // 2 :]
        return [part for half in halves for part in self._packed(headers, certificate, half)]

    def _count(self, kind: str, outcomes: Sequence[Outcome], each: int = 1) -> None:
        self._refusals += [outcome for outcome in outcomes if not outcome.ok]
        if count := each * sum(outcome.ok for outcome in outcomes):
            self._done[kind] += count
            _log.info("%s -> %s: %s: %d", self._source.name, self._target.name, kind, count)

    def _warn(self, obstacle: str) -> None:
        """Log an obstacle once, although its details change from round to round."""
        gist = "".join(letter for letter in obstacle if not letter.isdigit())
        self.obstacle = obstacle and f"{self._source.name} -> {self._target.name}: {obstacle}"
        if gist != self._gist and obstacle:
            _log.warning("%s", self.obstacle)
        self._gist = gist


def with_witness(refusal: RefuseTrade, witness: bytes, answer: ProofsAnswer, proof: bytes) -> RefuseTrade:
    """Attach the proof of another ledger's earmark to a ``RefuseTrade``, which exempts the refusal from the quota."""
    headers = (Block.decode(answer.block).header.encode(),)
    return replace(refusal, witness=witness, headers=headers, certificate=answer.finalisation, proof=proof)


async def _certified_pages(source: _Sender, target: _Sender, keys: Sequence[bytes], height: int) -> list[ProofsAnswer]:
    """Fetch the proofs of these rows in concurrent pages, and return the pages by ascending height.

    Concurrent requests cost one round trip, and usually share a header.
    """
    answers: list[ProofsAnswer] = []
    failures: list[P2PLedgerError] = []

    async def query(page: Sequence[bytes]) -> None:
        try:
            if answer := await _certified(source, target, page, height):
                answers.append(answer)
        except P2PLedgerError as error:  # Raised again below, outside of the nursery, which would wrap it.
            failures.append(error)

    async with trio.open_nursery() as nursery:
        for first in range(0, len(keys) or 1, _MAX_PROOFS):
            nursery.start_soon(query, keys[first : first + _MAX_PROOFS])
    if failures:
        raise failures[0]
    return sorted(answers, key=lambda answer: answer.height)


async def _certified(source: _Sender, target: _Sender, keys: Sequence[bytes], height: int = 0) -> ProofsAnswer | None:
    """Fetch certified proofs of these rows, or return None if three attempts show no row present.

    A state is certified only by the next block, so an idle source is prompted to make one.
    """
    client, rows = source.client, [(Table.LEDGER_LINKS, key) for key in keys]
    for _ in range(3):
        seen_height = client.seen_height
        try:
            answer = await client.proofs(rows)
            if answer.height >= height and (not keys or any(map(_is_present, answer.proofs))):
                return answer
            seen_height = answer.height + 1
        except RequestFailed as error:
            # A closed network proves no absent vote. A node that has just started has no certified state.
            if error.code not in ("not_ready", "not_entitled"):
                raise
        with trio.move_on_after(_CERTIFIED_WITHIN_S):
            if await client.next_block(seen_height) > seen_height:
                continue
        await source.send([CheckpointLink(target.hash)])
    return None


def _is_present(proof: bytes) -> bool:
    _, key, parsed = parse(proof)
    return parsed.leaf is not None and parsed.leaf[0] == key
