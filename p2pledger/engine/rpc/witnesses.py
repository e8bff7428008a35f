"""Confirms what an untrusted node says, by asking several validators (docs/operating/trust.md).

A client trusts the nodes that its user runs or names. It also moves to other validators by itself, and any one of them
may be Byzantine. There, ``Failover`` passes every query to ``Witnesses``, which returns only an answer that enough
validators have given alike (``agreement.py``). So no caller ever holds a false value, and none has to know of this.

A *poll* works in rounds:

1. It asks just enough validators at once: those that confirmed the last answer. Usually that is all.
2. If one of them is silent, behind or of another opinion, it asks all validators.
3. If their answers still differ, the data changes in every block. It asks all again, at the same moment. A block takes
   longer than a message between validators, so their answers are mostly of one or two heights. Earlier votes stay.

A node that lacks the query runs an earlier release. Such refusals count only if no other answer can be confirmed.

Votes are weighed by the newest validator set that has been proved since the client's pin. Each witness shows its newest
certified header before its first vote, and again each minute, so one honest witness reveals a change of the set.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Hashable, Iterable, Sequence
from contextlib import suppress
from dataclasses import field, replace
from functools import cached_property
from math import inf
from typing import TYPE_CHECKING, Final

import trio

from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.network.transport.session import Session
from p2pledger.engine.rpc.agreement import (
    UNCONFIRMED_QUERIES,
    Vote,
    find_agreement,
    has_honest_member,
    make_vote,
    narrow_query,
)
from p2pledger.engine.rpc.background import background_tasks
from p2pledger.engine.rpc.connection import ConnectionLost, Endpoint, NodeRefused, RequestFailed, Unconfirmed
from p2pledger.engine.rpc.failover import Failover
from p2pledger.engine.rpc.queries import NodeQueries, decode_reply
from p2pledger.engine.rpc.staleness import IgnoreStaleness
from p2pledger.primitives.backoff import Backoff
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.messages import Answer, MarkedAnswer, Message, Settled, Submit, Submitted
from p2pledger.primitives.codec import Value
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import P2PLedgerError, PeerFault
from p2pledger.primitives.reasons import TRIAL_REASONS, Reason
from p2pledger.primitives.responses.freshness import Staleness
from p2pledger.primitives.responses.queries import ProofsAnswer

if TYPE_CHECKING:  # A client that stays at a trusted node verifies no header.
    from p2pledger.engine.rpc.recent_finality import Checkpoint

CONFIRMATION_TIMEOUT_S: Final = 6.0
"""How long a poll starts new rounds."""
_ANSWER_TIMEOUT_S: Final = 30.0
"""How long a poll waits for answers that are still due. A large view or a long poll takes many seconds."""
_ROUND_TIMEOUT_S: Final = 0.25
"""How long a round waits for a silent validator. Its answer still counts later."""
_STALE_AFTER_S: Final = 1.0
"""How long current validators have to agree, before stale answers that agree are returned with a mark."""
_BACKOFF_S: Final = Backoff(0.002, 0.05)
_RETRY_PAUSE_S: Final = 0.5
"""The pause after a validator could not be reached, or could not show a certified header."""
_NO_INDEX_PAUSE_S: Final = 60.0
_HEADER_INTERVAL_S: Final = 60.0
_MAX_UNANSWERED: Final = 4_096
"""The most requests that a witness may leave unanswered before its session is replaced."""
ACCEPTED_CODES: Final = (Reason.OK, Reason.ALREADY_PENDING, Reason.DUPLICATE)
RETRYABLE_CODES: Final = (Reason.BUSY, Reason.NOT_READY)
_HINT: Final = (
    "This does not mean that a transaction has failed: do not send a new one in its place. Try again when more "
    "validators answer, join with a newer network file if they have changed, or name a node that you trust with "
    "--node or node= ('p2pledger docs trust')"
)

type _Ask = Callable[[bytes], Awaitable[Vote | None]]
"""Gets the vote of the node with this key. None is an abstention."""


class Trust:
    """What a client knows without asking a node. The sessions of one command share it.

    ``node_keys`` are the trusted nodes. ``known_headers`` returns final headers, such as the directory's pin.
    """

    def __init__(
        self, genesis: Genesis, node_keys: Collection[bytes], known_headers: Callable[[], Iterable[Header]] = tuple
    ) -> None:
        self._genesis, self._node_keys, self._known_headers = genesis, node_keys, known_headers
        self.preferred: Sequence[bytes] = ()
        """The validators that confirmed the last answer, so that only one session waits for a silent one."""

    def covers(self, node_key: bytes) -> bool:
        """Return whether a node's word is enough. Only Simplex has a validator set that could confirm it."""
        return node_key in self._node_keys or self._genesis.engine != "simplex"

    @cached_property
    def checkpoint(self) -> Checkpoint:
        """The newest header that is pinned or verified, with its validators."""
        from p2pledger.engine.rpc.recent_finality import first_checkpoint

        return first_checkpoint(self._genesis, self._known_headers())


