"""The entries of each channel, kept from the transactions that succeeded, and hashed as the protocol page says."""

from dataclasses import dataclass
from hashlib import sha256

import msgpack

from p2pledger.market.features.channels.rows import ChannelRow
from p2pledger.primitives.chain.transactions import SignedTransaction, Transfer
from p2pledger.primitives.market.channels import AppendEntry, CloseChannel, OpenChannel
from p2pledger.primitives.reasons import Reason


@dataclass
class _Open:
    writers: tuple = ()
    count: int = 0
    running_hash: bytes = bytes(32)


def _key_of(act):
    return act.owner + act.channel.encode().ljust(48, b"\0")


class Channels:
    def __init__(self, counts):
        self._counts, self._open, self._paid_keys = counts, {}, set()

    def block(self, block, height, sent, outcome):
        if any(isinstance(each, OpenChannel | AppendEntry | CloseChannel) for each in block.operations):
            for index, (data, receipt) in enumerate(zip(sent, outcome.receipts(), strict=True)):
                if receipt.succeeded:
                    path = "Python" if index in outcome.told else "the core"
                    yield from self._enter(SignedTransaction.decode(data), height, block.time_ms, path)
                elif receipt.reason is Reason.IDENTIFIER_USED:
                    yield from self._refuse(SignedTransaction.decode(data).transaction.operations)
        rows = block.after.rows(ChannelRow)
        if {key[1:]: _Open(row.writers, row.count, row.running_hash) for key, row in rows} != self._open:
            yield "the channels differ from their entries"

    def _refuse(self, acts):
        entries = [act for act in acts if isinstance(act, AppendEntry)]
        if entries and all(isinstance(act, OpenChannel | AppendEntry | Transfer) for act in acts):
            self._counts["repeated payments"] += 1
            if (_key_of(entries[0]), entries[0].by, entries[0].header) not in self._paid_keys:
                yield "an unused idempotency key was refused"

    def _enter(self, signed, height, time_ms, path):
        acts = signed.transaction.operations
        if sum(isinstance(act, AppendEntry) for act in acts) > 1:
            yield "a transaction has two entries"
        for act in acts:
            if not isinstance(act, OpenChannel | AppendEntry | CloseChannel):
                continue
            key = _key_of(act)
            if isinstance(act, OpenChannel):
                self._open.setdefault(key, _Open()).writers = act.writers
            elif isinstance(act, CloseChannel):
                del self._open[key]
            else:
                channel = self._open[key]
                if act.by != act.owner and act.by not in channel.writers:
                    yield "a stranger has appended an entry"
                paid = [[one.source, one.target, one.asset, one.amount] for one in acts if isinstance(one, Transfer)]
                record = msgpack.packb([1, height, time_ms, signed.id, act.by, act.header, act.data, paid])
                self._counts[f"entries in {path}"] += 1
                channel.count += 1
                channel.running_hash = sha256(b"p2pl.en1" + channel.running_hash + record).digest()
                self._counts["entries with payments"] += bool(paid)
                if paid and act.header[:1] == b"\xf2":
                    if (key, act.by, act.header) in self._paid_keys:
                        yield "an idempotency key has paid twice"
                    self._paid_keys.add((key, act.by, act.header))
