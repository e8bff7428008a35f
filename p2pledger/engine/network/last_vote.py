"""At its start, a validator asks its peers for its last vote, and only observes if its vote log lacks that vote.

Such a log was overwritten with an older one, and the validator could contradict itself. A peer answers with the signed
vote, so nobody can silence a validator whose log is whole: each vote is durable before it is sent.

The validator withholds its votes until all other validators have answered, or for a short time after some have. It
never waits for one in particular, so a network starts from cold. Later answers are ignored, since they may show votes
of this run. A peer knows the last votes that it got directly and those in its newest certificates. So this catches most
cases, and a new key remains the safe way.
"""

from __future__ import annotations

from typing import Final

from p2pledger.engine.network.block_exchange import Host
from p2pledger.engine.network.peer_protocol import PeerProtocol
from p2pledger.engine.network.request_numbers import REQUEST_NUMBERS
from p2pledger.engine.network.session import PeerSession
from p2pledger.engine.node.archive import Recovery
from p2pledger.engine.node.effects import Log
from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.chain.messages import Answer, Query
from p2pledger.primitives.chain.votes import Vote
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.keys import verify

LAST_VOTE: Final = "last_vote"
"""The name of the query for a validator's last vote. It has no arguments: a node may ask only for its own votes."""
REQUEST_ID: Final = REQUEST_NUMBERS[LAST_VOTE].start
LATER_VOTE_KNOWN: Final = "later_vote_known"
_WAIT_AFTER_QUORUM_MS: Final = 300
_WAIT_AFTER_ANY_MS: Final = 3_000
"""How long a starting validator withholds its votes after the first answer, if no quorum answers.

Votes may be relayed, so the node need not have sessions with a quorum.
"""
_MAX_DEPARTED_VOTES: Final = 2_048
_MAX_VOTES: Final = 8
_MAX_KEPT_VOTES: Final = 6


class LastVotes(PeerProtocol):
    """Answers the query ``last_vote``. Also sends it if ``voted_view``, the highest view in the vote log, is given."""

    due_ms: int | None = None

    def __init__(self, host: Host, recovery: Recovery, voted_view: int | None) -> None:
        self._host, self._node = host, host.node
        self._departed_votes: BoundedMap[bytes, list[Vote]] = BoundedMap(limit=_MAX_DEPARTED_VOTES)
        self._voted_view = voted_view or 0
        self._final_view = self._node.final_block.header.view
        self._logged_votes = {
            (vote.epoch, vote.view, vote.kind, vote.block) for vote in map(Vote.decode, recovery.votes)
        }
        self._answered: set[bytes] = set()
        self.is_log_incomplete = False
        self.is_querying = voted_view is not None and recovery.may_vote
        if self.is_querying:
            self._node.withhold_votes()

    def on_connect(self, session: PeerSession) -> None:
        if self.is_querying:
            session.questions.add(REQUEST_ID)
            self._host.send(session, Query(REQUEST_ID, LAST_VOTE, ()))

    def on_disconnect(self, session: PeerSession) -> None:
        if self._node.is_validator(session.key) and (votes := self._votes_of(session)):
            self._departed_votes.put_newest(session.key, votes[:_MAX_KEPT_VOTES])

    def answer(self, session: PeerSession, query: Query) -> Answer:
        return Answer(query.request, "", (tuple(vote.encode() for vote in self._votes_of(session)[:_MAX_VOTES]),))

    def _votes_of(self, session: PeerSession) -> list[Vote]:
        """Return the newest known votes of a session's validator. They are unverified; the requester checks them."""
        votes = [*session.recent_votes, *(self._departed_votes.get(session.key) or ())]
        validators = self._node.validators
        signer = validators.signer_index(session.key)
        for each in sorted(self._node.newest_certificates(), key=lambda each: abs(each.view - self._node.view)):
            if signer is not None and each.epoch == validators.epoch and signer in each.signers:
                votes.append(Vote(each.epoch, each.view, each.kind, each.block, signer, dict(each.signatures)[signer]))
        return list(dict.fromkeys(votes))

    def on_answer(self, session: PeerSession, answer: Answer) -> None:
        """Handle a peer's answer.

        Raises PeerFault if it is malformed or unrequested. A refusal counts as an answer without votes.
        """
        if REQUEST_ID not in session.questions:
            raise PeerFault("the peer sent an unrequested answer", code="wrong_role")
        session.questions.remove(REQUEST_ID)
        if not self.is_querying:
            return
        self._answered.add(session.key)
        reported = (
            () if answer.code else Fields(answer.result, what=LAST_VOTE, count=1).binaries("votes", most=_MAX_VOTES)
        )
        for vote in map(Vote.decode, reported):
            message = vote.message(self._host.genesis.network_id)
            if self._is_missing_from_log(vote) and verify(self._node.keypair.public_key, vote.signature, message):
                self.is_log_incomplete = True
                self.is_querying, self.due_ms = False, None
                sentence = (
                    f"{session.identity.name} has a vote of this key in view {vote.view} that the vote log lacks: this "
                    "node only observes. Give it a new key with: p2pledger node recover"
                )
                self._host.emit(Log("error", LATER_VOTE_KNOWN, (("vote", vote.encode().hex()), ("sentence", sentence))))
                return

    def _is_missing_from_log(self, vote: Vote) -> bool:
        """Return whether the vote log lacks this vote.

        Votes up to the final block's view are not compared one by one. Such a vote counts as missing only if its view
        is above the log's highest.
        """
        is_logged = (vote.epoch, vote.view, vote.kind, vote.block) in self._logged_votes
        return not is_logged and (vote.view > self._voted_view or vote.view > self._final_view)

    def poll(self) -> None:
        """Let the node vote once it has waited long enough."""
        if not self.is_querying:
            self.is_idle = True
            return
        validators, now_ms = self._node.validators, self._host.now_ms
        heard = self._answered | {self._node.keypair.public_key}
        weight = sum(seat.weight for seat in validators.members if seat.key in heard)
        if self._answered or weight >= validators.quorum:
            due_ms = now_ms + (_WAIT_AFTER_QUORUM_MS if weight >= validators.quorum else _WAIT_AFTER_ANY_MS)
            self.due_ms = due_ms if self.due_ms is None else min(due_ms, self.due_ms)
        if weight == validators.total_weight or (self.due_ms is not None and now_ms >= self.due_ms):
            self.is_querying, self.due_ms = False, None
            self._host.apply_effects(self._node.release_votes(now_ms))