class _WitnessSession(NodeQueries):
    """A session that only asks for a node's opinion."""

    def __init__(self, session: Session, genesis: Genesis) -> None:
        super().__init__(session, genesis)
        self._offer_lock = trio.Lock()
        self._trial_texts: dict[bytes, str] = {}

    def _handle_notification(self, message: Message) -> bool:
        if isinstance(message, Settled) and not message.height and self._offer_lock.locked():
            self._trial_texts[message.ids[:32]] = dict(message.rules).get(0, "")
        return isinstance(message, Settled)

    async def offer(self, transactions: tuple[bytes, ...]) -> tuple[tuple[int, ...], dict[bytes, str]]:
        """Submit transactions. Return their codes, and by id the texts of those that a trial has refused."""
        async with self._offer_lock:
            self._trial_texts = {}
            answer = await self._wait_for_response(self._send_request(Submit, transactions))
            if not isinstance(answer, Submitted) or len(answer.codes) != len(transactions):
                raise self._protocol_error("the node replied to a submission with an unexpected message")
            if any(code in TRIAL_REASONS for code in answer.codes):
                await self.query_connected_node("status")  # The texts follow the codes, and precede this answer.
            return answer.codes, self._trial_texts


@dataclass(slots=True)
class _Witness:
    """A client's link to one validator."""

    session: _WitnessSession | None = None
    lock: trio.Lock = field(default_factory=trio.Lock)
    dial_due_s: float = -inf
    header_due_s: float = -inf
    has_no_index: bool = False


class _Poll:
    """The votes on one request."""

    def __init__(self, trust: Trust, ask: _Ask) -> None:
        self._trust, self._ask = trust, ask
        self._votes: dict[Hashable, dict[bytes, Vote]] = {}
        self.voters: set[bytes] = set()
        """The nodes that have given a current answer."""
        self.waiting: set[bytes] = set()
        self.agreed: list[Vote] = []
        self.agreed_stale: list[Vote] = []
        self.agreed_unsupported: list[Vote] = []
        self._unsupporting: set[bytes] = set()
        self.failures: dict[bytes, str] = {}
        self._erring: set[bytes] = set()
        self.error: P2PLedgerError | None = None
        """An error of the request itself. It has arisen with so many validators that no faulty one has caused it."""
        self._round: set[bytes] = set()
        self._round_ended = trio.Event()
        self.decided = trio.Event()

    async def run_round(self, nursery: trio.Nursery, node_keys: Iterable[bytes]) -> None:
        """Ask these nodes, and return when all have answered, the poll is decided, or the round's time is up."""
        self._round, self._round_ended = set(node_keys) - self.waiting, trio.Event()
        self.waiting |= self._round
        for node_key in self._round:
            nursery.start_soon(self._collect, node_key)
        if self._round:
            with trio.move_on_after(_ROUND_TIMEOUT_S):
                await self._round_ended.wait()

    async def _collect(self, node_key: bytes) -> None:
        try:
            if vote := await self._ask(node_key):
                self._count(vote)
        except (CannotConnect, NodeRefused, ConnectionLost, PeerFault, RequestFailed) as error:
            self.failures[node_key] = error.why or error.what
        except P2PLedgerError as error:
            self.failures[node_key] = error.why or error.what
            self._erring.add(node_key)
            validators = self._trust.checkpoint.validators
            if validators is not None and has_honest_member(validators, self._erring):
                self.error = error
        if self.agreed_unsupported and not (self.agreed or self._may_be_supported()):
            self.agreed = self.agreed_unsupported
        self.waiting.remove(node_key)
        self._round.discard(node_key)
        if self.agreed or self.error:
            self.decided.set()
        if self.decided.is_set() or not self._round:
            self._round_ended.set()

    def _may_be_supported(self) -> bool:
        """Return whether enough validators are left that are neither unreachable nor known to lack the query."""
        if (validators := self._trust.checkpoint.validators) is None:
            return True
        left = {member.key for member in validators.members} - self._unsupporting - self.failures.keys()
        return has_honest_member(validators, left)

    def _count(self, vote: Vote) -> None:
        self.failures.pop(vote.node_key, None)
        if vote.is_current:
            self.voters.add(vote.node_key)
        alike = self._votes.setdefault(vote.content, {})
        alike[vote.node_key] = vote
        if vote.is_unsupported:
            self._unsupporting.add(vote.node_key)
        if (validators := self._trust.checkpoint.validators) is not None and not self.agreed:
            agreed = find_agreement(validators, [each for each in alike.values() if each.is_current])
            if vote.is_unsupported:
                self.agreed_unsupported = agreed or self.agreed_unsupported
            else:
                self.agreed = agreed
            if not all(each.is_current for each in alike.values()):
                self.agreed_stale = find_agreement(validators, [*alike.values()]) or self.agreed_stale


