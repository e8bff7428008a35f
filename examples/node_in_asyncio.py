"""An asyncio service with a real node inside: it settles a payment for each line that a client sends."""

import asyncio
from functools import partial
from tempfile import TemporaryDirectory

from p2pledger import aio, sync


async def pay(node: aio.Node, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Answer each line ``REFERENCE PAYEE AMOUNT`` once its payment is final. A repeated reference pays only once."""
    async for line in reader:
        reference, payee, amount = line.decode().split()
        outcome = await node.ledger.transfer("broker-1", payee, "CNY@ICBC", amount, once=reference)
        writer.write(f"{reference}: {'paid' if outcome.ok else 'refused'} at height {outcome.height}\n".encode())
        await writer.drain()
    writer.close()


async def main(directory: str) -> None:
    async with (
        aio.run_node(directory, member="broker-1") as node,
        await asyncio.start_server(partial(pay, node), "127.0.0.1", 0) as service,
    ):
        print(f"node {node.name} listens on {node.address} and is {(await node.status()).state}")
        # A real service would now await service.serve_forever(). This one is its own client.
        reader, writer = await asyncio.open_connection(*service.sockets[0].getsockname())
        writer.write(b"P-1 broker-2 12.50\nP-1 broker-2 12.50\nP-2 broker-3 99000000.00\n")
        writer.write_eof()
        print((await reader.read()).decode(), end="")
        writer.close()
        print("broker-2 holds", (await node.ledger.holdings("broker-2"))["CNY@ICBC"])


with TemporaryDirectory() as folder:
    # Found a network of one validator, with sample assets. An institution has its directory from `p2pledger node init`.
    sync.Cluster(1, directory=folder, processes=False).start().close()
    asyncio.run(main(folder))
