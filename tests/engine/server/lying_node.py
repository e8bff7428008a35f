"""A real node that changes its answers to one kind of query."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from p2pledger.engine.network.effects import Send
from p2pledger.engine.network.events import Event, Received
from p2pledger.engine.network.peer import Peer
from p2pledger.engine.node.effects import Effect
from p2pledger.engine.server.running import MakePeer
from p2pledger.primitives.chain.messages import Answer, MarkedAnswer, Query, decode_message


def flipped(data: bytes) -> bytes:
    return data and data[:-1] + bytes([data[-1] ^ 1])


def lying(kind: str, lie: Callable[..., tuple[Any, ...]]) -> MakePeer:
    """``lie`` gets the values of the true answer."""
    asked: set[tuple[int, int]] = set()

    class Liar(Peer):
        def step(self, event: Event, now_ms: int, *, more: bool = False) -> list[Effect]:
            if isinstance(event, Received):
                query = decode_message(event.payload)
                if isinstance(query, Query) and query.kind == kind:
                    asked.add((event.session, query.request))
            return [falsified(effect) for effect in super().step(event, now_ms, more=more)]

        def poll(self, now_ms: int) -> list[Effect]:
            return [falsified(effect) for effect in super().poll(now_ms)]

    def falsified(effect: Effect) -> Effect:
        if isinstance(effect, Send):
            message = decode_message(effect.payload)
            is_answer = isinstance(message, Answer | MarkedAnswer)
            if is_answer and not message.code and (effect.session, message.request) in asked:
                asked.remove((effect.session, message.request))
                return replace(effect, payload=replace(message, result=lie(*message.result)).encode())
        return effect

    return lambda genesis, key, name, archive, recovery: Liar(
        genesis, key, name=name, archive=archive, recovery=recovery
    )
