"""A walk in which every transaction has an idempotency key, with books of its own."""

from dataclasses import dataclass, field, replace

from p2pledger.primitives.chain.idempotency import Once, key_digest
from p2pledger.primitives.chain.transactions import SignedTransaction
from tests.market.walk.walker import Walker


@dataclass
class KeyedWalker(Walker):
    """It draws from few keys, so that they collide. Only for transactions whose payer signs, within a replay window."""

    done: list = field(default_factory=list)

    def send(self, transactions, time_ms):
        room, bodies, keyed = self.room, [], []
        for data, operations in transactions:
            signed = SignedTransaction.decode(data)
            digests = [key_digest(str(room.dice.below(count))) for count in (12, 5, 5)]
            once = Once(*digests, room.one_in(4), room.salt() * 2 * len(operations) * room.one_in(2))
            bodies.append(replace(signed.transaction, once=once))
            keyed.append((bodies[-1].signed(dict(signed.signatures)), operations))
        outcome = self.stage.block(keyed, time_ms)
        for index, (body, receipt) in enumerate(zip(bodies, outcome.receipts(), strict=True)):
            once, reason = body.once, receipt.reason.title
            used = [each for each in self.done if each.once.key == once.key]
            same = [x.id.hex() for x in used if x.once.request == once.request or x.once.content == once.content]
            if reason != "block_full":
                assert (reason == "already_done") == bool(same)
                assert (reason == "key_reused") == bool(used and once.is_strict and not same)
                assert not same or outcome.rules[index] in same
            if receipt.succeeded:
                self.done.append(body)
            self.tally.note(receipt, body.operations)
