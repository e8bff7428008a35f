"""Checks a block's header against its parent, without a running consensus engine."""

from __future__ import annotations

from p2pledger.engine.consensus.engine import BlockRef
from p2pledger.engine.consensus.rule import SlotClock
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.ledger.rules_in_force import has_valid_rules_version
from p2pledger.engine.node.epochs import Epochs
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.hashing import SEAL_TAG
from p2pledger.primitives.keys import verify


class BadHeader(PeerFault):
    """Raised if a header is not a valid successor of its parent."""


def check_header(genesis: Genesis, spec: Chainspec, parent: Block, outcome: Outcome, block: Block) -> Validators:
    """Check that a block's header may follow ``parent``, and return the block's validators.

    ``outcome`` is the result of executing the parent. Raises PeerFault, naming the broken rule. If a node has a code
    for that rule (``node/proposals.py``), the same code is used.
    """
    header, epochs, is_voted = block.header, Epochs(genesis), genesis.engine == "simplex"
    if genesis.excludes(header):
        raise PeerFault("a restart has abandoned it", code="abandoned_block")
    restart = genesis.restart_at(block.height)
    validators = (
        restart.validators if restart else epochs.validators(outcome.version, epochs.epoch_after(parent.height))
    )
    rules = (
        (header.network_id == genesis.network_id, "wrong_network", "it belongs to another network"),
        (
            header.height == parent.height + 1 and header.parent == parent.id,
            "wrong_parent",
            "its parent is not the previous block",
        ),
        (header.time_ms > parent.header.time_ms, "time_not_after_parent", "its time is not after that of its parent"),
        (
            header.view > parent.header.view,
            "view_not_after_parent",
            "its consensus view is not later than its parent's",
        ),
        (header.epoch == validators.epoch, "wrong_epoch", "its epoch does not match its height"),
        (header.validators_hash == validators.hash, "wrong_validators", "its validators are not those of the epoch"),
        (
            not is_voted or header.proposer == validators.members[validators.leader(header.view)].key,
            "wrong_leader",
            "its proposer is not the leader of its view",
        ),
        (
            header.parent_state_root == outcome.state_root,
            "foreign_state_root",
            f"executing the block below it gives state {outcome.state_root.hex()}, not what its header says",
        ),
        (
            header.parent_receipts_root == outcome.receipts_root,
            "foreign_state_root",
            "executing the block below it gives other receipts",
        ),
    )
    for holds, code, sentence in rules:
        if not holds:
            raise BadHeader(sentence, code=code)
    if not has_valid_rules_version(header, parent.header, outcome.version, spec):
        raise BadHeader(f"rules version {header.protocol_version} is not in force", code="foreign_rules")
    if not is_voted:
        _check_producer(genesis, parent, outcome, block)
    return validators


def _check_producer(genesis: Genesis, parent: Block, outcome: Outcome, block: Block) -> None:
    """Check a block's seal, its slot and its producer's eligibility, under any engine other than simplex."""
    from p2pledger.engine.node.eligibility import read_eligibility  # These load all engines.
    from p2pledger.engine.node.engines import producer_rule

    header, rule = block.header, producer_rule(genesis)
    if not verify(header.proposer, block.seal or bytes(64), SEAL_TAG + block.id):
        raise PeerFault("it is not sealed by its producer", code="bad_seal")
    slot = (
        SlotClock(genesis.time_ms, genesis.parameters.slot_ms).slot(header.time_ms) if rule.slotted else header.height
    )
    if header.view != slot:
        raise PeerFault(f"its view is {header.view}, and must be {slot}", code="slot_mismatch")
    standing = read_eligibility(genesis, outcome.version, parent.header.view)
    verdict = rule.form(header) or rule.validate(header, BlockRef.of(parent.header), standing)
    if isinstance(verdict, str):
        raise PeerFault(f"its producer was not eligible ({verdict})", code=verdict)
