"""Block production in the chain family: when to request a block, when to seal it, and what a seal promises.

A block is always requested on the current head, in one of two ways:

    a turn          the rule names the next slot in which this key may produce. When it has come the node is asked for a
                    block (``BuildBlock``), once for each head and slot; it may answer that there is nothing to do
    a search        where work wins there are no slots. The node makes a template, and nonces are tried in slices
                    (``SearchNonces``). A new template is asked for when the head has moved, when there is other work,
                    and once a second, so that the time in it stays right

**Promises.** A producer seals one block per slot and confirms no height twice, even across crashes. A
``SigningPromise`` records these commitments, and is on disk before the block is sent. Any block seen with this key's
seal binds it too, even if the disk has lost it or another machine sealed it. Proof of work needs no promises, since a
second block costs as much as the first.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, replace
from typing import Final

from p2pledger.engine.consensus.eligibility import Eligibility, EligibilityLookup, PowEligibility
from p2pledger.engine.consensus.engine import BlockBuilt, BuildBlock, Effect, NonceSearchDone, SearchNonces
from p2pledger.engine.consensus.pow import NONCE_BYTES, search_prefix
from p2pledger.engine.consensus.promise import SigningPromise
from p2pledger.engine.consensus.rule import ProducerRule, ProducerTurn, SlotClock
from p2pledger.engine.consensus.tree import TreeBlock
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.keys import Keypair

_NONCES_PER_SEARCH: Final = 65_536
"""The number of nonces that one ``SearchNonces`` request tries."""
_TEMPLATE_MAX_AGE_MS: Final = 1_000
"""The age at which the block template that is being mined is rebuilt."""


@dataclass(slots=True)
class _NonceSearch:
    """Proof of work: a block without its nonce, and how far the search has got."""

    block: Block
    prefix: bytes
    target: int
    begun_ms: int
    next_nonce: int = 0


class Producer:
    """Produces the blocks of one key. It shares the engine's ``out`` for effects and ``counters`` for late inputs."""

    def __init__(
        self,
        keypair: Keypair,
        promise: SigningPromise,
        *,
        rule: ProducerRule,
        clock: SlotClock,
        ask: EligibilityLookup,
        out: list[Effect],
        counters: Counter[str],
    ) -> None:
        self.keypair = keypair
        self.promise = promise
        """The promises that this key has made so far."""
        self._rule = rule
        self._clock = clock
        self._eligibility_after = ask
        self._out = out
        self._counters = counters
        self._build_request: BuildBlock | None = None
        """The pending request for a block."""
        self._turn: ProducerTurn | None = None
        self._turn_cache_key: tuple[bytes, int] | None = None
        """The head and the first slot for which ``_turn`` was computed."""
        self._declined: tuple[bytes, int] | None = None
        """The head and slot for which no block could be built."""
        self._search: _NonceSearch | None = None
        self._needs_new_template = False

    # --- asking -----------------------------------------------------------------------------------------------------

    def pause(self) -> None:
        """Stop producing while there is no work."""
        self._build_request = None

    def on_work_changed(self) -> None:
        """Note that there may be new content for a block."""
        self._declined = None
        self._needs_new_template = True

    def skip_slot(self, parent: bytes, view: int) -> None:
        """Stop building on this parent in this slot, because the block that was built there was invalid."""
        self._declined = (parent, view)

    def poll(self, head: TreeBlock, final_height: int, standing: Eligibility, now_ms: int) -> int | None:
        """Request a block if it is this key's turn. Return when to check again, or None to wait for an event."""
        if not self._rule.slotted:
            self._renew_search(head, standing, now_ms)
            return None
        first = max(0, self._clock.slot(now_ms), head.ref.view + 1, self.promise.slot + 1)
        if self._turn_cache_key != (head.ref.id, first):
            self._turn_cache_key = (head.ref.id, first)
            self._turn = self._rule.turn(standing, head.ref, self.keypair.public_key, first, now_ms)
        turn = self._turn
        if turn is None:
            return self._clock.start_ms(first + 1)
        if now_ms < turn.at_ms:
            return turn.at_ms
        wanted, requested = (head.ref.id, turn.slot), self._build_request
        if (requested is None or (requested.parent.id, requested.view) != wanted) and self._declined != wanted:
            confirm_from = self._first_height_to_confirm(head, final_height, turn, standing)
            self._request_block(head, turn, confirm_from, standing, max(now_ms, turn.at_ms))
        return self._clock.start_ms(turn.slot + 1)

    def _request_block(
        self, head: TreeBlock, turn: ProducerTurn, confirm_from: int, eligibility: Eligibility, time_ms: int
    ) -> None:
        proof = self._rule.prove(eligibility, turn, head.ref, confirm_from, self.keypair)
        time_ms = max(time_ms, head.ref.time_ms + 1)
        self._build_request = BuildBlock(turn.slot, head.ref, needed=True, proof=proof, time_ms=time_ms)
        self._out.append(self._build_request)

    def on_built(self, built: BlockBuilt, head: TreeBlock, now_ms: int) -> Block | None:
        """Handle the node's answer to ``BuildBlock``. Return the block if it should be sealed now."""
        requested = self._build_request
        if requested is None or built.view != requested.view:
            self._counters["stale_build"] += 1
            return None
        if built.block is None:
            self._build_request, self._declined = None, (requested.parent.id, requested.view)
            return None
        header = built.block.header
        if header.parent != requested.parent.id or header.proof != requested.proof or head.ref.id != header.parent:
            self._counters["stale_build"] += 1
            return None
        self._build_request = None
        if not self._rule.slotted:
            self._begin_search(built.block, now_ms)
            return None
        if self._clock.slot(now_ms) > header.view + 1 or header.view <= self.promise.slot:
            # Too late: or this key has sealed one for this slot meanwhile, somewhere else.
            self._counters["late_build"] += 1
            return None
        return built.block

    # --- promises ---------------------------------------------------------------------------------------------------

    def _first_height_to_confirm(
        self, parent: TreeBlock, final_height: int, turn: ProducerTurn, eligibility: Eligibility
    ) -> int:
        """Return the first height to confirm, keeping the two promises of ``confirmation.py``: ranges and lock."""
        nothing = parent.ref.height + 2
        if not self._rule.confirms(turn, eligibility, self.keypair.public_key):
            return nothing
        return (
            nothing
            if self._is_locked_out(parent, final_height)
            else min(nothing, self.first_confirmable_height(final_height))
        )

    def first_confirmable_height(self, final_height: int) -> int:
        """Return the lowest height that this key may still confirm: above the final one and all that it confirmed."""
        return max(self.promise.confirmed_to, final_height) + 1

    def _is_locked_out(self, parent: TreeBlock, final_height: int) -> bool:
        """Return whether this parent's chain omits the producer's locked block and has no higher justified block."""
        promise = self.promise
        if promise.lock_height <= final_height or parent.tally.justified > promise.lock_height:
            return False
        locked = parent.ancestor_at(promise.lock_height)
        return locked is None or locked.ref.id != promise.lock

    def extend_promise(self, node: TreeBlock, final_height: int) -> None:
        """Update this key's promise to cover a block that it has sealed: its slot, confirmed heights and lock."""
        assert node.block is not None
        promise = self.promise
        if node.ref.view > promise.slot:
            promise = replace(promise, slot=node.ref.view, block=node.ref.id)
        if self._rule.confirm_from(node.block.header) <= node.ref.height:
            promise = replace(promise, confirmed_to=max(promise.confirmed_to, node.ref.height))
            justified = node.tally.justified
            if justified > max(promise.lock_height, final_height):
                locked = node.ancestor_at(justified)
                assert locked is not None
                promise = replace(promise, lock_height=justified, lock=locked.ref.id)
        self.promise = promise

    # --- the search for work ----------------------------------------------------------------------------------------

    def _renew_search(self, head: TreeBlock, eligibility: Eligibility, now_ms: int) -> None:
        ref, search = head.ref, self._search
        if search is not None and search.block.header.parent != ref.id:
            self._search = search = None
        if self._declined == (ref.id, ref.height + 1):
            return
        if self._build_request is not None and self._build_request.parent.id == ref.id:
            return
        if search is None or self._needs_new_template or now_ms >= search.begun_ms + _TEMPLATE_MAX_AGE_MS:
            turn = self._rule.turn(eligibility, ref, self.keypair.public_key, ref.height + 1, now_ms)
            assert turn is not None
            self._needs_new_template = False
            self._request_block(head, turn, ref.height + 2, eligibility, now_ms)

    def _begin_search(self, block: Block, now_ms: int) -> None:
        standing = self._eligibility_after(block.header.parent)
        assert isinstance(standing, PowEligibility)
        self._search = _NonceSearch(block, search_prefix(block.header), standing.target, now_ms)
        self._continue_search(self._search)

    def _continue_search(self, search: _NonceSearch) -> None:
        self._out.append(
            SearchNonces(search.block.header.view, search.prefix, search.next_nonce, _NONCES_PER_SEARCH, search.target)
        )
        search.next_nonce += _NONCES_PER_SEARCH

    def on_search_done(self, done: NonceSearchDone, head: TreeBlock) -> Block | None:
        """Handle the result of a nonce search. Return the block if it should be sealed now."""
        search = self._search
        if search is None or done.view != search.block.header.view or search.block.header.parent != head.ref.id:
            self._counters["stale_work"] += 1
            return None
        if done.nonce is None:
            self._continue_search(search)
            return None
        header = replace(search.block.header, proof=done.nonce.to_bytes(NONCE_BYTES, "big"))
        standing = self._eligibility_after(header.parent)
        assert standing is not None
        if isinstance(self._rule.validate(header, head.ref, standing), str):
            # Found for a template that was replaced meanwhile.
            self._counters["stale_work"] += 1
            return None
        self._search = None
        return Block(header, search.block.digests)
