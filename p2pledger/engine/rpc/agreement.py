"""Decides when the answers of several validators confirm each other. It does no I/O.

An answer is confirmed when validators with more than the faulty weight have given it, because one of them is honest.
By default their answers must be equal byte for byte, so a new kind of query is safe without any code here.

While blocks advance, two validators often answer at different heights, although the rows in question are the same. For
the kinds in ``_content_of``, answers therefore also agree if they differ only in a nearby height. The lowest one is
used: its content was true at that height or a little later. A faulty validator can thus never raise a client's height.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from p2pledger.engine.rpc.queries import UNSUPPORTED_CODES
from p2pledger.primitives.chain.messages import Answer, MarkedAnswer
from p2pledger.primitives.chain.validators import Validators, max_faulty_weight
from p2pledger.primitives.codec import Value, decode, encode_trusted
from p2pledger.primitives.errors import PeerFault

UNCONFIRMED_QUERIES: Final = frozenset(
    {"status", "health", "release", "contacts", "attendance", "has_called", "access", "block_ages"}
    | {"head", "forks", "storage", "index", "index_status", "reach"}  # These describe the node that is asked.
    | {"proofs", "turns", "log", "snapshot", "block_parts", "retired"}  # These are proofs, which their readers verify.
)
"""The only queries that a client accepts from one untrusted node."""
MAX_HEIGHT_SPREAD: Final = 64
"""The most blocks between answers that agree, and so the most by which a reported height can be too low."""
_UNSUPPORTED_PREFIXES: Final = tuple(encode_trusted((code, ()))[:-1] for code in UNSUPPORTED_CODES)
"""The encodings of ``UNSUPPORTED_CODES`` in a batch, up to their sentences."""
_CLOCK_STEP_MS: Final = 60_000
"""Clocks agree if they show the same minute."""


class Vote(NamedTuple):
    """One validator's answer. Votes agree if they have the same ``content`` at nearby heights."""

    node_key: bytes
    content: Hashable
    height: int
    is_current: bool
    answer: Answer | MarkedAnswer
    is_unsupported: bool = False


def has_honest_member(validators: Validators, node_keys: Collection[bytes]) -> bool:
    """Return whether these nodes cannot all be faulty.

    A set of two or three validators tolerates no fault, but one of them alone still cannot finalise a block. So one
    validator is enough only if it has a quorum, with which it could certify any state.
    """
    weights = [member.weight for member in validators.members if member.key in node_keys]
    if len(weights) == 1:
        return weights[0] >= validators.quorum
    return sum(weights) > max_faulty_weight(validators.total_weight)


def find_agreement(validators: Validators, votes: Sequence[Vote]) -> list[Vote]:
    """Return the newest of these votes with equal content that confirm each other, the lowest first, or else none."""
    for height in sorted({vote.height for vote in votes}, reverse=True):
        near = [vote for vote in votes if height <= vote.height <= height + MAX_HEIGHT_SPREAD]
        if has_honest_member(validators, {vote.node_key for vote in near}):
            return sorted(near, key=lambda vote: vote.height)
    return []


def make_vote(
    node_key: bytes, kind: str, arguments: tuple[Value, ...], answer: Answer | MarkedAnswer, min_height: int
) -> Vote:
    """Return the vote of an answer to a query. It is current unless it is marked stale or below ``min_height``."""
    is_marked = isinstance(answer, MarkedAnswer)
    height = answer.height if isinstance(answer, MarkedAnswer) else 0
    content: Value = ()  # The sentence of a refusal may describe the node, so only its code has to agree.
    if not answer.code:
        height, content = _content_of(kind, arguments, answer.result, height)
    is_current = not isinstance(answer, MarkedAnswer) or (not answer.stale and height >= min_height)
    encoded = encode_trusted((is_marked, answer.code, content))  # It can be nested deeper than a message may be.
    return Vote(node_key, encoded, height, is_current, answer, _is_unsupported(kind, answer))


def _is_unsupported(kind: str, answer: Answer | MarkedAnswer) -> bool:
    """Return whether a node says that its release lacks a query, or any query of a batch."""
    match kind, answer.result:
        case "several" | "priority_reads", (_, tuple(parts)) if not answer.code:
            return any(isinstance(part, bytes) and part.startswith(_UNSUPPORTED_PREFIXES) for part in parts)
    return answer.code in UNSUPPORTED_CODES


def narrow_query(kind: str, arguments: tuple[Value, ...], answer: Answer | MarkedAnswer) -> tuple[Value, ...]:
    """Return the arguments for the next round. A stream's pages end at each index's height, so ask for the shortest."""
    if kind in ("events", "explained_events", "executions"):
        match arguments, answer.result:
            case (*cursor, int(limit), wait_ms), (_, _, tuple(blocks)):
                if count := sum(map(_count_entries, blocks)):
                    return (*cursor, min(limit, count), wait_ms)
    return arguments


def _count_entries(block: Value) -> int:
    match block:
        case (_, _, _, tuple(entries), _):
            return len(entries)
    return 0


def _content_of(kind: str, arguments: Value, result: tuple[Value, ...], height: int) -> tuple[int, Value]:
    """Return the height of a result, and the part of it that honest validators have in common."""
    match kind, result:
        case "holdings" | "holders" | "assets" | "party" | "rows" | "rehearse" | "check", (int(at), *content):
            return at, ("state", *content)
        case "outcomes" | "events" | "explained_events" | "executions", (int(at), *content):
            return at, ("index", *content)
        case "view" | "supply", (int(at), bytes(root), *content):
            return at, ("state", len(root), *content)
        case "row", (int(at), value, bytes(), bytes(), bytes()):  # The certified state is one block old.
            return at + 1, ("state", value)
        case "simulate", (code, operation, int(), int(), int(at), bytes(root), rule):
            return at, ("state", code, operation, len(root), rule)
        case "current" | "read_index", (int(at), bool()):
            return at, ("height", at)
        case "clock", (int(at), int(time_ms), rules_version):
            return at, ("clock", time_ms // _CLOCK_STEP_MS, rules_version)
        case "block", (block, bytes(), codes):  # Each node collects a certificate of its own.
            return 0, ("block", block, codes)
        case "lookup", (int(at), tuple(lines)) if None not in lines:  # A missing receipt is a fact about one height.
            return max([at, *map(_leading_height, lines)]), ("state", lines)
        case "lookup", (int(at), _):
            return at, ("exact", result)
        case "several" | "priority_reads", (int(at), tuple(parts)) if isinstance(arguments, tuple):
            with suppress(PeerFault):
                pairs = zip(arguments, parts, strict=False)
                return at, ("state", len(parts), *[_content_of_part(query, part, at) for query, part in pairs])
    return height, ("exact", result)


def _content_of_part(query: Value, part: Value, height: int) -> Value:
    """Return the content of one answer in a batch, which must be of the batch's height."""
    if isinstance(part, bytes):
        match query, decode(part, limit_bytes=len(part), what="answer"):
            case (str(kind), arguments), ("", tuple(result)):
                at, content = _content_of(kind, arguments, result, height)
                return at == height, content
    return part


def _leading_height(line: Value) -> int:
    match line:
        case (int(height), *_):
            return height
    return 0
