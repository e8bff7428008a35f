"""Publish and subscribe between processes, without a ledger. The same calls work under Trio and asyncio.

    from p2pledger import gossip

    async with gossip.listen() as node:
        news = node.subscribe("news")
        await node.join("127.0.0.1:7400")
        await node.publish("news", b"hello")
        async for message in news:
            print(message.origin.hex(), message.data)

Messages are signed by their origin, and relayed to every node that is connected directly or through others.
"""

from p2pledger.engine.gossip.envelope import MAX_MESSAGE_BYTES
from p2pledger.engine.gossip.mesh import Counters, Message
from p2pledger.engine.gossip.node import Node, listen
from p2pledger.engine.gossip.subscription import Subscription
from p2pledger.engine.network.transport import CannotConnect

__all__ = ["MAX_MESSAGE_BYTES", "CannotConnect", "Counters", "Message", "Node", "Subscription", "listen"]
