"""Keeps transactions of later rules versions from clients whose release cannot decode them."""

from __future__ import annotations

from typing import Final

from p2pledger import core
from p2pledger.engine.node.node import Node
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.messages import Answer
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.responses.queries import BatchAnswer, BlockAnswer, TransactionsAnswer

_LAST_READABLE_RULES: Final = {5: 9}
"""By the previous release's wire version, the last rules version whose transactions its clients may be sent."""


def adapt_answer(node: Node, wire_version: int, kind: str, reply: Answer) -> Answer:
    """Return an answer that the client can decode, or the refusal ``client_too_old``.

    A block that it cannot decode comes without receipts, as in a closed network. The client then asks for its own
    transactions by their identifiers, so another firm's bundle does not hide their outcomes.
    """
    readable = _LAST_READABLE_RULES.get(wire_version)
    if reply.code or readable is None or node.next_rules_version <= readable:
        return reply
    scanning, needed = (node.genesis.network_id, limits_of(node.genesis.parameters)), 0
    fields = Fields(reply.result, what=kind, count=len(reply.result))
    if kind == "block":
        found = BlockAnswer.read(fields)
        batches = (node.batch(digest) for digest in Block.decode(found.block).digests if found.codes)
        if any(core.scan_batch(data, *scanning).rules_version > readable for data in batches if data):
            return Answer(reply.request, "", replace(found, codes=b"").values())
    elif kind == "batch":
        needed = core.scan_batch(BatchAnswer.read(fields).batch, *scanning).rules_version
    elif kind == "transactions":
        signed = [line.signed for line in TransactionsAnswer.read(fields).lines if line.signed]
        needed = core.scan_transactions(signed, *scanning)[0].rules_version if signed else 0
    if needed <= readable:
        return reply
    sentence = f"a block has transactions of rules version {needed}: upgrade p2pledger here to read them"
    return Answer(reply.request, "client_too_old", (sentence,))
