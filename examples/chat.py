"""A chat: ``python chat.py HOST:PORT [PEER ...]``, until Ctrl-D. Without arguments, Alice and Bob greet each other."""

import sys

import trio

from p2pledger import gossip


async def show(messages: gossip.Subscription) -> None:
    async for message in messages:  # The origin is the sender's public key, and its signature has been verified.
        print(f"{message.origin.hex()[:8]}: {message.data.decode(errors='replace')!r}", flush=True)


async def main(address: str = "", *peers: str) -> None:
    async with trio.open_nursery() as tasks, gossip.listen(address or "127.0.0.1:0", peers=peers) as node:
        tasks.start_soon(show, node.subscribe("chat"))
        if address:
            await node.wait_for_peers()
            while line := await trio.to_thread.run_sync(sys.stdin.readline, abandon_on_cancel=True):
                await node.publish("chat", line.strip().encode())
        else:
            async with gossip.listen() as bob:
                tasks.start_soon(show, bob.subscribe("chat"))
                await bob.join(node.address)
                await node.publish("chat", b"Hello, Bob")
                await bob.publish("chat", b"Hello, Alice")


trio.run(main, *sys.argv[1:])
