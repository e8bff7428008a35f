"""Sessions with the mintettes of a period, and the two phases of a payment.

A caller goes on as soon as a quorum has answered. The requests to slower mintettes finish in the background, in order.
No reply is trusted: each is checked against the period's keys and roots.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from typing import Final

import trio

from p2pledger.engine.network.certificates import NodeCertificate
from p2pledger.engine.network.events import CLIENT
from p2pledger.engine.network.handshake import LocalIdentity, Refused
from p2pledger.engine.network.transport.opening import CannotConnect, connect, open_session
from p2pledger.engine.network.transport.session import Session
from p2pledger.engine.rpc.background import background_tasks
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.rscoin import COMMIT, QUORUM, MintetteAddress
from p2pledger.services.rscoin.protocol import (
    CHUNK_BYTES,
    MAX_REPLY_WEIGHT,
    NOTES_PER_PAGE,
    Batch,
    Payment,
    Period,
    ProvenNote,
    Receipt,
    Refusal,
    Reply,
    Request,
    RscoinFailed,
    Tally,
    Verb,
    decoded,
    encoded,
    genuine,
    note_of,
)

TIMEOUT_S: Final = 20.0
"""How long a mintette may take for one request, by default."""
_GRACE_S: Final = 1.0
_MAX_WAITING: Final = 64
_TIMEOUTS_PER_LOG: Final = 6


def address_text(address: MintetteAddress) -> str:
    return f"{address.key.hex()}@{address.host}:{address.port}"


def address_of(text: str) -> MintetteAddress:
    """Return the address of ``KEY@HOST:PORT``. Raises InvalidInput."""
    found = re.fullmatch(r"([0-9a-fA-F]{64})@([\w.:-]{1,253}):([0-9]{1,5})", text.strip(), re.ASCII)
    if found is None or not 0 < int(found[3]) < 65_536:
        raise InvalidInput(
            f"{text!r} is not a mintette", hint="Write KEY@HOST:PORT, as the mintette prints it", code="usage"
        )
    return MintetteAddress(bytes.fromhex(found[1]), found[2], int(found[3]))


@dataclass(frozen=True, slots=True)
class Settlement:
    """The mintettes' commits for some payments.

    ``refused`` has the most common refusal for each payment that got no receipt, by id.
    """

    period: Period
    commits: list[Batch]
    refused: dict[bytes, Refusal]

    def receipt(self, payment: Payment) -> Receipt:
        """Return the receipt of a payment that was not refused."""
        commit, keys = COMMIT + payment.id, {each.key for each in self.period.members(self.period.shard_of(payment.id))}
        own = {each.key: each for each in self.commits if each.key in keys and commit in each.statements}
        return Receipt(
            self.period.id, payment.data, tuple([(key, each.testimony(commit)) for key, each in own.items()])
        )


class _Link:
    def __init__(self) -> None:
        self.turn = trio.StrictFIFOLock()
        self.session: Session | None = None
        self.replies: trio.MemoryReceiveChannel[bytes] | None = None


class Committee:
    """One key's sessions with the mintettes of a period. Create it with ``committee_of``."""

    def __init__(self, period: Period, keypair: Keypair, nursery: trio.Nursery, timeout_s: float) -> None:
        self.period, self._nursery, self._timeout_s = period, nursery, timeout_s
        self._local, self._certificate = LocalIdentity(period.scheme, keypair, CLIENT, ""), NodeCertificate.fresh()
        self._links = {each.key: _Link() for each in period.mintettes}

    async def ask(self, mintette: MintetteAddress, request: Request | bytes) -> Reply | None:
        """Return a mintette's reply; None if it is unreachable, too slow or malformed."""
        link, payload = self._links[mintette.key], request if isinstance(request, bytes) else encoded(request)
        if link.turn.statistics().tasks_waiting >= _MAX_WAITING:
            return None
        with trio.move_on_after(self._timeout_s):
            async with link.turn:
                with suppress(PeerFault, Refused, CannotConnect, trio.EndOfChannel, UnicodeError):
                    return decoded(Reply, await self._exchange(mintette, link, payload))
        return None

    async def _exchange(self, mintette: MintetteAddress, link: _Link, payload: bytes) -> bytes:
        if link.session is None or link.session.close_reason is not None:
            raw = await connect((mintette.host, mintette.port))
            link.session = await open_session(
                raw, self._local, self._certificate, is_server=False, admit=lambda _: None, expected_key=mintette.key
            )
            sender, link.replies = trio.open_memory_channel[bytes](1)
            self._nursery.start_soon(_listen, link.session, sender)
        assert link.replies is not None
        link.session.send(payload)
        reply = None
        try:
            reply = await link.replies.receive()
        finally:
            if reply is None:  # A late reply would be taken for the next one.
                link.session.end("abandoned", "the mintette did not answer")
        return reply

    async def _each(
        self,
        mintettes: Iterable[MintetteAddress],
        work: Callable[[MintetteAddress], Awaitable[None]],
        is_enough: Callable[[], bool] = lambda: False,
    ) -> None:
        """Run ``work`` for all mintettes, and return once all are done or the results so far are enough."""
        left, done = set(mintettes), trio.Event()

        async def run(mintette: MintetteAddress) -> None:
            await work(mintette)
            left.remove(mintette)
            if not done.is_set() and (not left or is_enough()):
                done.set()

        for mintette in left:
            self._nursery.start_soon(run, mintette)
        if left:
            await done.wait()

    async def settle(
        self, payments: Sequence[Payment], among: Sequence[MintetteAddress] = (), receipts: Sequence[Receipt] = ()
    ) -> Settlement:
        """Collect votes, then commits, for payments with at most 256 inputs together. Repeating it is safe.

        ``among`` limits the mintettes that are asked to vote. ``receipts``, at most 16, prove inputs to a mintette
        that missed their commit.
        """
        period, tally, reasons = self.period, Tally(self.period), dict[bytes, list[Refusal]]()
        spending: dict[int, list[bytes]] = {}
        for payment in payments:
            for shard in {period.shard_of(note) for note in payment.inputs}:
                spending.setdefault(shard, []).append(payment.data)
        requests = {
            shard: Request(Verb.VOTE, period.id, tuple(part), receipts=tuple(receipts))
            for shard, part in spending.items()
        }
        votes = await self._phase(requests, tally, reasons, lambda: all(map(tally.has_votes, payments)), among)

        voted, creating = list(filter(tally.has_votes, payments)), dict[int, list[bytes]]()
        for payment in voted:
            creating.setdefault(period.shard_of(payment.id), []).append(payment.data)
        requests = {
            shard: Request(Verb.COMMIT, period.id, tuple(part), tuple(votes)) for shard, part in creating.items()
        }
        commits = await self._phase(requests, tally, reasons, lambda: all(tally.commits(x) >= QUORUM for x in voted))

        failed = {
            each.id: reasons.get(each.id, []) + reasons.get(b"", [])
            for each in payments
            if tally.commits(each) < QUORUM
        }
        refused = {
            payment: max(stated, key=stated.count, default=Refusal.NO_QUORUM) for payment, stated in failed.items()
        }
        return Settlement(period, [*votes, *commits], refused)

    async def _phase(
        self,
        requests: dict[int, Request],
        tally: Tally,
        reasons: dict[bytes, list[Refusal]],
        is_enough: Callable[[], bool],
        among: Sequence[MintetteAddress] = (),
    ) -> list[Batch]:
        payloads, batches, is_over = {shard: encoded(each) for shard, each in requests.items()}, list[Batch](), False

        async def query(mintette: MintetteAddress) -> None:
            reply = await self.ask(mintette, payloads[self.period.shard_by_key[mintette.key]])
            if is_over or reply is None or sum([each.weight for each in reply.batches]) > MAX_REPLY_WEIGHT:
                return
            for payment, refusal in [(b"", reply.refusal)] if reply.refusal else dict(reply.refused).items():
                reasons.setdefault(payment, []).append(refusal)
            for batch in genuine(self.period, reply.batches):
                if batch.key == mintette.key:
                    tally.add(batch)
                    batches.append(batch)

        requested = [each for shard in requests for each in self.period.members(shard) if not among or each in among]
        await self._each(requested, query, is_enough)
        is_over = True
        return batches

    async def own_notes(self) -> tuple[list[ProvenNote], set[bytes]]:
        """Return this key's notes at the start of the period, and those of them that it has spent since.

        One mintette alone cannot call a note spent. Raises RscoinFailed without a quorum of each shard.
        """
        period, owner, found = self.period, self._local.keypair.public_key, dict[bytes, ProvenNote]()
        answers, spent = [0] * len(period.roots), Counter[bytes]()

        async def query(mintette: MintetteAddress) -> None:
            shard, seen = period.shard_by_key[mintette.key], set[bytes]()
            while reply := await self.ask(mintette, Request(Verb.NOTES, period.id, offset=len(seen))):
                for each in reply.notes:
                    note = note_of(each.note)
                    if (
                        each.note in seen
                        or note.owner != owner
                        or not period.roots[shard].includes(note, each.index, each.path)
                    ):
                        return
                    seen.add(each.note)
                    found[each.note] = each
                spent.update([each.note for each, is_spent in zip(reply.notes, reply.data, strict=False) if is_spent])
                if len(reply.notes) < NOTES_PER_PAGE:
                    answers[shard] += reply.refusal is None
                    return

        await self._each(period.mintettes, query, lambda: min(answers) >= QUORUM)
        if min(answers) < QUORUM:
            what = f"fewer than {QUORUM} mintettes of shard {answers.index(min(answers))} serve period {period.number}"
            raise RscoinFailed(what, hint="Try again, or ask the bank to run 'money rscoin resume'", code="no_quorum")
        return list(found.values()), {note for note, votes in spent.items() if votes > 1}

    async def start(self, notes: Sequence[Sequence[bytes]]) -> list[bytes]:
        """Send the period and its notes to the mintettes that lack them, and return the keys of those that failed.

        Only the bank may call this.
        """
        period, started = self.period, set[bytes]()
        opening, data = Request(Verb.OPEN, period.id, data=encoded(period)), [b"".join(each) for each in notes]

        async def start(mintette: MintetteAddress) -> None:
            own = data[period.shard_by_key[mintette.key]]
            with trio.move_on_after(_TIMEOUTS_PER_LOG * self._timeout_s):
                reply = await self.ask(mintette, opening)
                if reply == Reply(Refusal.NOTES_NEEDED):
                    for at in range(0, len(own), CHUNK_BYTES):
                        await self.ask(
                            mintette, Request(Verb.LOAD, period.id, offset=at, data=own[at : at + CHUNK_BYTES])
                        )
                    reply = await self.ask(mintette, opening)
                if reply == Reply():
                    started.add(mintette.key)

        await self._each(period.mintettes, start)
        return [each.key for each in period.mintettes if each.key not in started]

    async def seal(self, silent: Sequence[bytes] = ()) -> dict[bytes, bytes]:
        """Seal the logs of all but the ``silent`` mintettes, and return the log bytes received from each, by key.

        Only the bank may call this.
        """
        logs = {each.key: bytearray() for each in self.period.mintettes}

        async def fetch(mintette: MintetteAddress) -> None:
            log = logs[mintette.key]
            with trio.move_on_after(_TIMEOUTS_PER_LOG * self._timeout_s):
                while len(log) < self.period.max_log_bytes + 16 * CHUNK_BYTES:
                    reply = await self.ask(mintette, Request(Verb.SEAL, self.period.id, offset=len(log))) or Reply()
                    log += reply.data
                    if len(reply.data) < CHUNK_BYTES:
                        return

        await self._each([each for each in self.period.mintettes if each.key not in silent], fetch)
        return {key: bytes(log) for key, log in logs.items()}

    async def drain(self) -> None:
        """Wait until the requests to slower mintettes are done."""
        await trio.lowlevel.checkpoint()
        for link in self._links.values():
            async with link.turn:
                pass


async def _listen(session: Session, replies: trio.MemorySendChannel[bytes]) -> None:
    async def deliver(payloads: list[bytes]) -> None:
        for payload in payloads:
            await replies.send(payload)

    with replies:
        await session.run(deliver)


@asynccontextmanager
async def committee_of(period: Period, keypair: Keypair, timeout_s: float = TIMEOUT_S) -> AsyncIterator[Committee]:
    """Yield the period's mintettes. Each session opens at its first request."""
    async with background_tasks() as nursery:
        committee = Committee(period, keypair, nursery, timeout_s)
        try:
            yield committee
        finally:
            with trio.move_on_after(_GRACE_S):
                await committee.drain()
