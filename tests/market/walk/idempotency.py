"""A walk in which every transaction has an idempotency key, with books of its own."""

from dataclasses import dataclass, field, replace

from p2pledger.primitives.chain.idempotency import Once, key_digest
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.text.dates import DAY_MS
from tests.market.walk.walker import Walker


@dataclass
class KeyedWalker(Walker):
    """It draws from few keys, so that they collide. Only for transactions whose payer signs, within a replay window."""

    done: list = field(default_factory=list)
    """Each success, with the time from which its five days count."""
    renewals: int = 0

    def send(self, transactions, time_ms):
        if not transactions:
            super().send(transactions, time_ms)
            return
        room, bodies, keyed = self.room, [], []
        for data, operations in transactions:
            signed = SignedTransaction.decode(data)
            digests = [key_digest(str(room.dice.below(count))) for count in (12, 5, 5)]
            once = Once(*digests, room.one_in(4), room.salt() * 2 * len(operations) * room.one_in(2))
            if not room.one_in(3):
                clocks = sorted(time_ms + room.pick((0, 0, 0, -4, 6)) * DAY_MS for _ in range(2))
                once = replace(once, earliest_ms=clocks[0], latest_ms=clocks[1])
            bodies.append(replace(signed.transaction, once=once))
            keyed.append((bodies[-1].signed(dict(signed.signatures)), operations))
        outcome = self.stage.block(keyed, time_ms)
        for index, (body, receipt) in enumerate(zip(bodies, outcome.receipts(), strict=True)):
            once, reason = body.once, receipt.reason.title
            kept = [(each, since_ms) for each, since_ms in self.done if each.once.key == once.key]
            used = [each for each, since_ms in kept if min(once.earliest_ms, time_ms) < since_ms + 5 * DAY_MS]
            same = [x.id.hex() for x in used if x.once.request == once.request or x.once.content == once.content]
            if reason != "block_full":
                assert (reason == "already_done") == bool(same)
                assert (reason == "key_reused") == bool(used and once.is_strict and not same)
                assert not same or outcome.rules[index] in same
            if receipt.succeeded:
                self.done.append((body, max(time_ms, once.latest_ms)))
                self.renewals += any(each.once.request == once.request for each, _ in kept)
            self.tally.note(receipt, body.operations)
        super().send([], time_ms + 1)  # As on a network, the next block confirms the time.
