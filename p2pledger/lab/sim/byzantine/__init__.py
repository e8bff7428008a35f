"""Byzantine nodes by name. Each wraps an honest peer and signs with its keys; the peer's code is unchanged.

=============  ========================================================================================================
equivocator    sends two halves of the network different blocks: votes for both (simplex), or seals two blocks in each
               slot (chains); no partition cuts it off
nuller         refuses every block and votes to nullify every view
silent         takes part in nothing: hears everything, says nothing
withholder     votes and proposes, but keeps its batches to itself and answers no request for data
impersonator   votes, proves and seals in the names of others, with invalid signatures; replays handshakes
forger         proposes blocks with a transaction that its owner never signed (simplex)
replayer       resends other nodes' messages, to anybody, at any time
stale voter    votes in views and epochs that are over, or not yet begun
saboteur       shows proposals only to the next leader; passes its turns for only some validators (simplex)
twins          no disguise at all: two machines run honest code with one key (S. Bano et al., "Twins: BFT Systems Made
               Robust", 2021, arXiv:2004.10617)
selfish        a miner or staker who keeps its blocks to itself until showing them costs the others most
long-range     a staker who writes a second chain from the genesis on, and shows it when it is long
grinding       a staker or delegate who leaves a slot empty when its block would worsen its chances of later slots
=============  ========================================================================================================

A run has at most as many of them as its engine tolerates (``p2pledger.lab.sim.assumptions``), unless a
scenario exceeds that on purpose.
"""

from __future__ import annotations

import random
from typing import Final

from p2pledger.lab.sim.byzantine.base import ByzantineNode
from p2pledger.lab.sim.byzantine.equivocator import Equivocator
from p2pledger.lab.sim.byzantine.forgers import Forger, Impersonator, Replayer, StaleVoter
from p2pledger.lab.sim.byzantine.omissions import Nuller, Silent, Withholder
from p2pledger.lab.sim.byzantine.producers import BlockForger, DoubleProducer, Grinder, LongRangeStaker, SelfishMiner
from p2pledger.lab.sim.byzantine.saboteur import Saboteur
from p2pledger.lab.sim.machine import PeerLike
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.keys import Keypair

TWINS: Final = "twins"
PRIVATE_CHAIN: Final = "private chain"
"""The attack by unchanged nodes that disconnect together, extend their own chain, and return.

Only ``sim/attacks.py`` uses it.
"""
FORGER: Final = "forger"
"""The name of the behaviour ``Forger``, which only ``sim/attacks.py`` uses.

It is left out of ``BYZANTINE_KINDS``, from which random runs draw: adding it would change existing seeds' scenarios.
"""
SABOTEUR: Final = "saboteur"
"""The name of the behaviour ``Saboteur``, which only ``Scenario.with_distance`` uses, for the same reason."""
_ANYWHERE: Final[dict[str, type[ByzantineNode]]] = {"silent": Silent, "withholder": Withholder, "replayer": Replayer}
_VOTING: Final[dict[str, type[ByzantineNode]]] = {
    "equivocator": Equivocator,
    "nuller": Nuller,
    "impersonator": Impersonator,
    "stale voter": StaleVoter,
}
_PRODUCING: Final[dict[str, type[ByzantineNode]]] = {"impersonator": BlockForger}
BYZANTINE_KINDS: Final[dict[str, dict[str, type[ByzantineNode]]]] = {
    "simplex": _ANYWHERE | _VOTING,
    "pow": _ANYWHERE | _PRODUCING | {"selfish": SelfishMiner},
    "pos": _ANYWHERE
    | _PRODUCING
    | {
        "equivocator": DoubleProducer,
        "selfish": SelfishMiner,
        "long-range": LongRangeStaker,
        "grinding": Grinder,
    },
    "dpos": _ANYWHERE | _PRODUCING | {"equivocator": DoubleProducer, "selfish": SelfishMiner, "grinding": Grinder},
    "poa": _ANYWHERE | _PRODUCING | {"equivocator": DoubleProducer, "selfish": SelfishMiner},
}
"""The Byzantine wrappers by engine and name. Twins apply to every engine, and need no wrapper."""


def byzantine_kinds_of(engine: str) -> tuple[str, ...]:
    """Return the kinds of Byzantine node that apply to an engine."""
    return (*BYZANTINE_KINDS[engine], TWINS)


def disguise(kind: str, inner: PeerLike, genesis: Genesis, keypair: Keypair, chance: random.Random) -> PeerLike:
    """Wrap an honest peer in the named Byzantine behaviour. Twins and a private chain need no wrapper."""
    if kind in (TWINS, PRIVATE_CHAIN):
        return inner
    behaviours: dict[str, type[ByzantineNode]] = {FORGER: Forger, SABOTEUR: Saboteur, **BYZANTINE_KINDS[genesis.engine]}
    behaviour = behaviours.get(kind)
    if behaviour is None:
        raise ValueError(f"there is no Byzantine node of kind {kind!r}")
    return behaviour(inner, genesis, keypair, chance)
