"""Publish and subscribe between processes, without a ledger. The same calls work under Trio and asyncio.

    from p2pledger import gossip

    async with gossip.listen() as node:
        news = node.subscribe("news")
        await node.join("127.0.0.1:7400")
        await node.publish("news", b"hello")
        async for message in news:
            print(message.origin.hex(), message.data)

Messages are signed by their origin, and relayed to every node that is connected directly or through others.
Blocking code, threads and notebooks use ``start`` instead of ``listen``.
"""

from p2pledger.engine.gossip.envelope import MAX_MESSAGE_BYTES, Message
from p2pledger.engine.gossip.mesh import Counters, PeerEvent
from p2pledger.engine.gossip.node import Node, listen
from p2pledger.engine.gossip.subscription import PeerEvents, Subscription
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.services.wrappers.gossip import AsyncioNode, BlockingNode, BlockingSubscription, start

__all__ = [
    "MAX_MESSAGE_BYTES",
    "AsyncioNode",
    "BlockingNode",
    "BlockingSubscription",
    "CannotConnect",
    "Counters",
    "Message",
    "Node",
    "PeerEvent",
    "PeerEvents",
    "Subscription",
    "listen",
    "start",
]
