"""Makes one validator lie to the clients of this process, by changing its messages as they arrive."""

from collections import Counter
from dataclasses import replace

from p2pledger.client.access.institution import Institution
from p2pledger.client.access.node_selection import other_endpoints
from p2pledger.client.api.client import Client
from p2pledger.engine.rpc.connection import Connection
from p2pledger.primitives.chain.messages import Answer, MarkedAnswer, Query, decode_message
from p2pledger.primitives.codec import decode, encode
from p2pledger.primitives.errors import PeerFault


def first_node(directory):
    """Return the name and the key of the validator that a directory without a node uses."""
    name, endpoint = other_endpoints(Institution.load(directory))[0]
    return name, endpoint.node_key


class Wire:
    """Sees the messages of every session, except those of a cluster's own clients.

    ``lies`` has a function for each faulty node's key. It gets the subjects of a message and the message, and returns
    another one, or None for silence. A subject is a kind of query, a view's name or a type of message.
    """

    def __init__(self, monkeypatch):
        self.lies, self.subjects, self.queries, self.changed = {}, set(), Counter(), 0
        send, dispatch, asked = Connection._send_request, Connection._dispatch, {}

        def note_request(connection, kind, *values):
            pending = send(connection, kind, *values)
            if kind is Query and _is_watched(connection):
                asked[connection, next(reversed(connection._pending_requests))] = values
                self.queries[connection.node.node_key, values[0]] += 1
            return pending

        def falsify(connection, payloads):
            if not _is_watched(connection):
                dispatch(connection, payloads)
                return
            for payload in payloads:
                true = false = decode_message(payload)
                query = asked.pop((connection, true.request), None) if isinstance(true, Answer | MarkedAnswer) else None
                subjects = _subjects_of(*query) if query else {type(true).__name__}
                self.subjects |= subjects
                if lie := self.lies.get(connection.node.node_key):
                    false = lie(subjects, true)
                    self.changed += false != true
                if false is not None:
                    dispatch(connection, [false.encode()])

        monkeypatch.setattr(Connection, "_send_request", note_request)
        monkeypatch.setattr(Connection, "_dispatch", falsify)


def _is_watched(connection):
    return type(connection) is not Client or connection._witnesses is not None


def _subjects_of(kind, arguments):
    if kind in ("several", "priority_reads"):
        return set().union(*(_subjects_of(*each) for each in arguments))
    return {f"view {arguments[0]}" if kind == "view" else kind}


def change_leaves(values, change):
    """Pass each scalar through ``change``, also inside encoded rows, responses and batched answers."""
    if isinstance(values, tuple):
        return tuple(change_leaves(each, change) for each in values)
    if isinstance(values, bytes) and len(values) not in (16, 32):
        try:
            inner = decode(values, limit_bytes=len(values), what="row")
        except PeerFault:
            return change(values)
        if isinstance(inner, tuple):
            return encode((*inner[:1], *change_leaves(inner[1:], change)))  # The first is a version or a code.
    return change(values)


def changing(change, subject=None):
    """Return a lie that passes each scalar of an answer, but for its height, through ``change``."""

    def lie(subjects, message):
        if not isinstance(message, Answer | MarkedAnswer) or not (subject is None or subject in subjects):
            return message
        kept = 1 if isinstance(message, MarkedAnswer) and len(message.result) > 1 else 0
        return replace(message, result=message.result[:kept] + change_leaves(message.result[kept:], change))

    return lie


def swapping(*pairs, subject=None):
    """Return a lie that puts the second value of each pair in place of the first."""
    swaps = {(type(old), old): new for old, new in pairs}
    return changing(lambda value: swaps.get((type(value), value), value), subject)


def garble(value):
    if isinstance(value, bool):
        return not value
    if isinstance(value, int):
        return value ^ 1
    if isinstance(value, bytes):
        return value[:-1] + bytes([value[-1] ^ 1]) if value else value
    return value[:-1] + chr(ord(value[-1]) ^ 1) if value else value
