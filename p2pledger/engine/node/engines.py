"""Creates the consensus engine that the genesis names, from the recovered records."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.consensus.chain import ChainEngine, RecoveredState
from p2pledger.engine.consensus.dpos import DposRule
from p2pledger.engine.consensus.eligibility import EligibilityLookup
from p2pledger.engine.consensus.engine import BlockRef
from p2pledger.engine.consensus.poa import PoaRule
from p2pledger.engine.consensus.pos import PosRule
from p2pledger.engine.consensus.pow import PowRule
from p2pledger.engine.consensus.promise import SigningPromise
from p2pledger.engine.consensus.rule import ProducerRule, SlotClock
from p2pledger.engine.consensus.simplex import recovered
from p2pledger.engine.consensus.simplex.engine import Simplex
from p2pledger.engine.node.archive import Archive, Recovery, read_if_intact
from p2pledger.engine.node.epochs import Epochs
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.chain.votes import Certificate, Vote
from p2pledger.primitives.faults import Faults
from p2pledger.primitives.keys import Keypair

PAST_BLOCKS: Final = 256
"""The number of final blocks that a chain engine is given at a start."""


def make_simplex(
    genesis: Genesis,
    keypair: Keypair,
    recovery: Recovery,
    *,
    final: Header,
    validators: Validators,
    quorum: int | None,
    faults: Faults,
    allows_passing: bool = False,
) -> Simplex:
    """Create the Simplex engine that continues after the block ``final``, with that epoch's ``validators``."""
    return Simplex(
        network_id=genesis.network_id,
        validators=validators,
        keypair=keypair,
        recovered=recovered.RecoveredState(
            final=BlockRef.of(final),
            votes=tuple(Vote.decode(data) for data in recovery.votes),
            certificates=tuple(Certificate.decode(data) for data in recovery.certificates),
            blocks=tuple(Block.decode(data) for data in recovery.blocks),
        ),
        view_timeout_ms=genesis.parameters.view_timeout_ms,
        view_timeout_cap_ms=genesis.parameters.view_timeout_cap_ms,
        last_height=Epochs(genesis).last_height(validators.epoch),
        may_vote=recovery.may_vote,
        allows_passing=allows_passing,
        quorum=quorum,
        faults=faults,
    )


def make_chain_engine(
    genesis: Genesis, keypair: Keypair, recovery: Recovery, archive: Archive, *, final: Header, ask: EligibilityLookup
) -> ChainEngine:
    """Create a chain engine. ``ask`` returns the eligible producers after an executed block."""
    parameters = genesis.parameters
    # The engine checks slots and stakes. Outside public networks only validators may mine.
    may_search = (
        genesis.engine != "pow"
        or genesis.profile == "public"
        or genesis.validator_set.signer_index(keypair.public_key) is not None
    )
    # No archive holds the genesis block, but a rival chain may begin on it.
    past = [BlockRef.of(genesis.block.header)] if 0 < final.height <= PAST_BLOCKS else []
    for height in range(max(1, final.height - PAST_BLOCKS), final.height):
        data = read_if_intact(archive.final_block, height)
        if data is not None:
            past.append(BlockRef.of(Block.decode(data).header))
    return ChainEngine(
        rule=producer_rule(genesis),
        network_id=genesis.network_id,
        genesis_time_ms=genesis.time_ms,
        slot_ms=parameters.slot_ms,
        keypair=keypair if may_search else None,
        recovered=RecoveredState(
            final=BlockRef.of(final),
            promises=tuple(SigningPromise.decode(data) for data in recovery.votes),
            blocks=tuple(Block.decode(data) for data in recovery.blocks),
            past=tuple(past),
        ),
        ask=ask,
        finality_depth=parameters.finality_depth,
        max_drift_ms=parameters.max_drift_ms,
        may_produce=recovery.may_vote,
        validators_hash=genesis.validator_set.hash,
    )


def producer_rule(genesis: Genesis) -> ProducerRule:
    """Return the rule that chooses the producers in this chain-family network."""
    clock = SlotClock(genesis.time_ms, genesis.parameters.slot_ms)
    match genesis.engine:
        case "pow":
            return PowRule(genesis.parameters.finality_depth)
        case "pos":
            return PosRule(clock)
        case "dpos":
            return DposRule(clock, genesis.network_id)
        case "poa":
            return PoaRule(clock, genesis.validator_set)
        case _:
            raise AssertionError(f"{genesis.engine} is not an engine of the chain family")
