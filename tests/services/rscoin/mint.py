"""The mintettes of a period in one process, and payments through them."""

from hashlib import sha256

from p2pledger.primitives.market.rscoin import MintetteAddress, Note
from p2pledger.services.rscoin.audit import audit
from p2pledger.services.rscoin.committee import Settlement
from p2pledger.services.rscoin.mintette import CheatingMintette, Mintette
from p2pledger.services.rscoin.protocol import Output, Payment, Period, Tally, by_shard, genuine, root_of, total_of
from tests.market.small_market import key

PAYER, PAYEE = key("payer"), key("payee")
SCHEME = bytes(32)


class Mint:
    def __init__(self, shards=1, cheats=(), notes=8, number=1):
        ids = (sha256(b"%d" % at).digest() + b"\0" for at in range(notes))
        self.notes = [Note(each, PAYER.public_key, 100).encode() for each in ids]
        self.keys, self.opening = [key(f"mintette {at}") for at in range(4 * shards)], by_shard(self.notes, shards)
        addresses = tuple(MintetteAddress(each.public_key, "host", 1) for each in self.keys)
        self.period = Period(SCHEME, number, addresses, tuple(map(root_of, self.opening)))
        self.logs, self.cheats = [[] for _ in self.keys], cheats
        self.mintettes = [self.restored(at) for at in range(len(self.keys))]

    def restored(self, at, log=None):
        kind = CheatingMintette if at in self.cheats else Mintette
        return kind(self.keys[at], self.period, self.opening[at // 4], self.logs[at] if log is None else log)

    def payment(self, inputs, first=1, to=PAYER):
        outputs = [Output(to.public_key, first), Output(PAYER.public_key, total_of(inputs) - first)]
        return Payment.signed(self.period.id, PAYER, inputs, [each for each in outputs if each.amount])

    def _batches(self, seats, ask):
        batches = []
        for at in range(len(self.keys)) if seats is None else seats:
            reply, entry = ask(self.mintettes[at])
            self.logs[at] += [entry] * bool(entry)
            batches += reply.batches
        return batches

    def votes(self, payment, seats=None):
        return self._batches(seats, lambda mintette: mintette.vote([payment.data]))

    def pay(self, payment, voters=None, committers=None):
        """Return the receipt, or None."""
        votes = self.votes(payment, voters)
        commits = self._batches(committers, lambda mintette: mintette.commit([payment.data], votes))
        if Tally(self.period, genuine(self.period, commits)).commits(payment) < 3:
            return None
        return Settlement(self.period, commits, {}).receipt(payment)

    def audit(self, silent=(), **more):
        seats = [at for at in range(len(self.keys)) if at not in silent]
        logs = {self.keys[at].public_key: self.mintettes[at].seal(0).reply.data for at in seats}
        return audit(self.period, self.notes, logs, **more)

    def named(self, result):
        """Return the offences by seat, after checking the evidence as the ledger does."""
        assert all(
            each.first.is_signed_by(each.mintette) and each.second.is_signed_by(each.mintette)
            for each in result.evidence
        )
        return {[each.public_key for each in self.keys].index(one.mintette): one.offence for one in result.evidence}
