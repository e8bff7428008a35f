"""One chain engine that a test drives event by event, and blocks for it."""

from collections.abc import Iterable, Sequence
from typing import Any

from p2pledger.engine.consensus.chain import ChainEngine, RecoveredState
from p2pledger.engine.consensus.engine import (
    BlockAccepted,
    BlockArrived,
    BlockChecked,
    BlockExecuted,
    BlockRef,
    CheckBlock,
    Contradiction,
    Effect,
    Input,
    Offence,
    TimerFired,
)
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.keys import Keypair
from tests.engine.consensus.chain_world import (
    BAD_DIGEST,
    DEPTH,
    DRIFT_MS,
    GENESIS_MS,
    NETWORK,
    SLOT_MS,
    FakeLedger,
    FakePowLedger,
    genesis_of,
    keypairs_of,
    make_block,
)

KEYS = keypairs_of(4)
GENESIS = genesis_of(KEYS)
START = BlockRef.of(GENESIS.header)
PEER = b"p" * 32
OTHER = b"q" * 32
NOW_MS = 10_000_000
DEFERRAL_MS = 30_000


def block_on(parent: BlockRef | Block, nonce: int = 0, keypair: Keypair = KEYS[1], **changes: Any) -> Block:
    ref = BlockRef.of(parent.header) if isinstance(parent, Block) else parent
    return make_block(ref, keypair, nonce.to_bytes(8, "big"), **changes)


def chain_on(parent: BlockRef | Block, length: int, nonce: int = 0, **changes: Any) -> list[Block]:
    blocks: list[Block] = []
    for _ in range(length):
        parent = block_on(parent, nonce, **changes)
        blocks.append(parent)
    return blocks


class ChainHarness:
    """An observing engine and a node that checks, executes and answers at once, unless ``lazy``."""

    def __init__(
        self,
        toy: FakeLedger | None = None,
        recovered: RecoveredState | None = None,
        *,
        lazy: bool = False,
        now_ms: int = NOW_MS,
        **changes: Any,
    ) -> None:
        self.toys: dict[bytes, FakeLedger] = {
            (recovered.final.id if recovered else GENESIS.id): toy or FakePowLedger(1)
        }
        self.lazy = lazy
        self.effects: list[Effect] = []
        self.now_ms = now_ms
        self.executable: list[BlockRef] = []
        self.blocks: dict[bytes, Block] = {}
        settings: dict[str, Any] = {
            "rule": next(iter(self.toys.values())).rule,
            "network_id": NETWORK,
            "genesis_time_ms": GENESIS_MS,
            "slot_ms": SLOT_MS,
            "keypair": None,
            "recovered": recovered or RecoveredState.at_genesis(GENESIS),
            "ask": lambda name: self.toys[name].standing() if name in self.toys else None,
            "finality_depth": DEPTH,
            "max_drift_ms": DRIFT_MS,
        }
        self.engine = ChainEngine(**{**settings, **changes})
        self._apply(self.engine.start(self.now_ms))

    def step(self, event: Input) -> list[Effect]:
        """All effects of an input and of the node's answers to them."""
        before = len(self.effects)
        self._apply(self.engine.step(event, self.now_ms))
        return self.effects[before:]

    def feed(self, *blocks: Block, sender: bytes = PEER) -> list[Effect]:
        return [effect for block in blocks for effect in self.step(BlockArrived(block, sender))]

    def wait(self, time_ms: int = DEFERRAL_MS) -> list[Effect]:
        """Let time pass; by default as long as the verdict on a heavier rival waits."""
        self.now_ms += time_ms
        return self.step(TimerFired())

    def stops_for(self, *blocks: Block, sender: bytes = PEER) -> bool:
        """Whether these blocks raise the alarm if nothing else comes."""
        return bool(kinds([*self.feed(*blocks, sender=sender), *self.wait(1_000), *self.wait()], Contradiction))

    def execute(self, ref: BlockRef) -> list[Effect]:
        self.toys[ref.id] = self.toys[ref.parent].after(self.blocks[ref.id])
        return self.step(BlockExecuted(ref.id))

    def _apply(self, effects: Sequence[Effect]) -> None:
        self.effects += effects
        for effect in effects:
            if isinstance(effect, CheckBlock):
                self.blocks[effect.block.id] = effect.block
                ok = BAD_DIGEST not in effect.block.digests
                if not self.lazy:
                    self._apply(
                        self.engine.step(BlockChecked(effect.block.header.view, effect.block.id, ok), self.now_ms)
                    )
            elif isinstance(effect, BlockAccepted):
                if self.lazy:
                    self.executable.append(effect.block)
                else:
                    self.toys[effect.block.id] = self.toys[effect.block.parent].after(self.blocks[effect.block.id])
                    self._apply(self.engine.step(BlockExecuted(effect.block.id), self.now_ms))


def offences(effects: Iterable[Effect]) -> list[str]:
    return [effect.reason for effect in effects if isinstance(effect, Offence)]


def kinds(effects: Iterable[Effect], *wanted: type) -> list[Any]:
    return [effect for effect in effects if isinstance(effect, wanted)]
