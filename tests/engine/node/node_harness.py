"""One node that a test drives event by event."""

from collections.abc import Iterable

from p2pledger.engine.node.effects import Compute, Persist
from p2pledger.engine.node.node import Node, NodeEffect
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.records import Record
from p2pledger.primitives.chain.transactions import Define, Transaction
from p2pledger.primitives.keys import Keypair
from tests.engine.network.small_network import ACCOUNTS, CLIENT_KEY, NODE_KEYS, SHARE, START_MS, MemoryDisk, genesis_of

CLIENT = 5
ALONE, FOUR = genesis_of(1), genesis_of(4)
SEATS = [next(pair for pair in NODE_KEYS if pair.public_key == member.key) for member in FOUR.validator_set.members]
"""The keys of the four in the order in which they lead: the first view is that of number 1."""


class NodeHarness:
    """Around one node: its disk is durable at once, its work takes no time, and what it asks for is written down."""

    def __init__(
        self, keypair: Keypair = NODE_KEYS[0], genesis: Genesis = ALONE, *, disk: MemoryDisk | None = None
    ) -> None:
        self.genesis = genesis
        self.disk = disk or MemoryDisk()
        recovery = None if disk is None else disk.recovery()
        self.node = Node(genesis, keypair, archive=self.disk, recovery=recovery)
        self.now_ms = START_MS
        self.asked: list[NodeEffect] = []
        self.do(self.node.start(self.now_ms))

    def do(self, effects: Iterable[NodeEffect]) -> None:
        self._apply(effects)
        self._apply(self.node.make_progress(self.now_ms))

    def _apply(self, effects: Iterable[NodeEffect]) -> None:
        for effect in effects:
            self.asked.append(effect)
            if isinstance(effect, Persist):
                self.disk.write(effect.records)
            elif isinstance(effect, Compute):
                self.do(self.node.on_computed(effect.job, effect.run(), self.now_ms))

    def wait(self, most_ms: int = 5_000) -> None:
        """Until the node has no timer any more, or so long."""
        end_ms = self.now_ms + most_ms
        while (timer_ms := self.node.next_timer_ms) is not None and timer_ms <= end_ms:
            self.now_ms = max(self.now_ms, timer_ms)
            self.do(self.node.tick(self.now_ms))

    def submit(self, *, salt: int = 1) -> bytes:
        """A transaction that succeeds once; its identifier."""
        define = Define(SHARE, 0, 0, ACCOUNTS["CSDC"], "Deutsche Bank")
        body = Transaction(self.genesis.network_id, 100, salt.to_bytes(16, "big"), ACCOUNTS["CSDC"], (define,))
        self.do(self.node.submit(CLIENT, 7, (body.sign([CLIENT_KEY]),), self.now_ms))
        return body.id

    def of[Asked: NodeEffect](self, kind: type[Asked]) -> list[Asked]:
        """What it asked for of one kind, in order."""
        return [effect for effect in self.asked if isinstance(effect, kind)]

    def records(self) -> list[Record]:
        return [record for effect in self.of(Persist) for record in effect.records]
