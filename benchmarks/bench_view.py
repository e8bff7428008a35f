"""The fixed cost of the values that a validator handles in one view: ``python benchmarks/bench_view.py``.

A follower decodes and verifies two certificates, a proposal and two batches of one trade, signs two votes, and encodes
the certificates and the block for storage. A leader also decodes and tallies two votes of every other validator. No
node runs, so the figures exclude sockets, disks and the engine. Printed is the median processor time of each step in
microseconds: warm, and cold, after 8 MB of other memory were read, as when other processes ran since the last view.
"""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Iterator
from statistics import median

from p2pledger import core
from p2pledger.engine.consensus.tally import Tally, certificate_fault, valid_votes
from p2pledger.primitives.chain import messages
from p2pledger.primitives.chain.blocks import Block, Header, sign_batch
from p2pledger.primitives.chain.transactions import Transaction, Transfer
from p2pledger.primitives.chain.validators import Validator, Validators
from p2pledger.primitives.chain.votes import Certificate, Vote, VoteKind
from p2pledger.primitives.keys import Keypair

NETWORK = b"network8"
LIMITS = core.Limits(1_000, 16, 16, 4_096, 4_096)
KINDS = (VoteKind.NOTARISE, VoteKind.FINALISE)
BROKERS = [Keypair.from_seed(bytes([200 + number]) * 32) for number in range(8)]
VIEWS, WARM_UP = 100, 40
OTHER_MEMORY = b"\x01" * 8_000_000


class View:
    """The frames of one view, and the work of validator 0 on them. Each step yields its name when it is done."""

    def __init__(self, keys: list[Keypair], validators: Validators, view: int) -> None:
        self.key, self.validators, self.view = keys[0], validators, view
        legs = (Transfer(b"a" * 32, b"b" * 32, b"s" * 16, 200), Transfer(b"b" * 32, b"a" * 32, b"m" * 16, 70_000))
        trade = Transaction(NETWORK, 900, view.to_bytes(16, "big"), b"a" * 32, legs, 0)
        trades = [trade.sign([BROKERS[(view + at) % 8], BROKERS[(view + at + 3) % 8]]) for at in range(2)]
        makers = [keys[(view + at) % len(keys)] for at in range(2)]
        batches = [
            sign_batch(core.encode_batch(NETWORK, maker.public_key, 0, view, [signed]), maker)
            for maker, signed in zip(makers, trades, strict=True)
        ]
        digests = tuple(core.scan_batch(batch, NETWORK, LIMITS).digest for batch in batches)
        leader, root = validators.leader(view), core.merkle_root(digests)
        header = Header(NETWORK, 0, view, view, root, 2**40, keys[leader].public_key, root, root, root, validators.hash)
        self.block = Block(header, digests)
        self.votes = [
            {signer: Vote.make(NETWORK, 0, view, kind, header.id, signer, key) for signer, key in enumerate(keys)}
            for kind in KINDS
        ]
        quorums = [Certificate.of(dict(list(votes.items())[: validators.quorum])) for votes in self.votes]
        self.frames = [
            *[messages.CertificateMessage(certificate.encode()).encode() for certificate in quorums],
            messages.ProposalMessage(self.block.encode(), self.votes[0][leader].encode()).encode(),
            *[messages.BatchMessage(batch).encode() for batch in batches],
        ]
        self.vote_frames = [
            messages.VoteMessage(votes[signer].encode()).encode()
            for votes in self.votes
            for signer in range(1, len(keys))
        ]

    def with_own_votes(self) -> Tally:
        tally = Tally(NETWORK, self.validators)
        for votes in self.votes:
            tally.add(self.key.public_key, votes[0], checked=True)
        return tally

    def follow(self) -> Iterator[str]:
        validators = self.validators
        first, second, proposal, *batches = map(messages.decode_message, self.frames)
        certificates = [Certificate.decode(message.certificate) for message in (first, second)]
        block, vote = Block.decode(proposal.block), Vote.decode(proposal.vote)
        yield "decode"
        tally = self.with_own_votes()
        for certificate in certificates:
            assert certificate_fault(certificate, NETWORK, validators, validators.quorum, known=tally) is None
            tally.learn(certificate)
        yield "verify certificates"
        assert valid_votes(NETWORK, validators, [vote])[0]
        tally.add(b"leader", vote, checked=True)
        yield "verify proposal"
        columns = [core.scan_batch(batch.data, NETWORK, LIMITS) for batch in batches]
        assert all(verdict.valid for verdict in core.verify_all(columns))
        yield "scan and verify batches"
        own = [Vote.make(NETWORK, 0, self.view, kind, block.id, 0, self.key) for kind in KINDS]
        yield "sign votes"
        for one in own:
            messages.VoteMessage(one.encode()).encode()
        for stored in (*certificates, block):
            stored.encode()
        yield "encode"

    def lead(self) -> Iterator[str]:
        votes = [Vote.decode(messages.decode_message(frame).vote) for frame in self.vote_frames]
        yield "decode votes"
        tally, certified = self.with_own_votes(), set()
        for vote in votes:
            tally.add(b"peer", vote)
            if vote.kind not in certified:
                certificate, _ = tally.certificate(vote.kind, vote.block, self.validators.quorum)
                if certificate is not None:
                    tally.learn(certificate)
                    certified.add(vote.kind)
        assert len(certified) == 2
        yield "tally and verify votes"


def measure(count: int) -> None:
    keys = [Keypair.from_seed(bytes([number + 1]) * 32) for number in range(count)]
    keys.sort(key=lambda key: key.public_key)
    validators = Validators.of(0, [Validator(key.public_key) for key in keys])
    spent: dict[str, dict[str, tuple[list[int], list[int]]]] = defaultdict(lambda: defaultdict(lambda: ([], [])))
    for number in range(WARM_UP + VIEWS):
        view, is_cold = View(keys, validators, 1_000 + number), number % 2
        for role, work in (("follower", view.follow), ("leader", view.lead)):
            if is_cold:
                OTHER_MEMORY.find(0)
            else:
                list(work())
            steps = work()
            start = time.thread_time_ns()
            for step in steps:
                spent[role][step][is_cold].append(time.thread_time_ns() - start)
                start = time.thread_time_ns()
    for role, by_step in spent.items():
        rows = {step: [median(one[WARM_UP // 2 :]) / 1_000 for one in both] for step, both in by_step.items()}
        rows["total"] = [sum(column) for column in zip(*rows.values(), strict=True)]
        print(f"\n{f'{role}, {count} validators':28}{'warm':>8}{'cold':>8}")
        for step, (warm_us, cold_us) in rows.items():
            print(f"{step:28}{warm_us:8.0f}{cold_us:8.0f}")


if __name__ == "__main__":
    print(core.description())
    measure(4)
    measure(30)