class Witnesses:
    """The validators that a client asks while its node is untrusted.

    ``endpoints`` are addresses besides the client's ``failover_endpoints``. With ``asks_indexes``, the queries go to
    the validators' history indexes.
    """

    def __init__(
        self,
        client: Failover,
        trust: Trust,
        endpoints: Callable[[], Iterable[Endpoint]] = tuple,
        *,
        asks_indexes: bool = False,
    ) -> None:
        self._client, self._trust, self._more_endpoints, self._asks_indexes = client, trust, endpoints, asks_indexes
        self._witnesses: dict[bytes, _Witness] = {}
        self._preferred = trust.preferred

    def for_index(self) -> Witnesses:
        """Return new witnesses for the answers of an index. The caller closes them."""
        return Witnesses(self._client, self._trust, self._more_endpoints, asks_indexes=True)

    def close(self) -> None:
        """End the sessions with the witnesses, which otherwise end with the client."""
        for witness in self._witnesses.values():
            if witness.session is not None:
                witness.session.end_node_session()

    def trusts(self, node_key: bytes) -> bool:
        return self._trust.covers(node_key)

    def confirms(self, kind: str) -> bool:
        return kind not in UNCONFIRMED_QUERIES

    async def read(
        self, kind: str, arguments: tuple[Value, ...], min_height: int
    ) -> tuple[Answer | MarkedAnswer, Staleness | None]:
        """Return the confirmed answer to a query, with a mark unless it is current and has reached ``min_height``.

        Raises Unconfirmed.
        """

        async def query(node_key: bytes) -> Vote | None:
            nonlocal arguments
            session = await self._open_session(node_key, may_share=not self._asks_indexes)
            answer = await session.query_connected_node(kind, *arguments)
            arguments = narrow_query(kind, arguments, answer)
            if answer.code == "busy" or _is_lagging(kind, arguments, answer.code, min_height):
                return None
            return make_vote(node_key, kind, arguments, answer, min_height)

        subject = f"the query {arguments[0] if kind == 'view' and arguments else kind}"
        votes = await self._poll(query, subject)
        answer, height = votes[0].answer, votes[0].height
        if answer.code and any(vote.answer.result != answer.result for vote in votes):
            answer = replace(answer, result=(f"the validators refuse {subject}: {answer.code}",))
        if isinstance(answer, MarkedAnswer):
            self._client.seen_height = max(self._client.seen_height, height)
        for vote in votes:
            if not vote.is_current and isinstance(marked := vote.answer, MarkedAnswer):
                name = self._name_of(vote.node_key)
                return answer, Staleness(name, marked.stale or "behind", height, marked.age_ms or None)
        return answer, None

    async def offer(self, transactions: tuple[bytes, ...]) -> tuple[tuple[int, ...], dict[bytes, str]]:
        """Submit transactions to enough validators. Return the confirmed codes, with 0 for accepted, and trial texts.

        The ledger executes a transaction once, however many nodes accept it. Raises Unconfirmed.
        """

        async def query(node_key: bytes) -> Vote | None:
            session = await self._open_session(node_key, may_share=False)
            assert isinstance(session, _WitnessSession)
            codes, texts = await session.offer(transactions)
            if any(code in RETRYABLE_CODES for code in codes):
                return None
            codes = tuple(0 if code in ACCEPTED_CODES else code for code in codes)
            verdicts[node_key, codes] = codes, texts
            return Vote(node_key, codes, 0, True, Answer(0, "", ()))

        verdicts: dict[tuple[bytes, Hashable], tuple[tuple[int, ...], dict[bytes, str]]] = {}
        votes = await self._poll(query, "the refusal of a transaction")
        (codes, texts), *others = [verdicts[vote.node_key, vote.content] for vote in votes]
        return codes, {key: text for key, text in texts.items() if all(each.get(key) == text for _, each in others)}

    async def are_enough_reachable(self) -> bool:
        """Return whether enough validators accept a session to confirm an answer. It asks each of them once."""

        async def query(node_key: bytes) -> Vote:
            await self._open_session(node_key, may_share=False)
            return Vote(node_key, b"", 0, True, Answer(0, "", ()))

        with suppress(Unconfirmed):
            return bool(await self._poll(query, "an answer", is_repeated=False))
        return False

    @property
    def is_any_index_away(self) -> bool:
        """Whether a node that was asked has neither accepted a session with its index nor said that it has none."""
        return any(each.session is None and not each.has_no_index for each in self._witnesses.values())

    async def _poll(self, ask: _Ask, subject: str, *, is_repeated: bool = True) -> list[Vote]:
        poll, began_s, pause_s = _Poll(self._trust, ask), trio.current_time(), _BACKOFF_S.first
        until_s, is_disputed = began_s + CONFIRMATION_TIMEOUT_S, False
        async with background_tasks() as nursery:
            await poll.run_round(nursery, self._choose_first())
            if not poll.decided.is_set():
                await poll.run_round(nursery, self._addresses().keys() - poll.voters)
            while not (poll.decided.is_set() or self._client.is_closed):
                now_s = trio.current_time()
                if not is_disputed and self._suffice(poll.voters):  # A slow query has its rounds too.
                    until_s, is_disputed = now_s + CONFIRMATION_TIMEOUT_S, True
                is_over = now_s >= until_s or not is_repeated
                if poll.agreed_stale and (is_over or now_s >= began_s + _STALE_AFTER_S):
                    return poll.agreed_stale
                if is_over and (now_s >= began_s + _ANSWER_TIMEOUT_S or not self._may_yet_agree(poll)):
                    break
                with trio.move_on_after(pause_s):
                    await poll.decided.wait()
                pause_s = _BACKOFF_S.after(pause_s)
                if not (is_over or poll.decided.is_set()):
                    await poll.run_round(nursery, self._addresses().keys() - (set() if is_disputed else poll.voters))
        if agreed := poll.agreed or poll.agreed_unsupported:
            self._preferred = [vote.node_key for vote in agreed]
            if not self._asks_indexes:
                self._trust.preferred, self._client._unconfirmed_reason = self._preferred, ""
            return agreed
        if self._client.is_closed:
            raise self._client.connection_lost_error()
        if poll.error is not None:
            raise poll.error
        what, why = f"too few validators confirm {subject}", self._explain(poll)
        if not self._asks_indexes:
            self._client._unconfirmed_reason = f"{what} ('p2pledger docs trust'): {why}"
        raise Unconfirmed(what, why=why, hint=_HINT)

    def _suffice(self, node_keys: Collection[bytes]) -> bool:
        validators = self._trust.checkpoint.validators
        return validators is not None and has_honest_member(validators, node_keys)

    def _may_yet_agree(self, poll: _Poll) -> bool:
        """Return whether the answers that are still due could confirm one."""
        is_set_unknown = self._trust.checkpoint.validators is None
        return bool(poll.waiting) and (is_set_unknown or self._suffice(poll.voters | poll.waiting))

    def _choose_first(self) -> Sequence[bytes]:
        """Return just enough validators: the last ones, or else the client's node and the nearest others."""
        if self._suffice(self._preferred):
            return self._preferred
        chosen: list[bytes] = []
        for node_key in self._addresses():
            chosen.append(node_key)
            if self._suffice(chosen):
                break
        return chosen

    def _addresses(self) -> dict[bytes, list[Endpoint]]:
        """Return the known addresses by node key, beginning with the client's node."""
        found: dict[bytes, list[Endpoint]] = {self._client.node.node_key: []}
        for endpoint in dict.fromkeys([*self._client.failover_endpoints(), *self._more_endpoints()]):
            if endpoint.node_key is not None:
                found.setdefault(endpoint.node_key, []).append(endpoint)
        return found

    def _name_of(self, node_key: bytes) -> str:
        validators = self._trust.checkpoint.validators
        names = [member.name for member in validators.members if member.key == node_key] if validators else []
        return names[0] if names and names[0] else node_key.hex()[:8]

    def _explain(self, poll: _Poll) -> str:
        if (validators := self._trust.checkpoint.validators) is None:
            return "no node has proved the set of validators"
        addresses, states = self._addresses(), []
        for member in validators.members:
            if member.key in poll.voters:
                state = "has answered"
            elif member.key in addresses:
                state = poll.failures.get(member.key, "is silent, busy or behind")
            else:
                state = "its address is unknown"
            states.append(f"{self._name_of(member.key)}: {state}")
        return " | ".join(["their answers differ"] * self._suffice(poll.voters) + states[:8])

    async def _open_session(self, node_key: bytes, *, may_share: bool) -> Failover:
        """Return a session with a node that has recently shown its header. ``may_share`` allows the client's own."""
        client = self._client
        if (witness := self._witnesses.get(node_key)) is None:
            witness = self._witnesses[node_key] = _Witness()

        def find_open() -> Failover | None:
            if may_share and client.node.node_key == node_key and _is_open(client):
                return client
            return witness.session if witness.session is not None and _is_open(witness.session) else None

        if (session := find_open()) is not None and trio.current_time() < witness.header_due_s:
            return session
        async with witness.lock:
            if (session := find_open()) is None:
                if witness.session is not None:
                    witness.session.end_node_session()
                session = witness.session = await self._dial(node_key, witness)
            if trio.current_time() >= witness.header_due_s and not self._asks_indexes:
                await self._check_header(session, witness)
            return session

    async def _dial(self, node_key: bytes, witness: _Witness) -> _WitnessSession:
        failure: P2PLedgerError = CannotConnect("it cannot be reached")
        if trio.current_time() < witness.dial_due_s:
            raise failure
        for endpoint in self._addresses().get(node_key, ()):
            try:
                session = await self._client.open_secondary(_WitnessSession, endpoint)
                if not self._asks_indexes:
                    return session
                try:
                    await self._check_header(session, witness)
                    port = await session.index_port()
                finally:
                    session.end_node_session()
                return await self._client.open_secondary(_WitnessSession, replace(endpoint, port=port))
            except (CannotConnect, NodeRefused, RequestFailed) as error:
                failure = error
        witness.has_no_index = failure.code == "no_index"
        pause_s = _NO_INDEX_PAUSE_S if witness.has_no_index else _RETRY_PAUSE_S
        witness.dial_due_s = trio.current_time() + pause_s
        raise failure

    async def _check_header(self, session: Failover, witness: _Witness) -> None:
        """Adopt the validators of a node's newest header if they are new and proved, and learn their addresses."""
        from p2pledger.engine.rpc.recent_finality import verify_recent_header

        trust, node_key, pause_s = self._trust, session.node.node_key, _RETRY_PAUSE_S
        answer = await session.query_connected_node("proofs", ())
        if not answer.code:
            with suppress(P2PLedgerError), IgnoreStaleness():  # Another witness will prove the set.
                proof = decode_reply(ProofsAnswer, "proofs", answer.result)
                header, known = Block.decode(proof.block).header, trust.checkpoint
                if known.validators is None or known.validators.hash != header.validators_hash:
                    if session is self._client:  # Its queries would wait for this very check.
                        if witness.session is None or not _is_open(witness.session):
                            witness.session = await self._dial(node_key, witness)
                        session = witness.session
                    assert isinstance(session, NodeQueries)
                    found = await verify_recent_header(session, known, header, proof.finalisation)
                    if found.header.height >= trust.checkpoint.header.height:
                        trust.checkpoint = found
                pause_s = _HEADER_INTERVAL_S
        validators = trust.checkpoint.validators
        if validators is not None and not {member.key for member in validators.members} <= self._addresses().keys():
            await self._client._discover_endpoints_from(session)
        witness.header_due_s = trio.current_time() + pause_s


def _is_open(session: Failover) -> bool:
    return session._session.close_reason is None and len(session._pending_requests) < _MAX_UNANSWERED


def _is_lagging(kind: str, arguments: tuple[Value, ...], code: str, min_height: int) -> bool:
    """Return whether a refusal only shows that the node or index lacks a block which is known to be final."""
    match kind, arguments:
        case "block" | "transactions" | "at", (int(height), *_):
            return code == "unknown_height" and height <= min_height
    return False
